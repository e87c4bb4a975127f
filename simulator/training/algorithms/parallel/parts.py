"""Device layout and training loop shared by pipeline, tensor and model parallelism."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, update_wrapper
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning import Learning, freeze_array
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.gradients.requests import Result
from bosphorus.simulator.registry import ALL_REDUCES, TrainingProperties
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.options import Options
from bosphorus.simulator.training.algorithms.workloads.repeated import Executions, Program
from bosphorus.simulator.training.basics.footprint.memory import Holding, of_part
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective
from bosphorus.simulator.training.basics.prediction.tcp_time import Traffic
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime.recovery.checkpoints import Checkpoints
from bosphorus.topologies.order import ring_order

Devices = list[Annotated[int, Ge(0)]]


class DataParallel(Options):
    """Options for the gradient all-reduce between data-parallel replicas."""

    algorithm: Annotated[Choice, ALL_REDUCES] = ALL_REDUCES.choice('ring')
    """All-reduce algorithm among the devices that hold the same part of the model."""


def grid_of(info: RunInfo, devices: Sequence[int], width: int, *, parts_together: bool) -> Integers:
    """Arrange the workers in a grid with one row per replica and one column per model shard.

    The result has shape (replicas, width). *devices* lists all workers in rank order. By default,
    workers that are close in the topology are adjacent. With *parts_together*, the parts of a
    replica get consecutive ranks. Otherwise, the replicas of a part do.
    """
    assert info.graph is not None  # noqa: S101  # callers always have a cluster
    order = np.array(devices or [info.hosts[k] for k in ring_order(info.graph, info.hosts)])
    layout = ParallelPlan(
        pipeline=width, data=len(order) // width, order='tp-pp-dp' if parts_together else 'tp-dp-pp'
    )
    return order[layout.ranks()[:, :, 0]]


def check_grid(
    info: RunInfo, devices: list[int], width: int, name: str, kind: str
) -> Iterator[str]:
    """Yield an error if the workers cannot be divided into model replicas of *width* devices.

    *name* is the option that sets the width. *kind* is the plural noun for a replica's devices.
    """
    if info.workers % width:
        yield (
            f'{info.workers} workers cannot be divided into {kind} of {width} devices. Set '
            f'`{name}` to a divisor of the number of workers.'
        )
    if devices and sorted(devices) != info.hosts:
        yield (
            f'devices: Expected each of the {info.workers} workers exactly once, found {devices}.'
        )
    if info.model is not None and info.batch is None:
        yield (
            'Splitting a model across devices requires the same mini-batch size on all '
            'workers. Set `learning.batch_size` to an integer.'
        )
    if info.model is not None and not info.profile.layers and info.scale.is_proxy:
        yield (
            'Splitting a model sends its activations, but `learning.simulate_as` gives only a '
            'size, which does not determine them. Specify a model such as `llama_7b`, or an '
            'architecture with `{transformer: {...}}`.'
        )


class Plan:
    """Base class for assigning model shards or pipeline stages to a grid of devices.

    The grid has shape (replicas, parts). Each kind of parallelism is a subclass, which takes a
    `RunInfo` and options and defines `predict`.
    """

    width: str  # the option that sets the number of parts; by default one per worker
    team: str  # plural noun for the devices of a replica
    part: str  # name of one part, with {} for its number
    remedy: str  # advice when a part does not fit in memory
    training: Callable[..., Any]  # runs the steps and provides `figures` for the summary

    parameters: Sequence[int]  # per part
    kept: Sequence[float]  # peak activations that each part keeps for the backward pass
    micro_batches = 1

    def __init__(self, info: RunInfo, grid: Integers, data_parallel: DataParallel):
        self.info, self.grid, self.all_reduce = info, grid, data_parallel.algorithm

    @classmethod
    def algorithm(cls) -> Callable[..., dict[str, Any]]:
        """Return the entry point that runs this parallelism strategy as a training algorithm."""
        make_plan: Callable[..., Any] = cls

        def run(experiment: Experiment, **options: Any) -> dict[str, Any]:
            plan = make_plan(experiment.info, **options)
            training = cls.training(experiment, plan)
            replicas = len(plan.grid)
            checkpoints = Checkpoints(experiment, training.nodes, only_replica=replicas == 1)
            training.run(steps(training, replicas, plan.micro_batches, checkpoints=checkpoints))
            return {**training.figures(), **checkpoints.summary()}

        properties = TrainingProperties(
            check=cls.check,
            predict=lambda info, **options: make_plan(info, **options).predict(),
            traffic=lambda info, **options: make_plan(info, **options).traffic(),
            message_load=lambda _, predicted, **__: MessageLoad(collective=predicted),
            memory=lambda info, **options: make_plan(info, **options).memory(),
            shards=lambda workers, **options: max(1, workers // (options[cls.width] or workers)),
            splits_model=True,
            objective='uniform',
            model_copies='one',
            compared_by='time_per_round',
            micro_batches=lambda micro_batches=1, **_: micro_batches,
        )
        return properties(update_wrapper(run, cls, updated=()))

    @classmethod
    def check(cls, info: RunInfo, **options: Any) -> Iterator[str]:
        """Yield an error for each option that conflicts with the workers, model or batch size."""
        width = options[cls.width] or info.workers
        errors = list(check_grid(info, options['devices'], width, cls.width, cls.team))
        yield from errors
        if not errors:
            try:
                cls(info, **options)
            except PlacementError as error:
                yield str(error)

    def traffic(self) -> Iterator[Traffic]:
        """Yield the transfers of one step. Subclasses add those within a replica."""
        for group, _ in self.replicas.values():
            yield from group.traffic(group.size)

    def memory(self) -> Iterator[Holding]:
        """Yield the per-device memory requirement for each model shard or pipeline stage."""
        parts = zip(self.grid.T.tolist(), self.parameters, self.kept, strict=True)
        for number, (devices, parameters, kept) in enumerate(parts):
            bytes_ = of_part(self.info.layered_profile, parameters, self.info.moments, kept)
            yield Holding(self.part.format(number), devices, bytes_, self.remedy)

    @property
    def peak_memory(self) -> float:
        """The largest memory use of any device, in bytes."""
        return float(max(holding.total for holding in self.memory()))

    @cached_property
    def replicas(self) -> dict[int, tuple[Collective, Floats]]:
        """The gradient all-reduce for each replicated model shard or pipeline stage.

        Each value is a pair of the collective and its chunk sizes in bytes.
        """
        element, all_reduces = self.info.layered_profile.element, {}
        for part, parameters in enumerate(self.parameters):
            if len(self.grid) > 1 and parameters:
                devices, size = self.grid[:, part].tolist(), element * parameters
                group = Collective(self.info, self.all_reduce, devices, size)
                all_reduces[part] = group, group.sizes([parameters], element)
        return all_reduces


class SplitTraining(Executions):
    """Base class for executing the training steps of a model that is split across devices."""

    metric = 'step_seconds'
    adding = 'all_reduce'  # name of the gradient all-reduce in the traces

    def __init__(self, experiment: Experiment, plan: Any):
        super().__init__(experiment, plan.grid.ravel().tolist())
        self.plan = plan
        self.replicas = {
            part: (self.group(collective.devices, collective.schedule, self.adding), sizes)
            for part, (collective, sizes) in plan.replicas.items()
        }

    def add_up(self, number: int, step: int) -> Program:
        """All-reduce a device's gradient shard across the data-parallel replicas."""
        replica, part = divmod(number, self.plan.grid.shape[1])
        if part in self.replicas:
            group, sizes = self.replicas[part]
            yield from self.call(group, replica, sizes, step)


