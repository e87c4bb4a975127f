"""One training step of a parallel plan as a graph of computations and transfers.

The GPUs of a tensor-parallel group synchronize in every layer, so they share one computation per
pass, at the speed of the slowest. The collectives of all other groups synchronize the whole stage.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.engine.graph import TaskGraph
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.chunks import Chunk, model_chunks
from bosphorus.simulator.training.basics.gpus.costs import (
    Call,
    PassCost,
    activation_bytes,
    overlaps_tensor,
    pass_cost,
    split_backward,
    tensor_exposed,
    update_cost,
    weight_pass_seconds,
)
from bosphorus.simulator.training.basics.gpus.data_overlap import (
    busy_seconds,
    gradient_exposed,
    sharded_exposed,
)
from bosphorus.simulator.training.basics.gpus.exchange import Exchanges
from bosphorus.simulator.training.basics.gpus.layout import Layout, distinct_flows
from bosphorus.simulator.training.basics.gpus.passes import INPUT, pipeline_passes
from bosphorus.simulator.training.basics.gpus.patterns import Flows, Rings
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan


class GraphBuilder:
    """A builder that collects tasks and dependencies into a `TaskGraph`.

    The array arguments of each method are broadcast against each other.

    Examples
    --------
    >>> builder = GraphBuilder()
    >>> work = builder.compute([0, 1], 2.0)
    >>> builder.link(work, builder.transfer(0, 1, 100.0))
    >>> builder.graph().after.tolist()
    [2, 2]
    """

    def __init__(self) -> None:
        self._count = 0
        self._tasks: list[list[NDArray[Any]]] = []
        self._edges: list[list[NDArray[Any]]] = []

    def compute(self, device: ArrayLike, seconds: ArrayLike) -> Integers:
        """Add compute tasks to the graph and return their indices."""
        return self.transfer(device, -1, seconds)

    def transfer(
        self, source: ArrayLike, target: ArrayLike, size: ArrayLike, *, in_order: bool = False
    ) -> Integers:
        """Add network transfer tasks to the graph and return their indices.

        Transfers *in_order* queue on one connection. The others stand for collectives of different
        communicators, which run side by side.
        """
        columns = np.broadcast_arrays(source, target, size, in_order)
        self._tasks.append([column.ravel() for column in columns])
        numbers = self._count + np.arange(columns[0].size).reshape(columns[0].shape)
        self._count += numbers.size
        return numbers

    def link(self, before: ArrayLike, after: ArrayLike) -> None:
        """Make each task in *after* depend on the corresponding task in *before*."""
        self._edges.append([column.ravel() for column in np.broadcast_arrays(before, after)])

    def graph(self) -> TaskGraph:
        """Return the `TaskGraph` of all tasks and dependencies added so far."""
        device, target, size, in_order = map(np.concatenate, zip(*self._tasks, strict=True))
        before, after = map(np.concatenate, zip(*self._edges, strict=True))
        return TaskGraph(device, target, size, before, after, in_order=in_order)


class StageTasks(NamedTuple):
    """Indices of one pipeline stage's tasks in a training step's task graph.

    Attributes
    ----------
    ready, computed, done : int arrays, shape (replicas, passes)
        Per pass: when it can start, when its computation and tensor-parallel collectives end, and
        when all its other collectives have also ended.
    finished : int array, shape (replicas,)
        The tasks that mark the end of the parameter update.
    compute_seconds, optimizer_seconds : float arrays, shape (replicas,)
    attended, exchanged : int arrays, shape (replicas, passes)
        Per pass: when the context-parallel and then the expert-parallel collectives have ended.
    """

    ready: Integers
    computed: Integers
    done: Integers
    finished: Integers
    compute_seconds: Floats
    optimizer_seconds: Floats
    attended: Integers
    exchanged: Integers


def stage_costs(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, layout: Layout, stage: int
) -> list[PassCost]:
    """Return the forward and backward pass costs of each model chunk on a pipeline stage."""

    def tensor_seconds(call: Call) -> float:
        return layout.idle_seconds(stage, [call], plan.algorithm)

    chunks = model_chunks(model, plan)
    distinct: dict[Chunk, list[PassCost]] = {}
    for number in range(stage, plan.chunks, plan.pipeline):
        if chunks[number] not in distinct:
            distinct[chunks[number]] = [
                pass_cost(model, plan, profile, number, backward, tensor_seconds)
                for backward in (False, True)
            ]
    return [cost for chunk in chunks[stage :: plan.pipeline] for cost in distinct[chunk]]


class StepGraph:
    """The task graph of one training step under a parallel plan.

    Parameters
    ----------
    slowdown : float array, shape (replicas, pipeline)
        Factor on the compute time of each tensor-parallel group.
    delay : float array, shape (replicas, pipeline)
        Time after which each tensor-parallel group starts the step.
    symmetry : bool
        Simulate only one representative of each class of equivalent replicas and flows.

    Attributes
    ----------
    tasks : TaskGraph
    stages : list of StageTasks
    delay : float array
        The rows of *delay* for the replicas that are simulated.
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
        delay: Floats,
        *,
        symmetry: bool,
    ):
        self._model, self._plan, self._profile, self._layout = model, plan, profile, layout
        self._symmetry = symmetry
        self._replicas: Integers = np.arange(plan.replicas)
        if symmetry:
            self._replicas = layout.distinct_replicas(np.hstack([slowdown, delay]))
        self._slowdown = slowdown[self._replicas]
        self.delay = delay[self._replicas]
        self._builder = GraphBuilder()
        self._transfer_tasks: list[tuple[Flows, Integers, Integers]] = []
        self.passes = pipeline_passes(plan)
        self.simulated: list[tuple[Flows, Integers, float]] = []
        self.bytes = dict.fromkeys(('tensor', 'pipeline', 'data'), 0.0)
        if plan.context > 1:
            self.bytes['context'] = 0.0
        if plan.expert_gpus > 1:
            self.bytes['expert'] = 0.0
        self.stages = [self._add_stage(stage) for stage in range(plan.pipeline)]
        self._add_sends()
        self.tasks = self._builder.graph()

    def tasks_on(self, bandwidth: Floats) -> TaskGraph:
        """Return the tasks for links whose *bandwidth* is reduced for the flows that are left out.

        Sets of flows that share a link may leave out different fractions of their flows. The sizes
        make up for that, so that each set takes its true time on an idle network.
        """
        size = self.tasks.size.copy()
        for flows, chosen, tasks in self._transfer_tasks:
            links = flows.links[chosen]
            _, link = np.unique(links.ravel(), return_inverse=True)
            load = np.bincount(link, np.repeat(flows.weight[chosen], links.shape[1]))[link]
            seconds = np.where(links >= 0, load.reshape(links.shape) / bandwidth[links], 0.0)
            size[tasks] *= (flows.byte_seconds[chosen] / seconds.max(axis=1))[:, None]
        return replace(self.tasks, size=size)

    def _add_stage(self, stage: int) -> StageTasks:
        builder, plan, layout = self._builder, self._plan, self._layout
        costs = stage_costs(self._model, plan, self._profile, layout, stage)
        own = self.passes.stage == stage
        update = update_cost(self._model, plan, self._profile, stage)
        sharded, gradients = self._data_exposed(stage, costs, update.gradients)
        kind, first_cost = self.passes.kind[own], 2 * (self.passes.chunk[own] // plan.pipeline)
        sharded = sharded[first_cost + np.sign(kind)]
        cost_index = first_cost + np.where(kind < INPUT, kind, len(costs) + kind - INPUT)
        if kind.max() >= INPUT:
            chunks = range(stage, plan.chunks, plan.pipeline)
            for chunk, forward, backward in zip(chunks, costs[::2], costs[1::2], strict=True):
                weights = weight_pass_seconds(self._model, plan, self._profile, chunk, forward)
                costs += split_backward(backward, weights)
        device = layout.grid[self._replicas, stage, :1]
        slowdown = self._slowdown[:, stage, None]
        seconds = slowdown * np.array([cost.seconds for cost in costs])[cost_index]
        attention = slowdown * np.array([cost.attention_seconds for cost in costs])[cost_index]

        ready = builder.compute(device, np.zeros_like(seconds))
        if self.delay.any():
            builder.link(builder.compute(device, self.delay[:, stage, None]), ready[:, :1])
        computed = attended = self._compute(stage, costs, cost_index, ready, seconds - attention)
        if plan.context > 1:
            started, computed = computed, builder.compute(device, attention)
            builder.link(started, computed)
            calls, exposed = [cost.context for cost in costs], self._profile.context_exposed
            attended = self._synchronize(stage, calls, cost_index, started, computed, exposed)
        calls = [cost.expert for cost in costs]
        exchanged = self._synchronize(stage, calls, cost_index, attended, attended, 1.0)
        calls = [cost.data for cost in costs]
        done = self._synchronize(stage, calls, cost_index, ready, exchanged, sharded)
        builder.link(done[:, :-1], ready[:, 1:])

        once, calls = np.zeros(1, np.int64), [update.gradients]
        last = self._synchronize(stage, calls, once, ready[:, -1:], done[:, -1:], gradients)
        finished = builder.compute(device, slowdown * update.seconds)
        builder.link(last, finished)
        finished = self._synchronize(stage, [update.parameters], once, finished, finished, 1.0)
        return StageTasks(
            ready=ready,
            computed=computed,
            done=done,
            finished=finished[:, 0],
            compute_seconds=seconds.sum(axis=1),
            optimizer_seconds=update.seconds * slowdown[:, 0],
            attended=attended,
            exchanged=exchanged,
        )

    def _data_exposed(
        self, stage: int, costs: Sequence[PassCost], gradients: Sequence[Call]
    ) -> tuple[Floats, float]:
        """Return the exposed fractions of the data-parallel calls in *costs* and *gradients*."""
        model, plan, profile = self._model, self._plan, self._profile
        traffic = partial(self._layout.idle_seconds, stage, algorithm=plan.algorithm)
        slowdown = float(self._slowdown[:, stage].max())
        busy = [busy_seconds(cost, plan, profile, slowdown, traffic) for cost in costs]
        chunks = np.repeat(range(stage, plan.chunks, plan.pipeline), 2).tolist()
        sharded = [
            sharded_exposed(model, plan, profile, chunk, seconds, traffic(cost.data))
            for chunk, seconds, cost in zip(chunks, busy, costs, strict=True)
        ]
        reduction = gradient_exposed(model, plan, profile, stage, busy[1], traffic(gradients))
        return np.array(sharded), reduction

    def _compute(
        self,
        stage: int,
        costs: Sequence[PassCost],
        index: Integers,
        ready: Integers,
        seconds: Floats,
    ) -> Integers:
        """Add each pass's computation and tensor-parallel collectives; return their final tasks."""
        builder, layout = self._builder, self._layout
        device = layout.grid[self._replicas, stage, :1]
        if self._plan.tensor == 1:
            work = builder.compute(device, seconds)
            builder.link(ready, work)
            return work
        rings, exposed = layout.group('tensor', stage), tensor_exposed(self._plan, self._profile)
        chosen, row = self._replica_flows(rings.flows)
        calls = [cost.tensor for cost in costs]
        sizes, delay = self._traffic('tensor', rings, chosen, calls, index)
        work = builder.compute(device, seconds + exposed * delay)
        flows = self._transfers(rings.flows, chosen, exposed * sizes)
        computed = builder.compute(device, np.zeros_like(seconds))
        builder.link(ready, work)
        builder.link(work[row], flows)
        builder.link(flows, computed[row])
        if overlaps_tensor(self._plan, self._profile):
            hidden = self._transfers(rings.flows, chosen, (1 - exposed) * sizes)
            builder.link(ready[row], hidden)
            builder.link(hidden, flows)
        return computed

    def _synchronize(
        self,
        stage: int,
        calls: Sequence[Sequence[Call]],
        index: Integers,
        started: Integers,
        ended: Integers,
        exposed: float | Floats,
    ) -> Integers:
        """Add collectives that span the replicas of a stage, and return their final tasks.

        The collectives are ``calls[index]``. The fraction *exposed* of each collective runs after
        the *ended* tasks of all replicas. The rest overlaps with computation, and starts after the
        *started* tasks. Without collectives, the result is *ended*.
        """
        builder, stream = self._builder, self._layout.gpus.first_stream + stage
        traffic = []
        for group in dict.fromkeys(call.group for sequence in calls for call in sequence):
            rings = self._layout.group(group, stage)
            chosen: Integers = np.arange(len(rings.flows.source))
            if self._symmetry:
                chosen = distinct_flows(rings.flows, chosen)
            own = [[call for call in sequence if call.group == group] for sequence in calls]
            dimension = 'data' if group == 'expert_data' else group
            traffic.append((rings, chosen, *self._traffic(dimension, rings, chosen, own, index)))
        if not traffic:
            return ended
        flows: Integers = np.empty((0, len(index)), np.int64)
        parts = [(1 - exposed, started)] if np.min(exposed) < 1 else []
        for fraction, after in (*parts, (exposed, ended)):
            for rings, chosen, sizes, delay in traffic:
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
            transfers = self._transfers(flows, chosen, np.full((1, count), size), in_order=True)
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
        rings: Rings | Exchanges,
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
        sent = np.array([rings.sent(sequence, self._plan.algorithm) for sequence in calls])
        sent_inside, sent_across, _ = sent[index].sum(axis=0)
        total = flows.weight * np.where(flows.crosses, sent_across, sent_inside)
        self.bytes[dimension] += float(total.sum())
        self.simulated.append((flows, chosen, float(inside.sum())))
        sizes = flows.weight[chosen, None] * np.where(flows.crosses[chosen, None], across, inside)
        return sizes, np.maximum(latency - flows.latency.max(), 0.0)  # the flows take one hop

    def _transfers(
        self, flows: Flows, chosen: Integers, sizes: Floats, *, in_order: bool = False
    ) -> Integers:
        source, target = flows.source[chosen, None], flows.target[chosen, None]
        tasks = self._builder.transfer(source, target, sizes, in_order=in_order)
        self._transfer_tasks.append((flows, chosen, tasks))
        return tasks
