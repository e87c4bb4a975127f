"""Build a run's summary, checkpoint and progress reports from its scoreboard."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.transport import downloaded_bytes, uploaded_bytes
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.layout import checkpoint
from bosphorus.simulator.learning.scores.probe import sample_training_set
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.files import LazyRows
from bosphorus.simulator.results.measures import CLIENT_COSTS, METRICS
from bosphorus.simulator.training.measurement.progress.stopping import completed_fraction

if TYPE_CHECKING:
    from bosphorus.simulator.training.measurement.progress.evaluations import Snapshot
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

OF_GRADIENTS = tuple(name for name, measure in METRICS.items() if measure.needs_gradients)
"""Summary keys that depend on gradient values and are meaningless in a timing-only run."""

AS_VALIDATION = {'test_set': 'validation_set', 'client_splits': 'client_validation'}
AS_TRAINING = {'test_set': 'training_set'}


def summarize_run(board: Scoreboard) -> dict[str, Any]:
    """Return the scores of the kept model, which becomes the current one, and the total costs."""
    evaluations = board.evaluations
    kept = evaluations.kept()
    board.cluster.recorder.end_evaluation()
    board.diverged_updates.warn_if_hidden(evaluations.latest.values.get('test_loss', math.nan))
    summary = board.metrics | kept.values | _loss_on_training_set(board, kept)
    if evaluations.search is not None:
        summary |= evaluations.search.summary(board.spent())
    if evaluations.client_search is not None:
        costs = evaluations.client_search.summary(board.spent())
        for name, column in CLIENT_COSTS.items():
            if name in costs and column not in evaluations.scopes:  # a user's metric keeps its name
                summary[column] = costs[name]
                summary['target_bounds'][column] = costs['target_bounds'][name]
    if evaluations.best is not None:
        summary['best_round'] = evaluations.best.round
    if kept is evaluations.best:
        board.held = kept.model
    fabric = board.cluster.fabric
    learns = board.learning is not None and not board.timing_only
    scopes = {name: scope for name, scope in kept.scopes.items() if name in kept.values}
    if board.learning is not None:
        summary.setdefault('bytes_up', uploaded_bytes(board.cluster))
        summary.setdefault('bytes_down', downloaded_bytes(board.cluster))
    if board.counts_tokens:
        summary.setdefault('tokens', board.tokens)  # a user's metric keeps its name
    return {
        **summary,
        'rounds': board.rounds,
        'epochs': board.epochs if learns else None,
        'samples': None if board.learning is None else board.samples,
        'simulated_seconds': board.now,
        'messages': int(fabric.totals['messages']),
        'bytes': board.bytes,
        'busiest_link': float(fabric.links['bytes'].max(initial=0.0)),
        'scopes': _with_actual_data(board, scopes | evaluations.scopes),
    }


def _with_actual_data(
    board: Scoreboard, scopes: dict[str, dict[str, str]]
) -> dict[str, dict[str, str]]:
    """Correct the data in *scopes* if other samples have taken the place of the test samples."""
    if board.learning is None:
        return scopes
    data = board.learning.data
    if data.test is not data.validation and not data.tests_on_train:
        return scopes
    actual = AS_TRAINING if data.tests_on_train else AS_VALIDATION
    return {
        name: scope | {'data': actual[scope['data']]} if scope.get('data') in actual else scope
        for name, scope in scopes.items()
    }


@DIVERGENCE
def _loss_on_training_set(board: Scoreboard, kept: Snapshot) -> dict[str, float]:
    """Return `train_set_loss`, unless the run delivers personal models instead of *kept*."""
    scope = kept.scopes.get('test_loss')
    if board.learning is None or kept.model is None or not scope or scope['model'] == 'personal':
        return {}
    samples = sample_training_set(board.learning)
    evaluation = board.learning.evaluate_on(samples, kept.model.value, kept.statistics)
    return {'train_set_loss': float(evaluation.loss)}


def checkpoint_arrays(
    board: Scoreboard, statistics: Floats | None = None
) -> dict[str, NDArray[Any]]:
    """Return the current model as named arrays, by default with the latest running statistics."""
    learning = board.learning
    if board.held is None or learning is None:
        return {}
    if not learning.model.statistics.size:
        statistics = None
    elif statistics is None:
        statistics = learning.statistics()
    arrays = checkpoint(learning.model, board.held.value, statistics)
    if learning.data.vocabulary:
        arrays['vocabulary'] = np.array(learning.data.vocabulary)
    return arrays


def worker_arrays(snapshot: Snapshot, shared: Floats | None) -> dict[str, Any]:
    """Return the distinct personal models, and the ids of their workers.

    The ids are strings such as ``'0 3 4'``, because a checkpoint holds only floats and strings.
    A model without running statistics of its own has the *shared* ones.
    """
    by_model: dict[int, list[int]] = {}
    for worker, scored in snapshot.of_workers.items():
        by_model.setdefault(id(scored.model), []).append(worker)
    if not by_model:
        return {}
    models = [snapshot.of_workers[workers[0]] for workers in by_model.values()]
    arrays: dict[str, Any] = {
        'scored_parameters': LazyRows([scored.model for scored in models]),
        'scored_workers': np.array([' '.join(map(str, ids)) for ids in by_model.values()]),
    }
    if shared is not None:
        rows = [shared if scored.statistics is None else scored.statistics for scored in models]
        arrays['scored_statistics'] = np.stack([row.ravel() for row in rows])
    return arrays


def progress_report(board: Scoreboard) -> Progress:
    """Return the run's progress after a round."""
    latest = board.evaluations.latest
    return Progress(
        rounds=board.rounds,
        simulated_seconds=board.now,
        messages=int(board.cluster.fabric.totals['messages']),
        loss=board.batch_loss,
        accuracy=latest.values.get('test_accuracy'),
        accuracy_round=latest.round,
        share=completed_fraction(board),
    )
