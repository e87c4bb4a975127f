"""The functions of the lazy graph that compute gradients and local steps."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Any

import numpy as np

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.learning import GradientPool, freeze_array
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.pool import may_hide_state
from bosphorus.simulator.learning.gradients.requests import GRADIENT, RequestKind, decay_statistics
from bosphorus.simulator.learning.optimizers.optimizer import (
    has_device_version,
    is_builtin_update,
    needs_module,
    rule_of,
)
from bosphorus.simulator.training.basics.journal.byproducts import Byproduct
from bosphorus.simulator.training.basics.journal.marks import Rows, Skippable, pure
from bosphorus.simulator.training.basics.journal.values import SKIPPED
from bosphorus.simulator.training.lazy.batches import ANY_STATE, Batched
from bosphorus.simulator.training.lazy.optimizers import Stepped, has_state
from bosphorus.simulator.training.lazy.vectors import DONE, Contribution, Vector, placed

EMPTY = np.empty(0, np.float32)


@dataclass(eq=False)
class Training(Batched, Skippable):
    """Computes the gradients or local steps of many workers, whose requests are of one kind."""

    pool: GradientPool
    kind: RequestKind
    _started: tuple[list[Contribution], Iterable[Any]] | None = None
    has_workers = True
    user_code = 'model, dataset or optimizer'
    _MODEL = 0  # its position among the operands

    def __call__(self, rows: list[Any]) -> Iterator[Any]:
        """Yield a gradient or a trained model for each request in the batch.

        Each row holds the operands of one request. See `Graph.local_steps`.
        """
        started, self._started = self._started, None
        if started is None or started[0][0] is not rows[0][-1]:
            started = self._begin(rows)
        contributions, results = started
        rows.clear()  # the values may be large
        is_stateful = has_state(self.kind.optimizer)
        for contribution, result in zip(contributions, results, strict=True):
            value, loss, state, statistics, remains = result
            self._complete(contribution, loss)
            if statistics.size:
                running = decay_statistics(self._running(contribution.worker), remains) + statistics
                self._keep_statistics(contribution, (statistics, remains), running)
            yield Stepped(value, state) if is_stateful else value

    def __bound_values__(self) -> RequestKind:
        return self.kind

    @property
    def uses_threads(self) -> bool:
        """Whether workers may train in parallel threads."""
        return bool(getattr(self.pool.model, 'concurrent', False))

    @property
    def has_builtin_optimizer(self) -> bool:
        """Whether the optimizer is known to have no hidden state, and to issue no warnings."""
        return self.kind.optimizer is GRADIENT or rule_of(self.kind.optimizer.update) is not None

    @property
    def takes_device_arrays(self) -> bool:
        """Whether no plug-in's optimizer gets the vectors."""
        return self.kind.optimizer is GRADIENT or has_device_version(self.kind.optimizer.update)

    def group_size(self, vectors: Sequence[Vector]) -> int:
        """Return the number of consecutive requests whose rounding depends on each other."""
        return self.pool.group_size(self.kind, len(vectors))

    def shared_states(self, vector: Vector) -> Iterator[Hashable]:
        """Yield the worker if it has running statistics, and any state that a plug-in may hide."""
        if self.pool.statistics.size:
            yield 'statistics', vector.operands[-1].worker
        is_known = self.has_builtin_optimizer or needs_module(self.kind.optimizer.update)
        if not is_known or may_hide_state(self.pool.model):
            yield ANY_STATE

    def replaces_state(self, vector: Vector) -> bool:
        """Return whether *vector* continues from an optimizer state that is in memory."""
        previous = has_state(self.kind.optimizer) and vector.operands[self._MODEL + 1]
        return type(previous) is Vector and previous.status == DONE

    def byproducts(self, rows: Rows) -> list[Byproduct]:
        """Return the batch statistics of the requests, and their workers' running statistics."""
        if not (running := self.pool.held_statistics):
            return []
        held = [item for row in rows for item in (row[-1].measured, running.get(row[-1].worker))]
        return [item for item in held if isinstance(item, Byproduct)]

    def effects(self, rows: Rows) -> Any:
        """Return the loss of each request, and whether it has batch statistics."""
        return [row[-1].loss for row in rows], [row[-1].measured is not None for row in rows]

    def restore(self, rows: Rows, effects: Any) -> None:
        """Complete skipped requests with their recorded losses."""
        for row, loss, has_statistics in zip(rows, *effects, strict=True):
            self._complete(row[-1], loss)
            if has_statistics:
                self._keep_statistics(row[-1], SKIPPED, SKIPPED)

    def _complete(self, contribution: Contribution, loss: float) -> None:
        """Store the loss and release the inputs, because the contribution outlives its batch."""
        contribution.parameters = EMPTY
        contribution.state = ()
        contribution.noise = None
        contribution.statistics = None
        contribution.function = None
        contribution.loss = loss
        contribution.computed = None

    def _keep_statistics(self, contribution: Contribution, measured: Any, running: Any) -> None:
        contribution.measured = Byproduct(measured)
        self.pool.held_statistics[contribution.worker] = Byproduct(running)

    def _running(self, worker: int) -> Floats:
        """Return a worker's running statistics, without storing them for a replay."""
        held = self.pool.held_statistics.get(worker)
        running: Floats = held.load() if isinstance(held, Byproduct) else self.pool.running(worker)
        return running

    def start(self, vectors: Sequence[Vector]) -> None:
        """Begin to compute *vectors* in other threads, if that is faster. The next call ends it."""
        rows = [
            [operand.result if type(operand) is Vector else operand for operand in vector.operands]
            for vector in vectors
        ]
        if vectors[0].graph.memory is not None:
            rows = [*map(placed, vectors, rows)]
        self._started = self._begin(rows, among_others=True)

    def _begin(
        self, rows: list[Any], *, among_others: bool = False
    ) -> tuple[list[Contribution], Iterable[Any]]:
        pool, contributions = self.pool, []
        # A built-in update never writes to its state.
        fresh_states: dict[int, Any] | None = (
            {} if is_builtin_update(self.kind.optimizer.update) else None
        )
        for start, *operands, contribution in rows:
            contribution.parameters = start
            if contribution.function is not None:
                contribution.function = contribution.function._replace(arrays=operands.pop())
            if pool.reads_statistics:
                carried = operands.pop()
                own = self._running(contribution.worker)
                contribution.statistics = own if carried is None else carried
            if operands:
                contribution.state = self._state(fresh_states, start, *operands)
            contributions.append(contribution)
        return contributions, self._results(contributions, among_others=among_others)

    def _results(self, contributions: list[Contribution], *, among_others: bool) -> Iterable[Any]:
        return self.pool.results(contributions, among_others=among_others)

    def _state(
        self, fresh: dict[int, Any] | None, start: Floats, previous: Any, *extras: Floats
    ) -> Any:
        """Return a request's optimizer state. Those with one *start* share a *fresh* state."""
        if isinstance(previous, Stepped):
            state = previous.state
        elif fresh is None:
            state = self.kind.optimizer.init(start)
        elif (key := id(start)) in fresh:
            state = fresh[key]
        else:
            state = fresh[key] = self.kind.optimizer.init(start)
        return type(state)(*extras, *state[len(extras) :]) if extras else state


