"""Measure the steady state of a timing-only run, and warn if the run is too short to reach it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

MIN_ROUNDS = 10
MAX_PERIOD = 16  # rounds
PERIOD_TOLERANCE = 0.01


class Span(NamedTuple):
    """Consecutive rounds, with their total samples and duration."""

    rounds: int
    samples: int
    seconds: float


class WarmupCheck(Monitor):
    """Records the rounds of a timing-only run, to separate its steady state from its two ends."""

    def __init__(self, board: Scoreboard):
        self._board = board
        self._ends: list[Span] = []  # from the start of the run to the end of each round

    def round_counted(self) -> None:
        """Record the end of a round."""
        board = self._board
        if board.timing_only:
            self._ends.append(Span(board.rounds, board.samples, board.now))

    def steady_state(self, *, is_lockstep: bool) -> Span | None:
        """Return the rounds that are typical of a long run, or None if there are none.

        The first round overlaps with no earlier one. Unless the workers are in lockstep, the last
        one differs too, because it shares the network with no later one. If long and short rounds
        alternate, only whole periods count. A run that ends in a stall has no steady state.
        """
        if not self._ends:
            return None
        ends = self._ends if len(self._ends) > 1 else [Span(0, 0, 0.0), *self._ends]
        longest = np.diff([end.seconds for end in ends], prepend=0.0).max()
        if self._board.now - ends[-1].seconds > longest:
            return None
        if not is_lockstep and len(ends) > 2:
            ends = ends[:-1]
        durations = np.diff([end.seconds for end in ends])
        first, last = ends[len(durations) % _find_period(durations)], ends[-1]
        span = Span(
            last.rounds - first.rounds, last.samples - first.samples, last.seconds - first.seconds
        )
        return span if min(span) > 0 else None

    def warn(self, *, is_lockstep: bool) -> None:
        """Warn if workers that are not in lockstep had no time to settle."""
        if not is_lockstep and self._board.rounds < MIN_ROUNDS:
            warn(
                'The first rounds of this algorithm can differ from later ones, so the throughput '
                f'may not be that of a long run. Increase `stop` to at least {MIN_ROUNDS} rounds.',
                kind='short_run',
            )


def mixed_phases(uncompressed_rounds: int, rounds: int) -> Iterator[str]:
    """Yield a warning if the steady state has rounds from before and after compression starts."""
    if 1 < uncompressed_rounds < rounds:  # the first round is never a part of it
        yield Diagnostic(
            'The throughput and the time per round average the rounds before and after '
            '`start_compression_iter`. Remove that option to get those of a long compressed run.',
            'short_run',
        )


def _find_period(durations: Floats) -> int:
    """Return the number of rounds after which their *durations* repeat, or 1 if they do not."""
    for period in range(1, min(MAX_PERIOD, len(durations) // 2) + 1):
        if np.allclose(durations[period:], durations[:-period], rtol=PERIOD_TOLERANCE, atol=0):
            return period
    return 1
