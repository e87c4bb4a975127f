"""Sums have the bits of a NumPy loop, whether or not they are compiled."""

from functools import reduce

import numpy as np
import pytest

from bosphorus.simulator.learning import arrays
from bosphorus.simulator.learning.sums import COMPILED_FROM, mean_in_float64, sum_in_order


@pytest.mark.parametrize('length', [5, COMPILED_FROM + 3])
@pytest.mark.parametrize('count', [1, 2, 8, 9, 15, 16])
def test_a_sum_has_the_bits_of_a_loop(count, length):
    rng = np.random.default_rng(0)
    vectors, weights = rng.standard_normal((count, length), np.float32), rng.random(count).tolist()
    vectors[:, 0], vectors[0, 1] = -0.0, np.inf
    scaled = [np.float32(weight) * vector for weight, vector in zip(weights, vectors, strict=True)]
    assert sum_in_order(list(vectors), weights).tobytes() == reduce(np.add, scaled).tobytes()
    total = sum_in_order(list(vectors))
    assert total.tobytes() == reduce(np.add, vectors).tobytes()
    assert not np.shares_memory(total, vectors)
    mean = sum(vectors.astype(np.float64)) / count
    assert mean_in_float64(list(vectors)).tobytes() == mean.astype(np.float32).tobytes()


@pytest.mark.parametrize('length', [5, COMPILED_FROM + 3])
def test_a_mean_sums_each_chunk_by_itself(length, monkeypatch):
    """In float64, (1 + 2) + (1e30 - 1e30) + 7 is 10, but from first to last it is 7."""
    monkeypatch.setattr(arrays, 'CACHE', 2 * 4 * length)
    vectors = [np.full(2 * length, value, np.float32)[::2] for value in (1, 2, 1e30, -1e30, 7)]
    assert mean_in_float64(vectors).tolist() == [2.0] * length


@pytest.mark.parametrize('count', [1, 3])
def test_a_compiled_sum_needs_one_weight_per_vector(count):
    with pytest.raises(ValueError, match=f'Expected 2 weights, one per vector, found {count}'):
        sum_in_order([np.ones(COMPILED_FROM, np.float32)] * 2, [0.5] * count)


@pytest.mark.slow
def test_sums_that_threads_share_have_the_bits_of_numpy():
    from bosphorus.simulator.learning.models.kernels.linear import ADD, DIVIDE, combine

    first, second = np.random.default_rng(0).standard_normal((2, 2_500_003), np.float32)
    expected = first * np.float32(0.1) + second * np.float32(0.9)
    assert np.array_equal(sum_in_order([first, second], [0.1, 0.9]), expected)
    instructions = np.array([(ADD, 0, 1), (DIVIDE, 3, 2)], np.int64)
    weights = np.array([(0.1, 0.9), (1, 1)], np.float32)
    assert np.array_equal(combine([first, second, 3.0], instructions, weights), expected / 3)
