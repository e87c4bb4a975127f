"""The compiled loop that applies a sorting network. It is imported on first use."""

from __future__ import annotations

from numba import njit

from simulator.robust.arrays import Indices, Vectors

__all__ = ['apply_network']

TILE = 256
"""Number of columns that pass through the whole network together, to stay in the L1 cache."""


@njit(cache=True, nogil=True)
def apply_network(rows: Vectors, width: int, network: Indices) -> None:
    """Order the first *width* columns of *rows* in place.

    Each row of *network* holds the indices of the rows that get the minimum and the maximum.
    """
    for start in range(0, width, TILE):
        stop = min(start + TILE, width)
        for step in range(len(network)):
            low = rows[network[step, 0], start:stop]
            high = rows[network[step, 1], start:stop]
            for column in range(stop - start):
                first, second = low[column], high[column]
                low[column] = min(second, first)
                high[column] = max(second, first)
