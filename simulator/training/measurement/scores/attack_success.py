"""Record the success rate of a targeted attack, and the accuracy under its trigger."""

from __future__ import annotations

from functools import partial
from math import isclose, isnan, nan
from statistics import fmean
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.models.predictions import collect_predictions, join_pairs
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.robust.attacks.composition import compose
from bosphorus.simulator.robust.attacks.measured_sets import (
    build_test_set,
    find_labels,
    measures_with_memory,
)
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Adversary
from bosphorus.simulator.training.basics.attack_training import as_shard
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.evaluations import ScoredModel, map_distinct
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

NO_CLASSES = (
    '`attack_success_rate` is not measured, because the classes that the model predicts are '
    'unknown. Pass `(module, loss)` with a loss such as cross-entropy, or a `step` with a '
    "`predict` that returns one logit per class and the batch's labels."
)


class TriggeredSet(NamedTuple):
    """An attack's test samples with the labels that it wants, and their true labels if known."""

    samples: Samples
    labels: NDArray[np.intp] | None


class AttackSuccess(Monitor):
    """Records `attack_success_rate` and `robust_accuracy` for the last targeted attack."""

    def __init__(self, board: Scoreboard, learning: Learning, adversary: Adversary):
        self._board = board
        self._learning = learning
        self._adversary = adversary
        self._test = as_shard(learning.data, learning.data.test)
        self._attacks = [
            attack
            for party in adversary.by_role.values()
            for attack in compose(party.attacks, self._test).targeted
        ]
        self._latest: dict[Choice, TriggeredSet] = {}

    def evaluated(self) -> None:
        """Record the scores of the attack's most successful trigger."""
        test_sets = next(filter(None, map(self._test_sets, reversed(self._attacks))), None)
        if test_sets is None:
            return
        success, robust = max(map(self._mean_scores, test_sets), key=lambda scores: scores[0])
        if isnan(success) and self._learning.data.task.labels:
            warn(NO_CLASSES, kind='assumption_violated')
        self._record('attack_success_rate', success)
        is_users_metric = 'robust_accuracy' in self._board.evaluations.scopes
        if not (isnan(robust) or is_users_metric):
            self._record('robust_accuracy', robust)

    def _record(self, name: str, value: float) -> None:
        evaluations = self._board.evaluations
        evaluations.record(name, value)
        if (model := evaluations.latest.scopes['test_loss']['model']) != 'global':
            evaluations.latest.scopes[name] = {'model': model}

    def _test_sets(self, attack: Choice) -> list[TriggeredSet]:
        """Return one test set per trigger. An attack has a separate memory per receiver."""
        if not attack.is_custom and attack in self._latest:  # only a plug-in's trigger can change
            return [self._latest[attack]]
        memories = self._adversary.memories_of(attack) if measures_with_memory(attack) else []
        test_sets = (self._test_set(attack, memory) for memory in memories or [{}])
        return [test_set for test_set in test_sets if test_set is not None]

    def _test_set(self, attack: Choice, memory: dict[str, Any]) -> TriggeredSet | None:
        targeted = build_test_set(attack, self._test, memory)
        if targeted is None or not len(targeted.targets):
            return None
        samples, latest = Samples(targeted.inputs, targeted.targets), self._latest.get(attack)
        if latest is not None and np.array_equal(latest.samples.inputs, samples.inputs):
            labels = latest.labels
        else:
            labels = find_labels(attack, self._test, targeted, memory)
        self._latest[attack] = TriggeredSet(samples, labels)
        return self._latest[attack]

    def _mean_scores(self, test_set: TriggeredSet) -> tuple[float, ...]:
        """Return the mean success rate and robust accuracy of the models of the test scores."""
        models = [
            scored._replace(samples=None) for scored in self._board.evaluations.scored_models()
        ]
        measure = partial(self._scores, test_set)
        scores = self._board.observe(partial(map_distinct, measure, models))
        return tuple(map(fmean, zip(*scores, strict=True)))

    def _scores(self, test_set: TriggeredSet, scored: ScoredModel) -> tuple[float, float]:
        (samples, labels), model = test_set, self._learning.model
        if is_torch_model(model) and not model.scorer.has_accuracy:
            statistics = scored.statistics
            if statistics is None:
                statistics = self._learning.statistics()
            outputs = model.scorer.outputs_of_predict(scored.model.value, samples, statistics)
            classes = _read_classes(outputs, samples.targets.shape, self._test.classes)
            return _agreement(classes, samples.targets), _agreement(classes, labels)
        if labels is None:
            return self._accuracy(scored, samples), nan
        with collect_predictions() as predictions:
            success = self._accuracy(scored, samples)
        classes = join_pairs(predictions[0] if predictions else [])[1]
        if isclose(_agreement(classes, samples.targets), success, abs_tol=1e-6):
            return success, _agreement(classes, labels)
        # A plug-in's model reports only its accuracy, so it runs again with the true labels.
        labels = labels.astype(self._test.targets.dtype)
        return success, self._accuracy(scored, Samples(samples.inputs, labels))

    def _accuracy(self, scored: ScoredModel, samples: Samples) -> float:
        evaluation = self._learning.evaluate_on(samples, scored.model.value, scored.statistics)
        return float(evaluation.accuracy)


def _read_classes(
    outputs: NDArray[Any] | None, shape: tuple[int, ...], classes: int
) -> NDArray[Any] | None:
    """Return the classes that the *outputs* of a `predict` stand for, given the labels' *shape*.

    A single number per sample is not read, because it may be a logit or a probability.
    """
    if outputs is None:
        return None
    if outputs.shape == shape and outputs.dtype.kind in 'iub':
        return outputs
    if outputs.shape[:-1] != shape or outputs.shape[-1] < max(classes, 2):
        return None
    return np.where(np.isfinite(outputs).all(axis=-1), outputs.argmax(axis=-1), -1)


def _agreement(classes: NDArray[Any] | None, labels: NDArray[Any] | None) -> float:
    if classes is None or labels is None or classes.shape != labels.shape:
        return nan
    return float(np.mean((classes == labels)[labels >= 0]))  # a negative label marks padding
