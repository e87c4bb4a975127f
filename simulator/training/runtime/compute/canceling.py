"""Undo a computation that a program cancels."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.nodes.state import ModuleHistory, NodeState

MOMENTUM_KEYS = ('momentum', 'momentum factor')
"""The first parts of the keys under which `NodeState.outgoing` holds the worker momentum."""

StepCounts = tuple[tuple[int, int], tuple[int, int]]
"""The values of `NodeState.round_steps` before and after local training."""

_NOTHING: dict[Any, Any] = {}


class Progress(NamedTuple):
    """The state that a node's gradients and local steps advance."""

    module: ModuleHistory
    optimizer_states: dict[Any, Any]
    momentum: dict[Any, Any]

    @classmethod
    def of(cls, node: NodeState, *, has_momentum: bool) -> Progress:
        """Return the current state of a node."""
        momentum = _NOTHING
        if has_momentum:
            momentum = {key: item for key, item in node.outgoing.items() if _is_momentum(key)}
        return cls(node.module, node.optimizer_states.copy(), momentum)


def undo(
    node: NodeState,
    contributions: Sequence[Contribution],
    before: Progress | None,
    after: Progress | None,
    counts: StepCounts | None,
) -> None:
    """Discard a computation's *contributions*, and its change from *before* to *after*, if any.

    Raises
    ------
    AlgorithmError
        If a later computation has continued from its state.
    """
    if before is not None and after is not None:
        if before.module is not after.module:
            _check_is_latest(node.module, after.module)
            node.module = before.module
        _restore(node.optimizer_states, before.optimizer_states, after.optimizer_states)
        _restore(node.outgoing, before.momentum, after.momentum)
    if counts is not None and node.round_steps == counts[1]:
        node.round_steps = counts[0]
    node.contributions = [item for item in node.contributions if item not in contributions]


def _restore(states: dict[Any, Any], before: dict[Any, Any], after: dict[Any, Any]) -> None:
    for key, state in after.items():
        if key not in states or before.get(key) is state:  # it was reset, or not advanced
            continue
        _check_is_latest(states[key], state)
        if key in before:
            states[key] = before[key]
        else:
            del states[key]


def _check_is_latest(current: Any, own: Any) -> None:
    if current is not own:
        raise AlgorithmError(
            'work.cancel: A later computation of this node continues from the optimizer or module '
            'state of this one. Cancel it before you start the next one, or cancel that one first.'
        )


def _is_momentum(key: Any) -> bool:
    return type(key) is tuple and key[0] in MOMENTUM_KEYS
