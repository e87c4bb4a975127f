"""The growth of a run's CPU time from 128 to 1,024 workers, including its setup."""

import pytest

from bosphorus import run
from tests.benchmarks.timing import cpu_seconds

SMALL, LARGE = 128, 1024
MARGIN = 2  # over the growth of the messages or of the arithmetic
STRAGGLERS = {'lognormal': {'sigma': 0.1}}

pytestmark = pytest.mark.usefixtures('no_worker_threads', 'one_core')


def on_gpus(training, servers=0):
    return lambda workers: {
        'cluster': {
            'topology': {'gpu_nodes': {'workers': workers, 'servers': servers}},
            'link': {'bandwidth': '200 Gb/s'},
            'device': 'A100',
            'stragglers': STRAGGLERS,
        },
        'learning': {'simulate_as': 'resnet50', 'batch_size': 8},
        'training': training,
    }


def on_star(training):
    return lambda workers: {
        'cluster': {
            'topology': {'star': {'workers': workers, 'servers': 1}},
            'stragglers': STRAGGLERS,
        },
        'learning': {
            'data': {'blobs': {'samples': 16_384, 'dimensions': 64, 'classes': 10}},
            'model': {'mlp': {'hidden': [32]}},
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': 0.01}},
        },
        'training': training,
    }


def under_attack(rule):
    honest = on_star({'parameter_server': {'aggregation': rule}})
    adversary = {'workers': {'fraction': 0.125, 'attack': 'little_is_enough'}}
    return lambda workers: {**honest(workers), 'adversary': adversary}


# Each scenario with the power of the worker count by which its work grows.
ROWS = {
    'ring': (on_gpus('all_reduce'), 2),
    'auto': (on_gpus({'all_reduce': {'algorithm': 'auto'}}), 1),
    'diloco': (on_gpus({'diloco': {'algorithm': 'auto', 'local_steps': 2}}), 1),
    'synchronous_servers': (on_gpus('parameter_server', servers=8), 1),
    'asynchronous_servers': (on_gpus({'parameter_server': {'sync': 'asp'}}, servers=8), 2),
    'synchronous_gossip': (on_gpus({'gossip': {'overlay': 'ring'}}), 1),
    'pairwise_gossip': (on_gpus({'gossip': {'protocol': 'pairwise'}}), 1),
    'fedavg': (on_star({'fedavg': {'local_steps': 2}}), 1),
    'median': (under_attack('median'), 1),
    'krum': (under_attack('krum'), 2),
    'bulyan': (under_attack('bulyan'), 2),
}


def simulate(scenario, folder):
    scenario = {**scenario, 'stop': {'rounds': 2}}
    assert not run(scenario, out=folder, progress=False, jobs=1).failed


@pytest.mark.parametrize('name', ROWS)
def test_growth_follows_the_work(benchmark, tmp_path, name):
    """The peer is the same scenario with an eighth of the workers."""
    scenario, power = ROWS[name]
    small = min(cpu_seconds(simulate, scenario(SMALL), tmp_path / str(turn)) for turn in range(3))
    large = benchmark.pedantic(cpu_seconds, (simulate, scenario(LARGE), tmp_path), rounds=1)
    limit = MARGIN * (LARGE // SMALL) ** power
    print(
        f'\n{name}: {small:.2f} s with {SMALL} workers and {large:.2f} s with {LARGE:,}, '
        f'{large / small:.1f} times as long (at most {limit})'
    )
    assert large / small <= limit
