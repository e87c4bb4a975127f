"""One training step of a parallel plan as a graph of computations and transfers.

The GPUs of a tensor-parallel group synchronize in every layer, so they share one computation per
pass, at the speed of the slowest.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from simulator.cluster.device_profile import DeviceProfile
from simulator.learning.arrays import Floats, Integers
from simulator.learning.profiles.architecture import Architecture
from simulator.training.plans.builder import GraphBuilder
from simulator.training.plans.costs import (
    Call,
    PassCost,
    activation_bytes,
    pass_cost,
    update_cost,
)
from simulator.training.plans.layout import Layout, distinct_flows
from simulator.training.plans.patterns import Flows, Rings
from simulator.training.plans.plan import ParallelPlan
from simulator.training.plans.schedules import pipeline_passes

__all__ = ['StageTasks', 'StepGraph', 'stage_costs']


class StageTasks(NamedTuple):
    """Indices of one pipeline stage's tasks in a training step's task graph.

    Attributes
    ----------
    ready, computed, done : int arrays, shape (replicas, passes)
        Per pass: when it can start, when its computation and tensor-parallel collectives end, and
        when its data-parallel collectives have also ended.
    finished : int array, shape (replicas,)
        The tasks that mark the end of the parameter update.
    compute_seconds, optimizer_seconds : float arrays, shape (replicas,)
    """

    ready: Integers
    computed: Integers
    done: Integers
    finished: Integers
    compute_seconds: Floats
    optimizer_seconds: Floats


def stage_costs(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, layout: Layout, stage: int
) -> list[PassCost]:
    """Return the forward and backward pass costs of each model chunk on a pipeline stage."""

    def tensor_seconds(call: Call) -> float:
        rings = layout.tensor[stage]
        return rings.seconds(rings.volume([call], plan.algorithm))

    return [
        pass_cost(model, plan, profile, chunk, backward, tensor_seconds)
        for chunk in range(stage, plan.chunks, plan.pipeline)
        for backward in (False, True)
    ]


class StepGraph:
    """The task graph of one training step under a parallel plan.

    Parameters
    ----------
    slowdown : float array, shape (data, pipeline)
        Factor on the compute time of each tensor-parallel group.
    symmetry : bool
        Simulate only one representative of each class of equivalent replicas and flows.

    Attributes
    ----------
    tasks : TaskGraph
    stages : list of StageTasks
    simulated : list of (Flows, int array, float)
        For each set of flows: the flows, the indices of those in the graph, and the bytes per unit
        of weight.
    bytes : dict of str to float
        Traffic of all GPUs by dimension, including the flows that are left out.
    """

    def __init__(
        self,
        model: Architecture,
        plan: ParallelPlan,
        profile: DeviceProfile,
        layout: Layout,
        slowdown: Floats,
        *,
        symmetry: bool,
    ):
        self._model, self._plan, self._profile, self._layout = model, plan, profile, layout
        self._symmetry = symmetry
        self._replicas = layout.distinct_replicas(slowdown) if symmetry else np.arange(plan.data)
        self._slowdown = slowdown[self._replicas]
        self._builder = GraphBuilder()
        self.passes = pipeline_passes(plan)
        self.simulated: list[tuple[Flows, Integers, float]] = []
        self.bytes = dict.fromkeys(('tensor', 'pipeline', 'data'), 0.0)
        self.stages = [self._add_stage(stage) for stage in range(plan.pipeline)]
        self._add_sends()
        self.tasks = self._builder.graph()

    def _add_stage(self, stage: int) -> StageTasks:
        builder, plan, layout = self._builder, self._plan, self._layout
        costs = stage_costs(self._model, plan, self._profile, layout, stage)
        own = self.passes.stage == stage
        cost_index = 2 * (self.passes.chunk[own] // plan.pipeline) + self.passes.backward[own]
        device = layout.grid[self._replicas, stage, :1]
        slowdown = self._slowdown[:, stage, None]
        seconds = slowdown * np.array([cost.seconds for cost in costs])[cost_index]

        ready = builder.compute(device, np.zeros_like(seconds))
        if layout.tensor:
            rings = layout.tensor[stage]
            calls = [cost.tensor for cost in costs]
            chosen, row = self._replica_flows(rings.flows)
            sizes, delay = self._traffic('tensor', rings, chosen, calls, cost_index)
            work = builder.compute(device, seconds + delay)
            flows = self._transfers(rings.flows, chosen, sizes)
            computed = builder.compute(device, np.zeros_like(seconds))
            builder.link(work[row], flows)
            builder.link(flows, computed[row])
        else:
            work = computed = builder.compute(device, seconds)
        builder.link(ready, work)

        done = computed
        if any(cost.data for cost in costs):
            calls = [cost.data for cost in costs]
            exposed = self._profile.sharded_exposed
            done = self._synchronize(stage, calls, cost_index, ready, computed, exposed)
        builder.link(done[:, :-1], ready[:, 1:])

        update = update_cost(self._model, plan, self._profile, stage)
        once = np.zeros(1, np.int64)
        last = done[:, -1:]
        if update.gradients:
            exposed = self._profile.gradient_exposed
            last = self._synchronize(stage, [update.gradients], once, ready[:, -1:], last, exposed)
        finished = builder.compute(device, slowdown * update.seconds)
        builder.link(last, finished)
        if update.parameters:
            finished = self._synchronize(stage, [update.parameters], once, finished, finished, 1.0)
        optimizer_seconds = update.seconds * slowdown[:, 0]
        return StageTasks(
            ready, computed, done, finished[:, 0], seconds.sum(axis=1), optimizer_seconds
        )

    def _synchronize(
        self,
        stage: int,
        calls: Sequence[Sequence[Call]],
        index: Integers,
        started: Integers,
        ended: Integers,
        exposed: float,
    ) -> Integers:
        """Add a stage's data-parallel collectives to the graph, and return their final tasks.

        The collectives are ``calls[index]``. The fraction *exposed* of each collective runs after
        the *ended* tasks of all replicas. The rest overlaps with computation, and starts after the
        *started* tasks.
        """
        builder, rings = self._builder, self._layout.data[stage]
        stream = self._layout.gpus.first_stream + stage
        chosen: Integers = np.arange(len(rings.flows.source))
        if self._symmetry:
            chosen = distinct_flows(rings.flows, chosen)
        sizes, delay = self._traffic('data', rings, chosen, calls, index)
        flows: Integers = np.empty((0, len(index)), np.int64)
        for fraction, after in ((1 - exposed, started), (exposed, ended)):
            if fraction > 0 or after is ended:
                wait = builder.compute(stream, fraction * delay)
                builder.link(np.vstack([after, flows]), wait)
                flows = self._transfers(rings.flows, chosen, fraction * sizes)
                builder.link(wait, flows)
        done = builder.compute(stream, np.zeros(len(index)))
        builder.link(flows, done)
        return np.broadcast_to(done, ended.shape)

    def _add_sends(self) -> None:
        """Add the transfers of activations and gradients between pipeline stages."""
        builder, passes = self._builder, self.passes
        ready = np.hstack([stage.ready for stage in self.stages])
        done = np.hstack([stage.done for stage in self.stages])
        size = activation_bytes(self._model, self._plan)
        source_stage, target_stage = passes.stage[passes.sender], passes.stage[passes.receiver]
        for (source, target), flows in self._layout.sends.items():
            own = (source_stage == source) & (target_stage == target)
            count = int(own.sum())
            chosen, row = self._replica_flows(flows)
            transfers = self._transfers(flows, chosen, np.full((1, count), size))
            builder.link(transfers[:, :-1], transfers[:, 1:])  # a connection delivers in order
            builder.link(done[:, passes.sender[own]][row], transfers)
            builder.link(transfers, ready[:, passes.receiver[own]][row])
            self.simulated.append((flows, chosen, count * size))
            self.bytes['pipeline'] += count * size * len(flows.source)

    def _replica_flows(self, flows: Flows) -> tuple[Integers, Integers]:
        """Select the network flows to simulate, and return their indices and replica indices."""
        chosen = np.flatnonzero(np.isin(flows.group, self._replicas))
        if self._symmetry:
            key = flows.group[chosen] * len(flows.kind) + flows.kind[chosen]
            chosen = chosen[np.unique(key, return_index=True)[1]]
        return chosen, np.searchsorted(self._replicas, flows.group[chosen])

    def _traffic(
        self,
        dimension: str,
        rings: Rings,
        chosen: Integers,
        calls: Sequence[Sequence[Call]],
        index: Integers,
    ) -> tuple[Floats, Floats]:
        """Return the bytes per network flow and the extra latency for a set of collective calls.

        The calls are ``calls[index]``. The sizes have one row per flow in *chosen*.
        """
        flows = rings.flows
        volumes = np.array([rings.volume(sequence, self._plan.algorithm) for sequence in calls])
        inside, across, latency = volumes[index].T
        total = flows.weight * np.where(flows.crosses, across.sum(), inside.sum())
        self.bytes[dimension] += float(total.sum())
        self.simulated.append((flows, chosen, float(inside.sum())))
        sizes = flows.weight[chosen, None] * np.where(flows.crosses[chosen, None], across, inside)
        return sizes, np.maximum(latency - flows.latency.max(), 0.0)  # the flows take one hop

    def _transfers(self, flows: Flows, chosen: Integers, sizes: Floats) -> Integers:
        source, target = flows.source[chosen, None], flows.target[chosen, None]
        return self._builder.transfer(source, target, sizes)
