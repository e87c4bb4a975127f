"""Combine the values of a user's loss on batches into its value on all samples.

If a loss is a weighted mean, such as a cross-entropy with class weights or over tokens, the weight
of a batch is a number that the loss computes on the way: its denominator. The candidates are
observed, tested by splitting a small batch, and confirmed by joining test batches.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.host.torch_internals import intercept_operators
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import as_number, weighted_mean

PROBE_SIZE = 7
"""The number of samples on which the candidates are tested."""

_KEPT = 16  # the last denominators, and the last other numbers, that count as candidates
_TOLERANCE = 1e-5
_DISTINCT = 1e-3  # the relative difference from which the parts of a probe tell candidates apart


class Reading(NamedTuple):
    """A score on one batch, and the candidates for the batch's weight, most likely first."""

    value: float
    weights: list[float]


class Weighting(NamedTuple):
    """The result of a probe.

    Attributes
    ----------
    position : int, optional
        The first candidate that fits. None if the score is not a weighted mean.
    is_certain : bool
        False if the parts of the probe scored about the same, so that any weights would fit.
    """

    position: int | None
    is_certain: bool = True


def observe(score: Callable[[], Any], counts: Sequence[int]) -> Reading:
    """Compute a score, and record the numbers that it uses. *counts* are further candidates."""
    recorder = _Recorder()
    with intercept_operators(recorder.run):
        value = score()
    denominators, others = (
        [*map(float, numbers[: -_KEPT - 1 : -1]), *[math.nan] * (_KEPT - len(numbers))]
        for numbers in (recorder.denominators, recorder.others)
    )
    return Reading(as_number(value), [*denominators, *counts, *others])


def combine(readings: Sequence[Reading], position: int) -> float:
    """Return the mean of *readings*, weighted by the candidate at *position*."""
    weights = [reading.weights[position] for reading in readings]
    return weighted_mean([reading.value for reading in readings], weights)


def find_weighting(read: Callable[[Samples], Reading], samples: Samples) -> Weighting:
    """Find the weights with which the scores of parts of *samples* give the score of all."""
    count = len(samples.inputs)
    try:
        whole = read(samples)
        splits = [
            [read(rows_of(samples, part)) for part in (slice(cut), slice(cut, None))]
            for cut in sorted({max(1, count // 3), (count + 1) // 2})
        ]
    except Exception:  # noqa: BLE001 - such as a loss that needs a minimum of samples
        return Weighting(None)
    values = np.array([[reading.value for reading in split] for split in splits])
    scale = float(np.abs(np.nan_to_num(values)).max())
    is_certain = bool((np.ptp(values, axis=1) > _DISTINCT * scale).any())
    for position, weight in enumerate(whole.weights):
        errors = [abs(combine(split, position) - whole.value) for split in splits]
        fits = all(error <= _TOLERANCE * scale for error in errors)
        if not math.isnan(weight) and (fits or not math.isfinite(whole.value)):
            return Weighting(position, is_certain and fits)
    return Weighting(None)


def most_discrepant_pairs(readings: Sequence[Reading], position: int) -> set[tuple[int, int]]:
    """Return the pairs of batches whose values, or whose other denominators, differ most.

    A probe passes a score of a rare class if it has no sample of that class, and a sum of
    differently weighted means if the weights coincide on its samples.
    """
    table = np.array([reading.weights for reading in readings])
    rows = np.flatnonzero(table[:, position])
    values = np.array([reading.value for reading in readings])
    columns = np.column_stack([values[rows], table[rows, :-_KEPT] / table[rows, position, None]])
    pairs = set()
    for ratios in columns.T if len(rows) else ():
        if np.ptp(ratios) > _TOLERANCE * np.abs(ratios).max():
            first, second = sorted(rows[[ratios.argmin(), ratios.argmax()]].tolist())
            pairs.add((first, second))
    return pairs


def is_mean_of(whole: Reading, parts: Sequence[Reading], position: int) -> bool:
    """Return False if the weighted mean of *parts* differs from *whole* beyond rounding."""
    scale = max(abs(part.value) for part in parts)
    return not abs(combine(parts, position) - whole.value) > 10 * _TOLERANCE * scale


def rows_of(samples: Samples, rows: Any) -> Samples:
    """Select rows of the inputs and the targets."""
    return Samples(samples.inputs[rows], samples.targets[rows])


class _Recorder:
    """Watches the operators with a scalar result."""

    def __init__(self) -> None:
        self.denominators: list[Any] = []
        self.others: list[Any] = []

    def run(self, operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        import torch

        aten = torch.ops.aten
        result = operator(*arguments, **options)
        family = getattr(operator, 'overloadpacket', operator)
        if family in (aten.nll_loss_forward, aten.nll_loss2d_forward):
            if not result[0].ndim:
                self.denominators.append(result[1].item())  # the sum of the class weights
        elif isinstance(result, torch.Tensor) and result.numel() == 1 and arguments:
            if family in (aten.div, aten.div_):
                self.denominators.append(as_number(arguments[1]))
            elif isinstance(arguments[0], torch.Tensor) and not result.is_complex():
                is_reduction = arguments[0].ndim > result.ndim
                if is_reduction and family is not aten.sum:
                    self.denominators.append(arguments[0].numel())
                elif is_reduction or family in (aten.add, aten.sub):
                    self.others.append(result.item())
        return result
