"""Execute a schedule on NumPy arrays, optionally corrupting the data that Byzantine ranks send."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import lru_cache
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.collectives.rounds import Round, unroll
from bosphorus.simulator.collectives.schedule import Schedule
from bosphorus.simulator.diagnostics.errors import ScheduleError

MAX_CACHED_ROWS = 2**17  # schedules with up to this many rows have their rounds cached
LONG_CHUNK = 2**11  # minimum elements per chunk for one NumPy call per transfer to be faster

Array = NDArray[Any]
Reduction = Callable[[Array, Array], Array]
Corrupt = Callable[[int, int, int, slice, Array], Array]


def apply(
    schedule: Schedule,
    values: Array,
    reduction: Reduction = np.add,
    corrupt: Corrupt | None = None,
    *,
    byzantine: Collection[int] | None = None,
) -> Array:
    """Execute a schedule on the input vectors, and return each rank's resulting vector.

    Parameters
    ----------
    schedule : Schedule
        The schedule to execute.
    values : array, shape (m, d)
        The input of each rank, which is not modified. Chunks are split between elements, as by
        `chunk_sizes` with *whole*.
    reduction : callable
        An elementwise, associative and commutative function ``(held, arrived) -> result``. Ranks
        may reduce in different orders, so their results can differ by rounding.
    corrupt : callable, optional
        ``corrupt(rank, step, target, part, chunk_values) -> chunk_values``: the values that *rank*
        sends to *target* instead. *chunk_values*, shape (k,), are the concatenated chunks of one
        transfer, and *part* is their slice of the vector.
    byzantine : collection of int, optional
        Ranks for which *corrupt* is called; all by default.

    Returns
    -------
    array, shape (m, d)
        The result of each rank, with the dtype of *values*.

    Raises
    ------
    ScheduleError
        If *values* does not have one row per rank, or *corrupt* changes the shape.

    Examples
    --------
    >>> from bosphorus.simulator.collectives import Ranks
    >>> from bosphorus.simulator.collectives.rings import ring
    >>> apply(ring(Ranks(3)), np.eye(3))
    array([[1., 1., 1.],
           [1., 1., 1.],
           [1., 1., 1.]])
    >>> apply(ring(Ranks(2)), np.ones((2, 2)), corrupt=lambda *_, v: -v, byzantine=[])
    array([[2., 2.],
           [2., 2.]])
    """
    if values.ndim != 2 or len(values) != schedule.ranks:
        raise ScheduleError(
            f'apply: `values` must have shape ({schedule.ranks}, d) with one row per rank, '
            f'found shape {values.shape}.'
        )
    combine = (
        _apply_one_by_one if values.shape[1] >= LONG_CHUNK * schedule.chunks else _apply_in_batches
    )
    return combine(schedule, values, reduction, corrupt, byzantine)


def _apply_one_by_one(
    schedule: Schedule,
    values: Array,
    reduction: Reduction,
    corrupt: Corrupt | None,
    byzantine: Collection[int] | None,
) -> Array:
    """Execute the schedule one transfer at a time, which is faster for long chunks.

    The array *values* is not modified.
    """
    state = values.copy()
    sent_from = values if schedule.inputs else state
    starts = chunk_boundaries(values.shape[1], schedule.chunks)
    steps = zip(pairwise(schedule.bounds().tolist()), _steps(schedule), strict=True)
    for (begin, end), rounds in steps:
        overwritten = set[int]() if schedule.inputs else _overwritten(rounds)
        corrupted = set(_byzantine_rows(schedule, rounds, byzantine) if corrupt else ())
        messages = []
        for row in range(begin, end):
            first = schedule.first_chunk[row]
            part = slice(starts[first], starts[first + schedule.count[row]])
            payload = sent_from[schedule.source[row], part]
            if corrupt is not None and row in corrupted:
                payload = _corrupt_payload(schedule, row, part, payload.copy(), corrupt)
                payload = payload.astype(state.dtype)
            elif row in overwritten:  # a rank sends what it held before the step
                payload = payload.copy()
            messages.append((state[schedule.target[row], part], payload, schedule.reduce[row]))
        for held, payload, reduces in messages:
            if reduces and reduction is np.add:
                np.add(held, payload, out=held)
            else:
                held[...] = reduction(held, payload) if reduces else payload
    return state


def _overwritten(rounds: list[Round]) -> set[int]:
    """Return the transfers whose source chunk is also written during the same step.

    Transfers are identified by their row in the schedule.
    """
    written = {cell for transfers in rounds for cell in transfers.target.tolist()}
    return {
        row
        for transfers in rounds
        for row, cell in zip(transfers.row.tolist(), transfers.source.tolist(), strict=True)
        if cell in written
    }


def _apply_in_batches(
    schedule: Schedule,
    values: Array,
    reduction: Reduction,
    corrupt: Corrupt | None,
    byzantine: Collection[int] | None,
) -> Array:
    """Execute the schedule in vectorized batches of transfers, which is faster for short chunks."""
    state = _pad_chunks(values, schedule.chunks)
    own = state.copy() if schedule.inputs else state
    for rounds in _steps(schedule):
        # All rounds of a step must read the state from before the step.
        before = own if schedule.inputs or len(rounds) <= 1 else state.copy()
        corrupted: dict[int, Array] = {}
        if corrupt is not None:
            rows = _byzantine_rows(schedule, rounds, byzantine)
            corrupted = {
                row: _corrupt_chunks(schedule, row, before, values.shape[1], corrupt)
                for row in rows
            }
        for transfers in rounds:
            _deliver(schedule, state, before, transfers, reduction, corrupted)
    return _strip_padding(state, *values.shape)


def _steps(schedule: Schedule) -> Iterable[list[Round]]:
    """Split each step of the schedule into batches of transfers without write conflicts.

    The result is cached for small schedules.
    """
    return _cached_rounds(schedule) if len(schedule) <= MAX_CACHED_ROWS else unroll(schedule)


@lru_cache(maxsize=16)
def _cached_rounds(schedule: Schedule) -> list[list[Round]]:
    return list(unroll(schedule))


def _deliver(
    schedule: Schedule,
    state: Array,
    before: Array,
    transfers: Round,
    reduction: Reduction,
    corrupted: dict[int, Array],
) -> None:
    """Apply a batch of transfers to *state*, using corrupted payloads for Byzantine senders."""
    arrived = before.take(transfers.source, axis=0)  # faster than indexing
    for row, sent in corrupted.items():
        mine = np.flatnonzero(transfers.row == row)
        first = schedule.source[row] * schedule.chunks + schedule.first_chunk[row]
        arrived[mine] = sent[transfers.source[mine] - first]
    adds = transfers.reduce
    if adds.all():
        state[transfers.target] = reduction(state.take(transfers.target, axis=0), arrived)
        return
    state[transfers.target[~adds]] = arrived[~adds]
    if adds.any():
        state[transfers.target[adds]] = reduction(state[transfers.target[adds]], arrived[adds])


def _byzantine_rows(
    schedule: Schedule, rounds: list[Round], byzantine: Collection[int] | None
) -> list[int]:
    """Return the sorted row indices of the transfers that Byzantine ranks send in one step."""
    rows = np.unique(np.concatenate([r.row for r in rounds])) if rounds else np.empty(0, int)
    if byzantine is not None:
        rows = rows[np.isin(schedule.source[rows], list(byzantine))]
    return [int(row) for row in rows]


def _corrupt_chunks(schedule: Schedule, row: int, before: Array, d: int, corrupt: Corrupt) -> Array:
    """Return the zero-padded chunks that a Byzantine rank sends in the transfer at index *row*."""
    first, count = int(schedule.first_chunk[row]), int(schedule.count[row])
    cell = int(schedule.source[row]) * schedule.chunks + first
    chunks = before[cell : cell + count].copy()
    shortest, longer = divmod(d, schedule.chunks)
    start = first * shortest + min(first, longer)
    real = np.ones(chunks.shape, bool)
    real[max(0, longer - first) :, shortest:] = False  # the padding of the shorter chunks
    truth = chunks[real]
    chunks[real] = _corrupt_payload(schedule, row, slice(start, start + len(truth)), truth, corrupt)
    return chunks


def _corrupt_payload(
    schedule: Schedule, row: int, part: slice, truth: Array, corrupt: Corrupt
) -> Array:
    """Call *corrupt* on the payload of one transfer, and check the shape of the result."""
    source, target = int(schedule.source[row]), int(schedule.target[row])
    sent = np.asarray(corrupt(source, int(schedule.step[row]), target, part, truth))
    if sent.shape != truth.shape:
        raise ScheduleError(
            f'apply: `corrupt` must return an array of shape {truth.shape} for the transfer '
            f'from rank {source}, found shape {sent.shape}.'
        )
    return sent


def chunk_boundaries(d: int, chunks: int) -> list[int]:
    """Return the chunk boundaries of a vector of *d* elements, from 0 to *d*."""
    shortest, longer = divmod(d, chunks)
    return [chunk * shortest + min(chunk, longer) for chunk in range(chunks + 1)]


def _pad_chunks(values: Array, chunks: int) -> Array:
    """Split each rank's vector into chunks, and zero-pad the chunks to equal length.

    The result has shape (ranks * chunks, longest chunk).
    """
    ranks, d = values.shape
    shortest, longer = divmod(d, chunks)
    if not longer:
        return values.reshape(ranks * chunks, -1).copy()
    split = longer * (shortest + 1)
    state = np.zeros((ranks, chunks, shortest + 1), values.dtype)
    state[:, :longer] = values[:, :split].reshape(ranks, longer, shortest + 1)
    state[:, longer:, :-1] = values[:, split:].reshape(ranks, chunks - longer, shortest)
    return state.reshape(ranks * chunks, -1)


def _strip_padding(state: Array, ranks: int, d: int) -> Array:
    """Remove the padding from the chunks, and concatenate them into one vector per rank."""
    chunks = len(state) // ranks
    longer = d % chunks
    if not longer:
        return state.reshape(ranks, d)
    cut = state.reshape(ranks, chunks, -1)
    parts = cut[:, :longer], cut[:, longer:, :-1]
    return np.concatenate([part.reshape(ranks, -1) for part in parts], axis=1)
