"""Declare which functions compute with a `DeviceArray` without downloading it."""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

import numpy as np

Function = TypeVar('Function', bound=Callable[..., Any])

_ARITHMETIC = (operator.add, operator.sub, operator.mul, operator.truediv, operator.getitem)
_LIBRARY_FUNCTIONS = frozenset(map(id, (*_ARITHMETIC, np.copy)))


def takes_device_arrays(function: Function, condition: bool = True) -> Function:
    """Mark *function* if *condition* holds. A callable object may define the attribute itself."""
    function.takes_device_arrays = condition  # type: ignore[attr-defined]
    return function


def accepts_device_arrays(function: Callable[..., Any]) -> bool:
    """Return whether *function*, or the one that a `partial` binds, has the mark.

    Examples
    --------
    >>> accepts_device_arrays(partial(operator.mul, 2.0)), accepts_device_arrays(np.median)
    (True, False)
    """
    if type(function) is partial:
        return vars(function).get('takes_device_arrays') or accepts_device_arrays(function.func)
    return id(function) in _LIBRARY_FUNCTIONS or getattr(function, 'takes_device_arrays', False)
