"""Wait for the models of a peer's neighbors."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.mixing import can_mix, spare_neighbors
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.late_peers import models_by_sender
from bosphorus.simulator.training.measurement.cluster.losses import Losses
from bosphorus.simulator.training.runtime import Node, Steps

MAX_LOST = 0.05  # fraction of the models of live peers; a recovery from a crash loses fewer


def collect_models(node: Node, senders: Sequence[int], *, spare: int = 0) -> Steps:
    """Return this round's models of *senders*, without waiting for the *spare* slowest.

    With spare senders, a peer that has fallen behind continues in the round of the others.
    """
    models = yield node.collect('model', senders=senders, spare=spare, later=spare > 0)
    if models.round > node.round:
        node.follow(models)
    return models


def warn_of_lost_models(run: FinishedRun, /, **_: Any) -> None:
    """Warn if many models of honest, live peers missed the timeout."""
    mixed, late = models_by_sender(run)
    for number in run.info.byzantine_at:
        del mixed[run.info.hosts[number]], late[run.info.hosts[number]]
    expected = mixed.total() + late.total()
    # A longer timeout would not bring back those that the network has lost.
    missed = late.total() - sum(run.tallies[Losses.SENT, sender] for sender in late)
    if missed > MAX_LOST * expected:
        warn(
            f'{missed / expected:.0%} of the models that live peers sent were not mixed, '
            'because they missed the `timeout`. Even equal peers drift apart, because they receive '
            'different numbers of models. Increase `timeout` to the duration of several rounds.',
            kind='short_timeout',
        )


def spare_senders(node: Node) -> int:
    """Return the number of neighbors that the peer does not wait for, given its gossip rule."""
    wanted = spare_neighbors(node.mixing_rule)
    if not wanted:
        return 0
    spare = _spare_among(node.mixing_rule, len(node.in_neighbors), wanted)
    if spare < wanted and not node.byzantine:
        warn(
            f'Peers should continue without their f={wanted} slowest neighbors, but some have too '
            'few neighbors to apply the rule to the rest. They wait for more, so a slow peer can '
            'delay them. Use a denser `overlay`, or reduce `f`.',
            kind='assumption_violated',
        )
    return spare


@cache
def _spare_among(rule: Choice, neighbors: int, most: int) -> int:
    return max((k for k in range(most + 1) if can_mix(rule, 1 + neighbors - k)), default=0)
