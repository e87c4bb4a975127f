"""Lazy evaluation of the workers' gradient requests in batches."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol, cast
from weakref import ref

from bosphorus.simulator.learning.arrays import Floats, chunks, freeze_array
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.fresh_batches import FreshBatches
from bosphorus.simulator.learning.gradients.regularization import Regularized
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    RequestKind,
    Result,
    ResultTuple,
    compute_batch,
    decay_statistics,
    is_vectorized,
    start_in_threads,
)
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.model import is_module_model
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.optimizers import Optimizer, State
from bosphorus.simulator.learning.samples.batches import Indices


class Pending:
    """A future for one worker's gradient, or for its parameters after local steps.

    Reading it computes all outstanding requests at once. A request that is dropped before it is
    read is never computed.

    Attributes
    ----------
    worker : int
        The worker that made the request.
    request : GradientRequest or None
        The request, or None once it has been computed.
    result : Result or None
        None until it is computed.
    """

    __slots__ = ('__weakref__', '_pool', 'request', 'result', 'worker')

    def __init__(self, pool: GradientPool, worker: int, request: GradientRequest):
        self.worker = worker
        self.request: GradientRequest | None = request
        self.result: Result | None = None
        self._pool: GradientPool | None = pool  # None after the first read

    @property
    def value(self) -> Floats:
        """The read-only gradient, or the parameters after the last local step."""
        return self._resolve().value

    @property
    def loss(self) -> float:
        """The training loss, averaged over all samples and local steps."""
        return self._resolve().loss

    @property
    def state(self) -> State:
        """The optimizer state after the last step, or an empty tuple for a gradient request."""
        return self._resolve().state

    def _resolve(self) -> Result:
        pool = self._pool
        if pool is not None:
            self._pool = None
            pool.settle(self)
        return self.result  # type: ignore[return-value] # computed


class HeldStatistics(Protocol):
    """Running statistics that may have to be loaded when they are read."""

    @property
    def value(self) -> Floats:
        """The statistics."""


class KnownStatistics(NamedTuple):
    """`HeldStatistics` that are in memory."""

    value: Floats


class GradientPool:
    """A pool of gradient requests that are computed as a batch when the first result is read.

    Simulated time does not depend on values, so a gradient is needed only when it is read, and by
    then many are outstanding. Read-only parameters (`arrays.frozen`) are kept by reference, so a
    vector that all workers share is stored once; others are copied. Frozen arrays must not be
    modified through another view.

    Memory per worker: about 3 kB for random streams and batches, and 8 bytes per sample; 4 d bytes
    plus 2 kB for an outstanding gradient; 4 d bytes for parameters of its own, and as much again
    per array of optimizer state. Computation takes up to 8 MB more for any number of workers or, if
    one worker exceeds that, one worker's footprint per core.

    Parameters
    ----------
    model : Model
    samples : Samples
        The training samples that batches index into.
    fresh : FreshBatches, optional
        Makes the batches, if they are not simply rows of *samples*.

    Attributes
    ----------
    statistics : array, shape (s,)
        The initial running statistics of every worker.
    held_statistics : dict of int to HeldStatistics
        The running statistics of each worker that has trained.
    reads_statistics : bool
        Whether training starts from the running statistics, as that of a PyTorch module does.

    Examples
    --------
    >>> import numpy as np
    >>> from bosphorus.simulator.learning.data.synthetic import xor
    >>> from bosphorus.simulator.learning.models.linear import linear
    >>> data = xor(np.random.default_rng(0))
    >>> pool = GradientPool(linear(data.task, init='zeros'), data.train)
    >>> start = freeze_array(np.zeros(6, np.float32))
    >>> first, second = (pool.request(worker, start, np.arange(4)) for worker in range(2))
    >>> first.value.tolist()
    [0.0, 0.0, 0.0, 0.0, 0.0, 0.0]
    >>> second.result is not None
    True
    """

    def __init__(self, model: Model, samples: Samples, fresh: FreshBatches | None = None):
        self.model = model
        self.samples = samples
        self._fresh = fresh
        self.statistics = model.statistics
        self.reads_statistics = bool(model.statistics.size and hasattr(model, 'compute_request'))
        self.held_statistics: dict[int, HeldStatistics] = {}
        self._requested: list[ref[Pending]] = []  # outstanding requests, oldest first

    def __len__(self) -> int:
        """Return the number of outstanding requests, excluding discarded ones."""
        return len(self._outstanding())

    def request(
        self, worker: int, parameters: Floats, batch: Indices, noise: Floats | None = None
    ) -> Pending:
        """Request a worker's gradient at *parameters* on the given batch.

        Parameters
        ----------
        worker : int
        parameters : array, shape (d,)
        batch : array of int, shape (B,)
        noise : array, shape (B, model.noise), optional
            The worker's random numbers; required if the model uses any.
        """
        draws = None if noise is None else noise[None]
        return self.request_steps(worker, parameters, batch[None], GRADIENT, noise=draws)

    def request_steps(
        self,
        worker: int,
        parameters: Floats,
        batches: Indices,
        optimizer: Optimizer,
        state: State | None = None,
        factors: Floats | None = None,
        noise: Floats | None = None,
        pass_size: int | None = None,
    ) -> Pending:
        """Request a worker's parameters after local training, with one step per batch.

        Parameters
        ----------
        worker : int
        parameters : array, shape (d,)
            The starting point.
        batches : array of int, shape (H, B)
        optimizer : Optimizer
            Requests with the same object are computed together.
        state : optional
            The optimizer state from the previous request; a fresh state by default.
        factors : array, shape (H,), optional
            The factor on the learning rate at each step.
        noise : array, shape (H, B, model.noise), optional
            The worker's random numbers; required if the model uses any.
        pass_size : int, optional
            The samples per pass, if a step accumulates gradients.
        """
        request = GradientRequest(
            freeze_array(parameters.copy()) if parameters.flags.writeable else parameters,
            batches,
            noise,
            optimizer,
            optimizer.init(parameters) if state is None else state,
            factors,
            pass_size=pass_size,
            statistics=self.running(worker) if self.reads_statistics else None,
        )
        pending = Pending(self, worker, request)
        self._requested.append(ref(pending))
        return pending

    def compute(self) -> None:
        """Compute all outstanding requests, skipping those that were garbage-collected."""
        for group in _by_kind(self._outstanding()):
            results = self.results([request for _, request in group])
            for (pending, _), result in zip(group, results, strict=True):
                pending.result, pending.request = Result(*result), None
        self._requested.clear()

    def results(
        self, requests: Sequence[GradientRequest], *, among_others: bool = False
    ) -> Iterator[ResultTuple]:
        """Compute requests of one `kind` together. See `compute_batch` for *among_others*."""
        model, samples, fresh = self.model, self.samples, self._fresh
        if fresh is None:
            return compute_batch(model, samples, requests, among_others=among_others)
        if among_others and len(requests) == 1:  # the thread makes the batches too
            return start_in_threads(
                model, lambda part: list(fresh.compute(model, samples, part)), [requests]
            )
        return fresh.compute(model, samples, requests)

    def group_size(self, kind: RequestKind, count: int) -> int:
        """Return how many of *count* requests must be passed to `results` together.

        Consecutive groups of this size give the same bits as all requests at once.
        """
        model = _unwrapped(self.model)
        if is_module_model(model):
            return count if is_vectorized(model, kind, count) else 1
        if getattr(model, 'is_batch_invariant', False):
            return 1
        size: int = next(chunks(count, model.footprint(kind.batch_size))).stop
        return count if size > 1 and self._fresh is not None else size  # it forms other chunks

    def load(self, rows: Indices, noise: Floats | None) -> Samples:
        """Return one batch as a step with this *noise* gets it, after any random transforms."""
        if self._fresh is None:
            return Samples(self.samples.inputs.take(rows, axis=0), self.samples.targets[rows])
        uniform = noise[:, self.model.noise :] if noise is not None and self._fresh.noise else None
        return self._fresh.load(self.samples, rows, uniform)

    def settle(self, pending: Pending) -> None:
        """Compute a pending request if necessary, and update its worker's running statistics."""
        if pending.result is None:
            self.compute()
        result = cast('Result', pending.result)
        self.take_in(pending.worker, result.statistics, result.remains)

    def take_in(self, worker: int, statistics: Floats, remains: float) -> None:
        """Fold new batch statistics into a worker's running statistics."""
        if self.model.statistics.size:
            running = decay_statistics(self.running(worker), remains) + statistics
            self.held_statistics[worker] = KnownStatistics(running)

    def running(self, worker: int) -> Floats:
        """Return a worker's current running statistics, such as batch norm means and variances."""
        held = self.held_statistics.get(worker)
        return self.statistics if held is None else held.value

    def _outstanding(self) -> list[tuple[Pending, GradientRequest]]:
        alive = [pending for reference in self._requested if (pending := reference()) is not None]
        return [(pending, pending.request) for pending in alive if pending.request is not None]


def may_hide_state(model: Model) -> bool:
    """Return whether the result of a request may depend on those that were computed before."""
    model = _unwrapped(model)
    if is_module_model(model):
        return model.may_hide_state
    return not isinstance(model, Network)


def _unwrapped(model: Model) -> Model:
    return model.inner if isinstance(model, Regularized) else model


def _by_kind(
    outstanding: list[tuple[Pending, GradientRequest]],
) -> list[list[tuple[Pending, GradientRequest]]]:
    groups: defaultdict[object, list[tuple[Pending, GradientRequest]]] = defaultdict(list)
    for item in outstanding:
        groups[item[1].kind].append(item)
    return list(groups.values())
