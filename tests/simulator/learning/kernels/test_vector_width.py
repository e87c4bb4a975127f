"""The compiled kernels at both vector widths.

To run any test with 256-bit vectors on a processor with AVX-512, set
``NUMBA_CPU_FEATURES=+avx2,+fma NUMBA_CPU_NAME=haswell``.
"""

import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from numba import config, njit

from bosphorus.simulator.host.processor import vector_bits
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    at,
    fma,
    load,
    load_first,
    store,
    store_first,
)

AVX2 = {'NUMBA_CPU_NAME': 'haswell', 'NUMBA_CPU_FEATURES': '+avx2,+fma'}
KERNEL_TESTS = [
    Path(__file__).with_name(f'test_{name}.py')
    for name in ('convolution', 'kernels', 'mlp', 'recurrent')
]
needs_avx512 = pytest.mark.skipif(LANES != 16, reason='needs a processor with AVX-512')


@pytest.mark.parametrize(
    ('features', 'bits'),
    [
        ('+avx2,+avx512f,+fma', 512),
        ('+avx2,-avx512f,+avx512fp16', 256),
        ('+avx512f,-avx512f', 256),
        ('+neon', 256),
        ('', 256),
    ],
)
def test_the_width_follows_the_features_that_numba_compiles_for(features, bits, monkeypatch):
    monkeypatch.setattr(config, 'CPU_FEATURES', features)
    assert vector_bits() == bits


@needs_avx512
def test_a_vector_is_one_512_bit_register():
    @njit
    def square(values):
        vector = load(at(values, 0), 0)
        store(at(values, 0), 0, fma(vector, vector, vector))

    square(np.ones(LANES, np.float32))
    lines = square.inspect_asm(square.signatures[0]).splitlines()
    products = [line for line in lines if 'vfmadd' in line]
    assert products
    assert all('zmm' in line for line in products)


def test_partial_loads_and_stores_touch_only_the_first_lanes():
    @njit
    def copy(source, loaded, stored, count):
        store(at(loaded, 0), 0, load_first(at(source, 0), 0, count))
        store_first(at(stored, 0), 0, count, load(at(source, 0), 0))

    source = np.arange(1, LANES + 1, dtype=np.float32)
    for count in range(-1, LANES + 2):
        loaded, stored = np.full((2, LANES), -1, np.float32)
        copy(source, loaded, stored, count)
        np.testing.assert_array_equal(loaded, np.where(source <= count, source, 0))
        np.testing.assert_array_equal(stored, np.where(source <= count, source, -1))


@pytest.mark.slow
@needs_avx512
def test_the_kernels_pass_their_tests_with_256_bit_vectors(tmp_path):
    """The cache folder is the usual one, which also holds the 512-bit kernels."""
    environment = os.environ | AVX2
    lanes = 'from bosphorus.simulator.learning.models.kernels.simd import LANES; print(LANES)'
    assert subprocess.check_output([sys.executable, '-c', lanes], env=environment).strip() == b'8'
    selection = '-m', 'not torch', '-k', 'not freshly_compiled and not loads_no_kernel'
    options = *selection, '-p', 'no:cacheprovider', f'--basetemp={tmp_path}'
    command = [sys.executable, '-m', 'pytest', *KERNEL_TESTS, *options]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout
