"""Compute the workers' requests on the training samples."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple, Protocol

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.engine import compute_batch, engine_of
from bosphorus.simulator.learning.gradients.fresh_batches import FreshBatches
from bosphorus.simulator.learning.gradients.regularization import unwrapped
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    RequestKind,
    Result,
    ResultTuple,
    decay_statistics,
)
from bosphorus.simulator.learning.gradients.threads import start_in_threads
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.model import is_module_model
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.samples.batches import Indices


class HeldStatistics(Protocol):
    """Running statistics that may have to be loaded when they are read."""

    @property
    def value(self) -> Floats:
        """The statistics."""


class KnownStatistics(NamedTuple):
    """`HeldStatistics` that are in memory."""

    value: Floats


class GradientPool:
    """Computes the workers' requests on the training samples, and keeps their running statistics.

    Memory per worker: about 3 kB for random streams and batches, and 8 bytes per sample; 4 d bytes
    plus 2 kB for a gradient; 4 d bytes for parameters of its own, and as much again per array of
    optimizer state. Computation takes up to 8 MB more for any number of workers or, if one worker
    exceeds that, one worker's footprint per core.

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
    >>> request = pool.request(0, np.zeros(6, np.float32), np.arange(4)[None])
    >>> pool.compute([(0, request)])[0].value.tolist()
    [0.0, 0.0, 0.0, 0.0, 0.0, 0.0]
    """

    def __init__(self, model: Model, samples: Samples, fresh: FreshBatches | None = None):
        self.model = model
        self.samples = samples
        self._fresh = fresh
        self.statistics = model.statistics
        self.reads_statistics = bool(model.statistics.size and is_module_model(unwrapped(model)))
        self.held_statistics: dict[int, HeldStatistics] = {}

    def request(
        self,
        worker: int,
        parameters: Floats,
        batches: Indices,
        noise: Floats | None = None,
        pass_size: int | None = None,
    ) -> GradientRequest:
        """Return the request for a worker's gradient. `GradientRequest` describes the arguments."""
        statistics = self.running(worker) if self.reads_statistics else None
        return GradientRequest(
            parameters,
            batches,
            noise,
            GRADIENT,
            (),
            None,
            pass_size=pass_size,
            statistics=statistics,
        )

    def compute(self, requests: Sequence[tuple[int, GradientRequest]]) -> list[Result]:
        """Compute (worker, request) pairs now, and update the running statistics in their order."""
        positions = defaultdict[RequestKind, list[int]](list)
        for position, (_, request) in enumerate(requests):
            positions[request.kind].append(position)
        results: dict[int, Result] = {}
        for group in positions.values():
            computed = self.results([requests[position][1] for position in group])
            results.update(zip(group, map(Result._make, computed), strict=True))
        ordered = [results[position] for position in range(len(requests))]
        for (worker, _), result in (
            zip(requests, ordered, strict=True) if self.statistics.size else ()
        ):
            running = decay_statistics(self.running(worker), result.remains) + result.statistics
            self.held_statistics[worker] = KnownStatistics(running)
        return ordered

    def results(
        self, requests: Sequence[GradientRequest], *, among_others: bool = False
    ) -> Iterator[ResultTuple]:
        """Compute requests of one `kind` together. See `Engine.start` for *among_others*."""
        model, samples, fresh = self.model, self.samples, self._fresh
        if fresh is None:
            return compute_batch(model, samples, requests, among_others=among_others)
        if among_others and len(requests) == 1:  # the thread makes the batches too
            return start_in_threads(
                model,
                lambda part: list(fresh.compute(model, samples, part)),
                [requests],
                among_others=True,
            )
        return fresh.compute(model, samples, requests)

    def group_size(self, kind: RequestKind, count: int) -> int:
        """Return how many of *count* requests must be passed to `results` together.

        Consecutive groups of this size give the same bits as all requests at once.
        """
        model, has_chunks = unwrapped(self.model), self._fresh is not None
        return engine_of(model, kind, count).group_size(model, kind, count, has_chunks=has_chunks)

    def load(self, rows: Indices, noise: Floats | None) -> Samples:
        """Return one batch as a step with this *noise* gets it, after any random transforms."""
        if self._fresh is None:
            return Samples(self.samples.inputs.take(rows, axis=0), self.samples.targets[rows])
        uniform = noise[:, self.model.noise :] if noise is not None and self._fresh.noise else None
        return self._fresh.load(self.samples, rows, uniform)

    def running(self, worker: int) -> Floats:
        """Return a worker's current running statistics, such as batch norm means and variances."""
        held = self.held_statistics.get(worker)
        return self.statistics if held is None else held.value


def may_hide_state(model: Model) -> bool:
    """Return whether the result of a request may depend on those that were computed before."""
    model = unwrapped(model)
    if is_module_model(model):
        return model.may_hide_state
    return not isinstance(model, Network)
