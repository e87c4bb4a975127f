"""Forget the state of fragments whose masks are no longer in use.

Compressors, attacks and rules keep state per fragment, under keys that contain its `Vector.start`.
If masks change in every round, that state would grow with the run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable
from typing import Any, NamedTuple

from bosphorus.simulator.training.lazy.vectors import NOT_A_SLICE, Vector
from bosphorus.simulator.training.nodes.state import NodeState

KEPT_ROUNDS = 3  # of its sender, during which receivers usually combine a fragment
KEPT_MODELS = 2  # in older fragments, so that a program can rotate through two partitions


class _Use(NamedTuple):
    round: int
    length: int


class Fragments:
    """The fragments that each node has sent, from the least to the most recently used."""

    def __init__(self, dimension: int):
        self._dimension = dimension
        self._sent = defaultdict[NodeState, dict[int, _Use]](dict)

    def record(self, node: NodeState, values: Iterable[Any]) -> None:
        """Record the fragments among the *values* that *node* sends."""
        for value in values:
            if type(value) is Vector and value.start < NOT_A_SLICE:
                self._sent[node].pop(value.start, None)
                self._sent[node][value.start] = _Use(node.round, value.length)

    def expire(self) -> set[int] | None:
        """Drop each node's oldest fragments. If there were any, return the starts that remain."""
        has_expired = False
        for node, uses in self._sent.items():
            excess = sum(use.length for use in uses.values()) - KEPT_MODELS * self._dimension
            for start, use in [*uses.items()]:
                if excess <= 0 or use.round > node.round - KEPT_ROUNDS:
                    break
                del uses[start]
                excess -= use.length
                has_expired = True
        return set[int]().union(*self._sent.values()) if has_expired else None


def drop_expired(store: dict[Any, Any], remaining: Container[int]) -> list[Any]:
    """Remove the entries of all fragments but the *remaining* ones, and return their keys."""
    expired = [key for key in store if _is_expired(key, remaining)]
    for key in expired:
        del store[key]
    return expired


def _is_expired(key: Any, remaining: Container[int]) -> bool:
    if isinstance(key, tuple):
        return any(_is_expired(part, remaining) for part in key)
    return type(key) is int and key < NOT_A_SLICE and key not in remaining
