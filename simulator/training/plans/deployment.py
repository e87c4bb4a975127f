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
from simulator.cluster.device_profile import DeviceProfile
from simulator.cluster.network import Network
from simulator.learning.profiles.architecture import Architecture
from simulator.training.plans.plan import ParallelPlan

if TYPE_CHECKING:
    from simulator.training.plans.layout import Layout
    from simulator.training.plans.patterns import GpuNetwork
    from simulator.training.plans.step import StepResult

__all__ = ['Deployment', 'Floats']

Floats = NDArray[np.float64]

ROUTED_SHARDS = 128  # per pair of workers; the other shards are assumed to take similar routes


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
    _layouts: dict[int, Layout] = field(default_factory=dict, init=False)

    def worker_gpus(self, worker: int) -> range:
        """Return the GPUs of a worker."""
        return range(worker * self.plan.gpus, (worker + 1) * self.plan.gpus)

    @cached_property
    def slowdown(self) -> Floats:
        """Each host's slowdown factor relative to the speed in the device profile."""
        return self.profile.sustained_flops / self.devices.speed

    def layout(self, worker: int) -> Layout:
        """Return a worker's communication groups on the fault-free network."""
        from simulator.training.plans.layout import Layout

        if worker not in self._layouts:
            self._layouts[worker] = Layout(self._gpus, self.plan, self.worker_gpus(worker).start)
        return self._layouts[worker]

    def simulate(
        self, worker: int, slowdown: Floats | None = None, network: Network | None = None
    ) -> StepResult:
        """Simulate one training step of a worker.

        *slowdown* is an additional factor on the compute time of each host. *network* replaces the
        fault-free network.
        """
        from simulator.training.plans.layout import Layout
        from simulator.training.plans.step import simulate_layout

        if network is None:
            layout = self.layout(worker)
        else:
            layout = Layout(self._achieved(network), self.plan, self.worker_gpus(worker).start)
        factors = self.slowdown if slowdown is None else self.slowdown * slowdown
        return simulate_layout(self.model, self.plan, self.profile, layout, slowdown=factors)

    def grouped(self, graph: nx.Graph[int]) -> tuple[nx.Graph[int], Network, Devices]:
        """Return the cluster description with each worker's GPUs merged into one device."""
        size, gpus = self.plan.gpus, self.workers * self.plan.gpus
        graph = graph.copy()
        for gpu in range(gpus):
            if gpu % size:
                graph.nodes[gpu]['role'] = 'gpu'

        def pooled(rates: Floats) -> Floats:
            rates = rates.copy()
            rates[:gpus:size] = size * rates[:gpus].reshape(-1, size).min(axis=1)
            return rates

        speed, reduce = pooled(self.devices.speed), pooled(self.devices.reduce)
        network = replace(self.network, bandwidth=self._striped_bandwidth())
        return graph, network, replace(self.devices, speed=speed, reduce=reduce)

    @cached_property
    def _gpus(self) -> GpuNetwork:
        return self._achieved(self.network)

    def _achieved(self, network: Network) -> GpuNetwork:
        from simulator.training.plans.patterns import GpuNetwork

        return GpuNetwork(network, self.profile, self.settings, streams=self.plan.pipeline)

    def _striped_bandwidth(self) -> Floats:
        """Return the effective link bandwidths for transfers striped across a worker's GPUs.

        With these bandwidths, a single message takes as long as all its shards would. Each GPU
        sends its shard to the corresponding GPU of the other worker. Each hop on the route between
        the workers' first GPUs gets the rate of the slowest shard at that hop, multiplied by the
        number of shards.
        """
        from simulator.cluster.routes import RouteTable
        from simulator.training.plans.patterns import padded_routes

        size, bandwidth = self.plan.gpus, self.network.bandwidth
        routed = min(size, ROUTED_SHARDS)
        members = [np.array(self.worker_gpus(worker)[:routed]) for worker in range(self.workers)]
        # Peers at these distances use every kind of route that a worker has.
        distances = [1 << power for power in range((self.workers - 1).bit_length())]
        pairs = [
            (members[worker], members[(worker + distance) % self.workers])
            for worker in range(self.workers)
            for distance in distances
        ]
        pairs += [(gpus, np.full(routed, server)) for gpus in members for server in self.servers]
        table = RouteTable(self.network, self.settings.routing)
        striped = np.full(len(bandwidth), np.inf)
        for source, target in [*pairs, *(pair[::-1] for pair in pairs)] if size > 1 else ():
            links, _ = padded_routes(table, source, target)
            _, link, shards = np.unique(links.ravel(), return_inverse=True, return_counts=True)
            shards[shards == routed] = size  # a link on all sampled routes is on all routes
            sharing = 1 if self.settings.sharing == 'none' else shards[link].reshape(links.shape)
            rates = np.where(links >= 0, size * bandwidth[links] / sharing, np.inf).min(axis=0)
            used = links[0] >= 0
            np.minimum.at(striped, links[0, used], rates[used])
        return np.where(np.isfinite(striped), striped, bandwidth)
