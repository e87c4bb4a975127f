"""Count how often peers that send on a timer send faster than their links deliver."""

from __future__ import annotations

from collections import deque

from bosphorus.simulator.training.diagnoses.message_backlog import BACKLOG, Uploads
from bosphorus.simulator.training.nodes.messages import Sent
from bosphorus.simulator.training.runtime import Node


class UploadHistory:
    """Tallies the models that a program sends while its previous ones are still in transit."""

    def __init__(self, node: Node):
        self._node = node
        self._latest: deque[Sent] = deque(maxlen=BACKLOG)

    def record(self, upload: Sent) -> None:
        """Record a model that has just been sent."""
        if self._node.byzantine:
            return
        self._node.tally(Uploads.ALL)
        if self._is_backlogged():
            self._node.tally(Uploads.BACKLOGGED)
        self._latest.append(upload)

    def _is_backlogged(self) -> bool:
        for earlier in self._latest:
            if earlier.has_arrived:
                return False
        return len(self._latest) == BACKLOG
