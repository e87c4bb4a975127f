"""JIT decorators and aligned buffer allocation for the compiled kernels."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from ctypes import addressof, c_char
from functools import cache
from math import prod
from pathlib import Path
from typing import Any, TypeVar, cast

import numpy as np
from numba import njit
from numpy.typing import NDArray

from bosphorus.simulator.host import numba_internals
from bosphorus.simulator.host.processor import vector_bits
from bosphorus.simulator.learning.arrays import freeze_array

Buffer = NDArray[np.float32]
Offsets = NDArray[np.int64]
"""Positions in a buffer, counted in elements."""

Function = TypeVar('Function', bound=Callable[..., Any])

_CONSTANT_SOURCES = ('activations.py', 'normalization.py')
"""The files of `models/` whose constants are compiled into kernels."""

_CACHE_LINE = 64
# Kernels allocate nothing, so they need no reference counts.
_OPTIONS: dict[str, Any] = {
    'error_model': 'numpy',
    **numba_internals.NO_C_WRAPPER,
    **numba_internals.NO_REFERENCE_COUNTS,
}
_INTERNAL: dict[str, Any] = {**_OPTIONS, **numba_internals.NO_WRAPPERS}


def kernel(function: Function) -> Function:
    """Compile a kernel that is called from Python.

    The compiled code is cached until a file of this package or of `_CONSTANT_SOURCES` changes.
    """
    # numba names the cache files after the function. Processors of different widths that share a
    # folder must not write to the same files.
    function.__qualname__ += f'_{vector_bits()}'
    dispatcher = numba_internals.compile_cached(function, _source_hash(), nogil=True, **_OPTIONS)
    return cast('Function', dispatcher)


def inner(function: Function) -> Function:
    """Compile a function that is inlined into the kernels that call it."""
    return cast('Function', njit(forceinline=True, **_INTERNAL)(function))


def macro(function: Function) -> Function:
    """Expand a function in its callers before they are compiled.

    Use it for functions that call a `subroutine`, which numba compiles again with every caller.
    """
    return cast('Function', njit(inline='always', **_INTERNAL)(function))


def subroutine(function: Function) -> Function:
    """Compile a large function that a kernel calls in several places, without inlining it."""
    return cast('Function', njit(**_INTERNAL)(function))


def allocate_aligned(*shape: int, zeroed: bool = False) -> Buffer:
    """Allocate a float32 array that is aligned to a cache line.

    Examples
    --------
    >>> allocate_aligned(2, 3).ctypes.data % 64
    0
    """
    size = prod(shape)
    memory = (np.zeros if zeroed else np.empty)(size + _CACHE_LINE // 4, np.float32)
    address = addressof(c_char.from_buffer(memory.data))  # `memory.ctypes` is slower
    start = -address % _CACHE_LINE // 4
    return memory[start : start + size].reshape(shape)


def copy_aligned(array: NDArray[Any]) -> Buffer:
    """Return a writable float32 copy that is aligned to a cache line."""
    copy = allocate_aligned(*array.shape)
    copy[...] = array
    return copy


def read_only(array: NDArray[Any], dtype: type[np.generic]) -> NDArray[Any]:
    """Return a contiguous read-only view or copy, so that a kernel sees a single signature."""
    array = np.ascontiguousarray(array, dtype)
    return freeze_array(array.view()) if array.flags.writeable else array


def round_up(count: int, multiple: int) -> int:
    """Return the smallest multiple of *multiple* that is at least *count*."""
    return -(-count // multiple) * multiple


@cache
def _source_hash() -> str:
    package = Path(__file__).parent
    files = [*sorted(package.glob('*.py')), *(package.parent / name for name in _CONSTANT_SOURCES)]
    return hashlib.sha256(b''.join(file.read_bytes() for file in files)).hexdigest()
