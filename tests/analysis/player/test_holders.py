"""The player and the bar blame a worker only if rounds end earlier without its slowdown."""

import pytest

import bosphorus
from bosphorus.analysis.player.waits import waits

pytestmark = pytest.mark.slow

ROUNDS = 30
SLOW_WORKER = {'slow_nodes': {'nodes': [0], 'factor': 5}}


def simulate(folder, training, stragglers, bandwidth='200 Mb/s', faults=()):
    """Run the quickstart's cluster and model."""
    scenario = {
        'stop': {'rounds': ROUNDS},
        'cluster': {
            'topology': {'star': {'workers': 8, 'servers': 1}},
            'link': {'bandwidth': bandwidth, 'latency': '50 us'},
            'device': {'speed': '1 Gflop/s'},
            'stragglers': stragglers,
            'faults': [*faults],
        },
        'learning': {'data': 'digits', 'model': {'mlp': {'hidden': [64]}}, 'optimizer': 'sgd'},
        'training': training,
    }
    return bosphorus.run(scenario, out=folder, progress=False, jobs=1)


def blamed_workers(results):
    [run] = results.runs
    shown = waits(run, 0, round(1e9 * run.summary['simulated_seconds']))
    assert shown
    return {holder for wait in shown for _, _, holder, _ in wait.get('holders', ())} - {8}


@pytest.mark.parametrize(
    ('training', 'bandwidth', 'is_cause'),
    [
        ('parameter_server', '200 Mb/s', False),  # the server's link is busy until the slow upload
        ('parameter_server', '10 Gb/s', True),
        ('all_reduce', '200 Mb/s', True),
    ],
)
def test_a_slow_worker_is_blamed_if_its_removal_helps(tmp_path, training, bandwidth, is_cause):
    slow, healthy = (simulate(tmp_path, training, s, bandwidth) for s in (SLOW_WORKER, 'none'))
    before, after = (results.runs[0].summary['simulated_seconds'] for results in (slow, healthy))
    assert (after < 0.999 * before) == is_cause
    assert blamed_workers(slow) == ({0} if is_cause else set())
    fraction = slow.time_by_cause()['straggler'][0] / (before / ROUNDS)
    assert fraction > 0.2 if is_cause else fraction == 0


@pytest.mark.parametrize('stragglers', ['none', {'per_step': {'factor': 3}}])
@pytest.mark.parametrize(
    'training',
    [
        'parameter_server',
        {'parameter_server': {'sync': 'asp'}},
        {'ddp': {'bucket_cap_mb': 0.001}},
        {'gossip': {'overlay': 'ring'}},
        {'gossip': {'protocol': 'pairwise'}},
        {'fedavg': {'local_steps': 2}},
    ],
    ids=str,
)
def test_none_of_several_equal_workers_holds_up_the_others(tmp_path, training, stragglers):
    assert not blamed_workers(simulate(tmp_path, training, stragglers, '10 Mb/s'))


def test_a_step_that_a_crash_cuts_short_makes_no_other_worker_slow(tmp_path):
    training = {'parameter_server': {'sync': 'asp'}}
    crash = {'churn': {'devices': [2], 'at': '0.6 ms'}}
    assert blamed_workers(simulate(tmp_path, training, 'none', '10 Gb/s', [crash])) == set()
