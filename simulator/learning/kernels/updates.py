"""A compiled SGD update (axpy) that needs one pass over memory instead of NumPy's two."""

from __future__ import annotations

import numpy as np

from simulator.learning.arrays import Floats, freeze_array
from simulator.learning.kernels.jit import kernel

__all__ = ['add_scaled']


def add_scaled(base: Floats, factor: float, term: Floats) -> Floats:
    """Return ``base + factor * term`` for float32 arrays of the same shape.

    The result is bitwise identical to NumPy's.

    Examples
    --------
    >>> add_scaled(np.ones(2, np.float32), -0.5, np.ones(2, np.float32)).tolist()
    [0.5, 0.5]
    """
    result = np.empty(base.size, np.float32)
    _add_scaled(freeze_array(base.ravel()), np.float32(factor), freeze_array(term.ravel()), result)
    return result.reshape(base.shape)


@kernel
def _add_scaled(base: Floats, factor: np.float32, term: Floats, result: Floats) -> None:
    for index in range(len(result)):
        result[index] = base[index] + factor * term[index]
