"""The dependency graph of lazy vectors, evaluated in batches.

Start with `Graph.derive`, which records an operation, and `Graph.settle`, which evaluates it.
`Graph.gradient` and `Graph.local_steps` record training, which `Training` computes for many workers
at once. A vector is *common* if all replicas hold it, so that they can share what they derive from
it. Its *weight* is 1 for a model, and 0 for a gradient or a change. A *turn* holds the state of a
worker's PyTorch module before a task. *Statistics* are the running means and variances of batch
normalization.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Sequence
from copy import copy
from dataclasses import replace
from functools import cache, partial
from itertools import chain, count
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet, ref

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray, takes_device_arrays
from bosphorus.simulator.host.memory import expect_old_garbage
from bosphorus.simulator.learning import Learning, Optimizer, freeze_array
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.gradients.layers import MEMORY
from bosphorus.simulator.learning.gradients.requests import GRADIENT, Turn
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.training.basics.journal.journal import Journal, checksum_of
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.basics.journal.values import SKIPPED
from bosphorus.simulator.training.lazy.batches import (
    compute_alone,
    compute_together,
    group_by_depth,
)
from bosphorus.simulator.training.lazy.canonical import canonical_order, canonical_rows
from bosphorus.simulator.training.lazy.linear import fuse
from bosphorus.simulator.training.lazy.misuse import Misuse
from bosphorus.simulator.training.lazy.optimizers import has_state, parameters_of
from bosphorus.simulator.training.lazy.origins import PUBLIC, Origin, joint_origin
from bosphorus.simulator.training.lazy.running_statistics import Effect, Statistics
from bosphorus.simulator.training.lazy.skipping import evaluate
from bosphorus.simulator.training.lazy.stages import STAGED_FROM, Stages
from bosphorus.simulator.training.lazy.training import (
    EMPTY,
    ModuleTraining,
    NoTraining,
    Training,
    start_training,
    statistics_after_training,
)
from bosphorus.simulator.training.lazy.vectors import (
    DONE,
    OPEN,
    SCHEDULED,
    UNBOUND,
    Contribution,
    PendingResult,
    Vector,
    pending_results,
    unchanged,
)

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.arguments import UserFunction

_number_of = operator.attrgetter('number')
_operands_of = operator.attrgetter('operands')


class BoundFunction(NamedTuple):
    """A program's function, and a lazy tuple of the arrays that its arguments refer to."""

    function: UserFunction
    arrays: Vector


