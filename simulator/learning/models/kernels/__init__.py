"""Compiled float32 kernels for convolutions, recurrent layers, MLPs and SGD updates.

Import these modules where they are used: each kernel compiles on its first call and is then read
from numba's cache. Every kernel has one signature. The order of every sum is spelled out and
depends on one worker's data alone, so results do not depend on memory alignment, on the number of
threads, or on which workers are computed together. Other data types use the NumPy layers in
`bosphorus.simulator.learning.models`, which the tests also use as the reference. So does a run with
``NUMBA_DISABLE_JIT=1``, because the SIMD intrinsics have no Python form.

For an MLP, `compiled_mlp` in ``models/network.py`` chooses between a kernel and the NumPy layers.
"""
