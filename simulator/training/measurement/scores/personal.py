"""Evaluate the workers' personal models."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning, Samples
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.layout import normalization_layers
from bosphorus.simulator.learning.models import Evaluation
from bosphorus.simulator.learning.samples.client_validation import client_validation_sets
from bosphorus.simulator.learning.samples.held_out import NEEDS_CLIENT_TESTS
from bosphorus.simulator.training.basics.privacy_ledger import PrivacyLedger
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import trained_statistics
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.evaluations import (
    Held,
    ScoredModel,
    map_distinct,
)
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.scores.assigned import AsModel, AssignedModels
from bosphorus.simulator.training.nodes.state import NodeState, Roster

PERSONAL_METRICS = ('personal_loss', 'personal_accuracy', 'lowest_personal_accuracy')


def with_test_samples(workers: list[NodeState], learning: Learning) -> list[NodeState]:
    """Return the *workers* that can be evaluated, which excludes those with an empty test split."""
    splits = learning.held_out.client_tests
    return [worker for worker in workers if not splits or len(splits[worker.number].inputs)]


class _WithPersonalLayers(NamedTuple):
    """The global model, with some *parts* taken from a personal model."""

    global_model: Held
    personal: Held
    parts: list[slice]

    @property
    def value(self) -> Floats:
        combined = self.global_model.value.copy()
        for part in self.parts:
            combined[part] = self.personal.value[part]
        return combined


class PersonalEvaluator(Monitor):
    """Evaluates each honest worker's personal model on that worker's test split.

    For a worker without a personal model, the global model is evaluated. Without per-client test
    splits, the global test set is used.

    Parameters
    ----------
    is_main_score : bool
        Whether the mean over workers replaces the run's test and validation scores.
    """

    def __init__(
        self,
        board: Scoreboard,
        learning: Learning,
        privacy: PrivacyLedger,
        roster: Roster,
        graph: Graph,
        *,
        is_main_score: bool,
    ):
        self._learning = learning
        self._board = board
        self._evaluations = board.evaluations
        self._graph = graph
        self._assigned = AssignedModels(board, learning, roster, graph)
        self._privacy = privacy
        self._has_assigned_models = False
        workers = [roster.nodes[worker] for worker in roster.workers]
        self._honest = [worker for worker in workers if not worker.byzantine] or workers
        self._workers = with_test_samples(self._honest, self._learning)
        self.in_use = False
        self._data = 'client_splits' if self._learning.held_out.client_tests else 'test_set'
        self._has_own_statistics = True
        self._own_parts: list[slice] | None = None  # None: the whole personal model
        self._is_main_score = False
        if is_main_score:
            self._become_main_score()

    def use_personal_layers(self, parts: list[slice]) -> None:
        """Use each worker's personal layers on top of the global model during evaluation.

        *parts* are the slices that are taken from the personal model.
        """
        self._own_parts = parts
        model = self._learning.model
        personal_layers = {layer.name for layer in model.layers if layer.place in parts}
        self._has_own_statistics = not personal_layers.isdisjoint(normalization_layers(model))
        self._become_main_score()

    def assign(self, node: NodeState, value: Any, as_model: AsModel) -> None:
        """Set `Node.scored`. Models that it gives to workers become the run's test scores."""
        if self._assigned.assign(node, value, as_model):
            self._has_assigned_models = True
            self._become_main_score()

    def _become_main_score(self) -> None:
        self.in_use = True
        self._is_main_score = True
        self._evaluations.evaluator = self._main_score
        self._evaluations.scored_models = self.scored_models
        self._evaluations.validator = self._validate

    def _main_score(self) -> Evaluation:
        self._evaluations.test_passes = 1 + len(self._workers)
        self._evaluations.describe_test('personal', self._data)
        accuracy = float(self._evaluations.score().accuracy)
        if not np.isnan(accuracy):
            self._evaluations.record('global_model_accuracy', accuracy)
        with self._evaluations.collect_predictions() as self._evaluations.predictions:
            return self._evaluate()

    def tested(self) -> None:
        """Record the scores of the personal models, if the test has not done so."""
        if self.in_use and not self._is_main_score and self._board.held is not None:
            self._evaluate()

    def _keep_for_saving(self) -> None:
        """Add the models to the latest test, unless the run stores none."""
        if not self._board.cluster.recorder.options.personal_models:
            return
        if self._privacy.is_private and not self._has_assigned_models:
            return  # they have no noise, so epsilon does not cover them
        ids = [worker.id for worker in self._honest]
        models = self._models_of(self._honest, ())
        self._evaluations.latest.of_workers = dict(zip(ids, models, strict=True))

    def scored_models(self, *, every_node: bool = False) -> list[ScoredModel]:
        """Return the model of each honest worker, with its test split if it has one."""
        if every_node:  # also the workers without test samples
            return self._models_of(self._honest, ())
        return self._models_of(self._workers, self._learning.held_out.client_tests)

    def _models_of(
        self, workers: Sequence[NodeState], splits: Sequence[Samples]
    ) -> list[ScoredModel]:
        """Return the model that each worker is scored with, and its split if there are any."""
        global_model: Any = self._board.held
        assigned = self._assigned.resolve(workers, is_main_score=self._is_main_score)
        personal_models = [assigned.get(node.id, node.reported.personal_model) for node in workers]
        self._graph.settle(filter(None, personal_models))
        scored = []
        for node, personal in zip(workers, personal_models, strict=True):
            model, statistics = personal or global_model, None
            is_whole = node.id in assigned or self._own_parts is None
            if personal and not is_whole:
                model = _WithPersonalLayers(global_model, personal, self._own_parts or [])
            if personal and (is_whole or self._has_own_statistics):
                statistics = trained_statistics([personal])
            scored.append(ScoredModel(model, statistics, splits[node.number] if splits else None))
        return scored

    def _scores(self, workers: Sequence[NodeState], splits: Sequence[Samples]) -> Floats:
        """Return each worker's loss, accuracy and perplexity on its split, or on the test set."""
        learning = self._learning
        models = self._models_of(workers, splits)

        def evaluate(scored: ScoredModel) -> Evaluation:
            samples = scored.samples or learning.data.test
            return learning.evaluate_on(samples, scored.model.value, scored.statistics)

        return self._board.observe(lambda: np.array(map_distinct(evaluate, models), float))

    def _evaluate(self) -> Evaluation:
        if self._learning.held_out.lacks_client_tests and not self._board.timing_only:
            raise DataError(NEEDS_CLIENT_TESTS)  # a program need not declare its personal models
        self._keep_for_saving()
        latest = self._evaluations.latest
        latest.client_scores = self._scores(self._workers, self._learning.held_out.client_tests)
        if self._board.keep == 'best':
            latest.personal_models = self.scored_models()
        latest.scopes |= {name: {'data': self._data} for name in PERSONAL_METRICS}
        losses, accuracies, _ = latest.client_scores.T
        self._evaluations.record('personal_loss', float(losses.mean()))
        if not np.isnan(accuracies).any():  # regression has no accuracy
            self._evaluations.record('personal_accuracy', float(accuracies.mean()))
            self._evaluations.record('lowest_personal_accuracy', float(accuracies.min()))
            for node, accuracy in zip(self._workers, accuracies.tolist(), strict=True):
                self._board.metric('personal_accuracy', accuracy, device=node.device)
        return _mean_score(latest.client_scores)

    @cached_property
    def _validation_sets(self) -> tuple[Samples, ...]:
        return client_validation_sets(self._learning.data, len(self._learning.shards))

    def _validate(self) -> Evaluation:
        """Return the mean score of the personal models on their workers' validation samples."""
        splits = self._validation_sets
        workers = [worker for worker in self._honest if len(splits[worker.number].inputs)]
        if not workers:
            raise DataError(
                'validation: No honest client has a validation sample for its personal model. '
                'Increase `learning.validation.fraction`.'
            )
        scope = {'model': 'personal', 'data': 'client_validation'}
        self._evaluations.latest.scopes |= dict.fromkeys(('val_loss', 'val_accuracy'), scope)
        return _mean_score(self._scores(workers, splits))


def _mean_score(scores: Floats) -> Evaluation:
    losses, accuracies, perplexities = scores.T
    return Evaluation(losses.mean(), accuracies.mean(), np.exp(np.log(perplexities).mean()))
