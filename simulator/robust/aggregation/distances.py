"""Memory-efficient computation of pairwise squared distances between vectors.

Blocked matrix products avoid an intermediate array of shape (n, n, d).

The formula |a - b|^2 = |a|^2 + |b|^2 - 2 a.b suffers from cancellation if the norms are much larger
than the distance, as for gradients late in training. The vectors are therefore centered on one of
median norm, which a Byzantine minority cannot inflate. If that vector is far from the majority (a
sign flip keeps the norm), they are centered again on one within the majority.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import numpy as np

from bosphorus.simulator.device_arrays import DeviceRows
from bosphorus.simulator.robust.arrays import Matrix, Vector, Vectors, column_blocks, squared_norms
from bosphorus.simulator.robust.blocks import ColumnBlocks, Rows, are_long

FAR = 100.0
"""Recenter if the center's median squared distance exceeds the smallest one by this factor."""

SAMPLE = 1000
"""Approximate number of coordinates used to choose the first center. A poor choice only costs time.
"""

NOISE = 32.0
"""A squared distance below this many rounding errors of its terms counts as 0."""


def squared_distances(vectors: Rows) -> Matrix:
    """Return the symmetric matrix of squared Euclidean distances between all pairs of vectors.

    Parameters
    ----------
    vectors : array, shape (n, d)
        Finite, and small enough to be squared (see `received`).

    Returns
    -------
    array of float64, shape (n, n)
        The matrix is exactly symmetric, with 0 on the diagonal. It is accurate to about 1e-5 for
        pairs of float32 vectors within the majority. An outlier of any size does not affect the
        distances between the others.

    Examples
    --------
    >>> squared_distances(np.array([[0.0, 0.0], [3.0, 4.0], [0.0, 1.0]]))
    array([[ 0., 25.,  1.],
           [25.,  0., 18.],
           [ 1., 18.,  0.]])
    """
    center = median_norm_index(vectors)
    distances = _distances_centered_on(vectors, center)
    spread = _row_medians(distances)
    best = int(spread.argmin())
    if spread[best] * FAR < spread[center]:
        distances = _distances_centered_on(vectors, best)
    return distances


def distances_to(vectors: Vectors, point: Vector) -> Vector:
    """Return the Euclidean distance from each vector to *point*, in double precision.

    Examples
    --------
    >>> distances_to(np.array([[3.0, 4.0], [0.0, 1.0]]), np.zeros(2))
    array([5., 1.])
    """
    if type(vectors) is DeviceRows:
        return np.sqrt(squared_norms(vectors - point))
    squares = np.zeros(len(vectors))
    for block in _shifted_blocks(vectors, point):
        squares += squared_norms(block)
    return np.asarray(np.sqrt(squares))


def coordinates(vectors: Vectors) -> Matrix:
    """Embed n vectors in at most n dimensions, preserving their pairwise distances.

    Anything that depends only on distances, such as a geometric median or the eigenvalues of a
    covariance, can then be computed at a cost independent of d.

    Returns
    -------
    array of float64, shape (n, r), r <= n
    """
    n, d = vectors.shape
    if d <= n:
        return np.asarray(vectors - vectors[median_norm_index(vectors)].astype(np.float64))
    distances = squared_distances(vectors)
    center = int(np.argmin(_row_medians(distances)))
    to_center = distances[center]
    products = (to_center[:, None] + to_center[None, :] - distances) / 2
    # Scale to cosines, so that each row's error is relative to its own norm. Otherwise one vector
    # of norm 1e15 would swamp those of norm 1.
    norms = np.sqrt(to_center)
    scale = np.where(norms > 0, norms, 1.0)
    values, axes = np.linalg.eigh(products / scale[:, None] / scale[None, :])
    spanned = values > 1e-12 * max(1.0, float(values[-1]))
    spanned[-1] = True  # keep one dimension even if all vectors are equal
    points = norms[:, None] * axes[:, spanned] * np.sqrt(np.maximum(values[spanned], 0))
    return np.asarray(points[np.argmax(distances == 0, axis=1)])  # duplicates stay equal


def _row_medians(distances: Matrix) -> Vector:
    """Return the upper median of each row.

    This is much faster than `numpy.median` on small arrays.
    """
    middle = len(distances) // 2
    rows = distances.copy()
    rows.partition(middle)
    return rows[:, middle]


def median_norm_index(vectors: Rows) -> int:
    """Return the index of the vector whose norm is approximately the median.

    The norms are estimated from evenly spaced coordinates.
    """
    step = max(1, len(vectors[0]) // SAMPLE)
    if type(vectors) is DeviceRows:
        sampled = vectors[:, ::step]
    elif isinstance(vectors, np.ndarray):
        sampled = np.ascontiguousarray(vectors[:, ::step])
    else:
        sampled = np.array([row[::step] for row in vectors])
    norms = squared_norms(sampled)
    return int(norms.argsort(kind='stable')[len(norms) // 2])


def _shifted_blocks(vectors: Vectors, origin: Vector) -> Iterator[Vectors]:
    """Subtract *origin* from the vectors and yield column blocks, reusing one buffer."""
    buffer: Vectors | None = None
    for part in column_blocks(len(vectors), vectors.shape[1], vectors.itemsize):
        if buffer is None:
            buffer = np.empty((len(vectors), part.stop), vectors.dtype)
        yield np.subtract(vectors[:, part], origin[part], out=buffer[:, : part.stop - part.start])


def _block_products(vectors: Rows, origin: Vector) -> Iterable[Vectors]:
    """Return the Gram matrix of each block of columns, after subtracting *origin*."""
    if type(vectors) is DeviceRows:
        return [vectors.products(origin)]
    if not are_long(vectors):
        return (block @ block.T for block in _shifted_blocks(np.asarray(vectors), origin))

    def multiply(block: Vectors, part: slice) -> Vectors:
        block -= origin[part]
        return block @ block.T

    return ColumnBlocks(vectors).map_lazily(multiply, origin.itemsize * len(vectors) ** 2)


def _distances_centered_on(vectors: Rows, center: int) -> Matrix:
    n, origin = len(vectors), vectors[center]
    products = np.zeros((n, n))
    for block_products in _block_products(vectors, origin):
        products += block_products
    squares = products.diagonal()
    sums = squares[:, None] + squares
    distances = sums - (products + products.T)
    distances[distances < NOISE * float(np.finfo(origin.dtype).eps) * sums] = 0.0
    distances.flat[:: n + 1] = 0.0  # the diagonal
    return distances
