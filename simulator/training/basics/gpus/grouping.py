"""Present several GPUs as one worker.

Training algorithms see each worker as a single device, its first GPU, the *leader*. The leader gets
the compute speed of the whole group, and its links get the combined bandwidth of the links that
the group's shards use.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import lcm

import networkx as nx
import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import Cluster, Devices, LinkSettings
from bosphorus.simulator.cluster.failures.outages import Outage, links_of_device
from bosphorus.simulator.cluster.health.permanence import Crash
from bosphorus.simulator.cluster.networking.network import Network, find_machines
from bosphorus.simulator.cluster.networking.tcp import TcpModel
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.basics.gpus.stripes import Stripes, find_stripes

POOLED_RATES = ('speed', 'vector_speed', 'memory_bandwidth', 'reduce')  # fields of `Devices`


def gpus_by_node(graph: nx.Graph[int]) -> list[list[int]]:
    """Return the GPUs of each GPU node of a topology. Other topologies have no such nodes.

    Examples
    --------
    >>> from bosphorus.topologies.boxes import gpu_nodes
    >>> gpus_by_node(gpu_nodes(workers=3, servers=1, gpus_per_node=2))
    [[0, 1], [2]]
    """
    machines = (
        [host for host in hosts if graph.nodes[host].get('role') in ('worker', 'gpu')]
        for hosts in find_machines(graph.edges.data()).values()
    )
    return sorted(gpus for gpus in machines if gpus)


def with_leaders_as_workers(graph: nx.Graph[int], groups: Sequence[Sequence[int]]) -> nx.Graph[int]:
    """Return a copy of a topology in which only the first GPU of each group is a worker."""
    graph = graph.copy()
    for gpus in groups:
        for gpu in gpus[1:]:
            graph.nodes[gpu]['role'] = 'gpu'
    return graph


def crash_together(cluster: Cluster, gpus: Sequence[int]) -> None:
    """Keep the leader of *gpus* crashed for as long as one of the others is."""
    leader, *others = gpus
    outage = Outage(cluster, leader, crashes=True)
    if not cluster.crashable.isdisjoint(gpus):
        cluster.crashable.add(leader)
    links = links_of_device(cluster, leader)
    cluster.permanence.followers.update({Crash(gpu): links for gpu in others})
    cluster.on_crash.append(lambda device: outage.begin() if device in others else None)
    cluster.on_return.append(lambda device: outage.end_now() if device in others else None)


@dataclass(frozen=True, eq=False)
class Grouping:
    """The GPUs of each worker.

    Attributes
    ----------
    gpus : sequence of sequence of int
        The GPUs of each worker, starting with its leader.
    network, devices
        The physical links and hosts, with one device per GPU.
    """

    gpus: Sequence[Sequence[int]]
    network: Network
    devices: Devices
    settings: LinkSettings
    servers: tuple[int, ...] = ()

    @cached_property
    def stripes(self) -> Stripes:
        """The links that the shards of a message between workers use."""
        return find_stripes(self.network, self.settings, self._senders, self.servers)

    @cached_property
    def tcp(self) -> TcpModel | None:
        """The TCP settings of messages between workers, which wait for their slowest shard."""
        if (tcp := self.network.tcp) is None:
            return None
        tcp = replace(tcp, packet_loss=self.stripes.packet_loss(tcp.packet_loss))
        return tcp.sharded_over(self._senders)

    def apply(self, graph: nx.Graph[int]) -> tuple[nx.Graph[int], Network, Devices]:
        """Return the cluster description with each worker's GPUs merged into one device."""
        bandwidth = self.stripes.bandwidth(self.network.bandwidth, self.network.loss)
        network = replace(self.network, bandwidth=bandwidth, tcp=self.tcp)
        return with_leaders_as_workers(graph, self.gpus), network, self._pooled_devices()

    @cached_property
    def _senders(self) -> NDArray[np.int64]:
        """The GPU that sends each shard, shape (workers, shards). Smaller groups repeat theirs."""
        shards = lcm(*map(len, self.gpus))
        return np.array([np.resize(gpus, shards) for gpus in self.gpus])

    def _pooled_devices(self) -> Devices:
        rates = {name: getattr(self.devices, name) for name in POOLED_RATES}
        pooled = {name: self._pooled(rate) for name, rate in rates.items() if rate is not None}
        return replace(self.devices, **pooled)  # type: ignore[arg-type]

    def _pooled(self, rates: Floats) -> Floats:
        """Give each leader the rate of its group, whose GPUs take equal parts of the work."""
        pooled = rates.copy()
        sizes = np.array([len(gpus) for gpus in self.gpus])
        pooled[self._senders[:, 0]] = sizes * rates[self._senders].min(axis=1)
        return pooled


class NodeGrouping(Grouping):
    """The grouping of `cluster.worker_per_node`, in which each GPU node is one worker.

    The links within a node keep their own bandwidth, because the node's sums are simulated on them.
    """

    @cached_property
    def stripes(self) -> Stripes:
        """The links outside the nodes that the shards of a message between workers use."""
        carrier, link, gain, routes = super().stripes
        is_outside = ~np.isin(carrier // 2, self.network.machine_links // 2)
        return Stripes(carrier[is_outside], link[is_outside], gain[is_outside], routes)

    def _pooled_devices(self) -> Devices:
        memory = self.devices.memory.copy()  # every GPU holds a replica
        memory[self._senders[:, 0]] = memory[self._senders].min(axis=1)
        return replace(super()._pooled_devices(), memory=memory)
