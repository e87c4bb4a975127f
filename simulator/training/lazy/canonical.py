"""Order the steps of a journal by their operands, instead of by the time of their creation.

On another cluster, nodes reach the same operations in another order. Only operations that share no
state change places, so this changes no value.
"""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from bosphorus.simulator.training.basics.journal.marks import PURE, attached_mark
from bosphorus.simulator.training.basics.journal.values import Values
from bosphorus.simulator.training.lazy.batches import ANY_STATE
from bosphorus.simulator.training.lazy.vectors import Vector


def canonical_rows(vectors: list[Vector], values: Values) -> list[Vector]:
    """Return a batch sorted by its operands, if its rows are independent and have no order yet."""
    function = vectors[0].function
    if len(vectors) < 2 or function.has_workers or function.group_size(vectors) > 1:
        return vectors
    states = [state for vector in vectors for state in function.shared_states(vector)]
    if ANY_STATE in states or len(set(states)) < len(states):
        return vectors
    return sorted(vectors, key=lambda vector: _operand_key(vector, values))


def canonical_order(vectors: list[Vector], values: Values) -> Iterator[Vector]:
    """Remove and yield single *vectors*, which are in creation order and are evaluated in turn.

    The vector with the newest operand comes first, so that intermediate results are freed early.
    """
    if len(vectors) < 2:
        while vectors:
            yield vectors.pop()
        return
    missing, dependents = _dependencies(vectors)
    pending = dict(enumerate(vectors))
    vectors.clear()
    ready = [(_operand_key(pending[row], values), row) for row in pending if not missing[row]]
    heapq.heapify(ready)
    while ready:
        _, row = heapq.heappop(ready)
        yield pending.pop(row)
        for later in dependents[row]:
            missing[later] -= 1
            if not missing[later]:
                heapq.heappush(ready, (_operand_key(pending[later], values), later))


def _dependencies(vectors: list[Vector]) -> tuple[list[int], dict[int, list[int]]]:
    """Return how many of the *vectors* each one must follow, and the rows that follow each."""
    rows: dict[Vector, int] = {}
    missing = []
    dependents = defaultdict[int, list[int]](list)
    last_impure = None
    for row, vector in enumerate(vectors):
        earlier = [rows[item] for item in vector.operands if type(item) is Vector and item in rows]
        if attached_mark(vector.function) is not PURE:  # these keep their order
            earlier += [] if last_impure is None else [last_impure]
            last_impure = row
        for other in earlier:
            dependents[other].append(row)
        missing.append(len(earlier))
        rows[vector] = row
    return missing, dependents


def _operand_key(vector: Vector, values: Values) -> tuple[Any, ...]:
    names = [values.name_of(item) for item in vector.operands if type(item) is Vector]
    return -max(names, default=0), names
