"""The `pipeline` algorithm: pipeline parallelism, message by message."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Annotated, Any, Literal

import numpy as np
from annotated_types import Ge, Gt, Le
from simpy.events import Event

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.engine.graph import TaskGraph
from bosphorus.simulator.cluster.engine.task_times import Rows
from bosphorus.simulator.collectives import chunk_sizes
from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.profiles import LayerProfile, Profile
from bosphorus.simulator.registry import PIPELINE_SCHEDULES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.parallel import parts
from bosphorus.simulator.training.algorithms.workloads.repeated import Program
from bosphorus.simulator.training.basics.gpus.passes import (
    INPUT,
    KINDS,
    STORED,
    WEIGHT,
    WORK,
    bubble_share,
    interleaving_error,
    pipeline_passes,
)
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.single_gpu import attention_fractions, layer_work
from bosphorus.simulator.training.basics.prediction.tcp_time import Traffic
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment

Number = Annotated[int, Ge(1), Le(10_000)]

PASS_NAMES = 'forward', 'backward', 'backward input', 'backward weight'  # in the order of `KINDS`
TAGS = *(('compute', name) for name in PASS_NAMES), ('activation',), ('activation gradient',)
MAX_LISTED_PASSES = 1024  # more would not be legible in a timeline


def stages_of(
    profile: Profile, stages: int, sizes: Sequence[int] = (), work: Sequence[float] = ()
) -> list[Profile]:
    """Partition a model into pipeline stages of consecutive layers.

    *sizes* is the number of layers per stage. By default, the partition minimizes the time of the
    slowest stage. A layer's time is proportional to its *work*, by default its FLOP count.
    """
    layers = profile.layers
    work = work or [layer.flops for layer in layers]
    if stages > len(layers):
        raise PlacementError(
            f'`stages` must be at most the number of model layers ({len(layers)}), found {stages}.'
        )
    if sizes and len(sizes) != stages:
        raise PlacementError(
            f'layers: Expected one layer count for each of the {stages} stages, found '
            f'{list(sizes)}.'
        )
    if sizes and sum(sizes) != len(layers):
        raise PlacementError(
            'layers: The per-stage layer counts must sum to the number of model layers '
            f'({len(layers)}), found {list(sizes)}.'
        )
    begins = np.cumsum([0, *sizes[:-1]]).tolist() if sizes else _stage_boundaries(work, stages)
    elements = [profile.inputs, *map(leaving, layers)]
    return [
        replace(profile, layers=layers[begin:end], inputs=elements[begin])
        for begin, end in pairwise([*begins, len(layers)])
    ]


def _stage_boundaries(work: Sequence[float], stages: int) -> list[int]:
    """Balance the layers across stages, and return the index of each stage's first layer.

    The partition minimizes the time of the slowest stage. Ties go to the latest cuts, which keeps
    activation functions with their layer.
    """
    count = len(work)
    sums = np.cumsum([0.0, *work])
    earlier = np.triu(np.ones((count + 1, count + 1), np.bool_), 1)
    slowest = np.where(np.arange(count + 1) > 0, np.inf, 0.0)
    begins = []
    for _ in range(stages):  # best start of this stage for each end
        worst = np.where(earlier, np.maximum(slowest[:, None], sums - sums[:, None]), np.inf)
        begins.append(count - np.argmin(worst[::-1], axis=0))
        slowest = worst.min(axis=0)
    boundaries = [count]
    for best_start in reversed(begins):
        boundaries.append(int(best_start[boundaries[-1]]))
    return boundaries[:0:-1]


def leaving(layer: LayerProfile) -> int:
    """Return a layer's output size per sample, or raise an error if it is not declared."""
    if layer.outputs is None:
        raise PlacementError(
            f'Layer {layer.name!r} does not declare its output shape. Use a built-in model.'
        )
    return layer.outputs


