"""Keep the models with which peers end a round, until the slowest peer has ended it too."""

from __future__ import annotations

from collections import defaultdict, deque

from bosphorus.simulator.training.nodes.state import NodeState, RoundEnd

MAX_BYTES = 2**29  # of all kept models together
MIN_KEPT = 4  # models per peer, whatever their size; neighbors differ by at most one round
OVERHEAD_BYTES = 4096  # of the lazy graph behind a model, which bounds the count of tiny models


class RoundModels:
    """A bounded queue of finished rounds per peer.

    A full queue replaces its latest entry. It thus keeps the rounds that are reported next, and the
    last round of the run.

    Attributes
    ----------
    limit : int
        The number of rounds that are kept per peer.
    """

    def __init__(self, peers: int, model_bytes: int):
        self.limit = max(MIN_KEPT, MAX_BYTES // (max(1, peers) * (model_bytes + OVERHEAD_BYTES)))
        self._queues = defaultdict[NodeState, deque[RoundEnd]](deque)
        self._dropped: set[int] = set()

    def keep(self, node: NodeState, end: RoundEnd) -> None:
        """Store the state in which *node* has ended a round."""
        queue = self._queues[node]
        while queue and queue[-1].round >= end.round:  # it repeats rounds after a crash
            queue.pop()
        if len(queue) > self.limit:  # the first entry has usually been reported already
            self._dropped.add(queue.pop().round)
        queue.append(end)

    def take(self, node: NodeState, round_: int) -> RoundEnd | None:
        """Return the node's finished round that is nearest to *round_*, and free earlier ones."""
        queue = self._queues[node]
        while len(queue) > 1 and queue[1].round - round_ < round_ - queue[0].round:
            queue.popleft()
        return queue[0] if queue else None

    def is_complete(self, round_: int) -> bool:
        """Return whether no model of *round_* was dropped from a full queue."""
        return round_ not in self._dropped

    def clear(self) -> None:
        """Free all models."""
        self._queues.clear()
        self._dropped.clear()
