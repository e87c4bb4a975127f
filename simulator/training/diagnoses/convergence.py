"""Warn if a run has not trained its model as intended."""

from __future__ import annotations

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.text import unknown
from bosphorus.simulator.learning.data.token_files import is_unread
from bosphorus.simulator.learning.models.ngram import Ngram
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

MAX_SURPLUS = 0.1  # fraction of the samples in all batches that may be repeats without a warning


def warn_about_training(scoreboard: Scoreboard, *, trains: bool) -> None:
    """Warn if a finished run has not trained its model as intended.

    *trains* is false for timing-only runs, and for algorithms that only take measurements.
    """
    if scoreboard.learning is None:
        return
    is_trained = scoreboard.samples or scoreboard.has_uncounted_training
    if trains and scoreboard.rounds and not is_trained:
        warn(
            "No worker's update was used, so the model was not trained. If the algorithm has a "
            'time limit, increase it to cover the time needed to compute and send an update.',
            kind='no_updates',
        )
    if trains:
        _warn_about_oversized_batches(scoreboard.learning)
    _warn_about_ngram_counts(scoreboard)
    for message in unknown(scoreboard.learning.data):
        warn(message, kind='unknown_tokens')


def _warn_about_oversized_batches(learning: Learning) -> None:
    """Warn if batches that exceed their shards make up a noticeable part of the computation."""
    surpluses = learning.batch_surpluses()
    total = sum(map(learning.pass_size, range(len(surpluses))))
    if sum(surpluses) <= MAX_SURPLUS * total:
        return
    sizes = [len(learning.shards[worker]) for worker, extra in enumerate(surpluses) if extra]
    warn(
        f'{len(sizes):,} of {len(surpluses):,} workers have fewer samples than a batch (the '
        f'smallest has {min(sizes):,}), so their batches were sampled with replacement, and the '
        'repeated samples count toward time and epochs. Reduce `learning.batch_size`, or set it '
        'to `full`.',
        kind='oversized_batch',
    )


def _warn_about_ngram_counts(scoreboard: Scoreboard) -> None:
    """Warn if training has scaled down the counts of an n-gram model.

    The threshold is a total count of less than half the number of training tokens.
    """
    learning, parameters = scoreboard.learning, scoreboard.parameters
    kept_earlier = scoreboard.evaluations.best is not None
    if learning is None or parameters is None or kept_earlier or not scoreboard.samples:
        return
    if not isinstance(learning.model, Ngram):
        return
    targets = learning.data.train.targets
    if is_unread(learning.data.train):
        targets = learning.data.test.targets
    tokens = (targets >= 0).sum() / len(targets)
    share = parameters[learning.model.layers[0].place].sum() / (scoreboard.samples * tokens)
    if 2 * share < 1:
        warn(
            'The trained n-gram counts are less than half of the true counts, so smoothing '
            'has a stronger effect than intended. To get the true counts, use `sgd` with the '
            'learning rate set to the number of workers.',
            kind='ngram_counts',
        )
