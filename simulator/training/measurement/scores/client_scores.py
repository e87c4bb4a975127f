"""Repeat the scores of classes and outputs on the clients' test splits.

Personal models are tested there, so only these values compare them with a global model.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.scores.confusion import class_measures
from bosphorus.simulator.learning.scores.output_scores import mean_roc_auc, root_mean_square_error
from bosphorus.simulator.results.measures import CLIENT_SCORES, METRICS
from bosphorus.simulator.training.measurement.progress.evaluations import (
    MAX_CURVE_CLIENTS,
    ScoredModel,
    Snapshot,
)
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.scores.classes import compute_confusion
from bosphorus.simulator.training.measurement.scores.tested_outputs import tested_outputs


def record_client_curves(board: Scoreboard, learning: Learning, listed: Iterable[str]) -> None:
    """Add a point to the client curve of each built-in score among the *listed* metrics."""
    latest = board.evaluations.latest
    names = _builtin_scores(board, listed)
    if not names or not (models := board.evaluations.client_models()):
        return
    if len(models) > MAX_CURVE_CLIENTS and not _is_on_client_splits(latest):
        return
    scores = board.observe(partial(_score, learning, latest, models, names))
    latest.on_clients |= scores
    for name, value in scores.items():
        board.metric(CLIENT_SCORES[name], value)


def record_final_client_scores(board: Scoreboard, learning: Learning) -> None:
    """Add the counterpart of each built-in score of the kept models to their final scores."""
    kept = board.evaluations.kept()
    names = _builtin_scores(board, kept.values)
    if not names or not (models := kept.tested_on_clients or board.evaluations.client_models()):
        return
    missing = [name for name in names if name not in kept.on_clients]
    scores = kept.on_clients | _score(learning, kept, models, missing)
    model = 'global' if kept.client_scores is None else 'personal'
    for name in names:
        kept.values[CLIENT_SCORES[name]] = scores[name]
        kept.scopes[CLIENT_SCORES[name]] = {'model': model, 'data': 'client_splits'}


def _builtin_scores(board: Scoreboard, names: Iterable[str]) -> list[str]:
    """Return the *names* in `CLIENT_SCORES`, unless a user's metric has taken either name."""
    custom = board.evaluations.scopes.keys()
    return [
        name
        for name in names
        if name in CLIENT_SCORES and custom.isdisjoint((name, CLIENT_SCORES[name]))
    ]


def _is_on_client_splits(test: Snapshot) -> bool:
    return test.scopes['test_loss']['data'] == 'client_splits'


def _score(
    learning: Learning, test: Snapshot, models: Sequence[ScoredModel], names: Sequence[str]
) -> dict[str, float]:
    if _is_on_client_splits(test):
        return {name: test.values[name] for name in names}
    scores = {}
    if any(METRICS[name].source == 'classes' for name in names):
        scores = class_measures(compute_confusion(learning, models))
    if 'roc_auc' in names:
        scores['roc_auc'] = mean_roc_auc(tested_outputs(learning, models))
    if 'rmse' in names:
        scores['rmse'] = root_mean_square_error(tested_outputs(learning, models))
    return {name: scores[name] for name in names}
