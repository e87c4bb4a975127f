"""Advance a learning-rate schedule by the steps and epochs that the scoreboard counts.

The scoreboard counts a round's work when the round ends, but the learning rates are needed before.
A round therefore starts at the count so far, and is expected to hold as much work as earlier ones.
An error in that expectation does not accumulate. An attacker that trains for its own number of
epochs counts with the work of an honest worker.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from math import ceil
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.optimizers.schedules import BuiltinSchedule
from bosphorus.simulator.training.measurement.monitors import Monitor

if TYPE_CHECKING:
    from bosphorus.simulator.training.lazy.vectors import Contribution
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

Counts = NDArray[np.float64]
"""Steps per worker and epochs, of shape (2,)."""

Position = dict[str, float]
"""The completed `rounds`, `steps` and `epochs`."""

_TOLERANCE = 1e-10  # relative; a sum of fractions must not fall short of a schedule's milestone
_MAX_CALLS = 2.5  # per worker and round; a second may train a personal model
_REPEATED_CALLS = (
    '`learning.lr_schedule` can be off by a round, because the program takes its local steps in '
    'several calls. Pass `round_steps` to `node.train`, or pass `progress` to `node.optimize` and '
    "declare the algorithm's `steps_option`."
)


class RoundPlan(NamedTuple):
    """The work of a round according to the algorithm's options.

    Attributes
    ----------
    participation : float
        The fraction of the workers whose work a round uses.
    local_steps : int
    local_epochs : float, optional
        Replaces *local_steps*.
    """

    participation: float = 1.0
    local_steps: int = 1
    local_epochs: float | None = None

    def steps_of(self, learning: Learning, worker: int) -> int:
        """Return the local steps of a worker."""
        if self.local_epochs is None:
            return self.local_steps
        batches = ceil(len(learning.shards[worker]) / max(1, learning.batch(worker)))
        return max(1, ceil(round(self.local_epochs * batches, 9)))


class _Round(NamedTuple):
    """The start of a round, and its expected work: in total, or per local step."""

    start: Counts
    work: Counts
    is_per_step: bool


class ScheduleClock(Monitor):
    """Evaluates a built-in schedule that has a length in steps or epochs."""

    def __init__(self, schedule: BuiltinSchedule, board: Scoreboard, learning: Learning):
        self._schedule = schedule
        self._board = board
        self._learning = learning
        # Each round is fixed at its first use, so that all replicas take the same step.
        self._rounds: dict[int, _Round] = {}
        self._local_steps = defaultdict[int, Counter[int]](Counter)  # requested in open rounds
        self._counted_rounds = 0
        self._counted: Counts = np.zeros(2)
        self._work_per_step: Counts | None = None
        self._warmup_end: float | None = None
        # The attackers' extra work so far, by the number of rounds, which a rollback reduces.
        self._extra: dict[int, Counts] = {}

    def exclude_extra_work(self, contributions: Sequence[Contribution]) -> None:
        """Leave out the attackers' extra epochs in the round that the scoreboard counts next."""
        steps = sum(contribution.extra_work[0] for contribution in contributions)
        samples = sum(contribution.extra_work[1] for contribution in contributions)
        learning, rounds = self._learning, self._board.rounds
        extra = np.array([steps / len(learning.shards), samples / learning.samples_per_epoch])
        self._extra[rounds + 1] = extra + self._extra.get(rounds, 0)

    def round_counted(self) -> None:
        """Measure the work of a local step, if all workers took equally many in this round."""
        counts, rounds = self._counts(), self._board.rounds
        requested = self._local_steps.pop(rounds - 1, Counter())
        self._work_per_step = None
        if len(requested) == 1 and rounds == self._counted_rounds + 1:  # not after a rollback
            self._work_per_step = (counts - self._counted) / min(requested)
            calls = requested.total() / len(self._learning.shards)
            is_repeated = min(calls, self._work_per_step[0]) > _MAX_CALLS
            if is_repeated and not self._board.cluster.is_asynchronous:  # as with a buffer
                warn(_REPEATED_CALLS, kind='assumption_violated')
        self._counted = counts
        self._counted_rounds = rounds

    def position(self) -> Position:
        """Return the schedule's position after the rounds that have ended."""
        return _as_position(self._board.rounds, self._counts())

    def factors(
        self, starts: list[float], steps: int, parts: int, plan: RoundPlan, counted: int = 0
    ) -> list[float]:
        """Return the factors of the steps that begin after *starts* (fractional) rounds.

        They belong to one round, which has *parts* subrounds of *steps* local steps. If
        *counted* is given, the steps of a subround count as that many.
        """
        index = int(starts[0])
        counted = (counted or steps) * parts
        steps *= parts
        if index >= self._board.rounds:
            self._local_steps[index][counted] += 1
        if index not in self._rounds:
            self._rounds[index] = self._expect_round(index, counted, parts, plan)
        start, work, is_per_step = self._rounds[index]
        work = work * counted if is_per_step else work

        def position(done: float) -> Position:
            return _as_position(done, start + (done - index) * work)

        return [self._factor(position(done), position(done + 1 / steps)) for done in starts]

    def _counts(self) -> Counts:
        board = self._board
        counts = np.array([board.steps, board.samples / self._learning.samples_per_epoch])
        return counts - self._extra.get(board.rounds, 0)

    def _expect_round(self, index: int, steps: int, parts: int, plan: RoundPlan) -> _Round:
        counts, rounds = self._counts(), self._board.rounds
        is_per_step = plan.local_epochs is None
        if not rounds:
            work = self._planned_work(plan, parts)
        elif is_per_step and self._work_per_step is not None:
            work = self._work_per_step
        else:
            work = counts / rounds
            is_per_step = False
        # A node can begin a round before the slowest node has ended the previous one.
        uncounted: float = index - rounds
        if is_per_step:
            previous = self._local_steps.get(index - 1) or Counter([steps])
            uncounted *= sum(previous.elements()) / previous.total()
        return _Round(np.maximum(counts + uncounted * work, 0), work, is_per_step)

    def _planned_work(self, plan: RoundPlan, parts: int) -> Counts:
        """Return the work of a round of local epochs, or else that of one local step."""
        learning = self._learning
        workers = range(len(learning.shards))
        steps = 1.0
        samples: float = sum(map(learning.batch, workers))
        if plan.local_epochs is not None:
            total_steps = sum(plan.steps_of(learning, worker) for worker in workers)
            steps = parts * total_steps / len(workers)
            samples = parts * plan.local_epochs * sum(map(len, learning.shards))
        return plan.participation * np.array([steps, samples / learning.samples_per_epoch])

    def _factor(self, before: Position, after: Position) -> float:
        schedule = self._schedule
        warmup, unit = schedule.warmup, schedule.unit
        if after[warmup.unit] < warmup.amount:
            return after[warmup.unit] / warmup.amount
        if self._warmup_end is None:
            self._warmup_end = self._convert_warmup(after)
        return schedule.decay(max(before[unit], self._warmup_end), after[unit], self._warmup_end)

    def _convert_warmup(self, now: Position) -> float:
        """Return the length of the completed warm-up in the unit of the decay."""
        warmup, unit = self._schedule.warmup, self._schedule.unit
        if warmup.unit == unit or not warmup.amount:
            return warmup.amount
        earlier = sorted(index for index in self._rounds if index < now['rounds'])
        path = [*(_as_position(index, self._rounds[index].start) for index in earlier), now]
        known, wanted = ([position[key] for position in path] for key in (warmup.unit, unit))
        end = float(np.interp(warmup.amount, known, wanted))
        if end * (1 + 2 * _TOLERANCE) >= self._schedule.end:
            warn(
                no_effect(
                    f'`learning.lr_schedule` had no time to decay, because its warm-up of {warmup} '
                    f'took {end:.4g} {unit}. Shorten `warmup`, or increase `rounds`, which '
                    'includes it.',
                    'learning.lr_schedule.rounds',
                )
            )
        return end


def _as_position(rounds: float, counts: Counts) -> Position:
    steps, epochs = (counts * (1 + _TOLERANCE)).tolist()
    return {'rounds': rounds * (1 + _TOLERANCE), 'steps': steps, 'epochs': epochs}