class Graph:
    """Creates and evaluates the lazy vectors of one run.

    Parameters
    ----------
    learning : Learning
    has_adversary : bool
        Whether the run has attacks, whose vectors are placeholders (see `later`).
    timing_only : bool
        Whether the model is only a placeholder, which is not trained.
    journal : Journal, optional
        Records the evaluations, or skips them if the run is resumed.

    Attributes
    ----------
    memory : DeviceMemory, optional
        Set if the vectors stay on a GPU.
    may_discard : bool
        False once the results of all training are known to be needed; see `discard`.
    has_fragments : bool
        Whether a program has selected entries with a mask.
    stages : Stages, optional
        None if the model is too small to need them.
    has_placeholders : bool
        Whether the run may have vectors from `later`.
    tracks_origins : bool
        Whether `derive` passes on `Vector.origin`, which matters only under compression.
    lasting : list of Vector
        The vectors that were passed to `settle_after_round` in this round.
    continued_training : WeakSet of PendingResult
        The unevaluated training that was added to a list of earlier contributions. The model that
        it starts from may refer to that list, so only the garbage collector can free it.
    """

    def __init__(
        self,
        learning: Learning,
        *,
        has_adversary: bool = False,
        timing_only: bool = False,
        journal: Journal | None = None,
    ):
        self.journal = journal
        self.memory = None if timing_only else getattr(learning.model, 'device_memory', None)
        if self.memory is not None:  # the next run cannot move this one's vectors off the GPU
            expect_old_garbage()
        if journal is not None:
            journal.values.memory = self.memory
        self.may_discard = True
        self.has_fragments = False
        self.dimension = learning.model.dimension
        self.stages = Stages(self.dimension, journal) if self.dimension >= STAGED_FROM else None
        self._discarded: Vector | None = None  # stands for every discarded result
        self._numbers = count()
        self.tracks_origins = False
        self.has_placeholders = has_adversary
        self._learning = learning
        self._training = cache(partial(NoTraining if timing_only else Training, learning.pool))
        self._module_training = cache(partial(ModuleTraining, learning.pool))
        self.statistics_places: list[tuple[slice, slice]] = []  # with their layers' parameters
        self.layer_ends: set[int] = set()  # if the model has statistics
        self.aggregated_starts: set[int] = set()  # of the slices with statistics that rules got
        self.applied_statistics = WeakSet[Vector]()  # estimates that entered a `Node.model`
        self.lasting: list[Vector] = []
        self.continued_training = WeakSet[PendingResult]()
        self.misuse = Misuse()
        self.other_statistics: dict[str, slice] = {}  # those of no normalization layer
        self.statistics_momentum: float = getattr(learning.model, 'statistics_momentum', 1 - MEMORY)
        if learning.passes_per_step > 1:  # every pass of a gradient updates the statistics
            remains = (1 - self.statistics_momentum) ** learning.passes_per_step
            self.statistics_momentum = 1 - remains
        self._initial_statistics: Statistics | None = None
        self._empty = self.constant(EMPTY)
        if learning.pool.statistics.size:
            self.statistics_places += getattr(learning.model, 'locate_statistics', tuple)()
            self.layer_ends.update(layer.place.stop for layer in learning.model.layers)
            estimate = self.constant(learning.pool.statistics.copy())
            self._initial_statistics = Statistics(estimate, seen=np.zeros(len(learning.shards) + 1))
        self._honest_versions: WeakKeyDictionary[Vector, Vector] = WeakKeyDictionary()

    def constant(self, value: Floats, *, weight: float = 0.0, common: bool = True) -> Vector:
        """Wrap an array in a constant `Vector`."""
        vector = Vector(self, next(self._numbers), None, (), len(value), weight, common=common)
        vector.status = DONE
        vector.result = freeze_array(value)
        if self.memory is not None and len(value) == self.dimension:
            vector.result = DeviceArray.from_host(value, self.memory)
        vector.statistics = self._initial_statistics if weight else None
        if self.journal is not None and self.journal.is_active:
            self.journal.values.name_untracked(vector, checksum_of(value))
        return vector

    def next_number(self) -> int:
        """Return a number between those of all existing vectors and those of all later ones."""
        return next(self._numbers)

    def check_arguments(self, *arguments: Any) -> None:
        """Have a replay verify values from a program that a skippable function has bound.

        A replay verifies operands by itself. Built-in programs depend on nothing that could differ.
        """
        journal = self.journal
        if journal is not None and journal.is_active and journal.has_user_code:
            journal.check_in_order(arguments)

    def check_rounds(self, rounds: int | None) -> None:
        """Keep a run with another `stop.rounds` from skipping a function that may depend on it."""
        if self.journal is not None and self.journal.is_active:
            self.journal.check_in_order(rounds)

    def later(self, make: Callable[[], Vector], like: Vector) -> Vector:
        """Return a placeholder vector that is resolved by calling *make* when it is first used."""
        vector = self.derive(make, like=like, pure=False)
        vector.status = UNBOUND
        self.has_placeholders = True
        return vector

    def bind(self, operands: Iterable[Any]) -> None:
        """Resolve the placeholder vectors among *operands* (see `later`)."""
        for vector in operands:
            if type(vector) is Vector and vector.status == UNBOUND:
                decided = vector.function()
                self.bind((decided,))
                vector.function = unchanged
                vector.operands = (decided,)
                vector.status = OPEN
                vector.number = next(self._numbers)  # must be newer than its operand

    def derive(
        self,
        function: Callable[..., Any],
        *operands: Any,
        like: Vector | None = None,
        length: int | None = None,
        pure: bool = True,
        once: bool = False,
    ) -> Vector:
        """Return a lazy vector that evaluates to ``function(*operands)``.

        Operands that are vectors are passed to *function* as arrays.

        Parameters
        ----------
        like : Vector, optional
            The result inherits its kind, offset, contributions and (by default) length from this
            vector.
        pure : bool
            Whether equal operands give equal results. If so, and all operands are common, the
            result is shared between callers.
        once : bool
            Share the result even if the operands are not common.
        """
        if self.has_placeholders:
            self.bind(operands)
        for item in operands:
            if type(item) is Vector and item.unused:
                item.mark_used()
        common = pure and operands[0].common and all(map(_is_common, operands))
        key = None
        if common or once:
            # The tuple keeps the number of a vector distinct from a scalar operand.
            key = function, *[(item.number,) if type(item) is Vector else item for item in operands]
            derived = operands[0].derived = operands[0].derived or {}
            if key in derived and (shared := derived[key]()) is not None:
                return shared  # type: ignore[no-any-return]
        if like is None:
            like = self._empty
        vector = Vector(
            self,
            next(self._numbers),
            function,
            operands,
            like.length if length is None else length,
            like.weight,
            like.is_gradient,
            common,
            like.start,
            like.contributions,
            like.statistics,
        )
        vector.steps = like.steps
        vector.layout = like.layout
        if self.tracks_origins:
            vector.origin = _origin_of(operands)
        if key is not None:
            derived[key] = ref(vector)
        return vector

    def gradient(
        self,
        worker: int,
        model: Vector,
        batches: Indices,
        noise: Floats | None,
        round_: int | None = None,
        turn: Turn | None = None,
        step: BoundFunction | None = None,
    ) -> Vector:
        """Return the gradient at *model* as a lazy vector, for *batches* of shape (1, B)."""
        contribution = Contribution(EMPTY, batches, noise, GRADIENT, (), None, worker, round=round_)
        return self._trained((model, contribution), 0.0, turn, step)

    def local_steps(
        self,
        worker: int,
        start: Vector,
        batches: Indices,
        noise: Floats | None,
        optimizer: Optimizer,
        previous: Vector | None = None,
        factors: Floats | None = None,
        extras: Sequence[Any] = (),
        round_: int | None = None,
        turn: Turn | None = None,
        step: BoundFunction | None = None,
    ) -> tuple[Vector, Vector]:
        """Add a worker's local optimizer steps to the graph, with one step per mini-batch.

        Each row of *batches* is one mini-batch. Returns the new model, and the vector to pass as
        *previous* to continue with the same optimizer state. *factors* scale the learning rate per
        step, and *extras* are the extra inputs that `wrap_optimizer` adds. The state in a *turn* is
        a lazy vector, and is replaced by the one after the steps. *step* replaces the loss.
        """
        self.check_arguments(optimizer)
        contribution = Contribution(
            EMPTY, batches, noise, optimizer, (), factors, worker, round=round_
        )
        stepped = self._trained((start, previous, *extras, contribution), start.weight, turn, step)
        if has_state(optimizer):
            return self.derive(parameters_of, stepped, like=stepped), stepped
        return stepped, stepped

    def _trained(
        self,
        operands: tuple[Any, ...],
        weight: float,
        turn: Turn | None,
        step: BoundFunction | None,
    ) -> Vector:
        """Add a gradient or local steps to the graph. The *weight* of a gradient is 0.

        `Training._begin` relies on the order of the operands, of which those in brackets are
        optional: [module state], model, [optimizer state, extras], [statistics], [arrays of
        *step*], contribution.
        """
        if self.has_placeholders:
            self.bind(operands)
        for item in operands:
            if type(item) is Vector and item.unused:
                item.mark_used()
        start = operands[0]
        contribution: Contribution = operands[-1]
        if self._learning.passes_per_step > 1:
            contribution.pass_size = self._learning.pass_size(contribution.worker)
        if self._learning.pool.reads_statistics:
            carried = start.statistics.estimate if start.statistics else None
            operands = *operands[:-1], carried, contribution
        if step is not None:
            contribution.function = step.function
            operands = *operands[:-1], step.arrays, contribution
        training = self._training if turn is None else self._module_training
        if turn is not None:
            contribution.turn = replace(turn, state=None)
            operands = turn.state, *operands
        vector = Vector(
            self,
            next(self._numbers),
            training(contribution.kind),
            operands,
            start.length,
            weight,
            contribution.optimizer is GRADIENT,
            False,
            start.start,
            (contribution,),
        )
        contribution.computed = PendingResult(vector)
        if turn is not None:
            vector = self._end_turn(turn, vector, contribution)
        if before := start.statistics:
            vector.statistics = self._trained_statistics(before, vector, contribution)
        return vector

    def _end_turn(self, turn: Turn, training: Vector, contribution: Contribution) -> Vector:
        """Store the module's state after *training* in *turn*, and return the training's result."""
        turn.state = self.derive(operator.getitem, training, 1)
        turn.position = turn.position_after(len(contribution.batches))
        result = self.derive(operator.getitem, training, 0, like=training)
        contribution.computed = PendingResult(result, contribution.computed)
        return result if self.stages is None else self.together_with(result, turn.state)

    def together_with(self, result: Vector, state: Vector) -> Vector:
        """Return *result* as a vector whose evaluation includes *state*.

        Both are parts of one value. Until it is evaluated, the state keeps all of that in memory.
        """
        return self.derive(_first, result, state, like=result, pure=False)

    def _trained_statistics(
        self, before: Statistics, vector: Vector, contribution: Contribution
    ) -> Statistics:
        """Return the statistics of the result of training. `Statistics` defines the fields."""
        estimate = self.derive(
            statistics_after_training,
            before.estimate,
            contribution,  # `_schedule` adds the vector, which would form a cycle until then
            like=before.estimate,
            pure=False,
        )
        steps = len(contribution.batches)
        return self.statistics_after(before, estimate, vector, contribution.worker, steps)

    def statistics_after(
        self, before: Statistics, estimate: Vector, vector: Vector, worker: int, steps: int
    ) -> Statistics:
        """Return the statistics of a *vector* that a worker has computed on *steps* batches."""
        estimate.origin = None
        mass = 1.0 if vector.is_gradient else before.mass
        age = before.age + steps
        seen = before.seen.copy()
        seen[min(worker, len(seen) - 1)] = vector.number  # servers share an entry
        effect = Effect.BATCH if vector.is_gradient else Effect.BLEND
        return Statistics(
            estimate,
            mass,
            age,
            before.estimate,
            seen=seen,
            started=before.seen,
            effect=effect,
            since=before.age,
            pulls=before.pulls,
        )

    def honest(self, operand: Any) -> Any:
        """Return a gradient or model update as it would be without data poisoning.

        Evaluated vectors and the models that training started from are left unchanged.
        """
        if isinstance(operand, Contribution):
            batches = self._learning.assigned(operand.batches)
            if np.array_equal(batches, operand.batches):
                return operand
            return replace(operand, batches=batches, computed=None, meter=None)
        if not isinstance(operand, Vector):
            return operand
        if operand.status != OPEN:
            return self._honest_versions.get(operand, operand)
        if operand.kind == 'model' and operand.contributions is None:
            return operand
        fixed = len(operand.operands) - 1 if isinstance(operand.function, Training) else 0
        # The honest version of a state would repeat the training.
        inputs = operand.operands[:1] if operand.function is _first else operand.operands[fixed:]
        operands = *operand.operands[:fixed], *map(self.honest, inputs)
        if all(map(operator.is_, operands, operand.operands)):
            return operand
        vector = copy(operand)
        vector.operands = operands
        vector.derived = None
        vector.number = next(self._numbers)
        return vector

    def settle_with_honest_version(self, vector: Vector) -> None:
        """Evaluate *vector* and cache the value that it would have without data poisoning."""
        honest = self.honest(vector)
        self.settle((vector, honest))
        if honest is not vector:
            self._honest_versions[vector] = honest

    @DIVERGENCE
    def settle(self, wanted: Iterable[Vector]) -> None:
        """Evaluate the given lazy vectors and their dependencies.

        Passing many vectors at once allows larger batches. Pass an iterator, so that the results
        that the caller does not read can be freed early.
        """
        wanted = [*wanted]
        if self.stages is None:
            stages = [group_by_depth(fuse(self._schedule(wanted), wanted))]
        else:
            stages = self.stages.split(self._schedule(wanted), wanted)
        del wanted  # a training result may be wanted only for its loss
        for by_depth in stages:
            for depth in sorted(by_depth):
                batches = by_depth.pop(depth)
                singles = batches.pop(None, [])[::-1]
                if len(batches) > 1 and not self._is_resumed(batches.values()):
                    start_training(batches.values())
                if (journal := self.journal) and (journal.is_active or journal.has_skipped):
                    _evaluate_recorded(journal, batches, singles)
                while batches:  # popping releases large intermediate results early
                    compute_together(batches.popitem()[1])
                while singles:
                    singles.pop().compute()

    def discard(
        self,
        vectors: Iterable[Vector],
        is_unread: Callable[[Contribution], bool],
        on_demand: Callable[[], None],
    ) -> None:
        """Drop the unread training that *vectors* depend on, and everything in between.

        This releases their other operands. Evaluating a discarded vector calls *on_demand*, which
        must raise an exception.
        """
        if self._discarded is None:
            self._discarded = self.derive(on_demand, pure=False)
        self.settle(self._drop_dependents([*vectors], is_unread))

    def settle_unless_discarded(self, wanted: Iterable[Vector]) -> None:
        """Evaluate vectors, and discard those of them that depend on a discarded one."""
        if self._discarded is not None:
            wanted = [*wanted]
            wanted += self._drop_dependents(wanted, lambda _: False)
            wanted = [item for item in wanted if item.function is not self._discarded.function]
        self.settle(wanted)

    def _drop_dependents(
        self, vectors: Sequence[Vector], is_unread: Callable[[Contribution], bool]
    ) -> list[Vector]:
        """Discard vectors as in `discard`, and return the operands that they have released.

        The caller evaluates these, because they may be links of a chain that keeps growing.
        """
        assert self._discarded is not None  # noqa: S101 - set by the first `discard`
        on_demand = self._discarded.function
        released = []
        for vector in self._schedule(vectors):
            vector.status = OPEN
            operands = [operand for operand in vector.operands if type(operand) is Vector]
            kept = [operand for operand in operands if operand.function is not on_demand]
            is_training = isinstance(vector.function, Training)
            if len(kept) < len(operands) or (is_training and is_unread(vector.operands[-1])):
                if is_training:
                    vector.operands[-1].computed = PendingResult(self._discarded)
                vector.function = on_demand
                vector.operands = ()
                released += kept
        return released

    def _is_resumed(self, batches: Iterable[list[Vector]]) -> bool:
        """Return whether a replay skips these vectors, or has skipped one of their operands."""
        journal = self.journal
        if journal is None or not (journal.is_replaying or journal.has_skipped):
            return False
        operands = chain.from_iterable(map(_operands_of, chain.from_iterable(batches)))
        return journal.is_replaying or any(
            type(operand) is Vector and operand.result is SKIPPED for operand in operands
        )

    def _schedule(self, wanted: Sequence[Vector]) -> list[Vector]:
        """Schedule the unevaluated dependencies of *wanted*, and return them in creation order."""
        pending: list[Vector] = []
        if self.has_placeholders:  # their operands are bound already
            self.bind(wanted[::-1])
        for operands in chain([wanted], map(_operands_of, pending)):  # grows during the loop
            for vector in operands:
                if type(vector) is Vector and vector.status >= OPEN:
                    vector.status = SCHEDULED
                    pending.append(vector)
                    if vector.function is statistics_after_training:
                        vector.operands += (*pending_results(vector.operands[1:2]),)
        pending.sort(key=_number_of)
        return pending


def _evaluate_recorded(
    journal: Journal, batches: dict[Any, list[Vector]], singles: list[Vector]
) -> None:
    """Evaluate and remove the vectors of one depth. The *singles* are in reverse order."""
    while batches:
        evaluate(journal, canonical_rows(batches.popitem()[1], journal.values), compute_together)
    singles.reverse()
    for vector in canonical_order(singles, journal.values):
        evaluate(journal, (vector,), compute_alone)


@takes_device_arrays
@pure
def _first(result: Any, _state: Any) -> Any:
    return result


def _origin_of(operands: Sequence[Any]) -> Origin | None:
    """Return the origin of a function of *operands*, or None if one of them is private."""
    origins = []
    for operand in operands:
        if type(operand) is np.ndarray:
            return None
        if type(operand) is Vector:
            if (origin := PUBLIC if operand.common else operand.origin) is None:
                return None
            origins.append(origin)
    return joint_origin(origins) if origins else None


def _is_common(operand: Any) -> bool:
    return operand.common if type(operand) is Vector else type(operand) is not np.ndarray