class Pipelines(parts.SplitTraining):
    """Executor for pipeline-parallel training steps, each ending with a gradient all-reduce."""

    plan: Pipeline

    def __init__(self, experiment: Experiment, plan: Pipeline):
        super().__init__(experiment, plan)
        self.idle_shares = list[float]()
        self._rows = Rows(experiment.cluster.fabric)
        tags = np.array([experiment.cluster.tags.number(*tag) for tag in TAGS])
        tasks = plan.tasks()
        self._tasks = replace(tasks, tag=tags[tasks.tag])

    def begin(self, step: int) -> Event:
        """Start the forward and backward passes of a step, and return its completion event."""
        self.launch(self._tasks, np.flatnonzero(self._tasks.target < 0), step)
        last = self.launched.first_task + np.flatnonzero(self._tasks.watch)
        self._last = [self.experiment.clock.completion(task) for task in last.tolist()]
        return super().begin(step)

    def program(self, number: int, step: int) -> Program:
        """Wait for a stage's last pass, then all-reduce the stage's gradient across replicas."""
        yield self._last[number]
        yield from self.add_up(number, step)

    def note(self, step: int, began: float) -> None:
        """Record when each device was idle before its pipeline drained."""
        plan, recorder = self.plan, self.experiment.recorder
        starts, ends, share = plan.pass_times(began, *self._rows.times(self.launched))
        for (replica, place), node in np.ndenumerate(plan.grid):
            own = plan.passes.stage == place
            idle_from = np.append(began + self.delays[int(node)], ends[replica, own])
            idle_until = np.append(starts[replica, own], ends[replica].max())
            is_idle = idle_until > idle_from
            recorder.spans(int(node), 'wait', 'idle', step, idle_from[is_idle], idle_until[is_idle])
        self.idle_shares.append(share)
        self.experiment.scoreboard.metric('bubble_share', plan.bubble_share, step=step)

    def figures(self) -> dict[str, Any]:
        """Return the pipeline layout, peak memory and idle fractions for the run summary."""
        plan = self.plan
        figures = {
            'stages': plan.grid.shape[1],
            'replicas': len(plan.grid),
            'micro_batches': plan.micro_batches,
            'peak_memory': plan.peak_memory,
            'held_micro_batches': plan.held,
            'devices': plan.grid.tolist(),
            'flops': plan.flops,
            'passes': plan.pass_labels(),
        }
        idle = float(np.mean(self.idle_shares)) if self.idle_shares else None
        measured = {'idle_share': idle}
        return {'pipeline': figures, 'bubble_share': plan.bubble_share, 'measured': measured}


