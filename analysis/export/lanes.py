"""Helpers for laying out overlapping time intervals in a timeline."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import heappop, heappush
from typing import Any

import numpy as np
from numpy.typing import NDArray

__all__ = ['lanes', 'steps']

Times = NDArray[np.integer[Any]]


def lanes(start: Times, end: Times) -> NDArray[np.int64]:
    """Assign each interval to a lane, using as few lanes as possible without overlaps.

    Parameters
    ----------
    start, end : array of int, shape (n,)
        Sorted by *start*; an interval may begin when another ends.

    Returns
    -------
    array of int, shape (n,)
        The lowest lane that is free when the interval begins.

    Examples
    --------
    >>> lanes(np.array([0, 1, 2, 5]), np.array([4, 2, 3, 6])).tolist()
    [0, 1, 1, 0]
    """
    taken: list[tuple[int, int]] = []  # (end, lane), earliest end first
    free: list[int] = []
    assigned, lane_count = np.empty(len(start), np.int64), 0
    for k, (begins, ends) in enumerate(zip(start.tolist(), end.tolist(), strict=True)):
        while taken and taken[0][0] <= begins:
            heappush(free, heappop(taken)[1])
        if not free:
            heappush(free, lane_count)
            lane_count += 1
        assigned[k] = lane = heappop(free)
        heappush(taken, (ends, lane))
    return assigned


def steps(start: Times, end: Times, height: NDArray[np.float64]) -> Iterator[tuple[int, float]]:
    """Yield the sum of overlapping rectangular pulses as (time, value) points.

    Each interval adds its *height* while it is active. There is one point per distinct start or end
    time, and the last value is 0.

    Examples
    --------
    >>> list(steps(np.array([0, 2]), np.array([4, 4]), np.array([1.0, 0.5])))
    [(0, 1.0), (2, 1.5), (4, 0.0)]
    """
    times, place = np.unique(np.concatenate([start, end]), return_inverse=True)
    change = np.zeros(len(times))
    np.add.at(change, place, np.concatenate([height, -height]))
    present = np.zeros(len(times), np.int64)
    np.add.at(present, place, np.concatenate([np.ones_like(start), -np.ones_like(end)]))
    # drop the accumulated rounding error wherever no interval is active
    sums = np.where(np.cumsum(present) > 0, np.cumsum(change), 0.0)
    yield from zip(times.tolist(), sums.tolist(), strict=True)