def steps(
    execution: Executions,
    replicas: int = 1,
    micro_batches: int = 1,
    *,
    checkpoints: Checkpoints | None = None,
) -> Program:
    """Run the training loop, in which each replica processes one mini-batch per step.

    The gradient is computed over all mini-batches combined, as on one device. If a crash rolls the
    model back, the repeated execution is the first step after the checkpoint, on the same
    mini-batches.
    """
    experiment = execution.experiment
    learning, optimizer, board = experiment.learning, experiment.optimizer, experiment.scoreboard
    checkpoints = checkpoints or Checkpoints(
        experiment, execution.nodes, only_replica=replicas == 1
    )
    batches = checkpoints.batches

    def sample_batches() -> None:
        if board.rounds not in batches:
            batches[board.rounds] = [learning.next_batches(k, 1) for k in range(replicas)]

    samples = sum(learning.batch(k) for k in range(replicas))
    while board.wants(board.rounds + 1):
        if board.timing_only:
            yield from execution.execution(board.rounds + 1)
            board.round_done(samples=samples)
            yield from checkpoints.after_round()
            continue
        sample_batches()
        yield from execution.execution(board.rounds + 1)
        sample_batches()  # a crash may have rolled the model back
        model: Any = board.parameters
        results = _compute_gradients(
            learning, model, batches[board.rounds], micro_batches, board.rounds + 1
        )
        gradients = [gradient for gradient, _ in results]
        mean = gradients[0] if replicas == 1 else np.mean(gradients, axis=0)
        updated, checkpoints.optimizer_state = optimizer.update(
            mean, checkpoints.optimizer_state, model, experiment.rate_factor(board.rounds)
        )
        tokens = sum(learning.tokens_in(*batch) for batch in batches[board.rounds])
        losses = [loss for _, loss in results]
        board.round_done(freeze_array(updated), losses, samples, tokens=tokens)
        yield from checkpoints.after_round()


def _compute_gradients(
    learning: Learning, model: Floats, batches: Sequence[Any], parts: int, round_: int
) -> list[tuple[Floats, float]]:
    """Return each replica's gradient and loss, from *parts* micro-batches of its batch."""
    requests = []
    for replica, (rows, noise) in enumerate(batches):
        draws = [None] * parts if noise is None else np.array_split(noise, parts, axis=1)
        for part, draw in zip(np.array_split(rows, parts, axis=1), draws, strict=True):
            request = learning.pool.request(replica, model, part, draw)
            request.round = round_
            requests.append((replica, request))
    results = learning.pool.compute(requests)
    samples = [request.batches.size for _, request in requests]
    return [
        _average_micro_batches(results[start : start + parts], samples[start : start + parts])
        for start in range(0, len(results), parts)
    ]


def _average_micro_batches(results: Sequence[Result], samples: list[int]) -> tuple[Floats, float]:
    """Average the gradients and losses of micro-batches, weighted by their sample counts."""
    if len(results) == 1:
        return results[0].value, results[0].loss
    vectors = [result.value for result in results]
    mean = np.average(np.asarray(vectors, np.float64), axis=0, weights=samples)
    loss = float(np.average([result.loss for result in results], weights=samples))
    return np.asarray(mean, vectors[0].dtype), loss
