"""Per-client metrics of a federated run, such as accuracy, participation and label counts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from functools import partial
from math import ceil
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Evaluation, Learning, Samples
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, Integers
from bosphorus.simulator.results.measures import CLIENT_DATA
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.evaluations import (
    MAX_CURVE_CLIENTS,
    ScoredModel,
    Snapshot,
)
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.scores.evaluation import spread_evenly
from bosphorus.simulator.training.measurement.scores.personal import (
    PersonalEvaluator,
    with_test_samples,
)
from bosphorus.simulator.training.measurement.summary import Summary
from bosphorus.simulator.training.nodes.state import Roster

MAX_LISTED_CLIENTS = 100  # limit for listing label counts in the summary
MAX_LISTED_CLASSES = 100
MAX_LISTED_SIZES = 10_000  # limit for listing the clients' sample counts in the summary


class ClientResults(Monitor):
    """Collects the per-client results of a run for its summary."""

    def __init__(
        self,
        board: Scoreboard,
        learning: Learning,
        roster: Roster,
        personal: PersonalEvaluator,
        summary: Summary,
    ):
        self._learning = learning
        self._board = board
        self._evaluations = board.evaluations
        self._clients = [roster.nodes[worker] for worker in roster.workers]
        self._personal = personal
        self._summary = summary
        targets = self._learning.data.train.targets
        self._has_labels = targets.ndim == 1 and targets.dtype.kind in 'iu'
        honest = [client for client in self._clients if not client.byzantine]
        self._honest = honest or self._clients
        self._tested = with_test_samples(self._honest, self._learning)
        self._evaluations.client_models = self._models_on_splits

    def _models_on_splits(self) -> list[ScoredModel]:
        """Return the model that each tested client uses, with its test split."""
        splits, model = self._learning.held_out.client_tests, self._board.held
        if not splits or model is None:
            return []
        if self._personal.in_use:
            return self._personal.scored_models()
        return [ScoredModel(model, samples=splits[client.number]) for client in self._tested]

    def tested(self) -> None:
        """Record the mean score on the clients' test splits, of personal or global models."""
        if not self._learning.held_out.client_tests:
            return
        board = self._board
        scores = self._evaluations.latest.client_scores
        if scores is None and (model := board.held) and len(self._tested) <= MAX_CURVE_CLIENTS:
            scores = board.observe(lambda: self._test_on_splits(model.value))
        if scores is None or not len(scores):
            return
        losses, accuracies, _ = scores.T
        accuracy = np.nan if np.isnan(accuracies).all() else np.nanmean(accuracies)
        self._evaluations.record_client_scores(float(losses.mean()), float(accuracy))

    def _test_on_splits(self, parameters: Floats, statistics: Floats | None = None) -> Floats:
        """Return one model's loss, accuracy and perplexity on each tested client's split."""
        learning = self._learning
        splits = (learning.held_out.client_tests[client.number] for client in self._tested)
        scores = [learning.evaluate_on(split, parameters, statistics) for split in splits]
        return np.array(scores, float)

    def results(self, participants: Collection[int]) -> dict[str, Any]:
        """Return the per-client metrics for the run's summary.

        The final accuracy of each honest client is also recorded in the metrics table.
        """
        computed = self._summary.computed_samples
        wasted = computed - self._board.samples
        return {
            'clients': len(self._clients),
            'participation_share': len(participants) / len(self._clients),
            'wasted_samples': wasted,
            'wasted_share': wasted / computed if computed else 0.0,
            **self._score_results(),
            **self._sample_counts(),
        }

    def _score_results(self) -> dict[str, Any]:
        if self._board.timing_only:  # the scores would be those of the untrained placeholder
            return {}
        honest = self._honest
        clients = self._tested
        kept = self._evaluations.kept()
        losses, accuracies, source = self._scores(kept, [client.number for client in clients])
        results: dict[str, Any] = {'client_loss': float(losses.mean())} if len(losses) else {}
        if not np.isnan(accuracies).all():
            for client, accuracy in zip(clients, accuracies.tolist(), strict=True):
                self._board.metric('client_accuracy', accuracy, device=client.device)
            ranked = np.sort(accuracies[~np.isnan(accuracies)])
            results['client_accuracy'] = float(ranked.mean())
            results['client_accuracy_std'] = float(ranked.std())
            results['worst_tenth_accuracy'] = float(ranked[: ceil(len(ranked) / 10)].mean())
        if results and len(clients) < len(honest):
            warn(
                f'{len(honest) - len(clients):,} of {len(honest):,} clients have no test samples, '
                'so the per-client accuracies leave them out. Set `learning.client_test_fraction` '
                'to test every client.',
                kind='no_client_tests',
            )
        model = 'global' if kept.client_scores is None else 'personal'
        for name in results:
            self._evaluations.scopes[name] = {'model': model, 'data': CLIENT_DATA[source]}
        if 'client_accuracy' in results:
            results['client_accuracy_source'] = source
        return results

    @DIVERGENCE
    def _scores(self, kept: Snapshot, numbers: Sequence[int]) -> tuple[Floats, Floats, str]:
        """Return each client's final loss and accuracy, and a label for the test data used."""
        splits, nothing = self._learning.held_out.client_tests, np.empty(0)
        if self._personal.in_use and kept.client_scores is not None:
            if self._has_labels and not splits:
                return nothing, self._personal_by_label_mix(kept, numbers), 'label_mix'
            losses, accuracies, _ = kept.client_scores.T
            return losses, accuracies, 'client_tests' if splits else 'global_test'
        if kept.model is None or self._learning.held_out.lacks_client_tests:
            return nothing, nothing, ''
        if splits:
            losses, accuracies, _ = self._test_on_splits(kept.model.value, kept.statistics).T
            return losses, accuracies, 'client_tests'
        score = partial(
            self._learning.evaluate_on, parameters=kept.model.value, statistics=kept.statistics
        )
        accuracies = self._by_label_mix(score, numbers) if self._has_labels else nothing
        return nothing, accuracies, 'label_mix'

    def _personal_by_label_mix(self, kept: Snapshot, numbers: Sequence[int]) -> Floats:
        """Apply `_by_label_mix` to each client with its own model."""
        models = kept.personal_models or self._personal.scored_models()
        users = defaultdict[tuple[int, ...], list[int]](list)  # untrained clients share a model
        for index, scored in enumerate(models):
            users[tuple(map(id, scored))].append(index)
        accuracies = np.empty(len(numbers))
        for indices in users.values():
            scored = models[indices[0]]
            statistics = kept.statistics if scored.statistics is None else scored.statistics
            score = partial(
                self._learning.evaluate_on, parameters=scored.model.value, statistics=statistics
            )
            accuracies[indices] = self._by_label_mix(score, [numbers[index] for index in indices])
        return accuracies

    def _by_label_mix(
        self, score: Callable[[Samples], Evaluation], numbers: Sequence[int]
    ) -> Floats:
        """Estimate each client's accuracy by weighting per-class accuracy by its label counts."""
        learning = self._learning
        inputs, targets = learning.data.test
        by_class = np.full(learning.data.task.outputs, np.nan)
        owners, labels = self._labels_of(numbers)
        for label in np.intersect1d(targets, labels):
            rows = targets == label
            by_class[label] = score(Samples(inputs[rows], targets[rows])).accuracy
        is_tested = ~np.isnan(by_class[labels])
        totals = np.bincount(owners[is_tested], by_class[labels[is_tested]], len(numbers))
        counts = np.bincount(owners[is_tested], minlength=len(numbers))
        return np.asarray(totals / np.where(counts, counts, np.nan))

    def _sample_counts(self) -> dict[str, Any]:
        if len(self._clients) > MAX_LISTED_SIZES or self._board.timing_only:
            return {}
        counts = [len(self._learning.shards[number]) for number in range(len(self._clients))]
        return {'client_shard_sizes': {'counts': counts}}

    def _labels_of(self, numbers: Sequence[int]) -> tuple[Integers, Integers]:
        """Return the client index and the label of each training sample of the given clients."""
        shards = [self._learning.shards[number] for number in numbers]
        owners = np.repeat(np.arange(len(shards)), [len(shard) for shard in shards])
        return owners, self._learning.data.train.targets[np.concatenate(shards)]


def label_counts(learning: Learning, workers: Sequence[int]) -> dict[str, Any]:
    """Return the summary's `client_labels`, unless the samples have no class or too many."""
    targets, classes = learning.data.train.targets, learning.data.task.outputs
    if targets.ndim != 1 or targets.dtype.kind not in 'iu' or classes > MAX_LISTED_CLASSES:
        return {}
    numbers = spread_evenly(len(workers), MAX_LISTED_CLIENTS)
    labels = (targets[learning.shards[number]] for number in numbers)
    counts = [np.bincount(own[own >= 0], minlength=classes).tolist() for own in labels]
    nodes = [workers[number] for number in numbers]
    return {'client_labels': {'clients': numbers, 'nodes': nodes, 'counts': counts}}
