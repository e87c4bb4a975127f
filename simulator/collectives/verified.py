"""Verify that a schedule correctly implements its collective operation.

The schedule is unrolled on bit sets that record which ranks have contributed to each chunk.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.collectives.ranks import Ranks
from bosphorus.simulator.collectives.rounds import Round, unroll
from bosphorus.simulator.collectives.schedule import Schedule
from bosphorus.simulator.diagnostics.errors import ScheduleError

Postcondition = Literal[
    'all_reduce', 'reduce', 'broadcast', 'reduce_scatter', 'all_gather', 'alltoall', 'gather'
]

_BLOCK_WORDS = 2**24  # 128 MB of contribution bits at a time

_ALL, _SOME = -1, -2  # the origin of a chunk that is a complete or a partial sum

Bits = NDArray[np.uint64]


def an_all_reduce(result: Any, ranks: Ranks) -> str | None:
    """Check that a plug-in's *result* is a correct all-reduce schedule for *ranks*.

    Returns None if it is, and otherwise a description of the expected result.

    Examples
    --------
    >>> from bosphorus.simulator.collectives.rings import ring
    >>> an_all_reduce(ring(Ranks(4)), Ranks(4)) is None, an_all_reduce(3, Ranks(4))
    (True, 'a Schedule of 4 ranks')
    """
    if not isinstance(result, Schedule) or result.ranks != ranks.count:
        return f'a Schedule of {ranks.count} ranks'
    try:
        verify(result)
    except ScheduleError as error:
        return f'a Schedule that leaves the sum on every rank ({str(error).removesuffix(".")})'
    return None


def verify(
    schedule: Schedule, postcondition: Postcondition = 'all_reduce', *, root: int = 0
) -> None:
    """Check that every rank holds the correct data after *schedule* has run.

    Parameters
    ----------
    schedule : Schedule
        The schedule to check.
    postcondition : str
        - all_reduce: every chunk on every rank includes each rank's contribution exactly once.
        - reduce: the same, on rank *root* only.
        - reduce_scatter: the same on rank r for its own chunks, range r of m equal ranges.
        - broadcast: every rank has the original chunks of *root*.
        - all_gather: every rank has each chunk as its owner had it.
        - gather: the same, on rank *root* only.
        - alltoall: ranks i and j have swapped range (i + j) mod m of m equal ranges.
    root : int
        The root rank of a reduce, a broadcast or a gather.

    Raises
    ------
    ScheduleError
        If the postcondition does not hold, or a contribution is added twice. The message names the
        rank, the chunk and its contributions.

    Notes
    -----
    O(transfers x m / 64) time; memory is bounded, as chunks are unrolled in blocks.

    Examples
    --------
    >>> from bosphorus.plugin import Ranks
    >>> from bosphorus.simulator.collectives.rings import ring
    >>> verify(ring(Ranks(5)))
    >>> verify(ring(Ranks(5)), 'reduce_scatter')
    >>> from dataclasses import replace
    >>> once = ring(Ranks(2))
    >>> verify(replace(once, reduce=np.ones(4, bool)))
    Traceback (most recent call last):
    bosphorus.simulator.diagnostics.errors.ScheduleError: row 2, step 1: Rank 1 adds chunk 0 \
