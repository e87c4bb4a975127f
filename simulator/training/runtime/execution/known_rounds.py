"""Remember the rounds that a run has repeated, and continue the run with them.

A round takes a run from one *state* to the next: the TCP windows, and the times at which the
workers leave the round relative to the last of them. Given its state and its checkpoints, a round
is always the same. No duration is ever estimated from rounds that were not equal.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil, inf
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.basics.gpus.checkpoint_schedule import (
    ROUNDING,
    CheckpointSchedule,
)

MAX_STATES = 8  # a run that repeats has one without a checkpoint, and few around one


@dataclass(eq=False)
class Round:
    """A round that the run has simulated.

    Attributes
    ----------
    seconds, saving : float
        Its duration, and the part of it that checkpoints take.
    totals : float array
        What it adds to the run's `Totals`. *samples* and *bytes* are two of them.
    is_repeated : bool
        Whether it was simulated twice. An algorithm's first round may differ in other ways.
    """

    next_state: int
    seconds: float
    saving: float
    totals: Floats
    samples: int
    bytes: float
    slow_node: int
    is_repeated: bool = False


class Continuation(NamedTuple):
    """The rounds to skip, each with its count, and the checkpoints of the round after them."""

    rounds: list[tuple[Round, int]]
    saves: int
    progress: float  # of the `CheckpointSchedule`, including that round


class KnownRounds:
    """The states and rounds since the conditions of a run last changed."""

    def __init__(self, schedule: CheckpointSchedule):
        self._schedule = schedule
        self._states: list[tuple[bytes, Floats]] = []
        self._rounds: dict[tuple[int, int], Round] = {}  # by state and number of checkpoints

    @property
    def is_full(self) -> bool:
        """Whether the number of states has reached the limit from which few of them recur."""
        return len(self._states) >= MAX_STATES

    def state(self, windows: bytes, leads: Floats, tolerance: float) -> int:
        """Return the number of a state, in which the workers are *leads* ahead of the last."""
        for number, (known_windows, known_leads) in enumerate(self._states):
            if windows == known_windows and np.abs(leads - known_leads).max() <= tolerance:
                return number
        self._states.append((windows, leads))
        return len(self._states) - 1

    def add(self, state: int, saves: int, round_: Round, tolerance: float) -> None:
        """Record a round that began in *state*, and had *saves* checkpoints."""
        if earlier := self._rounds.get((state, saves)):
            is_as_long = abs(earlier.seconds - round_.seconds) <= tolerance
            round_.is_repeated = is_as_long and earlier.next_state == round_.next_state
        self._rounds[state, saves] = round_

    def find(self, state: int, saves: int) -> Round | None:
        """Return the round that follows *state*, if it has been repeated."""
        round_ = self._rounds.get((state, saves))
        return round_ if round_ and round_.is_repeated else None

    def continue_after(self, first: Round, rounds: int, seconds: float) -> Continuation | None:
        """Return the most rounds that can be skipped after *first*, or None if there are none.

        Together with one more round, which is simulated, they number at most *rounds*, and take
        less than *seconds*. That round starts in the state that *first* leaves. If any round saves
        a checkpoint, that one does too, because a rollback needs the last checkpoint.
        """
        path: list[tuple[Round, int]] = []
        end: tuple[int, int, float] | None = None
        last, progress, has_saved = first, self._schedule.progress, first.saving > 0
        while True:
            fraction = self._schedule.fraction(last.seconds - last.saving)
            due = int(progress + fraction + ROUNDING)
            saves = min(due, self._schedule.steps)
            if (round_ := self.find(last.next_state, saves)) is None:
                break
            count = min(rounds, _whole_parts(seconds, round_.seconds))
            is_loop = round_ is last and not due
            count = min(count, _whole_parts(1 - ROUNDING - progress, fraction) if is_loop else 1)
            if count < 1:
                break
            path.append((round_, int(count)))
            progress += count * fraction - due
            rounds -= int(count)
            seconds -= count * round_.seconds
            has_saved |= saves > 0
            if last.next_state == first.next_state and (saves or not has_saved):
                end = len(path), saves, progress
            last = round_
        if end is None:
            return None
        *skipped, (last, count) = path[: end[0]]
        skipped += [(last, count - 1)] * (count > 1)
        return Continuation(skipped, *end[1:]) if skipped else None


def _whole_parts(total: float, part: float) -> float:
    """Return how many times *part* fits into *total* without filling it."""
    return ceil(total / part) - 1 if part and total < inf else inf
