"""Compute one worker after the other with plain autograd, which works for every module."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.gradients.regularization import Regularization, Regularized
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    LoadBatches,
    RequestKind,
    ResultTuple,
    load_batches,
)
from bosphorus.simulator.learning.gradients.threads import start_in_threads
from bosphorus.simulator.learning.models.model import Gradients, Model
from bosphorus.simulator.learning.torch_backend.rounds import in_round
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers


class EagerEngine:
    """Runs each request on a copy of the module, in parallel threads if the module allows it."""

    name = 'eager'

    def __init__(self, workers: Workers):
        self._workers = workers

    def start(
        self,
        model: Model,
        samples: Samples,
        requests: Sequence[GradientRequest],
        *,
        among_others: bool,
    ) -> Iterator[ResultTuple]:
        """See `Engine.start`."""
        load = partial(load_batches, samples)
        rules = model.rules if isinstance(model, Regularized) else None
        return start_in_threads(
            model,
            lambda part: [self._compute(request, load, rules) for request in part],
            [[request] for request in requests],
            among_others=among_others,
        )

    def group_size(self, model: Model, kind: RequestKind, count: int, *, has_chunks: bool) -> int:
        """Return 1, because no request affects the rounding of another."""
        return 1

    def losses_and_gradients(
        self, parameters: Floats, inputs: NDArray[Any], targets: NDArray[Any], noise: Floats | None
    ) -> Gradients:
        """Return each worker's loss, gradient and batch statistics."""
        results, batch = [], np.arange(inputs.shape[1])[None]
        for worker, vector in enumerate(parameters):
            draws = None if noise is None else noise[worker][None]
            request = GradientRequest(vector, batch, draws, GRADIENT, (), None)
            load = partial(load_batches, Samples(inputs[worker], targets[worker]))
            results.append(self._compute(request, load, None))
        gradients, losses, _, added, _ = zip(*results, strict=True)
        statistics = np.array(added) / self._workers.behavior.momentum
        return Gradients(np.array(losses, np.float32), np.stack(gradients), statistics)

    @DIVERGENCE
    @reproducible_torch()
    def _compute(
        self, request: GradientRequest, load: LoadBatches, rules: Regularization | None
    ) -> ResultTuple:
        workers = self._workers
        statistics = workers.statistics if request.statistics is None else request.statistics
        with in_round(request.round or max(1, workers.completed_rounds)):
            return workers.train(request, statistics, load, rules)
