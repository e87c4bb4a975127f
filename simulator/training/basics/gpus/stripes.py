"""The links between workers, whose messages are striped across the links of all their GPUs.

Each GPU sends its shard to the corresponding GPU of the other worker. This is simulated as one
message between the workers' first GPUs, so each link on that route stands for the links that all
shards use at that hop.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import Cluster, LinkSettings
from bosphorus.simulator.cluster.failures.outages import fail, mend
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.arrays import Floats, Integers


class ShardRoutes(NamedTuple):
    """The routes of the shards of one message. The simulated message takes the first.

    Attributes
    ----------
    source, target : int arrays, shape (shards,)
    links : int array, shape (shards, hops)
        Padded with -1.
    latency : float array, shape (shards,)
    """

    source: Integers
    target: Integers
    links: Integers
    latency: Floats


class Stripes(NamedTuple):
    """Pairs of a link that carries simulated messages and a link that carries some of their shards.

    Attributes
    ----------
    carrier, link : int arrays, shape (pairs,)
    gain : float array, shape (pairs,)
        Bytes of a message per byte that crosses *link*.
    routes : sequence of ShardRoutes
        The routes from which the pairs were derived.
    """

    carrier: Integers
    link: Integers
    gain: Floats
    routes: Sequence[ShardRoutes]

    def bandwidth(self, bandwidth: Floats, loss: Floats) -> NDArray[np.float64]:
        """Return bandwidths at which one message takes as long as its slowest shard would.

        A link that loses more than its carrier is slower by the additional retransmissions.
        """
        delivered = np.maximum(1 - loss, 1e-9)
        penalty = np.minimum(delivered[self.link] / delivered[self.carrier], 1.0)
        striped = np.full(len(bandwidth), np.inf)
        np.minimum.at(striped, self.carrier, self.gain * bandwidth[self.link] * penalty)
        return np.where(np.isfinite(striped), striped, bandwidth)

    def packet_loss(self, packet_loss: Floats) -> NDArray[np.float64]:
        """Return the highest packet loss among the links that each link stands for."""
        striped = np.array(packet_loss, float)
        np.maximum.at(striped, self.carrier, packet_loss[self.link])
        return striped


def find_stripes(
    network: Network, settings: LinkSettings, members: Integers, servers: Sequence[int]
) -> Stripes:
    """Route the shards between workers, and to the servers.

    *members* holds the GPU that sends each shard, with shape (workers, shards).
    """
    from bosphorus.simulator.cluster.networking.routes import RouteTable
    from bosphorus.simulator.training.basics.gpus.patterns import padded_routes

    workers, size = members.shape
    # Peers at these distances use every kind of route that a worker has.
    distances = [1 << power for power in range((workers - 1).bit_length())]
    pairs = [
        (members[worker], members[(worker + distance) % workers])
        for worker in range(workers)
        for distance in distances
    ]
    pairs += [(gpus, np.full(size, server)) for gpus in members for server in servers]
    table = RouteTable(network, settings.routing)
    rows = [np.empty((0, 3), np.int64)]
    routes = []
    for source, target in [*pairs, *(pair[::-1] for pair in pairs)] if size > 1 else ():
        links, latency = padded_routes(table, source, target)
        routes.append(ShardRoutes(source, target, links, latency))
        _, link, shards = np.unique(links.ravel(), return_inverse=True, return_counts=True)
        sharing = np.ones_like(link) if settings.sharing == 'none' else shards[link]
        first_route = links[0, links[0] >= 0]  # the hops of longer routes go to its last link
        carrier = np.broadcast_to(first_route.take(range(links.shape[1]), mode='clip'), links.shape)
        rows.append(np.column_stack([carrier.ravel(), links.ravel(), sharing])[links.ravel() >= 0])
    carrier, link, sharing = np.unique(np.vstack(rows), axis=0).T
    return Stripes(carrier, link, size / sharing, routes)


class StripedLinks:
    """Applies the faults of every shard's link to the link that carries the simulated message.

    *network* has the physical bandwidths.

    Attributes
    ----------
    factor : float array, shape (links,)
        The fraction of each physical link's bandwidth that faults currently leave.
    """

    def __init__(self, cluster: Cluster, network: Network, stripes: Stripes):
        self._cluster, self._network, self._stripes = cluster, network, stripes
        self.factor = np.ones(len(network.bandwidth))
        self._is_down = np.zeros(len(self.factor), np.bool_)
        self._loss = network.loss.copy()
        self._carriers: dict[int, set[int]] = {}
        for carrier, link in zip(stripes.carrier.tolist(), stripes.link.tolist(), strict=True):
            self._carriers.setdefault(link, set()).add(carrier)
        self._failed_for = cluster.permanence.followers  # the carriers that a failed link took down
        self._is_writing = self._is_stale = False
        cluster.fabric.on_link_change.append(self._link_changed)

    def _link_changed(self, link: int) -> None:
        cluster, state = self._cluster, self._cluster.fabric.links[link]
        was_down, self._is_down[link] = self._is_down[link], state['down']
        if self._is_writing:
            return
        if was_down != self._is_down[link]:
            self._follow_outage(link)
            return
        if self._loss[link] != state['loss']:
            self._loss[link] = state['loss']
        else:
            self.factor[link] = state['bandwidth'] / cluster.network.bandwidth[link]
        if link in self._carriers and not self._is_stale:  # one update for simultaneous changes
            self._is_stale = True
            cluster.clock.timeout(0).callbacks.append(self._update_bandwidths)

    def _follow_outage(self, link: int) -> None:
        self._is_writing = True
        if self._is_down[link]:
            self._failed_for[link] = sorted(self._carriers.get(link, set()) - {link})
            for carrier in self._failed_for[link]:
                fail(self._cluster, carrier)
        else:
            carriers = self._failed_for.pop(link, [])
            while carriers:
                mend(self._cluster, carrier := carriers.pop())
                if not self._is_down[carrier]:  # its own fault may have ended in the meantime
                    carriers += self._failed_for.pop(carrier, [])
        self._is_writing = False

    def _update_bandwidths(self, _: object) -> None:
        fabric, now = self._cluster.fabric, self._cluster.clock.now
        rates = self._stripes.bandwidth(self._network.bandwidth * self.factor, self._loss)
        carriers = np.unique(self._stripes.carrier)
        self._is_stale, self._is_writing = False, True
        for link in carriers[rates[carriers] != fabric.links['bandwidth'][carriers]].tolist():
            fabric.set_bandwidth(now, link, float(rates[link]))
        self._is_writing = False
