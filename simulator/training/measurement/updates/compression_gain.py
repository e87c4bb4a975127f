"""The factors by which compression enlarges a step, which `Vector.steps` cannot follow."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import isfinite, isqrt
from statistics import fmean

import numpy as np

from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.lazy.vectors import Vector, value_in_place
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

Weights = Floats | Sequence[float] | None


class SparseGain:
    """Compares the mean over an entry's senders with the plain mean, in rounds 1, 4, 9, ..."""

    def __init__(self, board: Scoreboard):
        self._board = board
        self._sample: tuple[Vector, Sequence[Vector], Weights] | None = None
        self._gains: list[float] = []

    def record(self, aggregate: Vector, vectors: Sequence[Vector], weights: Weights) -> None:
        """Keep a mean over senders and its inputs until the round ends, if that is sampled."""
        round_ = self._board.rounds + 1
        if self._sample is None and isqrt(round_) ** 2 == round_ and not self._board.timing_only:
            self._sample = aggregate, vectors, weights

    def measure(self) -> None:
        """Measure the sample of the round that is ending."""
        if self._sample is None:
            return
        aggregate, vectors, weights = self._sample
        self._sample = None
        aggregate.graph.settle((aggregate, *vectors))
        gain = self._board.observe(partial(_gain_along_mean, aggregate, vectors, weights))
        if isfinite(gain):
            self._gains.append(gain)

    @property
    def mean(self) -> float:
        """The mean factor, or 1 if the run has not averaged over senders."""
        return fmean(self._gains or [1.0])


@DIVERGENCE
def _gain_along_mean(aggregate: Vector, vectors: Sequence[Vector], weights: Weights) -> float:
    factors = np.ones(len(vectors)) if weights is None else np.array(weights, float)
    result = value_in_place(aggregate)
    total = np.zeros_like(result, np.float64)
    for vector, factor in zip(vectors, factors, strict=True):
        total += factor * value_in_place(vector)
    squared_norm = np.square(total).sum()
    if not squared_norm:
        return np.nan
    return float(factors.sum() * (result * total).sum() / squared_norm)


def momentum_gain(stages: Sequence[Choice], sent_fraction: float) -> float:
    """Estimate how often a compressor's momentum repeats a gradient.

    Sending an entry clears its momentum, on average once in ``1 / sent_fraction`` steps.
    """
    gain = 1.0
    for stage in stages:
        momentum = stage.options.get('momentum') if stage.properties.applies_momentum else None
        if momentum and momentum < 1 and sent_fraction:
            period = 1 / sent_fraction
            cleared = momentum * (1 - momentum**period) / (period * (1 - momentum))
            gain *= (1 - cleared) / (1 - momentum)
    return gain
