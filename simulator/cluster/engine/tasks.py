"""Constants and types for submitting tasks to the fabric and receiving their outcomes."""

from __future__ import annotations

from typing import Literal, NamedTuple

# These mirror `kernel.words`, which imports numba and whose NumPy scalars are slow to pass.
TRANSFER, COMPUTATION, RENDEZVOUS, MESSAGE = 0, 1, 4, 5
WATCH, RELIABLE, REDUCE, WATCH_DEPARTURE = 1, 2, 4, 8
WAIT_NEVER, WAIT_AFTER_FAILURE, WAIT_ALWAYS = 0, 1, 2
DEPARTURES = 1 << 61
GATES = 1 << 62
Kind = Literal['done', 'gate', 'lost', 'gone']
KINDS: tuple[Kind, ...] = ('done', 'gate', 'lost', 'gone')


class Woken(NamedTuple):
    """A notification from the network simulator that a watched event has occurred.

    The event is a completed task, an opened gate, a lost message or a canceled computation.
    """

    kind: Kind
    id: int
