"""The function that training minimizes: the loss on the training samples, with its penalties."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, Literal

import numpy as np

from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, Integers
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.regularization import Regularization, Regularized
from bosphorus.simulator.learning.learning import Learning
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model

BATCH_SIZE = 256  # for a model without an `eval_batch_size`

Weighting = Literal['samples', 'uniform']


class Objective:
    """The mean loss on the samples of some workers, plus the penalties on the weights.

    Parameters
    ----------
    learning : Learning
    workers : sequence of int
        The workers whose samples count.
    regularization : Regularization
        Its penalties are added. Its limits, such as gradient clipping, are not applied.
    weight_decay : float
        The factor of a further L2 penalty on all parameters.
    weighting : {'samples', 'uniform'}
        Whether every sample or every worker has the same weight.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import iris
    >>> from bosphorus.simulator.learning.models.linear import linear
    >>> from bosphorus.simulator.learning.partitions import iid
    >>> from bosphorus.simulator.learning.gradients.regularization import regularization
    >>> from bosphorus.simulator.seeds import Seeds
    >>> learning = Learning.draw(iris, iid, linear, workers=2, seeds=Seeds(7))
    >>> objective = Objective(learning, [0, 1], regularization(l2=0.5))
    >>> round(objective.loss(np.zeros(15)), 6), round(float(np.log(3)), 6)
    (1.098612, 1.098612)
    """

    def __init__(
        self,
        learning: Learning,
        workers: Sequence[int],
        regularization: Regularization,
        weight_decay: float = 0.0,
        weighting: Weighting = 'samples',
    ):
        self._learning = learning
        self._regularized = Regularized(learning.model, regularization)
        self._weight_decay = weight_decay
        shards = [learning.shards[worker] for worker in workers if len(learning.shards[worker])]
        self.has_equal_shards = len({*map(len, shards)}) == 1
        self._parts = shards if weighting == 'uniform' else [_pooled(shards)]
        # In float32, the gap to the optimum would end near 1e-7.
        self._dtype: Any = np.float64 if isinstance(learning.model, Network) else np.float32

    @DIVERGENCE
    def loss(self, parameters: Floats) -> float:
        """Return the objective at *parameters*, of shape (d,)."""
        cast = parameters.astype(self._dtype)
        total = 0.0
        for samples, weight in self._batches():
            total += weight * float(self._learning.evaluate_on(samples, cast).loss)
        return total + self._penalty(parameters)[0]

    @DIVERGENCE
    def gradient(self, parameters: Floats) -> Floats:
        """Return the gradient at *parameters*, in training mode with fixed noise."""
        model = self._learning.model
        stack = parameters.astype(self._dtype)[None]
        rng = np.random.default_rng(0)
        total = np.zeros(model.dimension)
        for (inputs, targets), weight in self._batches():
            noise = rng.random((1, len(targets), model.noise), np.float32) if model.noise else None
            result = model.losses_and_gradients(stack, inputs[None], targets[None], noise)
            total += weight * result.gradients[0].astype(np.float64)
        return total + self._penalty(parameters)[1]

    def _batches(self) -> Iterator[tuple[Samples, float]]:
        """Yield the samples in batches, each with the weight of its mean loss."""
        train = self._learning.data.train
        for rows, weight in self._weighted_rows:
            yield Samples(train.inputs[rows], train.targets[rows]), weight

    @cached_property
    def _weighted_rows(self) -> list[tuple[Integers, float]]:
        parts = [batches for part in self._parts if (batches := [*self._split(part)])]
        weighted = []
        for batches in parts:
            total = len(parts) * sum(terms for _, terms in batches)
            weighted += [(rows, terms / total) for rows, terms in batches]
        return weighted

    def _split(self, part: Integers) -> Iterator[tuple[Integers, int]]:
        """Yield the rows of each batch, with the number of terms in its mean loss."""
        data = self._learning.data
        model = self._learning.model
        size: int = getattr(model, 'eval_batch_size', BATCH_SIZE)
        if is_torch_model(model):
            size = model.scorer.gradient_batch_size or size
        is_padded = data.task.steps and data.train.targets.dtype.kind == 'i'
        # Equal batches avoid a last one with a single sample, which batch normalization rejects.
        for rows in np.array_split(part, -(-len(part) // size)):
            if terms := int((data.train.targets[rows] >= 0).sum()) if is_padded else len(rows):
                yield rows, terms

    def _penalty(self, parameters: Floats) -> tuple[float, Floats]:
        weights = parameters.astype(np.float64)
        cost, gradient = self._regularized.penalty(weights)
        decay = self._weight_decay
        return float(cost + decay / 2 * (weights @ weights)), gradient + decay * weights


def _pooled(shards: Sequence[Integers]) -> Integers:
    """Return the rows of all *shards*, without copies if all rows have equally many."""
    rows = np.sort(np.concatenate(shards))
    distinct, copies = np.unique(rows, return_counts=True)
    return distinct if copies.min() == copies.max() else rows
