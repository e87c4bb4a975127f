"""Gradient tracking, which removes the bias of gossip on non-IID data."""

from __future__ import annotations

from simulator.diagnostics.notices import warn
from simulator.registry import ProtocolProperties
from simulator.training.gossip.neighbors import Weighting
from simulator.training.gossip.protocols import MIXES_IN_ROUNDS, Duration
from simulator.training.runtime import Node, Steps

LOST_CORRECTIONS = (
    'Peers crashed or missed messages while the overlay kept changing, so the corrections of '
    'gradient tracking no longer sum to zero, which biases the model. Remove `redraw_every`.'
)


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=0,
    vectors=lambda **_: 2,
    without={
        'aggregation': 'needs a linear average to keep the sum of its corrections at zero',
        'compression': 'derives its corrections from exact differences between peers',
    },
    departures={
        'update': (
            'The papers use plain SGD. With another optimizer, peers track its steps instead of '
            'the gradients, and add the correction outside the optimizer.'
        ),
        'traffic': (
            'A peer sends the running sum of its tracker instead of the tracker. The size and the '
            'iterates are the same, but a crash or a lost message leaves no lasting bias.'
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

    Parameters
    ----------
    weights : {'metropolis', 'max_degree'}
        Mixing weights: W_ij = 1 / (1 + the larger degree of i and j), or 1 / (1 + the maximum
        degree).
    timeout : time, optional
        Time that a ready peer waits for its neighbors; by default there is no limit.

    References
    ----------
    .. [1] Pu & Nedic, "Distributed Stochastic Gradient Tracking Methods", Mathematical Programming
       187, 2021, arXiv:1805.11454.
    .. [2] Liu, Lin, Koloskova & Stich, "Decentralized Gradient Tracking with Local Steps",
       Optimization Methods and Software 40(5), 2025 (K-GT).
    """
    period = node.redraw_every
    zero = (node.model - node.model).with_statistics(None)
    correction = zero  # -eta (y - g), which is added to each local step
    inherited = zero  # the part of the correction from earlier overlays
    for number in node.rounds():
        start = node.model
        trained = yield node.train(start, drift=correction)
        change = trained - start
        node.apply(change)
        scheduled_steps = float(node.lr_factors(node.steps).sum())
        mean_step = change.with_statistics(None) / scheduled_steps if scheduled_steps else zero
        total = node.memory['tracker'] = node.memory.get('tracker', zero) + mean_step

        node.send(node.neighbors, model=node.model, tracker=total)
        messages = yield node.collect('model', senders=node.in_neighbors)
        node.model = yield node.mix(messages, 'model')
        mixed_total = yield node.mix(messages, 'tracker', own=total)
        # These differences sum to zero over the peers that are present, whatever their totals are.
        correction = inherited + (mixed_total - total)

        if period and number % period == 0:
            inherited = correction
            node.memory['tracker'] = zero
        if period and (node.life or len(messages) < len(node.in_neighbors)):
            warn(LOST_CORRECTIONS, kind='biased_objective')
