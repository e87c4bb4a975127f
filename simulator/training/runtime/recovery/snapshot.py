"""Snapshots of node state, from which a node can resume after a crash."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.training.basics.journal.journal import observe
from bosphorus.simulator.training.lazy.optimizers import Stepped
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import ModuleHistory, NodeState


class Snapshot(NamedTuple):
    """A copy of a node's training state, from which the node can be restored after a crash.

    It holds the round, the model and `Node.memory`. *outgoing* holds the worker momentum and the
    compressor state, and *optimizer_states* the state of the local optimizers.
    """

    round: int
    done: float
    model: Any
    memory: dict[Any, Any]
    outgoing: dict[Any, Any]
    optimizer_states: Mapping[Any, Any]
    module: ModuleHistory

    @classmethod
    def of(cls, node: NodeState) -> Snapshot:
        """Take a snapshot of a node's current state."""
        return cls(
            node.round,
            node.done,
            node.model,
            deepcopy(node.memory) if node.memory else {},
            dict(node.outgoing),
            dict(node.optimizer_states),
            node.module,
        )

    @property
    def elements(self) -> int:
        """The number of values to transmit when the snapshot is sent to another node."""
        return len(self.model) + elements_of(self.memory)

    def restore(self, node: NodeState, *, is_own: bool = False) -> None:
        """Load the snapshot into *node*.

        The worker momentum, the compressor state and the state of the local optimizers are never
        transmitted, so they are restored only if *is_own* is true.
        """
        node.round = self.round
        node.done = self.done
        node.model = self.model
        node.module = self.module
        node.memory = deepcopy(self.memory)
        node.outgoing = dict(self.outgoing) if is_own else {}
        node.optimizer_states = dict(self.optimizer_states) if is_own else {}


def elements_of(state: Any) -> int:
    """Return the number of values in nested containers of arrays, vectors and numbers.

    Examples
    --------
    >>> elements_of((np.zeros(3), (np.zeros(2), 7)))
    6
    """
    if isinstance(state, Vector):
        state.graph.settle((state,))
        return observe(state.graph.journal, lambda: elements_of(state.value))
    if isinstance(state, Stepped):  # its parameters are the model, which is counted separately
        parts = state.state
        state = parts.for_transfer() if hasattr(parts, 'for_transfer') else tuple(parts)
    if isinstance(state, dict):
        state = tuple(state.values())
    if isinstance(state, tuple | list):
        return sum(map(elements_of, state))
    is_numeric = isinstance(state, np.ndarray | DeviceArray | int | float | np.number)
    return np.size(state) if is_numeric else 0
