"""Memory per worker matches the documentation of `GradientPool`."""

import tracemalloc

import numpy as np
import pytest

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import CACHE
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.seeds import Seeds


def few_each(rng, _labels, workers):
    return [rng.permutation(1442)[:40].copy() for _ in range(workers)]


def held(workers):
    """Return the memory in bytes of *workers* workers when idle, and with one gradient each."""
    tracemalloc.start()
    learning = Learning.draw(digits, few_each, mlp, workers=workers, seeds=Seeds(0))
    rest = tracemalloc.get_traced_memory()[0]
    values = learning.gradients(range(workers), learning.initial)
    busy = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    return np.array([rest, busy]), values[0].nbytes


def measure_memory(workers):
    """Return the minimum of repeated measurements, which leaves out one-time allocations.

    Those depend on the number of workers and on earlier tests: a large batch starts the threads,
    and any call may be the one that makes the interpreter grow a table.
    """
    measurements, gradients = zip(*(held(workers) for _ in range(3)), strict=True)
    return np.min(measurements, axis=0), gradients[0]


def test_a_worker_takes_three_kilobytes_and_its_gradient():
    (few, gradient), (many, _) = measure_memory(20), measure_memory(220)
    rest, busy = (many - few) / 200
    assert rest < 3000 + 8 * 40
    assert busy - rest < gradient + 2000


@pytest.mark.parametrize('model', [mlp, cnn])
def test_working_memory_is_cache_sized_for_any_number_of_workers(model):
    for workers in (20, 120):
        learning = Learning.draw(digits, few_each, model, workers=workers, seeds=Seeds(0))
        warm_up = learning.gradients(range(workers), learning.initial)
        assert warm_up[0].any()  # loads the kernels, and starts the threads
        tracemalloc.start()
        values = learning.gradients(range(workers), learning.initial)
        kept, peak = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        assert len(values) == workers
        assert peak - kept < CACHE
