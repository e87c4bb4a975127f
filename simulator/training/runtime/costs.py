"""The cost model that determines how much simulated time each computation takes.

All compute time in the runtime is charged through `ComputeCosts`. To make a worker something other
than a single device, such as a group of GPUs, subclass it and pass the subclass to `Runtime`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np

from simulator.training.experiment import Experiment
from simulator.training.runtime.state import NodeState
from simulator.training.runtime.work import Work, finished_work

__all__ = ['ComputeCosts']

PASSES_PER_GRADIENT = 3.0  # a gradient costs three forward passes
FORWARD_FRACTION = 1 / 3


class ComputeCosts:
    """Simulates the compute time of a node's operations on its device.

    The duration is the FLOP count divided by the device's speed, plus any straggler delay.
    """

    def __init__(self, experiment: Experiment):
        self._experiment = experiment
        self._cluster = experiment.cluster
        self._slowest: dict[int, float] = {}

    def run_steps(self, node: NodeState, work: Work, steps: int, samples: int | None) -> None:
        """Simulate *steps* forward and backward passes, and complete *work* after the last one.

        *samples* is the total number of samples in these steps. If it is None, each step uses the
        worker's configured batch size.
        """
        if samples is None:
            flops = self._experiment.gradient_flops[node.number]
        else:
            flops = PASSES_PER_GRADIENT * self._forward_flops(samples) / steps
        seconds = self._cluster.seconds(node.device, flops, steps)
        self._cluster.work(node.device, seconds, 'gradient', 'compute', node.round, work)

    def run_step_in_stages(self, node: NodeState, fractions: Sequence[float]) -> Iterator[Work]:
        """Split one training step into stages, and yield a `Work` for each stage.

        A stage starts when it is requested from the iterator. *fractions* divide the backward pass,
        and the first stage includes the forward pass.
        """
        seconds = self._cluster.seconds(node.device, self._experiment.gradient_flops[node.number])
        for stage, fraction in enumerate(fractions):
            forward = FORWARD_FRACTION if stage == 0 else 0.0
            duration = ((1 - FORWARD_FRACTION) * fraction + forward) * seconds
            work = Work('contribution')
            self._cluster.work(node.device, duration, 'gradient', 'compute', node.round, work)
            yield work

    def slowest_steps(self, steps: int) -> float:
        """Return the time in seconds that the slowest worker takes to run *steps* local steps.

        Straggler delays are not included.
        """
        if steps not in self._slowest:
            speeds = self._cluster.devices.speed[self._experiment.workers]
            seconds = steps * np.array(self._experiment.gradient_flops) / speeds
            self._slowest[steps] = float(seconds.max())
        return self._slowest[steps]

    def forward_passes(self, node: NodeState, samples: int, name: str, result: Any) -> Work:
        """Simulate forward passes over the given number of *samples* on the node's device."""
        flops = self._forward_flops(samples) / self._experiment.scale.parameters
        return self.vector_operations(node, flops, name, 'compute', result)

    def vector_operations(
        self, node: NodeState, flops: float, name: str, activity: str, result: Any = None
    ) -> Work:
        """Start a vector computation on the node's device, and return a `Work` handle.

        *flops* is scaled to the size of the simulated model.
        """
        if not flops and activity == 'compute':
            return finished_work(name, result)
        work = Work(name, result)
        cluster = self._cluster
        seconds = flops * self._experiment.scale.parameters / cluster.speeds[node.device]
        cluster.work(node.device, seconds, name, activity, node.round, work)
        return work

    def _forward_flops(self, samples: int) -> float:
        experiment = self._experiment
        return samples * experiment.learning.model.forward_flops * experiment.scale.flops
