"""Matrix products in place, for every way that tiles can cover a matrix."""

from itertools import product

import numpy as np
import pytest
from numba import njit

from bosphorus.simulator.learning.models.kernels.simd import LANES, at
from bosphorus.simulator.learning.models.kernels.strided import add_product, as_is


@pytest.mark.slow
def test_a_product_changes_each_element_once_and_nothing_outside():
    @njit
    def add(left, right, out, shape):
        source, factor = (at(left, 0), left.shape[1]), (at(right, 0), right.shape[1])
        add_product(as_is(source), factor, (at(out, 0), out.shape[1]), shape, (at(out, 0), 99))

    size = 10 * LANES
    # Sums of small integers are exact in any order.
    left, right, start = np.random.default_rng(0).integers(1, 9, (3, size, size)).astype(np.float32)
    for height, depth, width in product(range(1, 20), (1, 5), range(1, size)):
        out, expected = start.copy(), start.copy()
        expected[:height, :width] += left[:height, :depth] @ right[:depth, :width]
        add(left, right, out, (height, depth, width))
        assert np.array_equal(out, expected), (height, depth, width)
