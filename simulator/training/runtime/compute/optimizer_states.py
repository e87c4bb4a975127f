"""Store the state of a node's optimizers, and find it again after its programs restart."""

from __future__ import annotations

from functools import partial
from types import FunctionType
from typing import Any

import numpy as np

from bosphorus.simulator.identity.functions import closure_of, defaults_of
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.measurement.summary import Summary
from bosphorus.simulator.training.nodes.state import NodeState

MAX_OPTIMIZERS = 3  # per node; more suggests that a program recreates its optimizer in a loop
MAX_DEPTH = 24  # of the comparison of two optimizers, whose closures may refer to themselves


def find_optimizer_state(node: NodeState, states: dict[Any, Any], key: Any) -> Vector | None:
    """Return the optimizer state that is stored under *key*, or None before the first step.

    *key* is an optimizer, or a tuple of an optimizer and the bounds of the slice that it updates.
    A program that restarts after a crash creates its optimizers again. Each takes over the state
    of an equal optimizer that has not been used since the restart.
    """
    if key not in states:
        unclaimed = (stored for stored in states if stored not in node.optimizers_in_use)
        for stored in unclaimed:
            if _are_equal(stored, key, MAX_DEPTH):
                states[key] = states.pop(stored)
                break
    node.optimizers_in_use[key] = None
    return states.get(key)


def keep_optimizer_state(states: dict[Any, Any], key: Any, state: Vector, summary: Summary) -> None:
    """Store an optimizer's state under *key*.

    If too many optimizers accumulate, flag the program as recreating its optimizer in a loop.
    """
    if key not in states and not summary.counters.recreates_optimizers:
        optimizers = sum(isinstance(stored_key, Optimizer) for stored_key in states)
        summary.counters.recreates_optimizers = optimizers >= MAX_OPTIMIZERS
    states[key] = state


def _are_equal(first: Any, second: Any, depth: int) -> bool:
    """Return whether two optimizers, or parts of them, have the same code and hyperparameters."""
    if first is second:
        return True
    if type(first) is not type(second) or not depth:
        return False
    parts, others = _parts_of(first), _parts_of(second)
    if parts is None or others is None:
        return bool(np.array_equal(first, second))
    return len(parts) == len(others) and all(
        _are_equal(part, other, depth - 1) for part, other in zip(parts, others, strict=True)
    )


def _parts_of(value: Any) -> tuple[Any, ...] | None:
    """Return the values that define a container or a callable, or None for any other value."""
    if isinstance(value, tuple | list):
        return tuple(value)
    if isinstance(value, dict):
        return tuple(value.items())
    if isinstance(value, partial):
        return value.func, value.args, value.keywords
    if isinstance(value, FunctionType):
        return value.__code__, *defaults_of(value).values(), *closure_of(value).values()
    if callable(value) and not isinstance(value, type):
        return (value.__getstate__(),) if value.__getstate__() is not None else None
    return None