class ModuleTraining(Training):
    """Trains PyTorch modules that have state of their own.

    The first operand of a request is that state, and its result is paired with the new one.
    """

    _MODEL = 1

    def __call__(self, rows: list[Any]) -> Iterator[Any]:
        """Yield the result of each request, and the state of its module."""
        contributions = [row[-1] for row in rows]
        for contribution, result in zip(contributions, super().__call__(rows), strict=True):
            turn, contribution.turn = contribution.turn, None
            contribution.is_skipped = not turn.has_loss
            yield result, turn.state

    def effects(self, rows: Rows) -> Any:
        """Also return which requests were skipped."""
        return super().effects(rows), [row[-1].is_skipped for row in rows]

    def restore(self, rows: Rows, effects: Any) -> None:
        """Apply the result of `effects`."""
        super().restore(rows, effects[0])
        for row, is_skipped in zip(rows, effects[1], strict=True):
            row[-1].is_skipped = is_skipped

    def _begin(
        self, rows: list[Any], *, among_others: bool = False
    ) -> tuple[list[Contribution], Iterable[Any]]:
        for state, *_, contribution in rows:
            contribution.turn = replace(contribution.turn, state=state)
        return super()._begin([row[1:] for row in rows], among_others=among_others)


class NoTraining(Training):
    """Replaces `Training` in a timing-only run: each worker's update is a fixed random vector."""

    def _results(self, contributions: list[Contribution], *, among_others: bool) -> Iterator[Any]:
        for contribution in contributions:
            start = contribution.parameters
            update = _fixed_update(contribution.worker, len(start))
            value = update if self.kind.optimizer is GRADIENT else start - update
            yield value, 0.0, contribution.state, EMPTY, 1.0


@lru_cache(maxsize=1024)
def _fixed_update(worker: int, length: int) -> Floats:
    return freeze_array(np.random.default_rng(worker).normal(0, 1e-3, length).astype(np.float32))


@takes_device_arrays
@pure
def statistics_after_training(before: Floats, contribution: Contribution, *_: Any) -> Floats:
    """Return the batch normalization statistics after a gradient computation or local training.

    For local steps, these are the updated running statistics. For a gradient, they are the
    statistics of its batch.
    """
    assert contribution.measured is not None  # noqa: S101 - the training is evaluated first
    measured: tuple[Floats, float] = contribution.measured.load()
    added, remains = measured
    if contribution.optimizer is GRADIENT:
        return added / (1 - remains)
    return decay_statistics(before, remains) + added


def start_training(batches: Iterable[list[Vector]]) -> None:
    """Start the training tasks of different sizes, longest first, so that they run in parallel.

    A plug-in's optimizer waits for its turn, because it may have state or issue warnings.
    """
    training = [
        vectors
        for vectors in batches
        if type(function := vectors[0].function) in (Training, ModuleTraining)
        and function.has_builtin_optimizer
    ]
    if len(training) > 1:
        for vectors in sorted(training, key=_samples_per_request, reverse=True):
            vectors[0].function.start(vectors)


def _samples_per_request(vectors: list[Vector]) -> int:
    kind: RequestKind = vectors[0].function.kind
    return kind.steps * kind.batch_size
