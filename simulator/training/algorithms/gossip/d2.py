"""D2, which removes the bias of gossip on non-IID data with one vector per message."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import ProtocolProperties
from bosphorus.simulator.training.algorithms.gossip.protocols import MIXES_IN_ROUNDS
from bosphorus.simulator.training.algorithms.gossip.run_options import check_run_options
from bosphorus.simulator.training.algorithms.gossip.waiting import collect_models
from bosphorus.simulator.training.basics.overlays.neighbors import Neighborhood
from bosphorus.simulator.training.basics.overlays.weights import Weighting
from bosphorus.simulator.training.runtime import Node, Steps

MIN_EIGENVALUE = -1 / 3
ROUNDING = 1e-6
LOST_CORRECTIONS = (
    'Peers crashed, left or missed messages, so the corrections of d2 no longer sum to zero, which '
    'biases the model. Use `gradient_tracking`, which recovers from this.'
)


def check_matrix(near: Neighborhood, *, weights: Weighting) -> Iterator[str]:
    """Yield an error unless the mixing matrix is symmetric, with no eigenvalue below -1/3."""
    if weights == 'samples':
        yield 'd2 requires symmetric weights, found `samples`. Remove `weights`, or use `dpsgd`.'
        return
    own = near.own_matrix
    if own is not None and np.abs(own - own.T).max() > ROUNDING:
        i, j = divmod(int(np.argmax(own - own.T)), len(own))
        yield (
            f'd2 requires a symmetric mixing matrix, found W[{i}][{j}] = {own[i, j]:g} and '
            f'W[{j}][{i}] = {own[j, i]:g}. Make it symmetric, or use `gradient_tracking`.'
        )
        return
    given_away = max(sum(near.weights(peer, weights).values()) for peer in near.graph)
    if 1 - 2 * given_away >= MIN_EIGENVALUE - ROUNDING:  # Gershgorin's bound saves cubic time
        return
    smallest = np.linalg.eigvalsh(near.matrix(weights))[0]
    if smallest < MIN_EIGENVALUE - ROUNDING:
        remedy = f'`weights: {0.5 / max(near.degrees):.2g}`' if own is None else '(W + I) / 2'
        yield (
            f'd2 diverges if the mixing matrix has an eigenvalue below -1/3, found {smallest:.4g}. '
            f'Give the neighbors less weight, for example with {remedy}.'
        )


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=0,
    mixes_all_neighbors=True,
    check_graph=check_matrix,
    without={
        'aggregation': 'needs a linear average to keep the sum of its corrections at zero',
        'compression': 'derives its corrections from exact differences between peers',
        'redraw_every': 'can diverge if the mixing matrix changes',
        'timeout': 'would keep a lasting bias from each missed model',
    },
)
def d2(node: Node, *, weights: Weighting = 'metropolis') -> Steps:
    """D2: gossip that cancels the differences between the peers' data.

    The update is x(t+1) = W (2 x(t) - x(t-1) - eta g(t) + eta g(t-1)), after a first round of
    x(1) = W (x(0) - eta g(0)). With a constant learning rate and exact gradients, every peer
    reaches the optimum even on non-IID data. The traffic is that of D-PSGD.

    The paper uses plain SGD. With any other optimizer or with `local_steps`, the peer's model
    update replaces -eta g. A crash leaves a lasting bias, so the run warns.

    Parameters
    ----------
    weights : str, float or matrix
        Mixing weights, as in `dpsgd`. The matrix must be symmetric, with no eigenvalue below -1/3.
        A ring meets this with the default weights, and a torus needs smaller ones. At exactly -1/3,
        as on an even ring, only the curvature of the loss damps the oscillation between neighbors.

    References
    ----------
    .. [1] Tang et al., "D2: Decentralized Training over Decentralized Data", ICML 2018,
       arXiv:1803.07068.

    Checked against
    ---------------
    third party
        The baseline in `epfml/relaysgd` at e1e332b, `algorithms.py`, which does not overlap either.
        Neither the paper's full text nor its authors' code was found.
    """
    check_run_options(node, weights=weights)
    correction = (node.model - node.model).with_statistics(None)  # x(t) - x(t-1) + eta g(t-1)
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.apply(trained - node.model)
        sent = node.model + correction
        node.send(node.neighbors, model=sent)
        messages = yield from collect_models(node, node.in_neighbors)
        if node.life or len(messages) < len(node.in_neighbors):
            warn(LOST_CORRECTIONS, kind='biased_objective')

        # Mixing whole models would add their rounding errors to the correction in every round.
        differences = [
            message.replace(model=(message.model - sent).with_statistics(message.model))
            for message in messages
        ]
        shift = yield node.mix(differences, own=sent - sent)
        node.model = sent + shift
        correction = correction + shift.with_statistics(None)
