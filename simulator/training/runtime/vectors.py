"""Lazy vectors: arithmetic is written down, and computed in batches when a value is needed.

Simulated time never depends on values, so nothing has to be computed before somebody looks. Then
what the wanted values depend on is computed, and nothing else, level by level: the gradients of
one level are one batch. What nobody refers to any more is never computed.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy import ndarray  # quicker to reach

from simulator.catalogue.calls import described_value
from simulator.errors import AlgorithmError
from simulator.learning import frozen
from simulator.learning.arrays import Floats
from simulator.training.facts import ELEMENT, Scale
from simulator.training.runtime.work import Work

if TYPE_CHECKING:
    from simulator.training.runtime.graph import Contribution, Graph

__all__ = [
    'DONE',
    'OPEN',
    'UNBOUND',
    'Vector',
    'checked',
    'cut',
    'joined',
    'mean',
    'operand',
    'refuse_work',
    'stacked',
    'summed',
    'weight_of',
]

DONE, OPEN, UNBOUND = 0, 1, 2  # there, still to be computed, not even decided by the adversary


@dataclass(eq=False, repr=False, slots=True, weakref_slot=True)
class Vector:
    """A vector (d,) that is computed when it, or what is made of it, is needed.

    It supports ``+ - * /``, unary minus, ``sum``, ``vector[part]`` and ``vector.put(part, new)``,
    with other vectors, numbers and arrays; vectors are never changed.

    It knows what it is: a *model*, a *change* (the difference of two models), or a *gradient*.
    Arithmetic keeps count: a model has weight 1, a change or a gradient weight 0, so a model plus
    a change is a model, and so is half the sum of two models.
    """

    graph: Graph
    number: int  # by age
    function: Any  # makes it of the operands, until it is computed
    operands: tuple[Any, ...]
    length: int
    weight: float = 0.0  # how many models it is the sum of
    is_gradient: bool = False  # whether it is made of gradients alone
    common: bool = False  # whether all replicas hold it; what is made of such alone is made once
    start: int = 0  # where it begins in the model, if it is a part
    contributions: Sequence[Contribution] | None = None  # what a gradient or change is made of
    whole: tuple[Vector, slice] | None = None  # of which vector it is which part
    bytes: float | None = None  # on the wire, where it has a shorter encoding than its numbers
    level: int = OPEN
    result: Any = None
    made: dict[Any, Any] | None = None  # what was made of it, for who asks again
    __array_ufunc__ = None  # arrays leave arithmetic with vectors to them

    @property
    def value(self) -> Floats:
        """The numbers (d,), read-only; asking computes them."""
        if self.level:
            self.graph.settle((self,))
        return self.result  # type: ignore[no-any-return]

    @property
    def kind(self) -> str:
        """``'model'``, ``'change'`` or ``'gradient'``."""
        return 'model' if self.is_model() else 'gradient' if self.is_gradient else 'change'

    def is_model(self) -> bool:
        """Whether it is of that kind; this is quicker to ask."""
        return not self.is_gradient and abs(self.weight) > 1e-6

    def arguments(self) -> list[Any]:
        """Return what its function is called with, and let go of that."""
        values = []
        for each in self.operands:  # a comprehension takes twice as long for so few
            values.append(each.result if type(each) is Vector else each)  # noqa: PERF401
        self.operands = ()
        return values

    def compute(self) -> None:
        """Compute it; its operands are there."""
        result = self.function(*self.arguments())
        self.result = frozen(result) if type(result) is ndarray else result
        self.function, self.level = None, DONE

    def put(self, part: slice, new: Any) -> Vector:
        """Return the vector with another *part*."""
        length = len(range(*part.indices(self.length)))
        if (isinstance(new, Vector) or np.ndim(new)) and len(new) != length:
            raise AlgorithmError(f'put: a part of length {length} can not take {len(new)}')
        return self.graph.derive(_put, self, (part.start, part.stop), new, like=self)

    def __add__(self, other: Any) -> Vector:
        if isinstance(other, Vector) and other.function is operator.sub and other.level:
            end, start = other.operands
            if start is self:  # x + (y - x) is y, to the bit
                return end  # type: ignore[no-any-return]
        return _combined(operator.add, self, other)

    __radd__ = __add__

    def __sub__(self, other: Any) -> Vector:
        return _combined(operator.sub, self, other)

    def __rsub__(self, other: Any) -> Vector:
        return _combined(operator.add, -self, other)

    def __neg__(self) -> Vector:
        return self * -1.0

    def __mul__(self, other: Any) -> Vector:
        return _combined(operator.mul, self, other)

    __rmul__ = __mul__

    def __truediv__(self, other: Any) -> Vector:
        return _combined(operator.truediv, self, other)

    def __getitem__(self, part: slice) -> Vector:
        if type(part) is not slice:
            raise AlgorithmError(f'vector[{part!r}]: take a slice, or an entry of vector.value')
        if part.stop == self.length and not part.start and part.step is None:  # all of it
            return self
        start, stop, step = part.indices(self.length)
        if step != 1:
            raise AlgorithmError(f'vector[{part}]: takes slices without a step')
        if stop - start == self.length:
            return self
        place, size = slice(start, stop), max(0, stop - start)
        found = self.graph.derive(operator.getitem, self, place, like=self, length=size, pure=False)
        found.common, found.start, found.whole = self.common, self.start + start, (self, place)
        return found

    def __len__(self) -> int:
        return self.length

    def __deepcopy__(self, _: Any) -> Vector:
        return self  # it is never changed

    def __bool__(self) -> bool:
        return True

    def __iter__(self) -> Any:
        raise AlgorithmError('a vector is no list: its numbers are in vector.value')

    def __repr__(self) -> str:
        return f'<{self.kind} of {self.length} numbers>'


def checked(name: str, given: Any) -> Vector:
    """Return the vector that `node.name` is given; refuse anything else."""
    if not isinstance(given, Vector):
        refuse_work(given)
        raise AlgorithmError(
            f'node.{name} takes a vector, such as node.gradient returns, not '
            f'{described_value(given)}'
        )
    return given


def refuse_work(given: Any) -> None:
    """Let work say that it takes time, and has to be waited for."""
    if isinstance(given, Work):
        given.not_there_yet()


def cut(length: int, parts: int) -> list[slice]:
    """Return the slices of so many parts of a vector, as even as can be."""
    least, more = divmod(length, parts)
    ends = [k * least + min(k, more) for k in range(parts + 1)]
    return [slice(ends[k], ends[k + 1]) for k in range(parts)]


def weight_of(vector: Vector, scale: Scale) -> float:
    """Return the bytes of a vector on the wire, as it is."""
    if vector.bytes is None:
        return vector.length * (ELEMENT * scale.bytes)
    return vector.bytes * scale.parameters


def joined(parts: Sequence[Vector]) -> Vector:
    """Return parts of a vector in one piece, in their order."""
    if len(parts) == 1:
        return parts[0]
    return parts[0].graph.derive(_joined, *parts, length=sum(map(len, parts)), like=parts[0])


def mean(*vectors: Floats) -> Floats:
    """Return the mean of some values."""
    return np.asarray(np.mean(vectors, axis=0), np.float32)


def stacked(vectors: Sequence[Floats | None]) -> Floats:
    """Return vectors as rows; zeros where there is none."""
    like = next(each for each in vectors if each is not None)
    return np.stack([np.zeros_like(like) if each is None else each for each in vectors])


def _put(vector: Floats, place: tuple[int, int], new: Floats | float) -> Floats:
    found = vector.copy()
    found[slice(*place)] = new
    return found


def _joined(*parts: Floats) -> Floats:
    return np.concatenate(parts)


def operand(vector: Vector, other: Any) -> Any:
    """Return the other operand, checked; numbers as Python's own, which keep float32."""
    size = other.length if isinstance(other, Vector) else getattr(other, 'shape', ())
    if size not in ((), vector.length, (vector.length,)):
        raise AlgorithmError(f'lengths differ: {vector.length} and {size}')
    if isinstance(other, Vector):
        return other
    if isinstance(other, int | float | np.number | ndarray):
        return np.asarray(other, np.float32) if size else float(other)
    refuse_work(other)
    raise TypeError(f'a vector takes vectors, numbers and arrays, not {type(other).__name__}')


def _combined(function: Callable[..., Any], one: Vector, other: Any) -> Vector:
    """Return a sum, difference, product or quotient; weights are reckoned in the same way."""
    adds = function in (operator.add, operator.sub)
    if adds and isinstance(other, Vector):
        return summed((one, other), function)
    other = operand(one, other)
    if adds and type(other) is float and other == 0.0:
        return one
    found = one.graph.derive(function, one, other, like=one)
    if not adds and type(other) is float:
        found.weight = function(one.weight, other) if other else 0.0
    return found


def summed(vectors: Sequence[Vector], function: Any = operator.add) -> Vector:
    """Return the sum of vectors, or their difference; who has computed them is gathered once."""
    found, *others = vectors
    for each in others:
        one, found = found, found.graph.derive(function, found, operand(found, each), like=found)
        found.weight = function(one.weight, each.weight)
        found.is_gradient = one.is_gradient and each.is_gradient
        found.contributions = None  # a model is made of all that has ever been computed
    if others and not found.is_model():
        behind = [e for each in vectors for e in each.contributions or () if not e.counted]
        found.contributions = tuple(dict.fromkeys(behind))
    return found
