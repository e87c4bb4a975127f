"""The compiled transpose against NumPy."""

from itertools import product

import numpy as np
import pytest

from bosphorus.simulator.learning.models.kernels.jit import read_only
from bosphorus.simulator.learning.models.kernels.transpose import transpose_matrix


@pytest.mark.slow
def test_the_transpose_is_exact_and_stays_inside_its_target(rng):
    for height, width in product([1, 7, 8, 15, 16, 17, 50], repeat=2):
        source = rng.random((height, width), np.float32)
        padded = np.zeros((width + 2, height), np.float32)
        transpose_matrix(read_only(source, np.float32), padded[1:-1])
        np.testing.assert_array_equal(padded, np.pad(source.T, [(1, 1), (0, 0)]))
