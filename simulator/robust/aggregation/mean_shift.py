"""Mean-shift clustering of a few low-dimensional points, for SignGuard.

It finds the same clusters as scikit-learn's ``MeanShift(cluster_all=False)`` with the bandwidth
``estimate_bandwidth(quantile=0.5)``. That class moves one point at a time, which for 25 points
takes ten times as long as the rest of SignGuard.
"""

from __future__ import annotations

import numpy as np

from simulator.robust.arrays import Indices, Matrix

__all__ = ['largest_cluster']

MAX_ITERATIONS = 300
ROUNDING = 1e-12  # keeps equal points together when the bandwidth is 0


def largest_cluster(points: Matrix) -> Indices:
    """Return the indices of the points in the largest mean-shift cluster.

    *points* has shape (n, k). Ties go to the denser cluster.

    Examples
    --------
    >>> largest_cluster(np.array([[0.0], [0.1], [5.0], [0.2]]))
    array([0, 1, 3])
    """
    neighbors = max(1, len(points) // 2)  # a point is its own first neighbor
    bandwidth = np.sort(_distances(points, points))[:, neighbors - 1].mean() + ROUNDING
    distances = _distances(points, _modes(points, bandwidth))
    labels = np.where(distances.min(axis=1) <= bandwidth, distances.argmin(axis=1), -1)
    return np.flatnonzero(labels == np.bincount(labels[labels >= 0]).argmax())


def _modes(points: Matrix, bandwidth: float) -> Matrix:
    """Return the cluster centers that mean shift finds with a flat kernel, densest first.

    A center within one bandwidth of a denser center is dropped.
    """
    centers = points
    for _ in range(MAX_ITERATIONS):
        within = _distances(centers, points) <= bandwidth
        shifted = within @ points / within.sum(axis=1, keepdims=True)
        if np.array_equal(shifted, centers):
            break
        centers = shifted
    centers = centers[np.lexsort((*centers.T[::-1].round(9), within.sum(axis=1)))[::-1]]
    are_close = _distances(centers, centers) <= bandwidth
    kept: list[int] = []
    for index in range(len(centers)):
        if not are_close[index, kept].any():
            kept.append(index)
    return np.asarray(centers[kept])


def _distances(rows: Matrix, columns: Matrix) -> Matrix:
    return np.asarray(np.linalg.norm(rows[:, None] - columns[None, :], axis=-1))
