"""Group lazy vectors into batches, and evaluate a batch."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from typing import Any, TypeAlias

from bosphorus.simulator.training.lazy.vectors import DONE, Vector

Schedule: TypeAlias = defaultdict[int, defaultdict[Any, list[Vector]]]
"""The result of `group_by_depth`."""

ANY_STATE = 'any state'
"""Stands for the state of all functions that do not declare theirs."""


class Batched:
    """Base class of functions that evaluate many lazy vectors in one call.

    They take one row of arguments per vector and return one result per row. The members below
    specify how `Stages` may split and reorder a batch.

    Attributes
    ----------
    has_workers : bool
        Whether the last operand of each row has a `worker`, by which the rows are sorted.
    """

    has_workers = False

    @property
    def uses_threads(self) -> bool:
        """Whether the rows of a batch may run in parallel threads."""
        return False

    def group_size(self, vectors: Sequence[Vector]) -> int:
        """Return how many consecutive *vectors* must stay in one call, to keep their rounding."""
        return len(vectors)

    def shared_states(self, vector: Vector) -> Iterable[Hashable]:
        """Return a key for each state that evaluating *vector* uses, other than its operands."""
        return (ANY_STATE,)


def group_by_depth(pending: list[Vector]) -> Schedule:
    """Group scheduled vectors by dependency depth, then by the batched function of each.

    *pending* is in creation order. Only batched functions add to the depth, so that cheap
    arithmetic does not split a batch. The other vectors are listed under None, and are evaluated
    after the batches of their depth, in order.

    Training is sorted by worker. Its rounding can depend on a row's place in the batch, which would
    otherwise follow from the cluster's timing.
    """
    groups: Schedule = defaultdict(lambda: defaultdict(list))
    depths: dict[Vector, int] = {}
    for vector in pending:
        depth = 0
        batch = None
        for operand in vector.operands:
            if type(operand) is Vector and operand in depths and depths[operand] > depth:
                depth = depths[operand]
        if issubclass(type(vector.function), Batched):
            depth += 1
            batch = (vector.function, vector.length)
        depths[vector] = depth
        groups[depth][batch].append(vector)
    for batches in groups.values():
        _sort_by_worker(batches)
    return groups


def _sort_by_worker(batches: dict[Any, list[Vector]]) -> None:
    firsts: list[tuple[int, int, Any]] = []
    for key, vectors in batches.items():
        if key and key[0].has_workers:
            workers = [vector.operands[-1].worker for vector in vectors]
            vectors[:] = [
                vectors[row] for row in sorted(range(len(workers)), key=workers.__getitem__)
            ]
            firsts.append((min(workers), len(firsts), key))
    if len(firsts) > 1:
        for *_, key in sorted(firsts):
            batches[key] = batches.pop(key)


def compute_alone(vectors: Sequence[Vector]) -> None:
    """Evaluate a single vector whose function is not `Batched`."""
    vectors[0].compute()


def compute_together(vectors: Sequence[Vector]) -> None:
    """Evaluate vectors that share a `Batched` function, in one call."""
    function = vectors[0].function
    rows = [vector.take_arguments() for vector in vectors]
    for vector, result in zip(vectors, function(rows), strict=True):
        vector.result = result
        vector.function = None
        vector.status = DONE
