"""The `placement` workload: place an operation graph on the workers and execute it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le
from simpy.events import Event

from bosphorus.simulator.cluster.engine.task_times import Rows
from bosphorus.simulator.diagnostics.errors import BosphorusError, PlacementError
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.files.digests import content_digests
from bosphorus.simulator.placement import (
    Execution,
    Executor,
    OperationGraph,
    Platform,
    Problem,
    bounds,
    check_placement,
    critical_path,
    lay_out,
)
from bosphorus.simulator.placement.memory_bound import as_placement
from bosphorus.simulator.placement.schedulers import priorities
from bosphorus.simulator.registry import (
    OPERATION_GRAPHS,
    PLACEMENTS,
    SCHEDULERS,
    TrainingProperties,
)
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.workloads.repeated import Executions
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, declares_sizes
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment


def problem_of(graph: OperationGraph, info: RunInfo) -> Problem:
    """Build the placement problem for assigning the operations of *graph* to the workers."""
    place: Any = info.network, info.devices, info.hosts  # callers have a cluster
    return Problem(graph, Platform.of(*place, routing=info.link_settings.routing))


def predict(info: RunInfo, *, graph: Choice, **_: Any) -> dict[str, float]:
    """Predict a lower bound on the runtime of any placement.

    See `bosphorus.simulator.placement.bounds`.
    """
    return {'least_seconds': bounds(problem_of(_operations(graph, info.seed), info))['least']}


def _operations(graph: Choice, seed: int) -> Any:
    """Return the operation graph, cached across runs that differ only in their placement."""
    paths = [Path(value) for value in graph.options.values() if isinstance(value, str)]
    digests = content_digests(paths)  # options that are not files are left out
    return _cached_operations(graph, seed, (graph.entry, *digests.values()))


@lru_cache(maxsize=64)
def _cached_operations(graph: Choice, seed: int, _contents: tuple[object, ...]) -> Any:
    """Build the graph. *_contents* identifies its plug-in's installation and its files."""
    return graph(Seeds(seed).stream('operations'))


class _NeedsExecutionsError(Exception):
    """Raised during validation to stop a placement method when it starts simulating candidates."""


def placement_errors(operations: OperationGraph, method: Choice, info: RunInfo) -> Iterator[str]:
    """Yield an error if the placement that *method* produces does not fit into memory.

    A search-based method is stopped at its first trial, so only its starting point is checked.
    Plugins are not run.
    """
    if method.is_custom or info.devices is None:
        return
    if np.isinf(info.devices.memory[info.hosts]).all():
        return

    def stop(_placement: object) -> float:
        raise _NeedsExecutionsError

    try:
        problem = replace(problem_of(operations, info), seconds=stop)
        check_placement(problem, method(problem, Seeds(info.seed).stream('placement')))
    except _NeedsExecutionsError:
        return
    except PlacementError as error:
        yield str(error)


def check(info: RunInfo, *, graph: Choice, method: Choice, **_: Any) -> Iterator[str]:
    """Yield an error if the placed graph does not fit into device memory."""
    try:
        operations = _operations(graph, info.seed)
    except BosphorusError:
        return  # `predict` reports what is wrong with the graph itself
    yield from placement_errors(operations, method, info)


@declares_sizes(lambda *, repeat, **_: Sizes(calls=repeat))
@TrainingProperties(
    check=check,
    predict=predict,
    learns=False,
    metrics=('makespan', 'peak_memory', 'bytes_sent', 'busiest_link'),
    compared_by='makespan',
    uses_device_kinds=True,
)
def placement(
    experiment: Experiment,
    *,
    graph: Annotated[Choice, OPERATION_GRAPHS],
    method: Annotated[Choice, PLACEMENTS],
    scheduler: Annotated[Choice, SCHEDULERS] = SCHEDULERS.choice('longest_remaining'),
    repeat: Annotated[int, Ge(1), Le(100_000)] = 1,
) -> dict[str, Any]:
    """Place an operation graph on the workers and execute it, without learning.

    A device runs one operation at a time, taking its FLOP count divided by the device's speed. An
    output is sent once to each device that needs it. Devices never exceed their memory. Straggler
    delays are sampled at the start of each execution.

    If a device that runs an operation crashes, the execution restarts once all devices have
    recovered. The execution time is measured from the first attempt.

    Parameters
    ----------
    graph : operation graph
        Operation graph to execute.
    method : placement
        Method that assigns operations to devices.
    scheduler : scheduler
        Order in which a device runs its ready operations.
    repeat : int
        Number of consecutive executions.
    """
    operations = graph(experiment.cluster.seeds.stream('operations'))
    if experiment.cluster.devices.kinds and not any(operations.kinds):
        warn(
            no_effect(
                '`cluster.device.kind` has no effect, because no operation in the graph requires '
                'a specific device kind.',
                'cluster.device.kind',
            )
        )
    study = PlacedGraph(experiment, operations, method, scheduler)
    study.run(study.executions(repeat))
    return study.figures()