from rank 0, but ...
    """
    ranks, chunks = schedule.ranks, schedule.chunks
    if postcondition in ('reduce_scatter', 'all_gather', 'alltoall', 'gather') and chunks % ranks:
        raise ScheduleError(
            f'{postcondition}: The number of chunks must be a multiple of the number of '
            f'ranks, found {chunks} chunks and {ranks} ranks.'
        )
    for block in _blocks(schedule):
        _check_end(schedule, _contributions(schedule, block), block, postcondition, root)


def violation(schedule: Schedule, postcondition: Postcondition) -> str:
    """Return the error of `verify`, or '' if it passes for some root and assignment of chunks."""
    try:
        verify(schedule, postcondition)
    except ScheduleError as error:
        return '' if postcondition in implemented_operations(schedule) else str(error)
    return ''


def implemented_operations(schedule: Schedule) -> list[Postcondition]:
    """Return the postconditions that hold for some root and some assignment of chunks to ranks."""
    try:
        origins = np.hstack([_origins(schedule, block) for block in _blocks(schedule)])
    except ScheduleError:
        return []
    ranks = np.arange(schedule.ranks)
    is_sum = origins == _ALL
    is_replicated = (origins == origins[0]).all() and origins.min() >= 0
    has_gathered = [_has_equal_parts(row, schedule.ranks) for row in origins]
    holds: dict[Postcondition, Any] = {
        'all_reduce': is_sum.all(),
        'reduce': is_sum.all(axis=1).any(),
        'broadcast': is_replicated and np.ptp(origins) == 0,
        'reduce_scatter': is_sum.any(axis=0).all()
        and is_sum.any(axis=1).sum() >= min(origins.shape),
        'all_gather': is_replicated and np.isin(ranks, origins[0]).all(),
        'alltoall': all(has_gathered) and (ranks == np.sort(origins, axis=0).T).all(),
        'gather': any(has_gathered),
    }
    return [postcondition for postcondition in holds if holds[postcondition]]


def _has_equal_parts(origins: NDArray[np.int64], ranks: int) -> bool:
    """Return whether a rank holds equally many chunks of every rank, up to rounding."""
    if origins.min() < 0:
        return False
    counts = np.bincount(origins, minlength=ranks)
    return bool(counts.min() > 0 and np.ptp(counts) <= 1)


def _origins(schedule: Schedule, block: range) -> NDArray[np.int64]:
    """Return the only contributor to each final chunk of each rank, or `_ALL` or `_SOME`."""
    singles = _singleton_sets(schedule.ranks)
    known = {bits.tobytes(): rank for rank, bits in enumerate(singles)}
    known[np.bitwise_or.reduce(singles, axis=0).tobytes()] = _ALL
    origins = [known.get(bits.tobytes(), _SOME) for bits in _contributions(schedule, block)]
    return np.reshape(origins, (schedule.ranks, len(block)))


def _blocks(schedule: Schedule) -> Iterator[range]:
    """Yield the ranges of chunks that are unrolled together."""
    ranks, chunks = schedule.ranks, schedule.chunks
    words = -(-ranks // 64)
    width = max(1, min(chunks, _BLOCK_WORDS // (ranks * words)))
    for first in range(0, chunks, width):
        yield range(first, min(first + width, chunks))


def _contributions(schedule: Schedule, block: range) -> Bits:
    """Unroll the schedule and return which ranks have contributed to each final chunk.

    Only the chunks in *block* are unrolled. The result is an array of bit sets with shape (ranks *
    len(block), words).
    """
    ranks, width = schedule.ranks, len(block)
    own = np.repeat(_singleton_sets(ranks), width, axis=0)
    held = own.copy()
    for rounds in unroll(schedule, block.start, block.stop):
        # All rounds of a step must read the state from before the step.
        before = own if schedule.inputs else held.copy() if len(rounds) > 1 else held
        for transfers in rounds:
            arrived = before[transfers.source]
            present = held[transfers.target]
            present[~transfers.reduce] = 0
            if (present & arrived).any():
                _report_double(schedule, transfers, block, present & arrived)
            held[transfers.target] = present | arrived
    return held


def _singleton_sets(ranks: int) -> Bits:
    """Return the one-hot bit set of each rank.

    The result has shape (ranks, words).
    """
    rank = np.arange(ranks)
    bits = np.zeros((ranks, -(-ranks // 64)), np.uint64)
    bits[rank, rank // 64] = np.uint64(1) << (rank % 64).astype(np.uint64)
    return bits


def _report_double(schedule: Schedule, transfers: Round, block: range, both: Bits) -> None:
    first = np.flatnonzero(both.any(axis=1))[0]
    row = transfers.row[first]
    chunk = block[transfers.target[first] % len(block)]
    raise ScheduleError(
        f'row {row}, step {schedule.step[row]}: Rank {schedule.target[row]} adds chunk '
        f'{chunk} from rank {schedule.source[row]}, but already holds the contributions of '
        f'{_format_ranks(both[first])}. Each contribution must be added exactly once.'
    )


def _check_end(
    schedule: Schedule, held: Bits, block: range, postcondition: Postcondition, root: int
) -> None:
    """Check that the final contributions to each chunk satisfy the postcondition."""
    ranks, width = schedule.ranks, len(block)
    rank, chunk = np.divmod(np.arange(ranks * width), width)
    owner = (chunk + block.start) // max(1, schedule.chunks // ranks)
    singles = _singleton_sets(ranks)
    if postcondition == 'broadcast':
        expected = singles[np.full_like(owner, root)]
    elif postcondition in ('all_gather', 'gather'):
        expected = singles[owner]
    elif postcondition == 'alltoall':
        expected = singles[(owner - rank) % ranks]
    else:
        expected = np.bitwise_or.reduce(singles, axis=0)[None, :]
    holders: dict[str, Any] = {'reduce': root, 'gather': root, 'reduce_scatter': owner}
    bound = rank == holders.get(postcondition, rank)
    mismatch = (held != expected).any(axis=1) & bound
    if mismatch.any():
        cell = int(np.flatnonzero(mismatch)[0])
        raise ScheduleError(
            f'{postcondition}: rank {rank[cell]}, chunk {chunk[cell] + block.start}: Expected '
            f'contributions from {_format_ranks(expected[cell % len(expected)])}, found '
            f'contributions from {_format_ranks(held[cell])}.'
        )


def _format_ranks(bits: Bits) -> str:
    """Format a set of ranks, abbreviated if it is large."""
    ranks = [int(r) for r in np.flatnonzero(np.unpackbits(bits.view(np.uint8), bitorder='little'))]
    shown = ', '.join(map(str, ranks[:12]))
    more = f', ... ({len(ranks)} in total)' if len(ranks) > 12 else ''
    return f'{"rank" if len(ranks) == 1 else "ranks"} {shown}{more}' if ranks else 'no rank'
