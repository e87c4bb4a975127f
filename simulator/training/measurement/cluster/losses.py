"""Record the messages that the network has lost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from enum import auto

from bosphorus.simulator.training.measurement.counters import Counters
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.tallies import Tally
from bosphorus.simulator.training.nodes.messages import Message


class Losses(Tally):
    """The tallies of messages between live nodes that the network has given up."""

    SENT = auto()  # paired with the id of the sender
    TASKS = auto()  # tasks of `Node.assign`, and the replies to them


class LossLog:
    """Counts the messages that were lost at random or in an outage, rather than in a crash."""

    def __init__(self, board: Scoreboard, tallies: dict[Hashable, float], counters: Counters):
        self._board = board
        self._tallies = tallies
        self._counters = counters
        self.affected: set[int] = set()  # the senders and receivers of unreported losses
        self.by_round = Counter[int]()

    def record(self, message: Message, receiver: int) -> None:
        """Record that *message* will never reach *receiver*."""
        self._counters.lost_messages += 1
        self.by_round[self._board.rounds] += 1
        self._tallies[Losses.SENT, message.source] += 1
        metadata = message.runtime_info
        if 'task' in metadata or 'completes' in metadata:
            self._tallies[Losses.TASKS] += 1
        elif 'once' not in metadata:  # otherwise a program learns of the loss, as with tasks
            self.affected.update((message.source, receiver))
