"""The causes of a collective's time agree with reruns that lack them."""

import pytest

import bosphorus
from bosphorus.analysis.causes.split import RunSplit
from bosphorus.analysis.reading.load import load

pytestmark = pytest.mark.slow

ROUNDS = 4
LAYERED = {  # a layer's weight and bias are ready together, so a bucket can lack a span of its own
    'learning': {'model': {'mlp': {'hidden': [32, 32]}}, 'simulate_as': None},
    'link': {'bandwidth': '1 Mb/s'},
}
POWERSGD = {'buckets': 'layers', 'compression': [{'powersgd': {'rank': 1}}]}


def split(folder, algorithm='ring', latency='20 ms', link=(), buckets=(), learning=(), **cluster):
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
            **dict(learning),
        },
        'training': {'all_reduce': {'algorithm': algorithm, **dict(buckets)}},
    }
    results = bosphorus.run(scenario, out=folder, progress=False, jobs=1)
    return RunSplit(load(results.folders).runs[0], ROUNDS)


@pytest.mark.parametrize('messaging', [None, 'eager', 'rendezvous'])
@pytest.mark.parametrize('algorithm', ['ring', 'tree'])
def test_the_retiming_agrees_with_reruns(tmp_path, algorithm, messaging):
    run = split(tmp_path / 'run', algorithm, messaging=messaging)
    assert run.is_retimed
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


@pytest.mark.parametrize('messaging', ['lockstep', 'rendezvous'])
@pytest.mark.parametrize(
    ('buckets', 'model', 'latency', 'step'),
    [
        ({'bucket_cap_mb': 0.13}, {}, '10 ms', '0.2 s'),
        ({'bucket_cap_mb': 0.13}, {}, '2 ms', '0.6 s'),
        ({'buckets': 5}, {}, '10 ms', '0.2 s'),
        ({'buckets': 5}, {}, '2 ms', '0.6 s'),
        ({'bucket_cap_mb': 1e-5}, LAYERED, '10 ms', '0.6 s'),
        ({'buckets': 4, 'compression': ['top_k']}, LAYERED, '10 ms', '0.6 s'),
        (POWERSGD, LAYERED, '10 ms', '0.6 s'),
    ],
)
def test_the_causes_hold_with_buckets(tmp_path, messaging, buckets, model, latency, step):
    settings = {
        'buckets': buckets,
        **model,
        'messaging': messaging,
        'latency': latency,
        'device': {'step_time': step},
    }
    run = split(tmp_path / 'run', **settings)
    assert run.fractions['wait'] < 1e-6
    changes = {
        'latency': {'latency': '0 s'},
        'bandwidth': {'link': {'bandwidth': '1000 Gb/s'}},
        'compute': {'device': {'step_time': '1 us'}},
    }
    retimed = {cause: run.remaining(frozenset({cause})) * run.seconds for cause in changes}
    rerun = {
        cause: split(tmp_path / cause, **settings | changes[cause]).seconds for cause in changes
    }
    assert retimed == pytest.approx(rerun, rel=0.1)


def test_a_notice_counts_as_latency(tmp_path):
    run = split(tmp_path, link={'latency': '20 ms'}, messaging='rendezvous')
    assert run.fractions['latency'] * run.seconds == pytest.approx(ROUNDS * 10 * 2 * 0.04)
