"""Measure the steady state of a timing-only run, and warn if the run is too short to reach it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.cluster.engine.tcp_warmup import WARMUP_CALLS, settle_windows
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


class SteadyState(NamedTuple):
    """The `Span` of a run's typical rounds, and the number of first rounds that it leaves out."""

    rounds: int
    samples: int
    seconds: float
    warmup_rounds: int


class WarmupCheck(Monitor):
    """Records the rounds of a timing-only run, to separate its steady state from its two ends.

    Attributes
    ----------
    is_needed : bool
        Whether the run reports a steady state. Its TCP windows then take their long-run limits.
    """

    def __init__(self, board: Scoreboard):
        self._board = board
        self._has_tcp = board.cluster.network.tcp is not None
        self._has_packet_loss = self._has_tcp and board.cluster.fabric.links['packet_loss'].any()
        self.is_needed = False
        self._ends: list[Span] = []  # from the start of the run to the end of each round

    def round_counted(self) -> None:
        """Record the end of a round."""
        board = self._board
        if self.is_needed:
            self._ends.append(Span(board.rounds, board.samples, board.now))
            if self._has_packet_loss:
                settle_windows(board.cluster.fabric.connections)

    def warmup_rounds(self, *, is_lockstep: bool) -> int:
        """Return the number of first rounds that the steady state leaves out."""
        wanted = WARMUP_CALLS if self._has_tcp else 1
        # Without lockstep, one round may be atypical, so a short run keeps half of its rounds.
        spare = len(self._ends) - 1 if is_lockstep else len(self._ends) // 2
        return min(wanted, spare)

    def steady_state(self, *, is_lockstep: bool) -> SteadyState | None:
        """Return the rounds that are typical of a long run, or None if there are none.

        The first round overlaps with no earlier one, and the first few pay for TCP's slow start.
        Unless the workers are in lockstep, the last one differs too, because it shares the network
        with no later one. If long and short rounds alternate, only whole periods count. A run that
        ends in a stall has no steady state.
        """
        if not self._ends:
            return None
        ends = [Span(0, 0, 0.0), *self._ends]
        longest = np.diff([end.seconds for end in ends]).max()
        if self._board.now - ends[-1].seconds > longest:
            return None
        warmup = self.warmup_rounds(is_lockstep=is_lockstep)
        ends = ends[warmup:]
        if not is_lockstep and len(ends) > 2:
            ends = ends[:-1]
        durations = np.diff([end.seconds for end in ends])
        first, last = ends[len(durations) % _find_period(durations)], ends[-1]
        span = Span(
            last.rounds - first.rounds, last.samples - first.samples, last.seconds - first.seconds
        )
        return SteadyState(*span, warmup) if min(span) > 0 else None

    def warn(self, *, is_lockstep: bool) -> None:
        """Warn if workers that are not in lockstep had no time to settle."""
        if not is_lockstep and self._board.rounds < MIN_ROUNDS:
            warn(
                'The first rounds of this algorithm can differ from later ones, so the throughput '
                f'may not be that of a long run. Increase `stop` to at least {MIN_ROUNDS} rounds.',
                kind='short_run',
            )


def mixed_phases(warmup: int, uncompressed_rounds: int, rounds: int) -> Iterator[str]:
    """Yield a warning if the steady state has rounds from before and after compression starts."""
    if max(1, warmup) < uncompressed_rounds < rounds:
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
