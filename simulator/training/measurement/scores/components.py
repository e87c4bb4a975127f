"""The built-in components of `evaluate.also`."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.learning.scores.confusion import missing_requirement
from bosphorus.simulator.learning.scores.objective import Weighting
from bosphorus.simulator.learning.scores.output_scores import (
    mean_roc_auc,
    missing_for_rmse,
    missing_for_roc_auc,
    root_mean_square_error,
)
from bosphorus.simulator.learning.scores.probe import check_grams, check_hidden
from bosphorus.simulator.registry.metrics import MetricProperties, ProbeProperties, ScoreProperties
from bosphorus.simulator.training.measurement.scores.view import (
    RunView,
    measure_classes,
    probe_model,
)


@MetricProperties(best='lowest')
def objective(view: RunView, *, weighting: Weighting = 'samples') -> float:
    """Measure the global model's loss on all samples of the honest workers, plus the penalties.

    The penalties are those of `learning.regularization` and the `weight_decay` of SGD.

    Parameters
    ----------
    weighting : {'samples', 'uniform'}
        Whether every sample or every worker has the same weight. An unweighted mean of gradients
        or models minimizes the `uniform` objective.
    """
    return view.loss(view.model, weighting=weighting)


@MetricProperties(best='lowest')
def squared_gradient_norm(view: RunView, *, weighting: Weighting = 'samples') -> float:
    """Measure the squared L2 norm of the gradient of `objective`, without clipping.

    Parameters
    ----------
    weighting : {'samples', 'uniform'}
        Whether every sample or every worker has the same weight in the objective.
    """
    return float(np.sum(view.gradient(view.model, weighting=weighting) ** 2))


@ScoreProperties(lacks=missing_requirement)
def balanced_accuracy(view: RunView) -> float:
    """Measure the mean of the accuracies per class, over the classes in the test data."""
    return measure_classes(view)['balanced_accuracy']


@ScoreProperties(lacks=missing_requirement)
def macro_f1(view: RunView) -> float:
    """Measure the mean of the F1 scores of the classes that are in the test data or predicted."""
    return measure_classes(view)['macro_f1']


@ScoreProperties(lacks=missing_requirement)
def worst_class_accuracy(view: RunView) -> float:
    """Measure the lowest accuracy of a class in the test data."""
    return measure_classes(view)['worst_class_accuracy']


@ScoreProperties(lacks=missing_for_roc_auc)
def roc_auc(view: RunView) -> float:
    """Measure the area under the ROC curve on the test data, for two classes.

    It is 0.5 for guessing, however rare a class is. With several models, it is their mean.
    """
    return mean_roc_auc(view.test_outputs())


@ScoreProperties(lacks=missing_for_rmse, best='lowest', is_fraction=False)
def rmse(view: RunView) -> float:
    """Measure the root-mean-square error on the test data, in the targets' own units.

    The mean is over all samples, targets and tested models.
    """
    return root_mean_square_error(view.test_outputs())


@ProbeProperties()
def train_set_loss(view: RunView) -> dict[str, float]:
    """Measure the loss on the training set, without penalties, at every evaluation."""
    return probe_model(view, 'train_set_loss')


@ProbeProperties(has_layer_norms=True)
def gradient_norms(view: RunView) -> dict[str, float]:
    """Measure the L2 norm of the gradient on 256 training samples, without penalties.

    The curves are `gradient_norm`, and one per layer such as `gradient_norm/2-dense`.
    """
    return probe_model(view, 'gradient_norms')


@ProbeProperties(check_model=check_hidden)
def dead_units(view: RunView) -> dict[str, float]:
    """Measure the fraction of hidden units whose output is constant on 256 training samples.

    The curves are `dead_units`, and one per layer such as `dead_units/3-relu`.
    """
    return probe_model(view, 'dead_units')


@ProbeProperties(check_model=lambda model, _: check_grams(model))
def grams(view: RunView) -> dict[str, float]:
    """Count the distinct n-grams in an n-gram model, and the test n-grams that it has not seen.

    The curves are `grams`, `unseen_grams`, and one per order such as `unseen_grams/2-gram`.
    """
    return probe_model(view, 'grams')
