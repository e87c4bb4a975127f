"""RelaySGD, which relays every model through a tree without attenuating it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import networkx as nx
import numpy as np

from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.registry import ProtocolProperties
from bosphorus.simulator.training.algorithms.gossip.protocols import MIXES_IN_ROUNDS
from bosphorus.simulator.training.algorithms.gossip.waiting import collect_models
from bosphorus.simulator.training.basics.overlays.neighbors import MAX_PEERS_FOR_GAP, Neighborhood
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.runtime import Node, Steps, Vector


def check_tree(near: Neighborhood, **_: Any) -> Iterator[str]:
    """Yield an error unless the peers form a tree."""
    peers = len(near.degrees)
    edges = sum(near.degrees) // 2
    if edges != peers - 1 or not near.connected:
        yield (
            f'relay_sgd requires a tree, which connects {peers:,} peers with '
            f'{plural(peers - 1, "edge")} and no cycle, found a graph with {edges:,}. Set '
            '`overlay` to `tree`, `line`, `star` or a spanning tree of your graph.'
        )


def delayed_gap(near: Neighborhood) -> float | None:
    """Return the spectral gap of the delayed averaging, or None if the tree is too large.

    The matrix acts on the models of as many rounds as the longest delay spans.
    """
    peers = len(near.degrees)
    if peers < 3:
        return 1.0
    if near.complete or peers > MAX_PEERS_FOR_GAP or not near.connected:
        return None
    distances = nx.floyd_warshall_numpy(near.graph, range(peers), weight=None)
    delays = np.maximum(distances.astype(int) - 1, 0)
    size = peers * (delays.max() + 1)
    if size > MAX_PEERS_FOR_GAP:
        return None
    matrix = np.eye(size, k=-peers)  # each model becomes one round older
    receivers, senders = np.indices(delays.shape)
    matrix[receivers, delays * peers + senders] = 1 / peers
    return float(1 - np.sort(np.abs(np.linalg.eigvals(matrix)))[-2])


def count_by_distance(node: Node) -> list[int]:
    """Return the number of peers that are 0, 1, 2, ... hops from this one."""
    counts = []
    seen = set[int]()
    level = {node.id}
    while level:
        counts.append(len(level))
        seen |= level
        level = {other for peer in level for other in node.neighbors_of(peer)} - seen
    return counts


def relay(
    node: Node, receivers: list[int], received: Mapping[int, Message], total: Vector, count: int
) -> None:
    """Send each receiver the mean of the *count* models in *total* and those of the others.

    Halving the receivers lets them share partial sums.
    """
    if len(receivers) <= 1:
        node.send(receivers, model=total / count, models=count)
        return
    halves = receivers[: len(receivers) // 2], receivers[len(receivers) // 2 :]
    for half, others in (halves, halves[::-1]):
        messages = [received[peer] for peer in others if peer in received]
        extended = sum((message.model * message.models for message in messages), start=total)
        relay(node, half, received, extended, count + sum(message.models for message in messages))


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=8,
    mixes_all_neighbors=True,
    check_graph=check_tree,
    example_overlay='tree',
    spectral_gap=delayed_gap,
    without={
        'aggregation': 'relays sums of models, which a rule cannot separate',
        'compression': 'relays sums of models, which must arrive uncompressed',
        'redraw_every': 'relays each model along a fixed tree for several rounds',
        'timeout': 'would cut its tree at each neighbor that it stops waiting for',
    },
)
def relay_sgd(node: Node) -> Steps:
    """RelaySGD: relay models through a tree, so that each peer averages those of all peers.

    In each round, a peer takes its local steps. It sends each neighbor the sum of its model and
    of the previous messages of its other neighbors, as a mean and a count. Its new model is the
    mean of all n models, in which that of a peer k hops away is k - 1 rounds old. Until such a
    model can have arrived, the peer's initial model replaces it, as in the authors' code for
    quadratics. With exact gradients, every peer reaches the optimum even on non-IID data.

    The graph must be a tree. The delays shorten the effective step, so tune the learning rate
    separately. With `start: own`, they give the initial models of remote peers more weight.

    A crash loses the sums that the peer was relaying, and the means of those rounds leave them out.

    References
    ----------
    .. [1] Vogels et al., "RelaySum for Decentralized Deep Learning on Heterogeneous Data", NeurIPS
       2021, arXiv:2110.04175.

    Checked against
    ---------------
    authors' code
        `epfml/relaysgd` at e1e332b, also for the first rounds. It has an option to overlap, which
        the paper's CIFAR-10 experiments turn off.
    """
    by_distance = count_by_distance(node)
    received: dict[int, Message] = {}
    for number in node.rounds():
        start = node.model
        trained = yield node.train(start)
        node.apply(trained - start)
        if len(node.neighbors) > 1 and received:
            yield node.busy(2.0 * len(received) * len(start), 'add')
        relay(node, list(node.neighbors), received, node.model, 1)
        messages = yield from collect_models(node, node.in_neighbors)
        received = {message.source: message for message in messages}

        too_far = sum(by_distance[number + 1 :])
        own = (node.model + node.initial * too_far) / (1 + too_far) if too_far else node.model
        count = 1 + too_far + sum(message.models for message in messages)
        weights = [message.models / count for message in messages]
        node.model = yield node.mix(messages, own=own, weights=weights)
