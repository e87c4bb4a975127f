"""Warn if a compressor that sends increments, such as EF21, has not kept up with the updates."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning.arrays import DIVERGENCE
from bosphorus.simulator.training.runtime.runtime import Runtime

MAX_UNSENT = 1 / 3  # fraction of the squared norm of the workers' latest updates


def adaptive_increment_bias(runtime: Runtime) -> Iterator[str]:
    """Yield a warning if workers sent increments of normalized steps, and training suffered.

    Entries that flip their sign then take up every packet, and the others keep a stale estimate.
    """
    optimizer = runtime.experiment.optimizer_choice
    stages = [stage for stage in runtime.settings.compression if stage.properties.sends_increments]
    if not stages or optimizer is None or optimizer.expanded.properties.is_sgd:
        return
    trend = runtime.board.loss_trend
    if trend.has_setback and runtime.settings.traits.federated and not optimizer.is_custom:
        finding = 'The training loss rose.'
    elif not trend.has_halved and (unsent := _unsent_fraction(runtime)) > MAX_UNSENT:
        finding = (
            f'Training is slow, and {unsent:.0%} of the squared norm of the last updates is in '
            'entries that were never sent.'
        )
    else:
        return
    yield Diagnostic(
        f'{finding} {stages[0].name} assumes that updates change little between rounds, but those '
        f'of {optimizer.name} on the clients can keep flipping their signs. Stale entries can then '
        'keep the model away from the optimum. Use `error_feedback`, or `sgd`.',
        'biased_objective',
    )


@DIVERGENCE
def _unsent_fraction(runtime: Runtime) -> float:
    """Return the fraction of the honest workers' latest updates whose estimate is still zero."""
    unsent = total = 0.0
    for worker in runtime.roster.workers:
        node = runtime.roster.nodes[worker]
        for update, estimate in () if node.byzantine else runtime.channel.estimates(node):
            squares = np.square(update.value, dtype=np.float64)
            unsent += squares[estimate.value == 0].sum()
            total += squares.sum()
    return unsent / total if total else 0.0
