"""The static description of a run, used for scenario validation and closed-form predictions."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from bosphorus.simulator.cluster.cluster import Devices, LinkSettings
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.profiles import Profile, profile_of
from bosphorus.simulator.learning.profiles.scaled import scaled_profile
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.footprint.scale import ELEMENT, Scale

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.devices.profile import DeviceProfile
    from bosphorus.simulator.cluster.networking.routes import RouteTable
    from bosphorus.simulator.training.basics.gpus.deployment import Deployment
    from bosphorus.simulator.training.basics.gpus.grouping import NodeGrouping

__all__ = ['ELEMENT', 'RunInfo', 'nodes_with']


@dataclass(frozen=True)
class RunInfo:
    """A static description of a run, used to validate options and to predict costs.

    It is passed to the `check` and `predict` functions of components.
    """

    workers: int
    servers: int = 0
    parameters: int | None = None  # model size, if the run trains a model
    rounds: int | None = None  # `stop.rounds`, if set
    byzantine: int = 0  # Byzantine workers
    scale: Scale = field(default_factory=Scale)
    graph: nx.Graph[int] | None = None  # the topology
    network: Network | None = None  # its links
    devices: Devices | None = None  # the speed and memory of the hosts
    link_settings: LinkSettings = field(default_factory=LinkSettings)  # routing and link sharing
    seed: int = 0
    batch: int | None = None  # batch size per device, if it is the same for all workers
    byzantine_at: tuple[int, ...] = ()  # indices of the Byzantine workers, if known
    model: Model | None = None  # if the run trains a model
    inputs: tuple[int, ...] = ()  # the shape of one input sample
    moments: int = 0  # optimizer state values per parameter
    plans: dict[Any, Any] = field(default_factory=dict, compare=False)  # see `Collective.of`
    optimizer: Choice | None = None  # the scenario's `learning.optimizer`
    partition: Choice | None = None  # the scenario's `learning.partition`
    deployment: Deployment | None = None  # with `parallelism`: the GPUs of each worker
    node_grouping: NodeGrouping | None = None  # the same with `cluster.worker_per_node`
    adversary_at: tuple[int, ...] = ()  # `byzantine_at`, and the workers with `attack: none`
    passes_per_step: int = 1  # batches whose gradients are accumulated in one step
    gpu: DeviceProfile | None = None  # the preset from which the speed of `devices` is predicted

    @property
    def physical_network(self) -> Network | None:
        """The links as they are built, whereas `network` pools those of a worker's GPUs."""
        grouping = self.deployment or self.node_grouping
        return grouping.network if grouping else self.network

    @cached_property
    def hosts(self) -> list[int]:
        """The device ids of the workers."""
        return list(range(self.workers)) if self.graph is None else nodes_with(self.graph, 'worker')

    @cached_property
    def latency(self) -> float:
        """The latency of the longest route between two workers, in seconds (alpha).

        The search starts from the worker that is farthest from the first one. This is exact in a
        tree, such as a star, and a lower bound in other graphs.
        """
        if self.network is None or self.workers < 2:
            return 0.0
        start = self.hosts[0]
        for _ in range(2):
            others = np.array([host for host in self.hosts if host != start])
            latencies, _ = self.travel(np.full_like(others, start), others, np.ones(len(others)))
            start = others[latencies.argmax()]
        return float(latencies.max())

    @cached_property
    def routes(self) -> RouteTable:
        """The routes between devices, computed on demand."""
        from bosphorus.simulator.cluster.networking.routes import RouteTable

        assert self.network is not None  # noqa: S101  # callers have a cluster
        return RouteTable(self.network, self.link_settings.routing)

    def travel(self, source: Integers, target: Integers, bytes_: Floats) -> tuple[Floats, Floats]:
        """Return the per-message latency and transmission time for concurrent messages.

        A message's transmission time is that of all traffic on the busiest link of its route.
        """
        table, rates = self.routes, self.routes.network.bandwidth
        routes = table.between(np.arange(self.routes.network.nodes), source, target)
        hops, latency = (table.routes[name][routes] for name in ('hops', 'latency'))
        links = table.links_between(source, target)
        carried: np.ndarray[Any, Any] = np.repeat(bytes_, hops)
        if self.link_settings.sharing != 'none':
            carried = np.bincount(links, carried, len(rates))[links]
        return latency, table.slowest_hops(carried / rates[links], hops)

    def lone_transfer_seconds(self, source: Integers, target: Integers, size: float) -> Floats:
        """Return the time of each transfer of *size* bytes if it has its route to itself."""
        table = self.routes
        routes = table.between(np.arange(table.network.nodes), source, target)
        hops, latency = (table.routes[name][routes] for name in ('hops', 'latency'))
        rates = table.network.bandwidth[table.links_between(source, target)]
        return np.asarray(latency + table.slowest_hops(size / rates, hops))

    @cached_property
    def bandwidth(self) -> float:
        """The bandwidth of the slowest link, in bytes per second (1 / beta)."""
        return np.inf if self.network is None else float(self.network.bandwidth.min(initial=np.inf))

    @cached_property
    def reduce(self) -> float:
        """The reduction throughput of the slowest worker, in bytes per second (1 / gamma)."""
        return np.inf if self.devices is None else float(self.devices.reduce[self.hosts].min())

    @cached_property
    def profile(self) -> Profile:
        """The cost profile of the model whose compute, traffic and memory are simulated.

        This is the model in `simulate_as` if that is set, and otherwise the trained model.
        """
        if self.scale.large is not None or self.model is None:
            return self.scale.large or Profile(())
        return profile_of(self.model, self.inputs)

    @cached_property
    def layered_profile(self) -> Profile:
        """The per-layer cost profile that is used to split the model across devices.

        If the simulated model has no layers, the layers of the trained model are scaled to its
        size.
        """
        if self.profile.layers or self.model is None:
            return self.profile
        return scaled_profile(profile_of(self.model, self.inputs), self.profile)

    @classmethod
    def of(cls, graph: nx.Graph[int], network: Network, devices: Devices, **known: Any) -> RunInfo:
        """Create a `RunInfo` from a cluster's topology, network and devices.

        Keyword arguments set the remaining fields.
        """
        workers, servers = (len(nodes_with(graph, role)) for role in ('worker', 'server'))
        return cls(workers, servers, graph=graph, network=network, devices=devices, **known)


def nodes_with(graph: nx.Graph[int], role: str) -> list[int]:
    """Return the sorted nodes of *graph* that have the given *role*."""
    return sorted(node for node, data in graph.nodes(data=True) if data.get('role') == role)
