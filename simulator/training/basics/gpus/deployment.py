"""Group a cluster's GPUs into workers according to a parallel plan."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import Devices, LinkSettings
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.grouping import Grouping
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.stripes import Stripes

if TYPE_CHECKING:
    from bosphorus.simulator.training.basics.gpus.layout import Layout
    from bosphorus.simulator.training.basics.gpus.patterns import GpuNetwork
    from bosphorus.simulator.training.basics.gpus.step import StepResult


Floats = NDArray[np.float64]

PERFECT = 1e6  # factor by which links improve, so that they take no time


def consecutive_groups(gpus: int, size: int) -> list[range]:
    """Split the GPUs 0..gpus-1 into groups of *size*."""
    return [range(first, min(first + size, gpus)) for first in range(0, gpus, size)]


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
    _nominal_steps: dict[int, StepResult] = field(default_factory=dict, init=False)
    _free_link_steps: dict[bytes, StepResult] = field(default_factory=dict, init=False)

    def worker_gpus(self, worker: int) -> range:
        """Return the GPUs of a worker."""
        return range(worker * self.plan.gpus, (worker + 1) * self.plan.gpus)

    @cached_property
    def slowdown(self) -> Floats:
        """Each host's slowdown factor relative to the speed in the device profile."""
        return self.profile.sustained_flops / self.devices.speed

    @cached_property
    def grouping(self) -> Grouping:
        """The view in which each worker's GPUs are one device."""
        gpus = consecutive_groups(self.workers * self.plan.gpus, self.plan.gpus)
        return Grouping(gpus, self.network, self.devices, self.settings, self.servers)

    @property
    def stripes(self) -> Stripes:
        """The links that the shards of a message between workers use."""
        return self.grouping.stripes

    def layout(self, worker: int) -> Layout:
        """Return a worker's communication groups on the fault-free network."""
        if worker not in self._layouts:
            self._layouts[worker] = self._layout(self._gpus, worker)
        return self._layouts[worker]

    def nominal_step(self, worker: int) -> StepResult:
        """Return a worker's step without stragglers or faults, which is simulated once."""
        if worker not in self._nominal_steps:
            self._nominal_steps[worker] = self.simulate(worker)
        return self._nominal_steps[worker]

    def free_link_step(self, worker: int, slowdown: Floats) -> StepResult:
        """Return a worker's step on links that take no time. Equally fast workers share it."""
        speeds = (self.slowdown * slowdown)[self.worker_gpus(worker)].tobytes()
        if speeds not in self._free_link_steps:
            real = self.network
            free = replace(real, bandwidth=PERFECT * real.bandwidth, latency=real.latency / PERFECT)
            self._free_link_steps[speeds] = self.simulate(worker, slowdown, free)
        return self._free_link_steps[speeds]

    def simulate(
        self,
        worker: int,
        slowdown: Floats | None = None,
        network: Network | None = None,
        *,
        delay: Floats | None = None,
    ) -> StepResult:
        """Simulate one training step of a worker.

        *slowdown* is an additional factor on the compute time of each host. *network* replaces the
        fault-free network. *delay* is the time after which each host starts the step.
        """
        from bosphorus.simulator.training.basics.gpus.step import simulate_layout

        if network is None:
            layout = self.layout(worker)
        else:
            layout = self._layout(self._achieved(network), worker)
        factors = self.slowdown if slowdown is None else self.slowdown * slowdown
        return simulate_layout(
            self.model, self.plan, self.profile, layout, slowdown=factors, delay=delay
        )

    @cached_property
    def _gpus(self) -> GpuNetwork:
        return self._achieved(self.network)

    def _layout(self, gpus: GpuNetwork, worker: int) -> Layout:
        from bosphorus.simulator.training.basics.gpus.layout import Layout

        return Layout(gpus, self.plan, self.worker_gpus(worker).start, self.model.top_k)

    def _achieved(self, network: Network) -> GpuNetwork:
        from bosphorus.simulator.training.basics.gpus.patterns import GpuNetwork

        return GpuNetwork(network, self.profile, self.settings, streams=self.plan.pipeline)
