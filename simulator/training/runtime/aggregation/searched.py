"""Notice a defense in a program, which an attack that searches against the rule cannot try out."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bosphorus.simulator.training.lazy.vectors import DONE, Vector
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState


class SearchCheck:
    """Follows the attacked vectors on which a program works before its rule gets them.

    Attributes
    ----------
    is_bypassed : bool
        Whether the program has kept such a vector from the rule, or has read it and then changed or
        weighted it. Reading alone, as for a metric, does not count.
    mixed : set of tuple
        The message kind and name of each vector that a peer has passed to a robust gossip rule.
    tried_without_mixing : set of tuple
        Those of the vectors whose trials do not apply the gossip rule.
    """

    def __init__(self) -> None:
        self.is_bypassed = False
        self.mixed: set[tuple[Any, ...]] = set()
        self.tried_without_mixing: set[tuple[Any, ...]] = set()
        # The round and the vector, by sender, message kind and receiver. None is any receiver.
        self._pending: dict[tuple[int, str, int | None], tuple[int, Vector]] = {}

    def record_early_use(
        self, sender: NodeState, kind: str, target: NodeState | None, round_: int, vector: Vector
    ) -> None:
        """Record that the result of an attack was needed outside of an aggregation."""
        if target is not None and target.byzantine:
            return
        key = sender.id, kind, None if target is None else target.id
        self.is_bypassed |= key in self._pending and self._pending[key][0] != round_
        self._pending[key] = round_, vector

    def record_inputs(
        self, node: NodeState, messages: Sequence[Message], *, is_weighted: bool = False
    ) -> None:
        """Record that *node* passes *messages* to the rule that attacks try out."""
        for message in messages if self._pending else ():
            original = message.runtime_info.get('original', message)
            for receiver in (node.id, None):
                _, vector = self._pending.pop((message.source, original.kind, receiver), (0, None))
                if vector is not None and vector.status == DONE:
                    self.is_bypassed |= is_weighted or original is not message
