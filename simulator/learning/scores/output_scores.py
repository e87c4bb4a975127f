"""A model's outputs on test samples, and the scores that need more than its predicted classes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import nan, sqrt
from statistics import fmean
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, freeze_array
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.models.model import Model

OutputsAndTargets: TypeAlias = tuple[Floats, NDArray[Any]]

_BATCH_SIZE = 512  # for a plug-in's model that does not set one


def forward_in_batches(
    model: Model, parameters: Floats, statistics: Floats, samples: Samples
) -> Iterator[OutputsAndTargets]:
    """Yield the outputs and targets of each evaluation batch, with a leading axis of length 1."""
    size = getattr(model, 'eval_batch_size', _BATCH_SIZE)
    for start in range(0, len(samples.inputs), size):
        batch = slice(start, start + size)
        outputs = model.outputs(parameters[None], samples.inputs[batch][None], statistics)
        yield outputs, samples.targets[batch][None]


@DIVERGENCE
def compute_outputs(
    model: Model, parameters: Floats, samples: Samples, statistics: Floats, data: Dataset
) -> OutputsAndTargets:
    """Return the outputs and targets of *samples*, with the standardization of *data* undone."""
    parts = [part[0] for part, _ in forward_in_batches(model, parameters, statistics, samples)]
    return in_target_units(np.concatenate(parts, dtype=np.float64), samples.targets, data)


@DIVERGENCE
def in_target_units(outputs: Floats, targets: NDArray[Any], data: Dataset) -> OutputsAndTargets:
    """Undo the standardization of *data* in a model's outputs and their targets."""
    # Other outputs, such as a mean and a variance, are not values of the target.
    if data.target_scales and outputs.shape == targets.shape:
        mean, deviation = np.transpose(data.target_scales).reshape(2, *targets.shape[1:])
        outputs, targets = mean + deviation * outputs, mean + deviation * targets
    return freeze_array(outputs), freeze_array(targets.view())


def missing_for_rmse(data: Dataset) -> str:
    """Return what the root-mean-square error requires and *data* lacks, or ''."""
    if data.task.labels:
        return 'regression targets, but the dataset has class labels'
    return (
        'one target vector per sample, but the dataset has one per step' if data.task.steps else ''
    )


@DIVERGENCE
def root_mean_square_error(results: Sequence[OutputsAndTargets]) -> float:
    """Return the root of the mean squared error, in which all models and targets weigh equally."""
    errors = []
    for outputs, targets in results:
        if outputs.shape != targets.shape:
            raise DataError(
                f'rmse: Expected outputs with the shape of the targets, {targets.shape}, found '
                f'{outputs.shape}. Write a custom metric for this model.'
            )
        errors.append(np.square(outputs - targets).mean())
    return sqrt(np.mean(errors))


def missing_for_roc_auc(data: Dataset) -> str:
    """Return what the area under the ROC curve requires and *data* lacks, or ''."""
    if not data.task.labels or data.task.outputs != 2:
        found = data.task.outputs if data.task.labels else 'regression targets'
        return f'two classes, but the dataset has {found}'
    if data.test.targets.ndim > 1:
        return 'one label per sample, but the dataset has one per step or position'
    if len(np.unique(data.test.targets)) < 2:
        return 'test samples of both classes, but the test set has only one class'
    return ''


def mean_roc_auc(results: Sequence[OutputsAndTargets]) -> float:
    """Return the mean area under the ROC curve of the models whose samples have both classes."""
    areas = [_roc_auc(outputs, labels) for outputs, labels in results if np.ptp(labels)]
    if len(areas) < len(results):
        warn(
            f"On the clients' test splits, `roc_auc` leaves out {len(results) - len(areas)} of "
            f'{len(results)} clients, because their samples have only one class. Hold out more '
            'samples, or use `balanced_accuracy`.',
            kind='no_client_tests',
        )
    return fmean(areas) if areas else nan


def _roc_auc(outputs: Floats, labels: NDArray[Any]) -> float:
    """Return the probability that a sample of class 1 outranks one of class 0. Ties count half."""
    columns = outputs.reshape(len(labels), -1).T
    if not np.isfinite(columns).all():
        return nan
    # The difference of the logits has the order of the softmax, without rounding to 0 or 1.
    scores = columns[0] if len(columns) == 1 else columns[1] - columns[0]
    negatives, positives = np.sort(scores[labels == 0]), scores[labels == 1]
    ranks = negatives.searchsorted(positives, 'left') + negatives.searchsorted(positives, 'right')
    return float(ranks.mean() / (2 * len(negatives)))
