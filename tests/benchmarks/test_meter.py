"""The cost of the meter, its four tables and its metrics, against the same run without them."""

from contextlib import contextmanager, nullcontext
from itertools import count

import numpy as np
import pytest

from bosphorus import run
from bosphorus.simulator.cluster.engine.metering import Meter
from bosphorus.simulator.training.measurement.cluster.rounds import RoundLog
from tests.benchmarks.timing import cpu_seconds, print_ratio

TURNS = 50


def training(algorithm):
    return {
        'cluster': {'topology': {'star': {'workers': 8, 'servers': 1}}},
        'learning': {'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.05}}},
        'training': algorithm,
        'stop': {'rounds': 150},
    }


def collective(workers, repeat, sharing):
    return {
        'cluster': {'topology': {'star': {'workers': workers}}, 'sharing': sharing},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '100 MB', 'repeat': repeat}},
    }


CASES = {
    'all_reduce': (training('all_reduce'), 0.03),
    'asynchronous': (training({'parameter_server': {'sync': 'asp'}}), 0.03),
    'ring_of_8': (collective(8, 150, 'fair'), 0.1),
    'ring_of_384': (collective(384, 1, 'fair'), 0.1),
    'fifo_ring_of_384': (collective(384, 1, 'fifo'), 0.1),
}


@contextmanager
def without_meter():
    start = Meter.__init__

    def start_switched_off(meter, store):
        start(meter, store)
        store.world['bins'] = 0

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Meter, '__init__', start_switched_off)
        patch.delattr(RoundLog, 'round_counted')
        patch.setattr(RoundLog, 'finish', lambda _: {})
        yield


@pytest.mark.parametrize('case', CASES)
def test_overhead_of_the_meter(guard, tmp_path, case):
    scenario, target = CASES[case]
    folders = (tmp_path / str(number) for number in count())

    def simulate():
        assert not run(scenario, out=next(folders), progress=False).failed

    guard(simulate)
    metered, bare = [], []
    sides = [(metered, nullcontext), (bare, without_meter)]
    for _ in range(TURNS):
        sides.reverse()  # a cost that recurs in every second run must not fall on one side
        for seconds, setting in sides:
            with setting():
                seconds.append(cpu_seconds(simulate))
    overhead = np.median(np.divide(metered, bare)) - 1
    label = f'{case}, time added to {1e3 * np.median(bare):.0f} ms, as a fraction'
    print_ratio(label, overhead, at_most=target)
