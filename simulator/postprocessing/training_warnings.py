"""Warnings about runs that have not trained their model as intended."""

from __future__ import annotations

from simulator.learning.data.text import unknown
from simulator.learning.models.ngram import Ngram
from simulator.notices import warn
from simulator.scenario.schema import Scenario
from simulator.training import Scoreboard

__all__ = ['warn_about_training']


def warn_about_training(scenario: Scenario, scoreboard: Scoreboard) -> None:
    """Warn if a finished run has not trained its model as intended."""
    if scoreboard.learning is None:
        return
    trains = not scenario.timing_only and not scenario.training.properties.timeless
    if trains and scoreboard.rounds and not scoreboard.samples:
        warn(
            "No worker's update was used. A timeout may be shorter than the time needed to "
            'transfer an update.',
            kind='no_updates',
        )
    _warn_about_ngram_counts(scoreboard)
    for message in unknown(scoreboard.learning.data):
        warn(message, kind='unknown_tokens')


def _warn_about_ngram_counts(scoreboard: Scoreboard) -> None:
    """Warn if training has scaled down the counts of an n-gram model.

    The threshold is a total count of less than half the number of training tokens.
    """
    learning, parameters = scoreboard.learning, scoreboard.parameters
    kept_earlier = scoreboard.best is not None
    if learning is None or parameters is None or kept_earlier or not scoreboard.samples:
        return
    if not isinstance(learning.model, Ngram):
        return
    tokens = (learning.data.train.targets >= 0).sum() / learning.samples_per_epoch
    share = parameters[learning.model.layers[0].place].sum() / (scoreboard.samples * tokens)
    if 2 * share < 1:
        warn(
            'The trained n-gram counts are less than half of the true counts, so smoothing '
            'has a stronger effect than intended. To get the true counts, use `sgd` with the '
            'learning rate set to the number of workers.',
            kind='ngram_counts',
        )
