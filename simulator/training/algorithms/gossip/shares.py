"""Receive the shares of push-sum, which may lag behind the receiver's round."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Sequence

from bosphorus.simulator.training.runtime import Node, Steps


class ShareInbox:
    """Waits for the shares that are *staleness* rounds old, and takes all that have arrived."""

    def __init__(self, node: Node, staleness: int):
        self._node = node
        self._staleness = staleness
        self._senders: dict[int, Sequence[int]] = {}  # by round, because the overlay may change
        self._received = defaultdict[int, set[int]](set)

    def take(self) -> Steps:
        """Return the shares to add in the peer's current round."""
        node = self._node
        if not self._staleness:
            return (yield node.collect('share', senders=node.in_neighbors, older=True))
        self._senders[node.round] = node.in_neighbors
        due = node.round - self._staleness
        missing = set(self._senders.pop(due, ())) - self._received.pop(due, set())
        shares = yield node.collect('share', senders=missing, since=due, older=True)
        shares += yield node.collect('share', 0, since=sys.maxsize, older=True)  # does not wait
        for share in shares:
            if share.round > due:
                self._received[share.round].add(share.source)
        return shares
