"""Default timings over TCP are those of a long run, by the alpha-beta and square-root laws."""

from math import sqrt

import pytest

import bosphorus
from bosphorus.analysis.values.run_values import value_of

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures('no_figures')]

LINK = {'bandwidth': '10 Gb/s', 'latency': '500 us'}
SIZE, LATENCY, LOSS = 1e6, 2 * 500e-6, 1e-3
BUTTERFLY = 3 * (LATENCY + 8 * SIZE / (0.965 * 10e9))  # headers take the rest of the rate
LOSSY_BUTTERFLY = 3 * SIZE / (sqrt(1.5 / (2 * LOSS)) * 1448 / (2 * LATENCY))


@pytest.fixture
def simulate(tmp_path):
    def simulate(training, link=(), cluster=(), **sections):
        cluster = {'topology': {'star': {'workers': 8}}, 'link': LINK | dict(link), **dict(cluster)}
        scenario = {'cluster': cluster, 'training': training, **sections}
        return bosphorus.run(scenario, out=tmp_path, progress=False)

    return simulate


def collective(**options):
    return {'collective': {'algorithm': 'butterfly', 'bytes': f'{SIZE} B', **options}}


@pytest.mark.parametrize(
    'cluster',
    [{}, {'faults': [{'device_down': {'devices': 1, 'at': '1 h'}}]}, {'sharing': 'fifo'}],
    ids=['plain', 'late fault', 'fifo'],
)
def test_a_collective_is_timed_and_predicted_on_warm_connections(simulate, cluster):
    [run] = simulate(collective(), cluster=cluster).runs
    assert run.summary['simulated_seconds'] == pytest.approx(BUTTERFLY, rel=0.05)
    assert run.summary['collective']['seconds'] == run.summary['simulated_seconds']
    assert run.summary['predicted']['collective_seconds'] == pytest.approx(BUTTERFLY, rel=0.05)
    assert run.summary['bytes'] == run.summary['predicted']['bytes'] == 8 * 3 * SIZE
    assert run.rows('messages') == 8 * 3


@pytest.mark.parametrize(
    'options', [{}, {'algorithm': 'ring'}, {'algorithm': 'auto'}, {'work': '500 Gflop'}], ids=str
)
def test_the_timed_call_is_the_sixth_of_a_cold_series(simulate, options):
    def seconds(**more):
        return simulate(collective(**options, **more)).runs[0].summary['simulated_seconds']

    assert seconds() == pytest.approx(seconds(warmup=0, repeat=6) - seconds(warmup=0, repeat=5))


def test_without_a_warmup_the_call_pays_for_slow_start(simulate):
    [run] = simulate(collective(warmup=0)).runs
    # 691 segments take seven flights from an initial window of ten.
    assert run.summary['collective']['seconds'] > 3 * 6 * 2 * LATENCY


def test_faults_act_from_the_first_timed_call(simulate):
    pause = {'device_down': {'devices': 1, 'at': '0 s', 'until': '10 ms'}}
    [run] = simulate(collective(), cluster={'faults': [pause]}).runs
    assert run.summary['simulated_seconds'] > 10e-3 + BUTTERFLY / 3


def test_a_lossy_collective_follows_the_square_root_law(simulate):
    [run] = simulate(collective(), {'packet_loss': LOSS}).runs
    assert run.summary['collective']['seconds'] == pytest.approx(LOSSY_BUTTERFLY, rel=0.1)
    assert run.summary['predicted']['collective_seconds'] == pytest.approx(LOSSY_BUTTERFLY, rel=0.1)


@pytest.mark.parametrize(
    ('link', 'expected'), [({}, BUTTERFLY), ({'packet_loss': LOSS}, LOSSY_BUTTERFLY)], ids=str
)
def test_the_default_length_of_timing_only_training_gives_the_steady_round(
    simulate, link, expected
):
    results = simulate(
        {'all_reduce': {'algorithm': 'butterfly'}},
        link,
        {'device': {'step_time': '1 ms'}},
        learning={'simulate_as': {'parameters': '250k'}, 'batch_size': 32},
    )
    seconds = value_of('time_per_round', results.runs[0])
    assert seconds == pytest.approx(1e-3 + expected, rel=0.1)
    assert results.time_by_cause()['compute'].iloc[0] == pytest.approx(1e-3, rel=0.01)
