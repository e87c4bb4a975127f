"""Warn if a timing-only run is too short for its throughput to be that of a long run."""

from __future__ import annotations

from simulator.diagnostics.notices import warn
from simulator.training.scoreboard import Scoreboard

TOLERANCE = 0.06  # just above the share of one round in a run of the default length
MIN_ROUNDS = 10


class WarmupCheck:
    """Compare the throughput of a whole run with that of its complete rounds after the first.

    The first round may overlap with no earlier one, and `stop.time` may cut off the last.
    """

    def __init__(self, board: Scoreboard):
        self._board = board
        self._first_round: tuple[float, int] | None = None  # its end, and the samples by then
        board.on_round.append(self._record_first_round)

    def _record_first_round(self) -> None:
        if self._first_round is None:
            self._first_round = self._board.now, self._board.samples

    def warn(self, *, is_lockstep: bool) -> None:
        """Warn if the two differ, or if workers that are not in lockstep had no time to settle."""
        error = self._relative_error()
        if abs(error) > TOLERANCE:
            warn(
                'The run is so short that its first or last round makes the throughput '
                f'{100 * abs(error):.0f} % {"lower" if error < 0 else "higher"} than in the other '
                'rounds. Increase `stop.rounds` or `stop.time`.',
                kind='short_run',
            )
        elif not is_lockstep and self._board.rounds < MIN_ROUNDS:
            warn(
                'The first rounds of this algorithm can be slower than later ones, so the '
                f'throughput may be too low. Increase `stop` to at least {MIN_ROUNDS} rounds.',
                kind='short_run',
            )

    def _relative_error(self) -> float:
        """Return the error of the run's throughput. A single round is its own reference."""
        board = self._board
        if self._first_round is None:
            return 0.0
        start, samples = self._first_round if board.rounds > 1 else (0.0, 0)
        if board.last_round_at <= start or board.samples <= samples:
            return 0.0
        steady = (board.samples - samples) / (board.last_round_at - start)
        return board.samples / board.now / steady - 1
