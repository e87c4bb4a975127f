"""Split each step of a schedule into batches of transfers that can be applied at once."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.collectives.schedule import Schedule
from bosphorus.simulator.diagnostics.errors import ScheduleError

Indices = NDArray[np.int64]


class Round(NamedTuple):
    """A batch of transfers without write conflicts, which can be applied in one operation.

    Attributes
    ----------
    row : array of int64, shape (k,)
        The row of each transfer in the schedule. All transfers belong to one step and carry one
        chunk.
    source, target : array of int64, shape (k,)
        The locations read and written, as rank * chunks + chunk. Chunks are counted within the
        block.
    reduce : array of bool, shape (k,)
        Whether the target reduces instead of overwriting.
    """

    row: Indices
    source: Indices
    target: Indices
    reduce: NDArray[np.bool_]


def unroll(schedule: Schedule, first: int = 0, last: int | None = None) -> Iterator[list[Round]]:
    """Yield the conflict-free batches of transfers (rounds) for each step of a schedule.

    Only the chunks from *first* to *last* - 1 are included. Chunks are independent, so a large
    schedule can be unrolled in blocks of chunks.

    Parameters
    ----------
    schedule : Schedule
        The schedule to unroll.
    first, last : int
        The block of chunks; all by default.

    Yields
    ------
    list of Round
        The rounds of one step. All of them read the state from before the step.

    Raises
    ------
    ScheduleError
        If a chunk is overwritten in a step in which it also receives another transfer, because the
        result would depend on the order of arrival.
    """
    last = schedule.chunks if last is None else last
    bounds = schedule.bounds().tolist()
    for step, (begin, end) in enumerate(pairwise(bounds)):
        transfers = _chunk_transfers(schedule, begin, end, first, last)
        yield _rounds(transfers, step)


def _chunk_transfers(schedule: Schedule, begin: int, end: int, first: int, last: int) -> Round:
    """Expand a range of multi-chunk transfers into single-chunk transfers.

    The range covers the rows from *begin* up to *end*, and the chunks from *first* up to *last*.
    Both upper bounds are exclusive.
    """
    low = np.maximum(schedule.first_chunk[begin:end], first)
    high = np.minimum(schedule.first_chunk[begin:end] + schedule.count[begin:end], last)
    counts = np.maximum(high - low, 0)
    row = np.repeat(np.arange(begin, end), counts)
    starts = np.cumsum(counts) - counts  # offset of each row's chunks in the expanded list
    chunk = np.arange(len(row)) + np.repeat(low - first - starts, counts)
    width = last - first
    source = schedule.source[row].astype(np.int64) * width + chunk
    target = schedule.target[row].astype(np.int64) * width + chunk
    return Round(row, source, target, schedule.reduce[row])


def _rounds(transfers: Round, step: int) -> list[Round]:
    """Split the transfers of a step into batches that write each location at most once.

    Batch j contains the j-th transfer to each location, in row order.
    """
    order = np.argsort(transfers.target, kind='stable')
    target = transfers.target[order]
    same = target[1:] == target[:-1]
    if not same.any():
        return [transfers] if len(target) else []
    crowded = np.concatenate(([False], same)) | np.concatenate((same, [False]))
    if (conflicts := crowded & ~transfers.reduce[order]).any():
        row = transfers.row[order][conflicts][0]
        raise ScheduleError(
            f'schedule: row {row}: Step {step} overwrites a chunk that receives another '
            'transfer in the same step. Move one of the transfers to a different step.'
        )
    places = np.arange(len(target))
    opens = np.concatenate(([True], ~same))
    turn = places - np.maximum.accumulate(np.where(opens, places, 0))
    by_turn = np.argsort(turn, kind='stable')
    cuts = np.cumsum(np.bincount(turn))[:-1]
    return [_subset(transfers, part) for part in np.split(order[by_turn], cuts)]


def _subset(transfers: Round, part: Indices) -> Round:
    row, source, target, reduce = transfers
    return Round(row[part], source[part], target[part], reduce[part])
