"""Compiled functions give identical bits when freshly compiled and when loaded from the cache."""

import os
import subprocess
import sys

import pytest

NORMALIZE = """
import numpy as np
from bosphorus.simulator.learning.models.kernels import vector_operations

rng = np.random.default_rng(0)
rows, upstream = (rng.standard_normal((2, 30, 37), np.float32) for _ in range(2))
scale = rng.standard_normal((2, 37), np.float32)
outputs, standard, shrink = vector_operations.layer_norm(rows, scale, scale, 1e-5)
found = outputs, *vector_operations.layer_norm_back(upstream, standard, shrink, scale)
print([array.tobytes().hex() for array in found])
"""


@pytest.mark.slow
def test_freshly_compiled_and_cached_layer_norm_give_the_same_bits(tmp_path):
    environment = {**os.environ, 'NUMBA_CACHE_DIR': str(tmp_path)}
    command = [sys.executable, '-c', NORMALIZE]
    first, then = (subprocess.check_output(command, env=environment) for _ in range(2))
    assert [*tmp_path.rglob('*.nbc')]
    assert first == then
