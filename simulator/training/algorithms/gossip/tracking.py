"""Gradient tracking, which removes the bias of gossip on non-IID data."""

from __future__ import annotations

from collections.abc import Mapping
from enum import auto
from typing import Any, NamedTuple

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import ProtocolProperties
from bosphorus.simulator.training.algorithms.gossip.protocols import MIXES_IN_ROUNDS, Duration
from bosphorus.simulator.training.algorithms.gossip.run_options import check_run_options
from bosphorus.simulator.training.algorithms.gossip.waiting import collect_models
from bosphorus.simulator.training.basics.overlays.weights import Weighting
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.late_peers import (
    RESEND_IN_TIME,
    are_mostly_lost,
    models_by_sender,
)
from bosphorus.simulator.training.measurement.tallies import Tally, reads
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.runtime import Node, Steps, Vector

MAX_MISSED_ROUNDS = 10  # after which a peer no longer corrects for a neighbor's data
MAX_DROPPED_CORRECTIONS = 0.02  # fraction of the exchanges between neighbors
LOST_CORRECTIONS = (
    'Peers crashed or missed messages while the overlay kept changing, so the corrections of '
    'gradient tracking no longer sum to zero, which biases the model. Remove `redraw_every`.'
)


class Exchange(NamedTuple):
    """A neighbor's message, and the sum of the peer's own trackers in the same round."""

    round: int
    message: Message
    total: Vector


class Terms(Tally):
    """The tallies of gradient tracking."""

    DROPPED = auto()  # although the neighbor was online


def missing_terms(node: Node, exchanges: Mapping[int, Exchange]) -> Steps:
    """Return the latest correction term of each neighbor whose message is missing in this round.

    The neighbor may still have the opposite term, so that leaving it out would bias the sum.
    """
    terms = []
    for neighbor in node.in_neighbors:
        latest = exchanges.get(neighbor)
        if latest is None or node.round - latest.round > MAX_MISSED_ROUNDS:
            node.tally(Terms.DROPPED, node.is_online(neighbor) and not node.byzantine)
        elif latest.round < node.round:
            mixed = yield node.mix([latest.message], 'tracker', own=latest.total)
            terms.append(mixed - latest.total)
    return terms


@reads(Terms)
def warn_of_dropped_terms(run: FinishedRun, /, **_: Any) -> None:
    """Warn if gradient tracking often lost the corrections of non-IID neighbors."""
    mixed, late = models_by_sender(run)
    exchanges = mixed.total() + late.total()
    fraction = run.tallies[Terms.DROPPED] / max(1, exchanges)
    if fraction > MAX_DROPPED_CORRECTIONS and run.is_non_iid:
        remedy = RESEND_IN_TIME if are_mostly_lost(run, late) else 'Increase `timeout`.'
        warn(
            f'In {fraction:.0%} of the exchanges, a neighbor had been late for so long that '
            'gradient tracking left out its correction. The peers hold non-IID data, so this '
            f'biases the model. {remedy}',
            kind='biased_objective',
        )


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=0,
    vectors=lambda **_: 2,
    diagnose=warn_of_dropped_terms,
    without={
        'aggregation': 'needs a linear average to keep the sum of its corrections at zero',
        'compression': 'derives its corrections from exact differences between peers',
    },
    departures={
        'traffic': (
            'A peer sends the running sum of its tracker instead of the tracker. The size, the '
            'time and the iterates are the same up to rounding, and a crash leaves no lasting '
            'bias.'
        ),
    },
)
def gradient_tracking(
    node: Node, *, weights: Weighting = 'metropolis', timeout: Duration = None
) -> Steps:
    """Gradient tracking: step along an estimate of the mean gradient of all peers.

    Each peer has a model x and a tracker y, which starts as its gradient g. In each round,
    x_i <- sum_j W_ij (x_j - eta y_j) and y_i <- sum_j W_ij y_j + g_i(new x_i) - g_i(old x_i). With
    a constant learning rate and exact gradients, every peer reaches the optimum even on non-IID
    data, whereas D-PSGD keeps the peers apart. Messages carry two vectors, so the traffic is twice
    that of D-PSGD. With `local_steps`, every local step is corrected, as in K-GT.

    The papers use plain SGD. Any other optimizer receives the tracker in place of the gradient.

    Parameters
    ----------
    weights : str, float or matrix
        Mixing weights, as in `dpsgd`: `metropolis`, `max_degree`, `samples`, a number or a matrix.
    timeout : time, optional
        Time that a ready peer waits for its neighbors; by default there is no limit. For up
        to 10 rounds, a missing neighbor's last message still counts in the tracker. On non-IID
        data, the run warns if neighbors are often missing for longer.

    References
    ----------
    .. [1] Pu & Nedic, "Distributed Stochastic Gradient Tracking Methods", Mathematical Programming
       187, 2021, arXiv:1805.11454.
    .. [2] Liu, Lin, Koloskova & Stich, "Decentralized Gradient Tracking with Local Steps",
       Optimization Methods and Software 40(5), 2025 (K-GT).

    Checked against
    ---------------
    third party
        The baseline in `epfml/relaysgd` at e1e332b, `algorithms.py`. With plain SGD, it has the
        same update, two vectors per message and no overlap. It tracks the optimizer's update
        instead of the gradient. Neither the papers' text nor their authors' code was found, so K-GT
        is unchecked.
    """
    check_run_options(node, weights=weights, timeout=timeout)
    period = node.redraw_every
    zero = node.model - node.model
    correction = zero  # y - g, which is added to each gradient
    inherited = zero  # the part of the correction from earlier overlays
    exchanges: dict[int, Exchange] = {}  # the latest with each neighbor
    for number in node.rounds():
        start = node.model
        trained, tracker = yield node.train(start, correction=correction, return_gradient=True)
        node.apply(trained - start)
        earlier = node.memory.get('tracker')
        total = node.memory['tracker'] = tracker if earlier is None else earlier + tracker

        node.send(node.neighbors, model=node.model, tracker=total)
        messages = yield from collect_models(node, node.in_neighbors)
        node.model = yield node.mix(messages, 'model')
        mixed_total = yield node.mix(messages, 'tracker', own=total)
        # The terms w_ij (total_j - total_i) cancel between neighbors, whatever their totals are.
        correction = inherited + (mixed_total - total)
        exchanges |= {message.source: Exchange(number, message, total) for message in messages}
        for term in (yield from missing_terms(node, exchanges)):
            correction = correction + term

        if period and number % period == 0:
            inherited = correction
            node.memory.pop('tracker')
            exchanges.clear()
        if period and (node.life or len(messages) < len(node.in_neighbors)):
            warn(LOST_CORRECTIONS, kind='biased_objective')
