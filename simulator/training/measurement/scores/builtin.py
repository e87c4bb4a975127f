"""Record the built-in metrics that only some scenarios have."""

from __future__ import annotations

from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard


class RoundTimes(Monitor):
    """Records the duration of each round, for a run that records no training loss."""

    def __init__(self, board: Scoreboard):
        self._board = board
        self._previous_end = 0.0

    def round_counted(self) -> None:
        """Record the time since the end of the previous round."""
        self._board.metric('round_seconds', self._board.now - self._previous_end)
        self._previous_end = self._board.now

    def rounds_skipped(self, seconds: float, /) -> None:
        """Leave the skipped rounds out of the next one."""
        self._previous_end += seconds