class Pipeline(parts.Plan):
    """Pipeline parallelism: split a model into stages and pass micro-batches through them.

    A stage runs the forward pass of a micro-batch and sends the activations to the next stage.
    Their gradients come back for the backward pass, which takes twice as long. The pipeline is
    flushed after each step, so the gradient is that of the whole mini-batch and training matches a
    single device. Each stage samples its compute times at the start of a step.

    With more workers than stages, the pipeline is replicated and each replica has its own data
    shard. The replicas of a stage all-reduce their gradients as soon as all are ready.

    `bubble_share` is the fraction of a step that devices idle with equal stages on free links:
    (p - 1) / (v m + p - 1) for the built-in schedules with v `virtual_stages`, if v = 1 or m >= p.
    The summary's `measured.idle_share` also has the waits for slow devices, unequal stages and
    transfers. A device keeps the activations of a micro-batch until it has computed the gradient of
    the weights. With `simulate_as`, that model's layers are split into stages, and `data` and
    `model` are optional. A stage's time is proportional to its FLOP count. For a decoder on a GPU
    preset, it is that of `parallelism`.

    After a crash, training resumes when all devices have recovered. With several replicas, it
    repeats the interrupted step. With a single replica, it restarts from the last `checkpoint`, or
    from the beginning.

    Parameters
    ----------
    stages : int
        Number of devices in one pipeline, p.
    micro_batches : int
        Number of micro-batches per mini-batch, m.
    schedule : pipeline schedule
        Order of the forward and backward passes on each device.
    virtual_stages : int
        Number of model chunks per device. More than 1 interleaves them.
    data_parallel : {algorithm}
        How the replicas of a stage sum their gradients.
    layers : list of int
        Number of layers in each stage, or chunk. By default, the partition minimizes the time of
        the slowest.
    devices : list of int
        All workers, in the order in which they are assigned to stages. By default, workers that are
        close in the topology are adjacent.
    neighbors : {'stages', 'replicas'}
        Which devices are adjacent in `devices`: the stages of one pipeline, or the replicas of one
        stage.

    References
    ----------
    .. [1] Huang et al., "GPipe: Efficient Training of Giant Neural Networks using Pipeline
       Parallelism", NeurIPS 2019.
    .. [2] Narayanan et al., "Efficient Large-Scale Language Model Training on GPU Clusters Using
       Megatron-LM", SC 2021 (one forward, one backward; with data parallelism).

    Checked against
    ---------------
    paper
        Section 2.2 of both papers, in text conversions, for the flush, the bubble and the stored
        activations. [2]_ divides the bubble by the ideal time, and `bubble_share` by the total
        time.
    """

    width = 'stages'
    team = 'pipelines'
    part = 'stage {}'
    remedy = (
        'Use more stages, smaller micro-batches with `schedule: 1f1b`, or devices with more memory.'
    )
    training = Pipelines

    def __init__(
        self,
        info: RunInfo,
        *,
        stages: Number,
        micro_batches: Number = 1,
        schedule: Annotated[Choice, PIPELINE_SCHEDULES] = PIPELINE_SCHEDULES.choice('1f1b'),
        virtual_stages: Number = 1,
        data_parallel: parts.DataParallel = parts.DataParallel(),
        layers: list[Annotated[int, Gt(0)]] = [],  # noqa: B006 - read, never written
        devices: parts.Devices = [],  # noqa: B006 - read, never written
        neighbors: Annotated[Literal['stages', 'replicas'], Alias('neighbours')] = 'stages',
    ):
        batch = info.batch or micro_batches
        if micro_batches > batch:
            raise PlacementError(
                f'`micro_batches` must be at most the mini-batch size ({batch}), found '
                f'{micro_batches}.'
            )
        plan = ParallelPlan(
            pipeline=stages,
            global_batch_size=micro_batches,
            schedule=schedule,
            virtual_stages=virtual_stages,
        )
        if message := interleaving_error(plan, 'Change `micro_batches`'):
            raise PlacementError(message)
        timed = info.layered_profile, info.gpu, round(batch / micro_batches)
        work, attention = layer_work(*timed), attention_fractions(*timed)
        self.chunks = stages_of(info.layered_profile, plan.chunks, layers, work)
        self.micro_batches = micro_batches
        self.samples = chunk_sizes(batch, micro_batches, whole=True).astype(int)
        self.passes = passes = pipeline_passes(plan)
        self.bubble_share = bubble_share(plan)
        grid = parts.grid_of(info, devices, stages, parts_together=neighbors == 'stages')
        super().__init__(info, grid, data_parallel)
        self._places = np.empty(plan.chunks, np.int64)  # of the chunks in the pipeline
        self._places[passes.chunk] = passes.stage
        sizes = np.array([(len(c.layers), c.parameters or 0, c.kept) for c in self.chunks])
        layer_counts, parameters, kept = sizes.T
        owners = np.arange(plan.chunks).repeat(layer_counts.astype(int))
        chunk_flops = np.bincount(owners, work)
        self._pass_flops = np.outer(chunk_flops, WORK)
        # Attention has no weights, so its whole backward pass belongs to the half for the input.
        attention_flops = np.bincount(owners, np.multiply(work, attention))
        self._pass_flops[:, INPUT] += attention_flops
        self._pass_flops[:, WEIGHT] -= attention_flops
        self.parameters = np.bincount(self._places, parameters).astype(int).tolist()
        self.flops = np.bincount(self._places, chunk_flops).tolist()
        self.held = int(max(self._peaks(STORED[passes.kind])))
        self.kept = self._peaks(STORED[passes.kind] * kept[passes.chunk] * self.samples.max())

    def _peaks(self, changes: Floats) -> list[float]:
        """Return for each device the largest sum of the *changes* that its passes make."""
        places = range(self.grid.shape[1])
        return [float(changes[self.passes.stage == place].cumsum().max()) for place in places]

    def pass_labels(self) -> list[str]:
        """Return each device's passes as a string such as 'F0 F1 B0 B1', unless they are many."""
        passes = self.passes
        if len(passes.kind) > MAX_LISTED_PASSES:
            return []
        labels = np.char.add(np.array([*KINDS])[passes.kind], passes.micro_batch.astype(str))
        return [' '.join(labels[passes.stage == place]) for place in range(self.grid.shape[1])]

    def tasks(self) -> TaskGraph:
        """Build the task graph of one training step.

        The forward and backward passes come first, followed by the transfers. A stage runs its
        passes strictly in order, which bounds the activations that it keeps. The `watch` flag is
        set on the last pass of each stage. Tags are indices into `TAGS`.
        """
        assert self.info.devices is not None  # noqa: S101  # callers always have a cluster
        own, replicas = self.passes, len(self.grid)
        place, kind, chunk, micro_batch = np.tile(own[:4], replicas)
        device, samples = self.grid[:, own.stage].ravel(), self.samples[micro_batch]
        passes = np.arange(len(place))
        seconds = self._pass_flops[chunk, kind] * samples / self.info.devices.speed[device]
        first_pass = len(own.stage) * np.arange(replicas)[:, None]
        before, after = (first_pass + own.sender).ravel(), (first_pass + own.receiver).ravel()
        inputs = np.array([profile.inputs for profile in self.chunks], float)
        numbers = inputs[np.maximum(chunk[before], chunk[after])] * samples[before]
        transfers = len(passes) + np.arange(len(before))
        is_last = np.diff(device, append=-1) != 0
        earlier = passes[~is_last]
        return TaskGraph(
            np.append(device, device[before]),
            np.append(np.full(len(passes), -1), device[after]),
            np.append(seconds, self.info.layered_profile.element * numbers),
            np.concatenate([earlier, before, transfers]),
            np.concatenate([earlier + 1, transfers, after]),
            tag=np.append(kind, len(KINDS) + np.sign(kind[before])),
            watch=np.append(is_last, transfers < 0),
        )

    def pass_times(self, began: float, *times: Floats) -> tuple[Floats, Floats, float]:
        """Return the start and end times of the passes by replica, and the idle fraction.

        That is the fraction of time that devices are idle before their pipeline drains.
        """
        shape = len(self.grid), len(self.passes.stage)
        starts, ends = (column[: np.prod(shape)].reshape(shape) for column in times)
        whole = self.grid.shape[1] * float((ends.max(axis=1) - began).sum())
        return starts, ends, 1 - float((ends - starts).sum()) / whole if whole else 0.0

    def traffic(self) -> Iterator[Traffic]:
        """Yield the transfers of one step: activations, their gradients, and the all-reduce."""
        element = self.info.layered_profile.element
        for places, profile in zip(pairwise(self._places), self.chunks[1:], strict=True):
            if places[0] == places[1]:
                continue
            earlier, later = self.grid.T[[*places]]
            size = np.full(len(earlier), element * profile.inputs * self.samples.mean())
            yield Traffic(self.micro_batches, earlier, later, size)
            yield Traffic(self.micro_batches, later, earlier, size)
        yield from super().traffic()

    def predict(self) -> dict[str, float]:
        """Predict the idle fraction without stragglers."""
        links, network = self.info.link_settings, self.info.routes.network
        quiet = replace(network, loss=np.zeros_like(network.loss))
        fabric = Fabric(quiet, sharing=links.sharing, routing=links.routing)
        rows = Rows(fabric)
        launched = fabric.launch_graph(self.tasks())
        fabric.open(0.0, launched.entry)
        while fabric.advance(np.inf):
            pass
        idle = self.pass_times(0.0, *rows.times(launched))[2]
        return {'idle_share': round(idle, 12)}


pipeline = Pipeline.algorithm()
