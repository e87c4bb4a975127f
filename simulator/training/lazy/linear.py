"""Evaluate a linear combination of long vectors in one pass over memory.

An expression such as ``mixed + (trained - start)`` is several vectors of the graph. `fuse` turns it
into one, whose intermediate results never leave the cache. The operations keep their order, so
rounding, overflow and NaN are the same as without fusion.
"""

from __future__ import annotations

import operator
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, TypeAlias

import numpy as np

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.sums import suit_kernel, sum_in_order
from bosphorus.simulator.training.basics.journal.marks import PURE
from bosphorus.simulator.training.lazy.vectors import FUSED, Vector

FUSED_FROM = 100_000
"""The vector length from which fusion saves more time than it takes."""

MAX_OPERANDS = 8
"""Limits an expression, because an intermediate vector that a program holds keeps them alive."""

Expression: TypeAlias = 'int | tuple[Any, ...]'
"""The index of an operand, or a function followed by the expressions of its arguments."""


@dataclass(frozen=True)
class WeightedSum:
    """A function of the graph that adds its operands, times their weights, from first to last."""

    weights: tuple[float, ...]
    resume_mark = PURE
    takes_device_arrays = True

    def __call__(self, *vectors: Floats) -> Floats:
        """Return the weighted sum."""
        return sum_in_order(vectors, self.weights)


@dataclass(frozen=True)
class LinearCombination:
    """A function of the graph that evaluates an expression of vectors and numbers."""

    expression: Expression
    resume_mark = PURE
    takes_device_arrays = True

    def __call__(self, *operands: Any) -> Any:
        """Return the value of the expression."""
        arrays = [operand for operand in operands if type(operand) is not float]
        if not suit_kernel(arrays):
            return _interpret(self.expression, operands)
        from bosphorus.simulator.learning.models.kernels.linear import combine

        return combine(operands, *_compile(self.expression, len(operands)))


def fuse(pending: list[Vector], wanted: Sequence[Vector]) -> list[Vector]:
    """Merge linear vectors into their only consumer, and return the vectors left to evaluate.

    *pending* is in creation order. A merged vector keeps its operands, so it can be read later.
    """
    linear = [vector for vector in pending if vector.length >= FUSED_FROM and _is_linear(vector)]
    if len(linear) < 2:
        return pending
    uses = Counter(wanted)
    uses.update([item for vector in pending for item in vector.operands if type(item) is Vector])
    sizes: dict[Vector, int] = {}  # the number of operands of each vector's expression
    merged: set[Vector] = set()
    for vector in linear:
        size = len(vector.operands)
        for term in vector.operands:
            if term in sizes and uses[term] == 1 and size + sizes[term] - 1 <= MAX_OPERANDS:
                size += sizes[term] - 1
                merged.add(term)
        sizes[vector] = size
    for vector in linear:
        if vector in merged:
            vector.status = FUSED
        elif not merged.isdisjoint(vector.operands):
            operands: list[Any] = []
            vector.function = LinearCombination(_expand(vector, merged, operands))
            vector.operands = tuple(operands)
    return [vector for vector in pending if vector not in merged]


def _is_linear(vector: Vector) -> bool:
    function = vector.function
    if function is operator.add or function is operator.sub:
        return [*map(type, vector.operands)] == [Vector, Vector]
    if function is operator.mul or function is operator.truediv:
        return [*map(type, vector.operands)] == [Vector, float]
    return type(function) is WeightedSum and {*map(type, vector.operands)} == {Vector}


def _expand(vector: Vector, merged: set[Vector], operands: list[Any]) -> Expression:
    """Return the expression of *vector*, and append its inputs to *operands*."""
    arguments = []
    for term in vector.operands:
        if term in merged:
            arguments.append(_expand(term, merged, operands))
        else:
            arguments.append(len(operands))
            operands.append(term)
    return vector.function, *arguments


def _interpret(expression: Expression, operands: Sequence[Any]) -> Any:
    if isinstance(expression, int):
        return operands[expression]
    function, *arguments = expression
    return function(*[_interpret(argument, operands) for argument in arguments])


@lru_cache(maxsize=256)
def _compile(root: Expression, operands: int) -> tuple[Integers, Floats]:
    """Return the instructions and weights with which `combine` evaluates an expression."""
    from bosphorus.simulator.learning.models.kernels.linear import ADD, DIVIDE, MULTIPLY

    instructions = []
    weights = []

    def emit(operation: int, left: int, right: int, factors: tuple[float, float] = (1, 1)) -> int:
        instructions.append((operation, left, right))
        weights.append(factors)
        return operands + len(instructions) - 1

    def visit(expression: Expression) -> int:
        if isinstance(expression, int):
            return expression
        function, *arguments = expression
        left, *others = map(visit, arguments)
        if function in (operator.mul, operator.truediv):
            return emit(MULTIPLY if function is operator.mul else DIVIDE, left, others[0])
        if function in (operator.add, operator.sub):
            return emit(ADD, left, others[0], (1, 1 if function is operator.add else -1))
        left_weight, *other_weights = function.weights
        for right, weight in zip(others, other_weights, strict=True):
            left = emit(ADD, left, right, (left_weight, weight))
            left_weight = 1
        return left

    visit(root)
    return np.array(instructions, np.int64), np.array(weights, np.float32)
