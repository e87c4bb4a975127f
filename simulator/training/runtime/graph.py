"""The graph of what is still to be computed: values are made level by level, in batches."""

from __future__ import annotations

import operator
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import cache, lru_cache, partial
from itertools import chain, count
from typing import Any, NamedTuple, Self
from weakref import ref

import numpy as np

from simulator.learning import GradientPool, Learning, Optimizer, frozen
from simulator.learning.arrays import DIVERGENCE, Floats
from simulator.learning.optimizers import State
from simulator.learning.requests import GRADIENT, GradientRequest, compute_batch
from simulator.training.runtime.vectors import DONE, OPEN, UNBOUND, Vector

__all__ = [
    'Batched',
    'Contribution',
    'Graph',
    'Stepped',
    'corrected',
    'elements_of',
    'has_state',
    'parameters_of',
    'samples_of',
    'stepping',
]


@dataclass(eq=False, slots=True)
class Contribution(GradientRequest):
    """What a worker computes at one time, and what the scoreboard is told of it."""

    worker: int
    computed: Vector | None = None  # until its loss is known
    loss: float = 0.0
    counted: bool = False


def samples_of(contributions: Sequence[Contribution]) -> int:
    """Return how many samples are behind what somebody has sent."""
    return sum([each.batches.size for each in contributions])


class Stepped(NamedTuple):
    """A model after steps of an optimizer, if that remembers anything, and what it goes on from."""

    parameters: Floats
    state: State


NOTHING = np.empty(0, np.float32)

parameters_of = operator.attrgetter('parameters')
number_of, operands_of = operator.attrgetter('number'), operator.attrgetter('operands')


def elements_of(state: Any) -> int:
    """Return how many numbers a state holds, the states of optimizers among them.

    Examples
    --------
    >>> elements_of((np.zeros(3), (np.zeros(2), 7)))
    6
    """
    if isinstance(state, Vector):
        state = state.value
    if isinstance(state, Stepped):  # beside the model, which counts already
        state = tuple(state.state)
    if isinstance(state, dict):
        state = tuple(state.values())
    if isinstance(state, tuple | list):
        return sum(map(elements_of, state))
    return np.size(state) if isinstance(state, np.ndarray | int | float | np.number) else 0


@cache
def has_state(optimizer: Optimizer) -> bool:
    """Whether an optimizer remembers anything from step to step."""
    return optimizer is not GRADIENT and bool(optimizer.init(np.zeros(3, np.float32)))


class Batched:
    """A function ``rows -> results`` of the values of many vectors, which are computed together."""


@dataclass(eq=False)
class Training(Batched):
    """Some local steps of workers, or their gradients; all take as many steps and samples."""

    pool: GradientPool
    optimizer: Optimizer
    steps: int
    samples: int

    def __call__(self, rows: list[Any]) -> Iterator[Any]:
        """Return what becomes of each."""
        contributions: list[Contribution] = []
        for start, *more, each in rows:
            each.parameters = start
            if more:  # an optimizer's steps: where the last ones have led to, and what is added
                last, correction = more
                state = last.state if isinstance(last, Stepped) else self.optimizer.init(start)
                each.state = state if correction is None else type(state)(correction, *state[1:])
            contributions.append(each)
        rows.clear()  # values may be large: hold none
        pool, remembers = self.pool, has_state(self.optimizer)
        found = compute_batch(pool.model, pool.samples, contributions)
        for each, (value, loss, state, measured, remains) in zip(contributions, found, strict=True):
            each.parameters, each.state, each.noise = NOTHING, (), None
            each.loss, each.computed = loss, None
            if measured.size:
                pool.take_in(each.worker, measured, remains)
            yield Stepped(value, state) if remembers else value


