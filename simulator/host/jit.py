"""The switch that makes numba run kernels as plain Python, for debugging."""

from __future__ import annotations

import os
from functools import cache


@cache
def is_jit_disabled() -> bool:
    """Return whether ``NUMBA_DISABLE_JIT`` is set, without the time that importing numba takes."""
    try:
        return int(os.environ.get('NUMBA_DISABLE_JIT', '0')) != 0
    except ValueError:  # numba warns, and compiles
        return False
