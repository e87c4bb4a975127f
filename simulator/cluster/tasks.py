"""Constants and types for submitting tasks to the fabric and receiving their outcomes."""

from __future__ import annotations

from typing import Literal, NamedTuple

__all__ = ['COMPUTATION', 'GATES', 'KINDS', 'REDUCE', 'RELIABLE', 'TRANSFER', 'WATCH', 'Woken']

# These mirror `kernel.words`, which imports numba and whose NumPy scalars are slow to pass.
TRANSFER, COMPUTATION = 0, 1
WATCH, RELIABLE, REDUCE = 1, 2, 4
GATES = 1 << 62
Kind = Literal['done', 'gate', 'lost', 'gone']
KINDS: tuple[Kind, ...] = ('done', 'gate', 'lost', 'gone')


class Woken(NamedTuple):
    """A notification that a task completed, a gate opened, or a task was lost or canceled."""

    kind: Kind
    id: int
