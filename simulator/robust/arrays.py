"""Array types and NumPy helpers shared by aggregation rules and attacks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays import DeviceRows

Vectors: TypeAlias = NDArray[np.floating[Any]]
"""Shape (n, d), one row per sender; float32 in training."""

Vector: TypeAlias = NDArray[np.floating[Any]]
"""A single vector of shape (d,)."""

Matrix: TypeAlias = NDArray[np.float64]
"""Shape (n, n): pairwise quantities, always in double precision."""

Indices: TypeAlias = NDArray[np.intp]

CACHE = 3 * 1024**2
"""Size in bytes of a block of columns, chosen to stay in a core's outer caches."""

NARROWEST = 1024
"""Minimum number of columns per block, to amortize the overhead of a NumPy call."""


def column_blocks(rows: int, columns: int, itemsize: int) -> Iterator[slice]:
    """Yield column slices that split a matrix into cache-sized blocks.

    Examples
    --------
    >>> list(column_blocks(1000, 2500, 4))
    [slice(0, 1024, None), slice(1024, 2048, None), slice(2048, 2500, None)]
    """
    width = max(NARROWEST, CACHE // (rows * itemsize))
    for start in range(0, columns, width):
        yield slice(start, min(start + width, columns))


def squared_norms(vectors: Vectors) -> Vector:
    """Return the squared L2 norm of each row.

    This uses a batched product, which is much faster than `einsum`.

    Examples
    --------
    >>> squared_norms(np.array([[3.0, 4.0], [0.0, 2.0]]))
    array([25.,  4.])
    """
    if type(vectors) is DeviceRows:
        return vectors.squared_norms()
    return np.asarray(np.matmul(vectors[:, None, :], vectors[:, :, None])[:, 0, 0])


def mean_of(vectors: Vectors) -> Vector:
    """Return the mean of the rows.

    This multiplies by a vector of ones, which is faster than a sum along the axis.

    Examples
    --------
    >>> mean_of(np.array([[1.0, 2.0], [3.0, 6.0]]))
    array([2., 4.])
    """
    count = len(vectors)
    total: Vector = _ones(count, vectors.dtype) @ vectors
    total /= count
    return total


@lru_cache(maxsize=64)
def _ones(count: int, dtype: np.dtype[Any]) -> Vector:
    return np.ones(count, dtype)


def stacked_rows(vectors: Sequence[Vector]) -> Vectors:
    """Stack vectors of equal length and dtype into an array of shape (n, d).

    This is faster than `numpy.stack`.

    Examples
    --------
    >>> stacked_rows([np.zeros(2), np.ones(2)])
    array([[0., 0.],
           [1., 1.]])
    """
    return np.asarray(np.concatenate(vectors).reshape(len(vectors), -1))
