"""Record the table `confusion` and its measures."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import isclose
from typing import Final

import numpy as np

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.predictions import Pairs, join_pairs
from bosphorus.simulator.learning.scores.confusion import (
    class_measures,
    classify,
    confusion_matrix,
    missing_requirement,
)
from bosphorus.simulator.training.measurement.progress.evaluations import ScoredModel, map_tested
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

ACCURACY_TOLERANCE: Final = 1e-3  # on a GPU, a second pass may break a few ties differently

UNKNOWN_PREDICTIONS: Final = (
    "The predicted classes are unknown, because no `test_accuracy` was counted from the model's "
    'outputs.'
)


def compute_confusion(learning: Learning, models: Sequence[ScoredModel]) -> Floats:
    """Return the pooled confusion matrix of *models* on their test samples."""
    return confusion_matrix(map_tested(partial(classify, learning.model), learning, models))


def tested_confusion(
    learning: Learning,
    models: Sequence[ScoredModel],
    accuracy: float | None,
    predictions: Sequence[Pairs],
) -> Floats | None:
    """Return the confusion matrix behind the test *accuracy* of *models*, or None if it is unknown.

    It is unknown if the accuracy has another source, such as a value that a module logs. The
    models run again unless their test has left the *predictions* of each of them.
    """
    if accuracy is None or not models:
        return None
    if len(predictions) == len(models):
        matrix = confusion_matrix([*map(join_pairs, predictions)])
        if _has_accuracy(matrix, accuracy):  # a plug-in may have evaluated something else
            return matrix
    matrix = compute_confusion(learning, models)
    return matrix if _has_accuracy(matrix, accuracy) else None


def _has_accuracy(matrix: Floats, accuracy: float) -> bool:
    total = float(matrix.sum())
    return total > 0 and isclose(matrix.trace() / total, accuracy, abs_tol=ACCURACY_TOLERANCE)


def record_confusion(board: Scoreboard, learning: Learning) -> str:
    """Write the table for the kept models, and add its measures to their scores.

    Return why there is no table, or ''.
    """
    if requirement := missing_requirement(learning.data):
        return f'The accuracy per class requires {requirement}.'
    evaluations = board.evaluations
    kept = evaluations.kept()
    models = kept.tested or evaluations.scored_models()
    is_earlier = kept is evaluations.best and kept is not evaluations.latest
    predictions = [] if is_earlier else evaluations.predictions
    matrix = tested_confusion(learning, models, kept.values.get('test_accuracy'), predictions)
    if matrix is None:
        return UNKNOWN_PREDICTIONS
    for name, value in class_measures(matrix).items():
        if name not in evaluations.scopes:  # a user's metric keeps its name
            kept.values[name] = value
            kept.scopes[name] = kept.scopes['test_accuracy']
    ordered = np.roll(matrix, 1, axis=1)  # the prediction -1 comes first
    labels, columns = ordered.nonzero()
    rows = {'label': labels, 'predicted': columns - 1, 'samples': ordered[labels, columns]}
    board.cluster.recorder.extend('confusion', rows)
    return ''
