"""The confusion matrix of a classifier, and the measures that follow from it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, Integers
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.models.evaluation import labels_and_predictions
from bosphorus.simulator.learning.models.model import Model
from bosphorus.simulator.learning.scores.output_scores import forward_in_batches
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model

MAX_CLASSES: Final = 1000


def missing_requirement(data: Dataset) -> str:
    """Return what a confusion matrix requires and *data* lacks, or ''."""
    targets = data.test.targets
    if not data.task.labels:
        return 'class labels, but the dataset has none'
    if targets.ndim > 1 and ((targets >= 0).reshape(len(targets), -1).sum(axis=1) > 1).any():
        return 'one label per sample, but the dataset has several'
    if data.task.outputs > MAX_CLASSES:
        return f'at most {MAX_CLASSES:,} classes, but the dataset has {data.task.outputs:,}'
    return ''


@DIVERGENCE
def classify(model: Model, parameters: Floats, samples: Samples, statistics: Floats) -> Integers:
    """Return the labels and the predictions behind a model's accuracy, with shape (2, n).

    Outputs that are not finite predict -1.
    """
    if is_torch_model(model):  # its loss decides how the outputs are read
        return model.scorer.classify(parameters, samples, statistics)
    batches = forward_in_batches(model, parameters, statistics, samples)
    return np.concatenate([labels_and_predictions(*batch) for batch in batches], axis=1)


def confusion_matrix(results: Sequence[Integers]) -> Floats:
    """Return the samples per label and prediction, given the `classify` of each model.

    The last column counts the prediction -1. The models weigh equally, whatever their numbers of
    samples, and the matrix sums to the mean of these numbers.

    Examples
    --------
    >>> confusion_matrix([np.array([[0, 0, 1], [0, 1, -1]])])
    array([[1., 1., 0.],
           [0., 0., 1.]])
    """
    labels, predictions = pairs = np.concatenate(results, axis=1)
    sizes = np.array([result.shape[1] for result in results])
    classes = pairs.max(initial=0) + 1
    matrix = np.zeros((labels.max(initial=0) + 1, classes + 1))
    np.add.at(matrix, (labels, predictions), sizes.mean() / np.repeat(sizes, sizes))
    return matrix / len(results)


def class_measures(matrix: Floats) -> dict[str, float]:
    """Return the measures of a `confusion_matrix`.

    The accuracies cover the classes that have samples. As in scikit-learn, the F1 score also
    covers those that are only predicted, with a score of 0.
    """
    [classes] = matrix.sum(axis=1).nonzero()
    [predicted_classes] = matrix[:, :-1].sum(axis=0).nonzero()
    hits = matrix[classes, classes]
    actual, predicted = matrix.sum(axis=1)[classes], matrix.sum(axis=0)[classes]
    f1_scores = 2 * hits / (actual + predicted)
    return {
        'balanced_accuracy': float(np.mean(hits / actual)),
        'macro_f1': float(f1_scores.sum() / len(np.union1d(classes, predicted_classes))),
        'worst_class_accuracy': float(np.min(hits / actual)),
    }
