"""Measure what stale running statistics of batch normalization cost the final model."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.learning import Learning
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training.runtime.runtime import Runtime

SAMPLES = 512  # estimate a mean to 4 % of a standard deviation
# Running statistics trail the weights in any training, which costs a few percent of the loss.
MAX_EXCESS_LOSS = 0.1
MAX_LOST_ACCURACY = 0.03


def stale_statistics(runtime: Runtime, *, is_gossip: bool) -> Iterator[str]:
    """Yield a warning if statistics may have been set back, and fresh ones score clearly better."""
    learning = runtime.experiment.learning
    remedy = _find_remedy(runtime, is_gossip=is_gossip)
    if not remedy or (parameters := runtime.board.parameters) is None:
        return
    model = learning.model
    with model.workers.trial() if is_torch_model(model) else nullcontext():
        actual = learning.evaluate(parameters)
        statistics = _recompute_statistics(learning, parameters)
        fresh = learning.evaluate_on(learning.data.test, parameters, statistics)
    excess = float(actual.loss) - float(fresh.loss)
    if excess > 0 and fresh.accuracy - actual.accuracy > MAX_LOST_ACCURACY:
        score = f'accuracy is {fresh.accuracy:.3f} instead of {actual.accuracy:.3f}'
    elif excess > MAX_EXCESS_LOSS * abs(fresh.loss):
        score = f'loss is {fresh.loss:.3g} instead of {actual.loss:.3g}'
    else:
        return
    yield Diagnostic(
        'The running statistics of batch normalization do not fit the final weights. With '
        f"statistics recomputed on training data, the global model's test {score}. {remedy}",
        'detached_statistics',
    )


def _find_remedy(runtime: Runtime, *, is_gossip: bool) -> str:
    """Return the advice for a run that can have set its statistics back, and otherwise ''."""
    experiment = runtime.experiment
    # Other buffers cannot be recomputed, and personal models are tested with their own statistics.
    if not experiment.learning.model.statistics.size or runtime.graph.other_statistics:
        return ''
    if any(node.personal_model for node in runtime.roster.nodes.values()):
        return ''
    if experiment.cluster.is_asynchronous and runtime.roster.servers and not is_gossip:
        return (
            'An asynchronous server gets them from stale updates, and a short run has few. To '
            'evaluate the algorithm alone, use a model without batch normalization.'
        )
    if experiment.has_custom_programs and runtime.graph.misuse.has_outdated_model:
        return (
            'The program builds its model from an older one. To keep the newer statistics, assign '
            '`model.with_statistics(node.model)`.'
        )
    return ''


@DIVERGENCE
def _recompute_statistics(learning: Learning, parameters: Floats) -> Floats:
    """Return the mean statistics of random training batches, like PyTorch's `update_bn`."""
    model = learning.model
    inputs, targets = learning.data.train
    size = learning.pass_size(0)  # a custom step may work only for the batch size of the run
    rng = np.random.default_rng(0)
    statistics = []
    for rows in rng.integers(len(targets), size=(max(1, SAMPLES // size), size)):
        noise = rng.random((1, size, model.noise), np.float32) if model.noise else None
        batch = inputs[rows][None], targets[rows][None]
        statistics.append(model.losses_and_gradients(parameters[None], *batch, noise).statistics[0])
    return np.asarray(np.mean(statistics, axis=0), np.float32)
