"""The cost model that determines how much simulated time each computation takes.

All compute time in the runtime is charged through `ComputeCosts`. To make a worker something other
than a single device, such as a group of GPUs, subclass it and pass the subclass to `Runtime`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.devices.stragglers import expected_seconds, split_step
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.models.gradient_cost import (
    PASSES_PER_GRADIENT,
    FixedFlops,
    passes_to_train,
)
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.results.traces import SKIPPED_ROUNDS
from bosphorus.simulator.training.basics.run_info import ELEMENT
from bosphorus.simulator.training.basics.work import Work, finished_work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.costs.loading import build_loaders
from bosphorus.simulator.training.runtime.costs.side_stream import SideStream

FORWARD_FRACTION = 1 / PASSES_PER_GRADIENT


def gradient_passes(experiment: Experiment) -> float:
    """Return the cost of a gradient in forward passes.

    It is below 3 for a model with frozen parameters.
    """
    model, large = experiment.learning.model, experiment.scale.large
    if large is not None:
        return large.gradient_passes
    return model.gradient_passes if is_torch_model(model) else PASSES_PER_GRADIENT


def fixed_flops(experiment: Experiment, device: int) -> FixedFlops:
    """Return the FLOPs that a pass and a whole step on *device* cost besides those per sample.

    The FLOPs of a simulated model replace them, and a measured step includes them.
    """
    learning, large = experiment.learning, experiment.scale.large
    measured = experiment.cluster.devices.measured
    is_included = (large is not None and large.flops) or (measured is not None and measured[device])
    if is_included or not is_torch_model(learning.model):
        return FixedFlops()
    forward, gradient = learning.model.fixed_flops
    return FixedFlops(forward, gradient * learning.passes_per_step)


def charge_skipped(cluster: Cluster, device: int, step: int, busy: float, seconds: float) -> None:
    """Occupy *device* for the *seconds* of skipped rounds, in which it works for *busy* seconds."""
    devices = cluster.fabric.devices
    for activity, part in (('compute', busy), ('wait', seconds - busy)):
        work = part * float(devices['rate'][device])  # a fault may slow it down
        cluster.work(device, work, SKIPPED_ROUNDS, activity, step)
    devices['busy'][device] -= seconds  # the totals of those rounds have the real work


class ComputeCosts:
    """Simulates the compute time of a node's operations on its device.

    The duration is the FLOP count divided by the device's speed, plus any straggler delay.

    Attributes
    ----------
    staged_costs : dict of int to float
        The cost of each node's next step in stages, relative to a standard step. The default is 1.
    """

    def __init__(self, experiment: Experiment):
        self._experiment = experiment
        self._cluster = experiment.cluster
        self._passes = gradient_passes(experiment)
        fraction = self._passes / PASSES_PER_GRADIENT
        self._gradient_flops = [flops * fraction for flops in experiment.gradient_flops]
        model = experiment.learning.model
        self._has_fixed_flops = is_torch_model(model) and bool(model.fixed_flops.forward)
        devices = self._cluster.devices
        speeds = devices.speed if devices.vector_speed is None else devices.vector_speed
        self._vector_speeds = np.asarray(speeds, float).data
        bandwidths = devices.memory_bandwidth
        if bandwidths is None:
            bandwidths = np.full(len(devices.speed), np.inf)
        self.memory_bandwidths: list[float] = bandwidths.tolist()
        self.staged_costs: dict[int, float] = {}
        self._slowest: dict[int, float] = {}
        self._loaders = build_loaders(experiment)
        self._side_streams: dict[int, SideStream] = {}
        self._last_computation: dict[int, Work] = {}  # by device, until it ends
        self._cluster.on_crash.append(self._discard)

    def run_steps(self, node: NodeState, work: Work, steps: int, samples: int | None) -> None:
        """Simulate *steps* forward and backward passes, and complete *work* after the last one.

        *samples* is the total number of samples in these steps. If it is None, each step uses the
        worker's configured batch size.
        """
        if samples is None:
            flops = self._gradient_flops[node.number]
        else:
            flops = self._passes * self._forward_flops(samples) / steps
        self._charge_steps(node, work, flops + self._fixed_flops(node.device), steps, samples)

    def run_steps_of_layers(
        self, node: NodeState, work: Work, steps: int, samples: int, layers: Collection[str]
    ) -> None:
        """Like `run_steps`, for steps that train only the named *layers*.

        A simulated large model has other layers, so it is charged for whole gradients.
        """
        experiment = self._experiment
        if experiment.scale.large is not None:
            if passes_to_train(experiment.learning.model.layers, layers) < PASSES_PER_GRADIENT:
                warn(
                    'The algorithm trains only some layers, but the model of '
                    '`learning.simulate_as` is charged for whole gradients, so compute times are '
                    'too long. Remove `simulate_as` to count only the trained layers.',
                    kind='approximate_costs',
                )
            self.run_steps(node, work, steps, samples)
            return
        self.run_scaled_steps(node, work, steps, samples, layers, 1.0)

    def run_scaled_steps(
        self,
        node: NodeState,
        work: Work,
        steps: int,
        samples: int,
        layers: Collection[str] | None,
        factor: float,
    ) -> None:
        """Simulate steps that cost *factor* times as much as standard ones for these *layers*."""
        experiment, passes = self._experiment, self._passes
        if layers is not None and experiment.scale.large is None:
            passes = min(passes, passes_to_train(experiment.learning.model.layers, layers))
        flops = factor * passes * self._forward_flops(samples) / steps
        flops += factor * passes / self._passes * self._fixed_flops(node.device)
        self._charge_steps(node, work, flops, steps, samples, layers)

    def run_function(self, node: NodeState, flops: float, name: str, result: Any) -> Work:
        """Start a computation of *flops* FLOPs that stragglers delay like a step."""
        seconds = self._cluster.seconds(node.device, flops) if flops else 0.0
        return self._run_cancelable(node, seconds, name, result)

    def _run_cancelable(self, node: NodeState, seconds: float, name: str, result: Any) -> Work:
        work = self.occupy(node, seconds, name, 'compute', result)
        work.on_cancel = partial(self.stop, node)
        return work

    def check_stoppable(self, node: NodeState) -> None:
        """Raise an `AlgorithmError` unless `stop` works for the steps of *node*."""
        if not self._can_merge_steps(node):
            raise AlgorithmError(
                'work.cancel: A step that waits for a data loader or spans several GPUs cannot be '
                "canceled. Remove the topology's `input_samples_per_second`, and "
                '`cluster.worker_per_node`.'
            )

    def stop(self, node: NodeState, work: Work) -> None:
        """Remove a computation from the node's device, and end *work* with the result None."""
        clock = self._cluster.clock
        for task in [task for task, event in clock.completions.items() if event is work]:
            clock.completions[task] = Work('canceled')  # the fabric reports the task as gone
            self._cluster.fabric.cancel(clock.now, task)
        unclaimed = tuple(other for other in node.unclaimed if other is not work)
        node.unclaimed = ()  # the programs that wait for *work* have not requested the others
        work.finish()
        node.unclaimed = unclaimed

    def run_step_in_stages(self, node: NodeState, fractions: Sequence[float]) -> Iterator[Work]:
        """Split one training step into stages, and yield a `Work` for each stage.

        A stage starts when it is requested from the iterator. *fractions* divide the last backward
        pass, and the first stage includes everything before it.
        """
        flops = self._staged_flops(node)
        delay, straggler = split_step(self._cluster.straggler, node.device)
        seconds = self._cluster.seconds(node.device, flops, straggler=straggler)
        nominal = flops / self._cluster.speeds[node.device]
        self._cluster.step_samples.add(node.device, nominal, delay + seconds)
        loaded = self._next_batch(node, flops)
        durations = [fraction * seconds for fraction in self._stage_fractions(fractions)]
        durations[0] += delay
        for duration in durations:
            work = Work('contribution')
            loaded.then(partial(self._compute, node, work, duration))
            yield work

    def run_step_in_buckets(
        self, node: NodeState, fractions: Sequence[float], sizes: Sequence[float]
    ) -> Iterator[Work]:
        """Like `run_step_in_stages`, given also the fraction of the gradient in each stage."""
        return self.run_step_in_stages(node, fractions)

    def cancel(self, node: NodeState) -> None:
        """Discard what runs for *node* outside the queue of its own device."""
        self._discard(node.device)

    def slowest_steps(self, steps: int) -> float:
        """Return the time in seconds that the slowest worker takes to run *steps* local steps.

        Data loading is included, and so are stragglers whose mean is known.
        """
        if steps not in self._slowest:
            speeds = self._cluster.devices.speed[self._experiment.workers]
            fixed = [*map(self._fixed_flops, self._experiment.workers)]
            seconds = steps * np.add(self._gradient_flops, fixed) / speeds
            for worker, device in enumerate(self._experiment.workers):
                seconds[worker] += steps * self._mean_extra_seconds(device, seconds[worker] / steps)
                if loader := self._loaders.get(device):
                    loading = steps * self._experiment.learning.batch(worker) / loader.rate
                    seconds[worker] = max(seconds[worker], loading)
            self._slowest[steps] = float(seconds.max())
        return self._slowest[steps]

    def _mean_extra_seconds(self, device: int, seconds: float) -> float:
        """Return the mean time that stragglers add to a worker's step of nominal *seconds*."""
        gpus = self._gpus_of(device)
        return (
            max(expected_seconds(self._cluster.straggler, gpu, seconds) for gpu in gpus) - seconds
        )

    def _gpus_of(self, device: int) -> Sequence[int]:
        """Return the devices that compute the steps of the worker on *device*."""
        return (device,)

    def forward_passes(
        self, node: NodeState, samples: int, batches: int, name: str, result: Any
    ) -> Work:
        """Simulate forward passes over *samples* in this many *batches* on the node's device."""
        fixed = batches * fixed_flops(self._experiment, node.device).forward
        flops, seconds = self._forward_flops(samples) + fixed, 0.0
        if flops:
            _, straggler = split_step(
                self._cluster.straggler, node.device
            )  # only steps are delayed
            seconds = self._cluster.seconds(node.device, flops, straggler=straggler)
        return self._run_cancelable(node, seconds, name, result)

    def vector_operations(
        self, node: NodeState, flops: float, name: str, activity: str, result: Any = None
    ) -> Work:
        """Start a computation that takes `vector_seconds`, and return a `Work` handle."""
        seconds = self.vector_seconds(node.device, flops, 0.0)
        return self.occupy(node, seconds, name, activity, result)

    def run_rule(
        self, node: NodeState, flops: float, accesses: float, name: str, result: Any = None
    ) -> Work:
        """Aggregate or mix for `vector_seconds`, without waiting for a running step."""
        seconds = self.vector_seconds(node.device, flops, accesses)
        if node.device in self._last_computation:
            return self._run_beside_step(node, seconds, 'aggregate', Work(name, result))
        return self.occupy(node, seconds, name, 'aggregate', result)

    def vector_seconds(self, device: int, flops: float, accesses: float) -> float:
        """Return the time of *flops* FLOPs or of *accesses* to memory, whichever is longer.

        Both are scaled to the size of the simulated model.
        """
        scale = self._experiment.scale.parameters
        arithmetic = flops * scale / self._vector_speeds[device]
        return max(arithmetic, ELEMENT * accesses * scale / self.memory_bandwidths[device])

    def occupy(
        self, node: NodeState, seconds: float, name: str, activity: str, result: Any = None
    ) -> Work:
        """Keep the node's device busy for *seconds*, and return a `Work` handle."""
        if not seconds and activity == 'compute':
            return finished_work(name, result)
        work = Work(name, result)
        if activity == 'compute':
            self._mark_busy(node.device, work)
        self._cluster.work(node.device, seconds, name, activity, node.round, work)
        return work

    def run_codec(self, node: NodeState, seconds: float, name: str) -> Work:
        """Encode or decode for *seconds*, without waiting for a step that the device is running."""
        if not seconds:
            return finished_work(name)
        return self._run_beside_step(node, seconds, 'compute', Work(name))

    def _run_beside_step(self, node: NodeState, seconds: float, activity: str, work: Work) -> Work:
        device = node.device
        if device not in self._side_streams:
            self._side_streams[device] = SideStream(self._cluster, device)
        queued = self._cluster.work(device, seconds, work.name, activity, node.round, work)
        is_busy = device in self._last_computation
        return self._side_streams[device].run(queued, seconds, is_device_busy=is_busy)

    def encode_bucket(self, node: NodeState, seconds: float) -> Work:
        """Encode a gradient bucket between its stage of the backward pass and the next one."""
        return self.occupy(node, seconds, 'compress', 'compute')

    def _charge_steps(
        self,
        node: NodeState,
        work: Work,
        flops: float,
        steps: int,
        samples: int | None,
        layers: Collection[str] | None = None,
    ) -> None:
        """Simulate *steps* steps of *flops* FLOPs each, and then complete *work*."""
        if self._can_merge_steps(node):
            self._compute(node, work, self._cluster.seconds(node.device, flops, steps))
            return
        batch_size = None if samples is None else samples / steps
        self._load_and_run(node, work, flops, batch_size, layers, steps)

    def _load_and_run(
        self,
        node: NodeState,
        work: Work,
        flops: float,
        batch_size: float | None,
        layers: Collection[str] | None,
        steps: int,
    ) -> None:
        """Load a batch and run a step, *steps* times, and then complete *work*."""
        step = work
        if steps > 1:
            step = Work(work.name)
            step.then(partial(self._load_and_run, node, work, flops, batch_size, layers, steps - 1))
        loaded = self._next_batch(node, flops, batch_size)
        loaded.then(partial(self._run_step, node, step, flops, layers))

    def _can_merge_steps(self, node: NodeState) -> bool:
        """Return whether nothing happens between a node's steps, so that they are one task."""
        return node.device not in self._loaders

    def _next_batch(self, node: NodeState, flops: float, samples: float | None = None) -> Work:
        """Return a `Work` that ends when the samples for a step of *flops* FLOPs are loaded."""
        if (loader := self._loaders.get(node.device)) is None:
            return finished_work('batch')
        samples = samples or self._experiment.learning.batch(node.number)
        return loader.next_batch(node, samples, flops / self._cluster.speeds[node.device])

    def _run_step(
        self, node: NodeState, work: Work, flops: float, layers: Collection[str] | None
    ) -> None:
        """Simulate one step that trains the named *layers*, or all, and then complete *work*."""
        self._compute(node, work, self._cluster.seconds(node.device, flops))

    def _compute(self, node: NodeState, work: Work, seconds: float) -> None:
        self._mark_busy(node.device, work)
        self._cluster.work(node.device, seconds, 'gradient', 'compute', node.round, work)

    def _mark_busy(self, device: int, work: Work) -> None:
        self._last_computation[device] = work
        work.callbacks = (partial(self._mark_ended, device), *(work.callbacks or ()))

    def _mark_ended(self, device: int, work: Work) -> None:
        if self._last_computation.get(device) is work:  # keeping it would keep its result in memory
            del self._last_computation[device]

    def _discard(self, device: int) -> None:
        self._last_computation.pop(device, None)
        if stream := self._side_streams.get(device):
            stream.cancel()
        if loader := self._loaders.get(device):
            loader.cancel()

    def _staged_flops(self, node: NodeState) -> float:
        flops = self._gradient_flops[node.number] + self._fixed_flops(node.device)
        return flops * self.staged_costs.get(node.id, 1.0)

    def _fixed_flops(self, device: int) -> float:
        """Return the fixed FLOPs of a step. GPUs share the samples, but each does this work."""
        if not self._has_fixed_flops:
            return 0.0
        return fixed_flops(self._experiment, device).gradient * len(self._gpus_of(device))

    def _stage_fractions(self, fractions: Sequence[float]) -> list[float]:
        """Convert fractions of the last backward pass to those of a whole step."""
        batches = self._experiment.learning.passes_per_step
        before = (batches - 1 + 1 / self._passes) / batches
        return [
            (1 - before) * fraction + (before if stage == 0 else 0.0)
            for stage, fraction in enumerate(fractions)
        ]

    def _forward_flops(self, samples: int) -> float:
        experiment = self._experiment
        return samples * experiment.learning.model.forward_flops * experiment.scale.flops
