"""Python versions of the kernel's records and intrinsics, for ``NUMBA_DISABLE_JIT=1``.

They follow numba where NumPy differs: every field of a record is an attribute, integers are
widened to 64 bits, and overflow and division by zero are silent.
"""

from __future__ import annotations

from collections.abc import Callable
from ctypes import c_char
from functools import wraps
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.kernel.state import ARRAYS, WORLD


class _View:
    """An array or a record, whose elements or fields are read and written in place."""

    __slots__ = ('_data',)
    _data: Any

    def __init__(self, data: Any):
        object.__setattr__(self, '_data', data)

    def __getitem__(self, key: Any) -> Any:
        return _to_kernel(self._data[key])

    def __setitem__(self, key: Any, value: Any) -> None:
        self._data[key] = _to_python(value)

    __getattr__ = __getitem__
    __setattr__ = __setitem__

    def __len__(self) -> int:
        return len(self._data)

    def __repr__(self) -> str:
        return repr(self._data)


def _to_kernel(value: Any) -> Any:
    if isinstance(value, np.ndarray | np.void):
        return _View(value)
    if isinstance(value, np.integer) and value.itemsize < 8:
        return np.int64(value)
    return np.float64(value) if type(value) is float else value


def _to_python(value: Any) -> Any:
    if isinstance(value, _View):
        return value._data  # noqa: SLF001 - any public name could hide a field
    if isinstance(value, tuple):
        return tuple(map(_to_python, value))
    return value.item() if isinstance(value, np.generic) else value


def entry(function: Callable[..., Any]) -> Callable[..., Any]:
    """Convert the arguments and the result of a kernel function that Python calls."""

    @wraps(function)
    def call(*arguments: Any) -> Any:
        with np.errstate(all='ignore'):
            return _to_python(function(*map(_to_kernel, arguments)))

    return call


def _array_at(address: int, length: int, dtype: np.dtype[Any]) -> NDArray[Any]:
    memory = (c_char * int(length * dtype.itemsize)).from_address(int(address))
    return np.frombuffer(memoryview(memory), dtype)


def world_at(address: int) -> Any:
    """Return the kernel's state record at a memory address."""
    return _View(_array_at(address, 1, WORLD)[0])


def accessor(name: str) -> Callable[[Any], Any]:
    """Return a function that returns the array *name* from the kernel's state record."""
    return lambda w: _View(_array_at(w[f'{name}_at'], w[f'{name}_size'], ARRAYS[name]))


def bits_of(number: float) -> np.int64:
    """Reinterpret the bits of a float64 as an int64."""
    return np.float64(number).view(np.int64)


def prefetch(_array: Any, _index: int) -> None:
    """Do nothing, because prefetching has no effect on results."""
