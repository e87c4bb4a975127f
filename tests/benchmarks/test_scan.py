"""Raise the workers or the parameters tenfold in small steps, and look for jumps in a round's time.

A jump means that the code switches between two methods at the wrong size.
"""

from itertools import pairwise
from tempfile import TemporaryDirectory
from time import process_time
from typing import NamedTuple

import numpy as np
import pytest

from bosphorus import run
from bosphorus.simulator.training.measurement.progress.evaluations import Evaluations

FACTORS = np.geomspace(1, 10, 9)  # each step adds a third
HIDDEN = 400  # units, which gives 30,010 parameters
ROUNDS = 4
LIMIT = 1.6  # on a step's growth in time, over its growth in work; leaving a cache costs some
REPEATS = 3  # of a step that exceeds the limit, because noise only adds time

pytestmark = [
    pytest.mark.usefixtures('no_worker_threads', 'one_core'),
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]


class Case(NamedTuple):
    """An algorithm, the power of the workers by which its work grows, and its first size."""

    training: dict
    power: int = 1
    workers: int = 16


CASES = {
    'ring': Case({'all_reduce': {'algorithm': 'ring'}}),  # its gradients outweigh its messages
    'halving_doubling': Case({'all_reduce': {'algorithm': 'halving_doubling'}}),
    'diloco': Case({'diloco': {'local_steps': 2}}),
    'asynchronous_server': Case({'parameter_server': {'sync': 'asp'}}),
    'median': Case({'parameter_server': {'aggregation': 'median', 'worker_momentum': 0.9}}),
    'krum': Case({'parameter_server': {'aggregation': {'krum': {'f': 2}}}}),
    'fedavg': Case({'fedavg': {'local_steps': 2}}),
    'ring_gossip': Case({'gossip': {'overlay': 'ring'}}),
    'pairwise_gossip': Case({'gossip': {'protocol': 'pairwise'}}),
    'dense_gossip': Case({'gossip': {}}, power=2, workers=5),
    'median_gossip': Case({'gossip': {'aggregation': 'median'}}, power=2, workers=5),
}


def scenario_of(training, attack, workers, hidden):
    data = {'samples': 1600, 'dimensions': 64, 'classes': 10}
    scenario = {
        'stop': {'rounds': ROUNDS},
        'evaluate': {'every': '100 rounds'},
        'cluster': {'topology': {'star': {'workers': workers, 'servers': 1}}},
        'learning': {
            'data': {'blobs': data},
            'model': {'mlp': {'hidden': [hidden]}},
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': 0.01}},
        },
        'training': training,
    }
    role = 'peers' if 'gossip' in training else 'workers'
    attackers = {role: {'count': 2, 'attack': attack}}
    return scenario | {'adversary': attackers} if attack else scenario


@pytest.fixture
def time_round(monkeypatch):
    """Return a function that measures the median CPU time between the ends of a run's rounds."""
    ends = []
    monkeypatch.setattr(Evaluations, 'round_done', lambda _: ends.append(process_time()))

    def measure(scenario):
        ends.clear()
        with TemporaryDirectory() as folder:
            assert not run(scenario, out=folder, progress=False).failed
        return np.median(np.diff(ends))

    return measure


@pytest.mark.parametrize('axis', ['workers', 'parameters'])
@pytest.mark.parametrize('attack', [None, {'alie': {'z': 1.0}}], ids=['honest', 'attacked'])
@pytest.mark.parametrize('name', CASES)
def test_no_step_costs_far_more_than_its_work(time_round, name, attack, axis):
    training, power, workers = CASES[name]
    if axis == 'workers':
        sizes = [(round(workers * factor), HIDDEN) for factor in FACTORS]
    else:
        sizes = [(16, round(HIDDEN * factor)) for factor in FACTORS]
    seconds = {size: time_round(scenario_of(training, attack, *size)) for size in sizes}

    def excess(step):
        small, large = step
        more_workers, more_parameters = np.divide(large, small)
        return seconds[large] / seconds[small] / (more_workers**power * more_parameters)

    for _ in range(REPEATS):
        for size in {size for step in pairwise(sizes) if excess(step) > LIMIT for size in step}:
            seconds[size] = min(seconds[size], time_round(scenario_of(training, attack, *size)))
    worst = max(pairwise(sizes), key=excess)
    times = ' '.join(f'{1e3 * value:.0f}' for value in seconds.values())
    print(f'\n{name}, {attack or "honest"}, {axis}: {times} ms; worst step {excess(worst):.2f}')
    assert excess(worst) <= LIMIT, f'The time jumps between these workers and units: {worst}'
