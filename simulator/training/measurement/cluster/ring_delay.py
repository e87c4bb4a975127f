"""Measure how much longer a run would take if `auto` used a ring between two machines."""

from __future__ import annotations

from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard


class RingDelay(Monitor):
    """Follows the calls that ran as a tree, and how far rings would lag behind them.

    Rings catch up while the network waits for the next bucket. The lag that remains at the end of
    a round would have delayed that round.

    Attributes
    ----------
    seconds : float
        The total delay of the completed rounds.
    """

    def __init__(self, board: Scoreboard):
        self._board = board
        self.seconds = 0.0
        self._lag = 0.0
        self._idle_since = 0.0
        board.cluster.on_two_node_tree.append(self._record_call)

    def _record_call(self, tree_seconds: float, ring_seconds: float) -> None:
        now = self._board.now
        idle = max(0.0, now - self._idle_since)
        self._lag = max(0.0, self._lag - idle) + ring_seconds - tree_seconds
        self._idle_since = now + tree_seconds

    def round_counted(self) -> None:
        """Add the lag that remains at the end of a round."""
        self.seconds += self._lag
        self._lag = 0.0
