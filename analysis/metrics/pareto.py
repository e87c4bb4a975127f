"""The Pareto front of accuracy, time and bytes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import final, simulated_seconds
from bosphorus.analysis.metrics.statistics import estimate


def efficient(costs: ArrayLike) -> NDArray[np.bool_]:
    """Return a mask of the Pareto-optimal points.

    Parameters
    ----------
    costs : array, shape (n, k)
        Lower is better in every column. A point with a NaN is not optimal and dominates no other.

    Returns
    -------
    bool array, shape (n,)

    References
    ----------
    .. [1] Pareto, "Manuale di economia politica", 1906.

    Examples
    --------
    >>> efficient([[1, 4], [2, 2], [3, 3]]).tolist()
    [True, True, False]
    """
    points = np.asarray(costs, dtype=float)
    valid = ~np.isnan(points).any(axis=1)
    with np.errstate(invalid='ignore'):
        no_worse = (points[:, None] <= points[None]).all(axis=-1)
        better = (points[:, None] < points[None]).any(axis=-1)
    dominated = (no_worse & better & valid[:, None]).any(axis=0)
    return np.asarray(valid & ~dominated)


class Cost(NamedTuple):
    """A group's accuracy, simulated time and traffic, and whether it is Pareto-optimal."""

    score: float
    seconds: float
    bytes: float
    efficient: bool


def costs(groups: Sequence[Group]) -> dict[Group, Cost]:
    """Return each group's final accuracy, simulated time and bytes sent, averaged over seeds.

    Groups without a final accuracy are omitted. `efficient` marks the Pareto-optimal groups among
    the rest.
    """
    rows = {g: [_mean(g, key) for key in ('test_accuracy', 'seconds', 'bytes')] for g in groups}
    rows = {g: row for g, row in rows.items() if not np.isnan(row).any()}
    points = np.array(list(rows.values())).reshape(-1, 3) * [-1, 1, 1]
    fronts = efficient(points)
    return {
        g: Cost(row[0], row[1], row[2], bool(on))
        for (g, row), on in zip(rows.items(), fronts, strict=True)
    }


def _mean(g: Group, key: str) -> float:
    if key == 'seconds':
        return estimate([simulated_seconds(run) for run in g.runs]).mean
    return estimate([final(run, key) for run in g.runs]).mean
