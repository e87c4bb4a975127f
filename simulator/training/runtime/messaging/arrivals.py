"""Record whose updates reached a custom program in time, whatever it then did with them."""

from __future__ import annotations

from typing import Any

from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState


class Arrivals:
    """Tells an update that a program has filtered out from one that was late.

    Attributes
    ----------
    at_honest, at_byzantine : set of int
        The numbers of the workers of which such a node has read an update in time.
    has_attack : bool
        Whether an honest node has read an update of an attacking worker in time.
    """

    def __init__(self) -> None:
        self.at_honest: set[int] = set()
        self.at_byzantine: set[int] = set()
        self.has_attack = False

    def record(self, node: NodeState, result: Any) -> None:
        """Record the *result* of a `receive` or `collect` of *node*."""
        arrived = self.at_byzantine if node.byzantine else self.at_honest
        for message in result if isinstance(result, list) else [result]:
            if not isinstance(message, Message) or message.source == node.id:
                continue
            # A program may drop an older message for being late.
            if message.contributions and message.round >= node.round:
                arrived.add(message.contributions[-1].worker)
                self.has_attack |= not node.byzantine and 'attacking' in message.runtime_info
