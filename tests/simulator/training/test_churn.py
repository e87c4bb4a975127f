"""Devices that crash, come back, join late and leave: the rule of each training algorithm."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS
from bosphorus.simulator.results.traces import part_paths
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from tests.simulator.training.conftest import messages, run, short_run, table, write_traces

SPARSE = {'compression': ['top_k', 'error_feedback']}
CLOCKS = ['bsp', {'bsp': {'timeout': '30 ms'}}, 'asp', {'ssp': {'staleness': 2}}]
WAITING = ['bsp', {'ssp': {'staleness': 1}}, {'backup': {'wait_for': 4}}]
GOING_ON = [{'bsp': {'timeout': '30 ms'}}, 'asp', {'backup': {'wait_for': 3}}]


def churn(experiment, **options):
    FAULTS.read({'churn': options})(experiment.cluster, Seeds(7))
    return experiment


def spans(experiment, activity):
    """Return (device, start, end) of an activity, noted outside the fabric."""
    noted, keep = [], experiment.recorder.span

    def note(device, what, operation, step, start, end):
        if what == activity:
            noted.append((device, start, end))
        keep(device, what, operation, step, start, end)

    experiment.recorder.span = note
    return noted


@pytest.mark.slow
@pytest.mark.parametrize('clock', CLOCKS)
@pytest.mark.parametrize(
    'options', [{'local_steps': 3}, {'compression': ['top_k', 'error_feedback']}]
)
def test_training_continues_under_worker_churn(make_experiment, train, clock, options):
    experiment = make_experiment(sigma=0.4, servers=2, stop={'rounds': 25})
    churn(experiment, devices='0..3', up='100 ms', down='40 ms')
    start = experiment.learning.evaluate(experiment.learning.initial).loss
    trained = train(experiment, 'parameter_server', sync=clock, **options)
    assert trained.summary['rounds'] == 25
    assert trained.summary['test_loss'] < start


def test_a_scenario_may_name_a_trace_of_more_devices_than_it_has_workers(tmp_path):
    trace = tmp_path / 'trace.csv'
    trace.write_text('device,from,to\n2,0.0001,0.0005\n7,0.0001,0.0005\n')
    cluster = {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'faults': [{'churn': {'trace': str(trace)}}],
    }
    made = short_run({'parameter_server': {}}, cluster, width=4, hidden=[4])
    assert messages(made) == []
    assert run(made, tmp_path / 'run')['rounds'] == 3
    spans = table(tmp_path / 'run', 'spans')
    [down] = spans[spans['activity'] == 'down'].itertuples()
    assert (down.device, down.start_ns, down.end_ns) == (2, 100_000, 500_000)


@pytest.mark.parametrize('clock', WAITING)
def test_waiting_for_a_crashed_worker_is_reported(make_experiment, train, clock):
    experiment = churn(make_experiment(stop={'rounds': 50}), devices=2, at='30 ms')
    with pytest.raises(
        StalledError, match=r'device 4 has been waiting .*device 2 has been down since 0\.03 s'
    ):
        train(experiment, 'parameter_server', sync=clock)


@pytest.mark.parametrize('clock', GOING_ON)
def test_a_server_that_does_not_wait_continues_after_a_crash(make_experiment, train, clock):
    experiment = churn(make_experiment(stop={'rounds': 20}), devices=2, at='30 ms')
    downs = spans(experiment, 'down')
    trained = train(experiment, 'parameter_server', sync=clock)
    assert trained.summary['rounds'] == 20
    assert downs == [(2, 0.03, experiment.clock.now)]  # one that never comes back too


def test_bsp_waits_for_a_worker_to_come_back_and_loses_nothing(make_experiment, train):
    experiment = churn(make_experiment(stop={'rounds': 8}), devices=1, at='20 ms', until='1 s')
    trained, whole = train(experiment, 'parameter_server'), make_experiment(stop={'rounds': 8})
    train(whole, 'parameter_server')
    assert trained.summary['updates'] == 8
    # the round in which it was away is done when it is back, the others take their time
    assert 1 < experiment.clock.now < 1 + whole.clock.now


def test_late_gradients_of_a_finished_round_are_dropped(make_experiment, train):
    experiment = make_experiment(workers=3, stop={'rounds': 10})
    experiment.cluster.devices.speed[2] /= 30
    rule = {'bsp': {'timeout': '20 ms'}}
    trained = train(experiment, 'parameter_server', sync=rule)
    other = make_experiment(workers=3, stop={'rounds': 10})
    other.cluster.devices.speed[2] /= 30
    backup = train(other, 'parameter_server', sync={'backup': {'wait_for': 2}})
    np.testing.assert_allclose(trained.model, backup.model, rtol=1e-6)


def test_a_worker_that_joins_late_takes_part_from_then_on(make_experiment, train):
    experiment = make_experiment(stop={'rounds': 40})
    churn(experiment, devices=3, at='0 s', until='50 ms')
    work = []
    seconds = experiment.cluster.seconds
    experiment.cluster.seconds = lambda device, *a: (
        work.append((device, experiment.clock.now)),
        seconds(device, *a),
    )[1]
    train(experiment, 'parameter_server', sync='asp')
    assert min(when for device, when in work if device == 3) > 0.05
    assert sum(device == 3 for device, _ in work) > 5


def test_a_peer_that_joins_late_downloads_model_and_momentum_before_it_trains(
    make_experiment, train
):
    experiment = make_experiment(stop={'rounds': 40})
    churn(experiment, devices=3, at='0 s', until='50 ms')
    begun, seconds = [], experiment.cluster.seconds
    experiment.cluster.seconds = lambda device, *a: (
        begun.append((device, experiment.clock.now)),
        seconds(device, *a),
    )[1]
    train(experiment, 'diloco', steps=2, timeout='10 ms')
    folder = write_traces(experiment)
    sent = pq.read_table(part_paths(folder, 'messages')[0]).to_pandas()
    [state] = sent[(sent.target == 3) & (sent.kind == 'model')].itertuples()
    assert state.bytes == 4 * 2 * experiment.parameters
    assert state.sent_ns >= 50e6
    first = min(when for device, when in begun if device == 3 and when)  # it is away from 0 s on
    assert first == pytest.approx(state.delivered_ns / 1e9)


def test_a_server_crash_loses_its_state(make_experiment, train):
    experiment = churn(make_experiment(servers=2, stop={'rounds': 50}), devices=5, at='30 ms')
    with pytest.raises(StalledError, match=r'Device 5 crashed .* shard 1 .*replicas: 1'):
        train(experiment, 'parameter_server')


@pytest.mark.slow
@pytest.mark.parametrize('clock', ['bsp', 'asp'])
def test_a_replica_continues_from_the_state_of_the_crashed_server(make_experiment, train, clock):
    options = {'sync': clock, 'replicas': 1, 'failover': '100 ms'}
    quiet = make_experiment(servers=3, stop={'rounds': 15})
    before = train(quiet, 'parameter_server', **options)
    plain = train(make_experiment(servers=3, stop={'rounds': 15}), 'parameter_server', sync=clock)
    updates, d = before.summary['updates'], quiet.parameters
    if clock == 'bsp':  # all that replicas cost is their traffic
        np.testing.assert_array_equal(before.model, plain.model)
        sent = before.summary['bytes'] - plain.summary['bytes']
        assert 4 * d * (updates - 1) <= sent <= 4 * d * updates
    experiment = churn(make_experiment(servers=3, stop={'rounds': 15}), devices=4, at='40 ms')
    after = train(experiment, 'parameter_server', **options)
    assert after.summary['rounds'] == 15
    assert experiment.clock.now > quiet.clock.now + 0.1
    assert after.summary['test_loss'] == pytest.approx(before.summary['test_loss'], rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize('stop', [{'rounds': 15}, {'time': 0.06}])
def test_a_server_that_returns_early_restores_its_shard_from_a_replica(
    make_experiment, train, stop
):
    models = []
    for back in ({}, {'until': '50 ms'}):
        experiment = make_experiment(servers=3, stop=stop)
        churn(experiment, devices=4, at='40 ms', **back)
        models.append(train(experiment, 'parameter_server', replicas=1, failover='30 ms').model)
    np.testing.assert_array_equal(*models)


def test_a_shard_is_honest_once_an_honest_server_takes_it_over(make_experiment, train):
    def run(*byzantine):
        experiment = churn(make_experiment(servers=3, stop={'rounds': 15}), devices=4, at='40 ms')
        experiment.adversary = Adversary(byzantine, Seeds(7))
        return train(experiment, 'parameter_server', replicas=1, failover='100 ms')

    later = AttackPeriod(AttackTime(0.04, 'seconds'))
    byzantine = Attackers('servers', (4,), (ATTACKS.read('zero'),), later)
    np.testing.assert_array_equal(run(byzantine).model, run().model)


def test_the_run_ends_when_all_replicas_are_lost(make_experiment, train):
    experiment = churn(make_experiment(servers=2, stop={'rounds': 99}), devices='4..5', at='30 ms')
    with pytest.raises(StalledError, match='no copy is left at'):
        train(experiment, 'parameter_server', replicas=1)


def test_as_many_replicas_as_servers_are_rejected(make_experiment, train):
    checked = train(make_experiment(), 'parameter_server')
    choice = KINDS.read({'parameter_server': {'replicas': 1}})
    assert list(choice.properties.check(checked.info, **choice.options)) == [
        (
            '`replicas: 1` requires at least 2 servers, but the topology has 1. '
            'Add servers or reduce `replicas`.'
        )
    ]


@pytest.mark.slow
@pytest.mark.parametrize('timeout', [None, '15 ms'])
@pytest.mark.parametrize(
    'options',
    [
        {'local_steps': 3},
        {'buckets': 2},
        {'compression': ['top_k', 'error_feedback'], 'exchange': 'merge'},
        {'compression': ['low_rank', 'error_feedback'], 'exchange': 'merge'},
    ],
)
def test_training_continues_under_rank_churn(make_experiment, train, timeout, options):
    experiment = make_experiment(sigma=0.4, stop={'rounds': 25})
    churn(experiment, devices='0..2', up='400 ms', down='30 ms')
    start = experiment.learning.evaluate(experiment.learning.initial).loss
    trained = train(experiment, 'all_reduce', timeout=timeout, **options)
    assert trained.summary['rounds'] == 25
    assert trained.summary['test_loss'] < start


@pytest.mark.parametrize('algorithm', ['ring', 'butterfly', 'hierarchical'])
def test_a_group_is_rebuilt_without_crashed_ranks(make_experiment, train, algorithm):
    experiment = churn(make_experiment(stop={'rounds': 10}), devices=1, at='30 ms')
    options = {'algorithm': algorithm, 'timeout': '20 ms'}
    trained = train(experiment, 'all_reduce', **options)
    assert trained.summary['rounds'] == 10
    samples = experiment.learning.batch(0)
    assert experiment.scoreboard.samples in {samples * (40 - k) for k in range(1, 10)}


def test_without_a_timeout_a_group_waits_and_restarts_its_round(make_experiment, train):
    experiment = churn(make_experiment(stop={'rounds': 10}), devices=1, at='30 ms', until='1 s')
    trained = train(experiment, 'all_reduce')
    whole = make_experiment(stop={'rounds': 10})
    train(whole, 'all_reduce')
    assert experiment.scoreboard.samples == whole.scoreboard.samples
    assert 1 < experiment.clock.now < 1.03 + whole.clock.now
    assert trained.summary['rounds'] == 10


def test_a_group_that_waits_forever_names_the_missing_ranks(make_experiment, train):
    experiment = churn(make_experiment(stop={'rounds': 10}), devices=1, at='30 ms')
    with pytest.raises(
        StalledError, match=r'waiting in all_reduce .*device 1 has been down since 0\.03 s'
    ):
        train(experiment, 'all_reduce')


@pytest.mark.parametrize('late', ['drop', 'apply'])
def test_the_first_rank_reassembles_the_group_when_it_returns(make_experiment, train, late):
    experiment = churn(make_experiment(stop={'rounds': 20}), devices=0, at='30 ms', until='90 ms')
    trained = train(experiment, 'all_reduce', wait_for=3, late=late, timeout='10 ms')
    assert trained.summary['rounds'] == 20


@pytest.mark.slow
@pytest.mark.parametrize('at', ['60 ms', '200 ms'])
def test_btard_continues_after_a_ban_and_a_crash(make_experiment, train, at):
    experiment = churn(make_experiment(workers=5, stop={'rounds': 20}), devices=0, at=at)
    byzantine = Attackers('workers', (2,), (ATTACKS.read('sign_flip'),))
    experiment.adversary = Adversary([byzantine], Seeds(7))
    trained = train(experiment, 'btard', validators=2, timeout='50 ms')
    assert trained.summary['rounds'] == 20
    assert trained.summary['mean_ban'] < 5  # long before the end


def test_the_model_is_lost_when_the_last_rank_crashes(make_experiment, train):
    experiment = churn(make_experiment(stop={'rounds': 99}), devices='0..3', at='30 ms')
    with pytest.raises(StalledError, match='model is lost, because all members'):
        train(experiment, 'all_reduce', timeout='10 ms')


def test_an_interrupted_collective_restarts(make_experiment, train):
    experiment = churn(make_experiment(stop={}), devices=2, at='10 ms', until='1 s')
    whole = make_experiment(stop={})
    for trial in (experiment, whole):
        train(trial, 'collective', algorithm='ring', bytes='10 kB')
    assert experiment.clock.now == pytest.approx(1 + whole.clock.now)


@pytest.mark.slow
@pytest.mark.parametrize('kind', ['parameter_server', 'all_reduce'])
def test_endless_churn_does_not_keep_a_stalled_run_alive(make_experiment, train, kind):
    experiment = make_experiment(stop={'rounds': 1000})
    FAULTS.read({'link_down': {'links': '0-5', 'at': '1 ms'}})(experiment.cluster, Seeds(7))
    churn(experiment, devices=3, up='1 ms', down='1 ms')
    with pytest.raises(StalledError, match='stalled'):
        train(experiment, kind)