class Graph:
    """What is still to be computed.

    Where it is *watched*, there are Byzantine nodes: what they send is decided when it is used.
    """

    def __init__(self, learning: Learning, *, watched: bool = False):
        self.numbers = count()  # of vectors, by age
        self.watched = watched
        self._learning = learning
        self._training = cache(partial(Training, learning.pool))
        self.nothing = self.constant(NOTHING)

    def constant(self, value: Floats, *, weight: float = 0.0, common: bool = True) -> Vector:
        """Return a vector whose numbers are there."""
        found = Vector(self, next(self.numbers), None, (), len(value), weight, common=common)
        found.level, found.result = DONE, frozen(value)
        return found

    def later(self, make: Callable[[], Vector], like: Vector) -> Vector:
        """Return a vector that *make* returns once somebody uses it."""
        found = self.derive(make, like=like, pure=False)
        found.level = UNBOUND
        return found

    def bind(self, operands: Iterable[Any]) -> None:
        """Let the adversary decide what its nodes have sent among *operands*: it is used now."""
        for each in operands:
            if type(each) is Vector and each.level == UNBOUND:
                decided = each.function()
                self.bind((decided,))
                each.function, each.operands, each.level = np.asarray, (decided,), OPEN
                each.number = next(self.numbers)  # it is younger than what it is made of

    def derive(
        self,
        function: Callable[..., Any] | None,
        *operands: Any,
        like: Vector | None = None,
        length: int | None = None,
        pure: bool = True,
        once: bool = False,
    ) -> Vector:
        """Return ``function(*operands)``, lazily; it is handed the values of vectors.

        It is of the kind of the vector *like*, and as long, unless its *length* is given. A *pure*
        function returns the same for the same operands: it is called once for all that are common,
        and where asked to, *once* for the same operands, common or not.
        """
        if self.watched:
            self.bind(operands)
        common = pure and operands[0].common and all(map(_is_common, operands))
        found, key = None, None
        if common or once:
            key = function, *((e.number,) if isinstance(e, Vector) else e for e in operands)
            made = operands[0].made = operands[0].made or {}
            found = made[key]() if key in made else None
        if found is None:
            like = self.nothing if like is None else like
            length = like.length if length is None else length
            age, kind, first = next(self.numbers), like.is_gradient, like.start
            found = Vector(self, age, function, operands, length, like.weight, kind, common, first)
            found.contributions = like.contributions
            if key is not None:
                made[key] = ref(found)
        return found

    def local_steps(
        self,
        worker: int,
        start: Vector,
        steps: int = 1,
        optimizer: Optimizer = GRADIENT,
        last: Vector | None = None,
        factors: Floats | None = None,
        correction: Vector | None = None,
    ) -> tuple[Vector, Vector]:
        """Return where *steps* of an optimizer on the worker's next mini-batches lead.

        By default, it is the gradient at *start*. Mini-batches are drawn now:
        they do not depend on when anybody looks. The second vector is the *last* one for the next
        steps, which go on from its state.
        """
        batches, noise = self._learning.next_batches(worker, steps)
        # where it begins is known when it is computed
        contribution = Contribution(NOTHING, batches, noise, optimizer, (), factors, worker)
        is_gradient = optimizer is GRADIENT
        operands = (start, contribution) if is_gradient else (start, last, correction, contribution)
        if self.watched:
            self.bind(operands)
        training, weight = self._training, 0.0 if is_gradient else start.weight
        train = training(optimizer, steps, batches.size)
        age, of = next(self.numbers), (contribution,)
        found = Vector(
            self, age, train, operands, start.length, weight, is_gradient, False, start.start, of
        )
        contribution.computed = found
        remembers = not is_gradient and has_state(optimizer)
        return self.derive(parameters_of, found, like=found) if remembers else found, found

    def honest(self, operand: Any) -> Any:
        """Return the gradient or change that a worker would have, had it used what it was dealt.

        What has been computed by now stays as it is, and so do the models that it began with.
        """
        if isinstance(operand, Contribution):
            batches = self._learning.assigned(operand.batches)
            same = np.array_equal(batches, operand.batches)
            return operand if same else replace(operand, batches=batches, computed=None)
        is_vector = isinstance(operand, Vector) and operand.level == OPEN
        if not is_vector or (operand.kind == 'model' and operand.contributions is None):
            return operand
        begun = len(operand.operands) - 1 if isinstance(operand.function, Training) else 0
        operands = *operand.operands[:begun], *map(self.honest, operand.operands[begun:])
        if all(map(operator.is_, operands, operand.operands)):
            return operand
        found = copy(operand)
        found.operands, found.made, found.number = operands, None, next(self.numbers)
        return found

    # what is computed

    @DIVERGENCE
    def settle(self, wanted: Iterable[Vector]) -> None:
        """Compute some vectors, and all that they depend on; ask for many at once."""
        levels = _by_level(self._needed(wanted))
        for level in sorted(levels):
            together = levels.pop(level)
            alone = together.pop(None, [])[::-1]
            while together:  # results may be large: what is done is let go of
                _compute(together.popitem()[1])
            while alone:
                alone.pop().compute()

    def _needed(self, wanted: Iterable[Vector]) -> list[Vector]:
        """Return all that is to be computed, what was made first first."""
        wanted, needed = [*wanted], list[Vector]()
        if self.watched:  # all that these are made of is decided already
            self.bind(wanted[::-1])
        for some in chain([wanted], map(operands_of, needed)):  # which grows meanwhile
            for vector in some:
                if type(vector) is Vector and vector.level > 0:
                    vector.level = -1  # it has been met
                    needed.append(vector)
        needed.sort(key=number_of)
        return needed


