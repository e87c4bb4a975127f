"""Fail a run whose rounds end without updates and that has no other reason to stop."""

from __future__ import annotations

from collections.abc import Sequence

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

MAX_EMPTY_ROUNDS = 500


class Watchdog(Monitor):
    """Counts consecutive rounds in which no worker's update was used."""

    def __init__(self, board: Scoreboard, *, is_federated: bool):
        stop = board.stop
        self._board = board
        self._empty_rounds = 0
        needs_updates = is_federated or bool(stop.epochs or stop.steps or stop.tokens)
        self._is_active = needs_updates and not (stop.rounds or stop.time or stop.epsilon)

    def after_scoring(self, contributions: Sequence[Contribution]) -> None:
        """Raise `StalledError` after `MAX_EMPTY_ROUNDS` rounds without *contributions*."""
        self._empty_rounds = 0 if contributions else self._empty_rounds + 1
        if self._is_active and self._empty_rounds >= MAX_EMPTY_ROUNDS and not self._board.ended:
            raise StalledError(
                f'No update was used in the last {MAX_EMPTY_ROUNDS} rounds, so the run cannot '
                'reach its `stop` condition. Increase the `deadline` or `timeout`, or add '
                '`stop.rounds` or `stop.time`.'
            )
