"""Simulation of one training step under a parallel plan."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.engine.task_times import Rows
from bosphorus.simulator.cluster.engine.tcp_summary import tcp_limits
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.gpu_memory import GpuMemory, peak_memory
from bosphorus.simulator.training.basics.gpus.graph import StepGraph
from bosphorus.simulator.training.basics.gpus.layout import Layout, remaining_bandwidth
from bosphorus.simulator.training.basics.gpus.patterns import GpuNetwork
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

FULL_SIMULATION_GPUS = 256  # up to this size, an irregular layout is simulated flow by flow


class Breakdown(NamedTuple):
    """The step time in seconds, broken down by activity.

    The values are averaged over the pipeline stages, and sum to the step time.

    Attributes
    ----------
    compute, optimizer : float
        Forward and backward passes, including recomputation; the parameter update.
    tensor, pipeline, data, context, expert : float
        Exposed communication of each dimension.
    bubble : float
        Waiting for other stages. `StepCauses` reduces it to what equal stages on free links idle.
    imbalance : float
        The part of that wait that is due to unequal stages, once `StepCauses` has separated it.
    """

    compute: float
    optimizer: float
    tensor: float
    pipeline: float
    data: float
    bubble: float
    context: float = 0.0
    expert: float = 0.0
    imbalance: float = 0.0


@dataclass(frozen=True)
class StepResult:
    """The result of simulating one training step of a worker.

    Attributes
    ----------
    memory : GpuMemory
        Peak memory of the GPU that needs the most.
    bytes : dict of str to float
        Traffic of all GPUs, for the dimensions tensor, pipeline and data, and for context and
        expert if the plan has them.
    tcp_limits : dict of str to float
        The fraction of their time that the busiest TCP connections spent at each limit, if any.
    """

    seconds: float
    tokens_per_second: float
    mfu: float
    breakdown: Breakdown
    memory: GpuMemory
    bytes: dict[str, float]
    tcp_limits: dict[str, float] = field(default_factory=dict)


def simulate_step(
    model: Architecture,
    plan: ParallelPlan,
    profile: DeviceProfile,
    network: Network,
    *,
    settings: LinkSettings | None = None,
    slowdown: Floats | None = None,
    symmetry: bool = True,
) -> StepResult:
    """Simulate one step on the first ``plan.gpus`` hosts of a network.

    The plan is not validated, so a plan that does not fit in memory still gets a step time.

    Parameters
    ----------
    settings : LinkSettings, optional
        Link sharing and routing.
    slowdown : float array, shape (hosts,), optional
        Factor on the compute time of each GPU.
    symmetry : bool
        Simulate only one representative of each class of equivalent replicas and flows.

    Examples
    --------
    >>> from bosphorus.topologies.boxes import gpu_nodes
    >>> model = Architecture(24, 2048, 16, 16, 8192, 50_257, 2048)
    >>> network = Network.of(gpu_nodes(workers=16), hosts=16, bandwidth=25e9, latency=2e-6)
    >>> plan = ParallelPlan(tensor=2, pipeline=2, data=4, global_batch_size=64)
    >>> 0.1 < simulate_step(model, plan, DeviceProfile(), network).mfu < 0.6
    True
    """
    gpus = GpuNetwork(network, profile, settings or LinkSettings(), streams=plan.pipeline)
    layout = Layout(gpus, plan, top_k=model.top_k)
    return simulate_layout(model, plan, profile, layout, slowdown=slowdown, symmetry=symmetry)


def simulate_layout(
    model: Architecture,
    plan: ParallelPlan,
    profile: DeviceProfile,
    layout: Layout,
    *,
    slowdown: Floats | None = None,
    delay: Floats | None = None,
    symmetry: bool = True,
) -> StepResult:
    """Simulate one training step on a prebuilt `Layout`.

    This is `simulate_step` with a layout that can be reused for plans with the same degrees.
    *delay* is the time after which each host starts the step.
    """
    symmetry = symmetry and (layout.is_uniform or plan.gpus > FULL_SIMULATION_GPUS)
    factors = np.ones(layout.grid.shape) if slowdown is None else slowdown[layout.grid]
    delays = np.zeros(layout.grid.shape) if delay is None else delay[layout.grid]
    graph = StepGraph(
        model, plan, profile, layout, factors.max(axis=2), delays.max(axis=2), symmetry=symmetry
    )
    network, settings = layout.gpus.network, layout.gpus.settings
    tasks = graph.tasks
    if symmetry and settings.sharing != 'none':
        bandwidth = remaining_bandwidth(network.bandwidth, graph.simulated)
        network = replace(network, bandwidth=bandwidth)
        tasks = graph.tasks_on(bandwidth)
    fabric = Fabric(
        network, sharing=settings.sharing, routing=settings.routing, tolerance=settings.tolerance
    )
    rows = Rows(fabric)
    launched = fabric.launch_graph(tasks)
    fabric.open(0.0, launched.entry)
    while fabric.advance(np.inf):
        pass
    _, ends = rows.times(launched)
    seconds = float(ends.max())
    tokens_per_second = plan.global_batch_size * model.seq_length / seconds
    flops_per_token = model.training_flops(frozen=plan.lora)
    return StepResult(
        seconds=seconds,
        tokens_per_second=tokens_per_second,
        mfu=tokens_per_second * flops_per_token / (plan.gpus * profile.peak_flops),
        breakdown=_breakdown(graph, ends),
        memory=peak_memory(model, plan, profile),
        bytes=graph.bytes,
        tcp_limits={} if network.tcp is None else tcp_limits(fabric),
    )


def _breakdown(graph: StepGraph, ends: Floats) -> Breakdown:
    """Break down the step time by activity, given the end time of each task.

    The breakdown refers to the replica with the highest compute time, which includes its delays.
    """
    stages, passes = graph.stages, graph.passes
    replica = int(np.argmax(sum(stage.compute_seconds for stage in stages) + graph.delay.sum(1)))
    delay = graph.delay[replica]
    ready = ends[np.hstack([stage.ready[replica] for stage in stages])]
    computed = ends[np.hstack([stage.computed[replica] for stage in stages])]
    attended = ends[np.hstack([stage.attended[replica] for stage in stages])]
    exchanged = ends[np.hstack([stage.exchanged[replica] for stage in stages])]
    done = ends[np.hstack([stage.done[replica] for stage in stages])]
    is_first = np.diff(passes.stage, prepend=-1) > 0
    finished = ends[[stage.finished[replica] for stage in stages]]
    compute = sum(stage.compute_seconds[replica] for stage in stages)
    optimizer = sum(stage.optimizer_seconds[replica] for stage in stages)
    tensor = (computed - ready).sum() - compute
    context, expert = (attended - computed).sum(), (exchanged - attended).sum()
    data = (done - exchanged).sum() + (finished - done[np.roll(is_first, -1)]).sum() - optimizer
    # An idle stage waits for communication once its input has been sent.
    idle_since = np.where(is_first, delay[passes.stage], np.roll(done, 1))[passes.receiver]
    sent = done[passes.sender]
    pipeline = (ready[passes.receiver] - np.maximum(idle_since, sent)).sum()
    seconds = ends.max()
    compute += delay.sum()
    parts = np.array([compute, optimizer, tensor, pipeline, data, context, expert]) / len(stages)
    parts = np.insert(parts, Breakdown._fields.index('bubble'), seconds - parts.sum())
    return Breakdown(*np.where(parts > 1e-9 * seconds, parts, 0.0).tolist())