def _by_level(needed: list[Vector]) -> defaultdict[int, defaultdict[Any, list[Vector]]]:
    """Return vectors by how many batches they rest on, and then by what is computed together."""
    levels: defaultdict[int, defaultdict[Any, list[Vector]]]
    levels = defaultdict(lambda: defaultdict(list))
    for vector in needed:
        level, together = -1, None
        for each in vector.operands:
            if type(each) is Vector and each.level < level:
                level = each.level
        if issubclass(type(vector.function), Batched):
            level, together = level - 1, (vector.function, vector.length)
        vector.level = level
        levels[-level][together].append(vector)
    return levels


def _compute(group: list[Vector]) -> None:
    """Compute vectors of one function together."""
    function, rows = group[0].function, [each.arguments() for each in group]
    for vector, result in zip(group, function(rows), strict=True):
        vector.result, vector.function, vector.level = result, None, DONE


class Corrected(tuple[Any, ...]):
    """The state of an optimizer, behind what is added to each gradient."""

    __slots__ = ()

    def __new__(cls, *parts: Any) -> Self:
        return super().__new__(cls, parts)


@cache
def corrected(optimizer: Optimizer) -> Optimizer:
    """Return an optimizer that adds the first array of its state to each gradient."""

    def update(
        gradient: Floats, state: Any, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, Any]:
        inner = type(optimizer.init(parameters))(*state[1:])
        after, inner = optimizer.update(gradient + state[0], inner, parameters, factor)
        return after, Corrected(state[0], *inner)

    return Optimizer(lambda start: Corrected(0 * start, *optimizer.init(start)), update)


def _is_common(operand: Any) -> bool:
    return operand.common if isinstance(operand, Vector) else type(operand) is not np.ndarray


@lru_cache(maxsize=256)
def stepping(optimizer: Optimizer, factor: float) -> tuple[Callable[..., Any], bool]:
    """Return ``(start, gradient, last) -> result``: one step; and whether it needs the last."""

    def step(start: Floats, gradient: Floats, last: Stepped | None = None) -> Stepped:
        state = optimizer.init(start) if last is None else last.state
        return Stepped(*optimizer.update(gradient, state, start, factor))

    if has_state(optimizer):
        return step, True
    update, nothing = optimizer.update, optimizer.init(NOTHING)
    return lambda start, gradient: update(gradient, nothing, start, factor)[0], False