class PlacedGraph(Executions):
    """An operation graph placed on the workers of a cluster, for repeated execution.

    Operations become computations in the fabric, and tensors become messages. The placement
    *method* evaluates its candidates on a cluster without faults or stragglers, and its progress is
    recorded as metrics.
    """

    def __init__(
        self, experiment: Experiment, graph: OperationGraph, method: Choice, scheduler: Choice
    ):
        cluster = experiment.cluster
        links, network = cluster.link_settings, cluster.network
        problem = problem_of(graph, experiment.info)
        quiet = Executor(
            problem, network, sharing=links.sharing, routing=links.routing, scheduler=scheduler
        )

        def watch(executions: int, figures: dict[str, float]) -> None:
            for name, value in figures.items():
                experiment.scoreboard.metric(name, value, step=executions)

        self.problem = problem = replace(problem, seconds=quiet.seconds, watch=watch)
        self.placement = as_placement(problem, method(problem, cluster.seeds.stream('placement')))
        check_placement(problem, self.placement)
        super().__init__(experiment, np.unique(problem.platform.nodes[self.placement]).tolist())
        self._rows = Rows(cluster.fabric)
        tags = [cluster.tags.number('compute', name) for name in graph.names]
        tags.append(cluster.tags.number('tensor'))
        priority = priorities(scheduler(problem, self.placement))
        self._laid = lay_out(problem, self.placement, priority, tags=np.array(tags, np.int32))
        self.last: Execution | None = None

    def begin(self, step: int) -> Event:
        """Start executing the graph, with newly sampled operation durations."""
        return self.launch(self._laid.tasks, self.problem.graph.order, step)

    def note(self, step: int, began: float) -> None:
        """Record the activity of each device, and the critical path."""
        times = [time - began for time in self._rows.times(self.launched)]
        self.last = execution = Execution.of(self.problem, self.placement, self._laid, *times)
        execution.check_memory()
        metric = self.experiment.scoreboard.metric
        for device, node in enumerate(self.experiment.workers):
            metric('busy_seconds', float(execution.busy[device]), device=node, step=step)
            metric('peak_memory', float(execution.peak[device]), device=node, step=step)
        chain = zip(*critical_path(execution), strict=True)
        kind, operation, target, start, end, waited_for = map(np.array, chain)
        nodes, names = self.problem.platform.nodes, np.array(self.problem.graph.names)
        self.experiment.recorder.extend(
            'critical',
            {
                'step': np.full(len(kind), step),
                'kind': kind.tolist(),
                'operation': names[operation].tolist(),
                'source': nodes[self.placement[operation]],
                'target': nodes[target],
                'waited_for': waited_for.tolist(),
                'start': start + began,
                'end': end + began,
            },
        )

    def figures(self) -> dict[str, Any]:
        """Return the summary metrics: the mean makespan, and details of the last execution."""
        if (execution := self.last) is None:
            return {}
        chain, busy = critical_path(execution), execution.busy
        computed, sent = (
            [link.end - link.start for link in chain if link.kind == kind]
            for kind in ('compute', 'transfer')
        )
        figures = {
            'makespan': float(np.mean(self.makespans)),
            'operations': len(execution.problem.graph),
            'devices': len(np.unique(execution.placement)),
            'bytes': execution.bytes,
            'transfers': len(execution.producer),
            'critical_operations': len(computed),
            'critical_transfers': len(sent),
            'critical_compute_seconds': sum(computed),
            'critical_transfer_seconds': sum(sent),
            'busiest_seconds': float(busy.max()),
            'utilization': float(busy.sum() / (len(busy) * execution.makespan or 1.0)),
            'peak_memory': float(execution.peak.max()),
        }
        return {'placement': figures}
