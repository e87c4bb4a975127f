"""Group a cluster's GPUs into workers according to a parallel plan.

Training algorithms see each worker as a single device, the worker's first GPU. That device gets the
compute speed of the whole group, and its links get the combined bandwidth of the links that the
group's shards use.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING

import networkx as nx
import numpy as np
from numpy.typing import NDArray

from simulator.cluster.cluster import Devices, LinkSettings
from simulator.cluster.devices.profile import DeviceProfile
from simulator.cluster.networking.network import Network
from simulator.cluster.networking.tcp import TcpModel
from simulator.learning.profiles.architecture import Architecture
from simulator.training.plans.plan import ParallelPlan
from simulator.training.plans.stripes import Stripes, find_stripes
from simulator.training.run_info import nodes_with

if TYPE_CHECKING:
    from simulator.training.plans.layout import Layout
    from simulator.training.plans.patterns import GpuNetwork
    from simulator.training.plans.step import StepResult


Floats = NDArray[np.float64]


def grouped_graph(graph: nx.Graph[int], size: int) -> nx.Graph[int]:
    """Return a copy of a topology in which only the first of every *size* GPUs is a worker."""
    graph = graph.copy()
    for number, gpu in enumerate(nodes_with(graph, 'worker')):
        if number % size:
            graph.nodes[gpu]['role'] = 'gpu'
    return graph


@dataclass(frozen=True, eq=False)
class Deployment:
    """The assignment of GPUs to workers in a run with `parallelism`.

    Worker k has ``plan.gpus`` consecutive GPUs, starting at ``k * plan.gpus``.

    Attributes
    ----------
    network, devices
        The physical links and hosts, with one device per GPU.
    servers : tuple of int
    timing_only : bool
        Whether the run simulates timing only, without training a user model.
    steady : bool
        Whether every step of a GPU has the same slowdown.
    faulty : bool
        Whether faults other than crashes may change the step time during the run.
    checks_memory : bool
        Whether a plan must fit in memory.
    """

    model: Architecture
    plan: ParallelPlan
    profile: DeviceProfile
    network: Network
    devices: Devices
    settings: LinkSettings
    workers: int
    servers: tuple[int, ...] = ()
    timing_only: bool = False
    steady: bool = True
    faulty: bool = False
    checks_memory: bool = True
    _layouts: dict[int, Layout] = field(default_factory=dict, init=False)

    def worker_gpus(self, worker: int) -> range:
        """Return the GPUs of a worker."""
        return range(worker * self.plan.gpus, (worker + 1) * self.plan.gpus)

    @cached_property
    def slowdown(self) -> Floats:
        """Each host's slowdown factor relative to the speed in the device profile."""
        return self.profile.sustained_flops / self.devices.speed

    @cached_property
    def stripes(self) -> Stripes:
        """The links that the shards of a message between workers use."""
        return find_stripes(self.network, self.settings, self.workers, self.plan.gpus, self.servers)

    def layout(self, worker: int) -> Layout:
        """Return a worker's communication groups on the fault-free network."""
        if worker not in self._layouts:
            self._layouts[worker] = self._layout(self._gpus, worker)
        return self._layouts[worker]

    def simulate(
        self, worker: int, slowdown: Floats | None = None, network: Network | None = None
    ) -> StepResult:
        """Simulate one training step of a worker.

        *slowdown* is an additional factor on the compute time of each host. *network* replaces the
        fault-free network.
        """
        from simulator.training.plans.step import simulate_layout

        if network is None:
            layout = self.layout(worker)
        else:
            layout = self._layout(self._achieved(network), worker)
        factors = self.slowdown if slowdown is None else self.slowdown * slowdown
        return simulate_layout(self.model, self.plan, self.profile, layout, slowdown=factors)

    def grouped(self, graph: nx.Graph[int]) -> tuple[nx.Graph[int], Network, Devices]:
        """Return the cluster description with each worker's GPUs merged into one device."""
        size, gpus = self.plan.gpus, self.workers * self.plan.gpus

        def pooled(rates: Floats) -> Floats:
            rates = rates.copy()
            rates[:gpus:size] = size * rates[:gpus].reshape(-1, size).min(axis=1)
            return rates

        speed, reduce = pooled(self.devices.speed), pooled(self.devices.reduce)
        memory_bandwidth = self.devices.memory_bandwidth
        if memory_bandwidth is not None:
            memory_bandwidth = pooled(memory_bandwidth)
        bandwidth = self.stripes.bandwidth(self.network.bandwidth, self.network.loss)
        network = replace(self.network, bandwidth=bandwidth, tcp=self.grouped_tcp)
        return (
            grouped_graph(graph, size),
            network,
            replace(self.devices, speed=speed, reduce=reduce, memory_bandwidth=memory_bandwidth),
        )

    @cached_property
    def grouped_tcp(self) -> TcpModel | None:
        """The TCP settings of messages between workers, which wait for their slowest shard."""
        if (tcp := self.network.tcp) is None:
            return None
        tcp = replace(tcp, packet_loss=self.stripes.packet_loss(tcp.packet_loss))
        return tcp.sharded(self.workers, self.plan.gpus)

    @cached_property
    def _gpus(self) -> GpuNetwork:
        return self._achieved(self.network)

    def _layout(self, gpus: GpuNetwork, worker: int) -> Layout:
        from simulator.training.plans.layout import Layout

        return Layout(gpus, self.plan, self.worker_gpus(worker).start, self.model.top_k)

    def _achieved(self, network: Network) -> GpuNetwork:
        from simulator.training.plans.patterns import GpuNetwork

        return GpuNetwork(network, self.profile, self.settings, streams=self.plan.pipeline)
