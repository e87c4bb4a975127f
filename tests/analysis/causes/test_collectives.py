"""The causes of a collective's time agree with reruns that lack them."""

import pytest

import bosphorus
from analysis.causes.split import RunSplit
from analysis.reading.load import load

pytestmark = pytest.mark.slow

ROUNDS = 4


def split(folder, algorithm='ring', latency='20 ms', link=(), **cluster):
    """Six workers exchange 800 kB, and the last is *latency* away."""
    scenario = {
        'stop': {'rounds': ROUNDS},
        'cluster': {
            'topology': {'star': {'workers': 6}},
            'transport': 'ideal',
            'link': {'bandwidth': '100 Mb/s', 'latency': '0 s', **dict(link)},
            'overrides': {'links': {'5-6': {'latency': latency}}},
            'device': {'step_time': '20 ms'},
            **cluster,
        },
        'learning': {
            'data': 'iris',
            'model': 'linear',
            'optimizer': 'sgd',
            'batch_size': 8,
            'simulate_as': {'parameters': 200_000, 'flops': '1 Mflop'},
        },
        'training': {'all_reduce': {'algorithm': algorithm}},
    }
    results = bosphorus.run(scenario, out=folder, progress=False, jobs=1)
    return RunSplit(load(results.folders).runs[0], ROUNDS)


@pytest.mark.parametrize('messaging', [None, 'eager', 'rendezvous'])
@pytest.mark.parametrize('algorithm', ['ring', 'tree'])
def test_the_replay_agrees_with_reruns(tmp_path, algorithm, messaging):
    run = split(tmp_path / 'run', algorithm, messaging=messaging)
    assert run.is_replayed
    changes = {'latency': {'latency': '0 s'}, 'bandwidth': {'link': {'bandwidth': '1000 Gb/s'}}}
    for cause, change in changes.items():
        rerun = split(tmp_path / cause, algorithm, messaging=messaging, **change)
        assert run.remaining(frozenset({cause})) == pytest.approx(rerun.seconds / run.seconds, 0.05)


@pytest.mark.parametrize('messaging', ['eager', 'rendezvous'])
@pytest.mark.parametrize('algorithm', ['ring', 'direct'])
@pytest.mark.parametrize(
    'link', [{}, {'jitter': {'uniform': {'low': '0 s', 'high': '9 ms'}}, 'message_loss': 0.02}]
)
def test_departures_and_notices_leave_no_time_unexplained(tmp_path, link, algorithm, messaging):
    assert split(tmp_path, algorithm, link=link, messaging=messaging).fractions['wait'] < 1e-6


def test_a_notice_counts_as_latency(tmp_path):
    run = split(tmp_path, link={'latency': '20 ms'}, messaging='rendezvous')
    assert run.fractions['latency'] * run.seconds == pytest.approx(ROUNDS * 10 * 2 * 0.04)
