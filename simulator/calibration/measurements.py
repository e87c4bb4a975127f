"""Data classes for calibration inputs: training runs and collective benchmarks."""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from bosphorus.simulator.cluster.devices.presets import GPUS
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

OPERATIONS = ('all_reduce', 'all_gather', 'reduce_scatter')
"""The collectives that are modeled."""


@dataclass(frozen=True)
class TrainingRow:
    """The configuration and measurements of one training run.

    Attributes
    ----------
    device : str
        Name of a GPU preset.
    gpus_per_node : int
        Number of GPUs that NVLink joins.
    network_bandwidth, intra_node_bandwidth : float
        Nominal bytes per second of one GPU.
    step_seconds, memory_bytes, fits : optional
        The measurements. *memory_bytes* is the highest peak memory of any GPU.
    stack : str
        The software stack; empty if unknown.
    """

    model: Architecture
    plan: ParallelPlan
    device: str
    gpus_per_node: int
    network_bandwidth: float
    intra_node_bandwidth: float
    step_seconds: float | None = None
    memory_bytes: float | None = None
    fits: bool | None = None
    stack: str = ''

    def profile(self, constants: DeviceProfile) -> DeviceProfile:
        """Combine the specs of this run's GPU with the calibrated profile *constants*."""
        if self.device == constants.name:
            return constants
        gpu = GPUS[self.device]
        return replace(
            constants,
            peak_flops=gpu.peak_flops,
            memory=gpu.memory,
            memory_bandwidth=gpu.memory_bandwidth,
            fp8_speed=constants.fp8_speed if np.all(constants.fp8_speed) else gpu.fp8_speed,
            fp4_speed=constants.fp4_speed if np.all(constants.fp4_speed) else gpu.fp4_speed,
        )


@dataclass(frozen=True)
class CollectiveRow:
    """The configuration and measured time of one collective call.

    Attributes
    ----------
    size : float
        Bytes of the whole vector, as nccl-tests prints them.
    system, device : str
        The cluster's label, and the GPU's name in the log; empty if unknown.
    """

    operation: str
    gpus: int
    gpus_per_node: int
    size: float
    seconds: float | None = None
    system: str = ''
    device: str = ''

    @property
    def network_rate(self) -> float:
        """A lower bound on each GPU's inter-node bandwidth, in bytes per second."""
        return self._rate * (1 - self.gpus_per_node / self.gpus) / self.gpus_per_node

    @property
    def simulated_network_rate(self) -> float:
        """The inter-node bandwidth per GPU that a ring or a tree needs to be this fast."""
        nodes = self.gpus / self.gpus_per_node
        if nodes <= 1 or (nodes <= 2 and self.operation == 'all_reduce'):
            return self.network_rate
        return self.bus_bandwidth / self.gpus_per_node

    @property
    def bus_bandwidth(self) -> float:
        """The bytes per second that each GPU sends in a ring."""
        return self._rate * (1 - 1 / self.gpus)

    @property
    def _rate(self) -> float:
        phases = 1 + (self.operation == 'all_reduce')
        return phases * self.size / (self.seconds or np.inf)
