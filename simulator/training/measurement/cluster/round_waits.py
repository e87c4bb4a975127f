"""Measure which steps of a plan's workers the rounds wait for.

With sampling, backup workers or a deadline, each round waits for different workers, and for some
never. Means over the workers therefore cannot show where the time of such a run goes.
"""

from __future__ import annotations

from array import array
from bisect import bisect
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from operator import attrgetter
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.training.basics.gpus.deployment import Floats
from bosphorus.simulator.training.basics.gpus.group import GpuGroup
from bosphorus.simulator.training.basics.gpus.step_causes import ROUNDING, Awaited
from bosphorus.simulator.training.measurement.monitors import Monitor

if TYPE_CHECKING:
    from bosphorus.simulator.training.basics.work import Work
    from bosphorus.simulator.training.lazy.vectors import Contribution
    from bosphorus.simulator.training.nodes.state import NodeState


@dataclass(eq=False)
class _Task:
    """A sequence of steps of one worker, or other work of its GPUs, which has no steps.

    *seconds* is its duration without faults, of which stragglers and slower devices add *excess*.
    The faults are the worker's totals at its start, and its own once it has ended.
    """

    group: GpuGroup
    start: float
    seconds: float
    steps: int
    excess: float
    gpu_faults: float
    link_faults: Floats
    end: float = inf


class RoundWaits(Monitor):
    """Follows each round back through the tasks of the workers whose results it has used.

    Attributes
    ----------
    concurrency : int, optional
        The number of workers that an asynchronous server keeps training.
    """

    def __init__(self, cluster: Cluster, groups: Sequence[GpuGroup]):
        self._cluster, self._groups = cluster, groups
        self._group_of: dict[int, GpuGroup] = {}  # by `Contribution.worker`
        self._queues: dict[GpuGroup, list[_Task]] = {group: [] for group in groups}
        self._ended: list[_Task] = []  # in the current round
        self._round_start = 0.0
        self._selective_rounds = 0
        self._steps = self._slow_gpus = 0.0
        self._links: Floats = np.zeros(1)
        # By round: its duration, and the time in which it may have waited for a late worker.
        self._durations, self._overdue = array('d'), array('d')
        self.concurrency: int | None = None
        cluster.on_crash.append(self._discard_tasks)

    def start_task(
        self, node: NodeState, group: GpuGroup, steps: int, seconds: float, work: Work
    ) -> None:
        """Record the *steps* that *group* was just charged for *node*. They end with *work*."""
        self._group_of[node.data_owner] = group  # a server or a Sybil may share a worker's GPUs
        excess = steps * group.causes.excess[-1] if steps else 0.0
        task = _Task(group, self._cluster.clock.now, seconds, steps, excess, *_faults_of(group))
        self._queues[group].append(task)
        work.then(partial(self._end_task, task))

    def after_scoring(self, contributions: Sequence[Contribution], /) -> None:
        """Add the tasks that the round has waited for. An empty round counts toward the next."""
        workers = {contribution.worker for contribution in contributions}
        used = {self._group_of[worker] for worker in workers if worker in self._group_of}
        if used:
            self._end_round(used, [task for task in self._ended if task.group in used])

    def fail_round(self) -> None:
        """Add a round that got too few updates, and has therefore waited for every worker."""
        self._end_round(set(), self._ended)

    def _end_round(self, used: set[GpuGroup], awaited: list[_Task]) -> None:
        live = [group for group in self._groups if group.leader not in self._cluster.down]
        left_out = [group for group in live if group not in used]
        self._selective_rounds += bool(left_out)
        now = self._cluster.clock.now
        # The steps that crashed workers miss remain a cost of the failure.
        weight = len(live) / len(self._groups)
        working = self._add_path(awaited, weight)
        late = [task for group in left_out for task in self._queues[group]]
        late += [task for task in self._ended if used and task.group in left_out]
        idle = now - self._round_start - working
        self._durations.append(now - self._round_start)
        self._overdue.append(weight * min(idle, max(map(_lost_to_slow_gpus, late), default=0.0)))
        self._round_start, self._ended = now, []

    def per_step(self, steps: float, time_limit: float | None) -> Awaited | None:
        """Return the waits divided by the run's *steps*, if most rounds have left out a worker.

        With a *time_limit*, one such round is enough, because the limit has cut a wait short. A
        round that lasts that long has waited for the late workers whenever no other computed.
        """
        if self._selective_rounds <= (0 if time_limit else len(self._durations) / 2):
            return None
        has_expired = np.array(self._durations) >= (1 - ROUNDING) * (time_limit or inf)
        slow_gpus = max(0.0, self._slow_gpus + np.array(self._overdue)[has_expired].sum())
        return Awaited(self._steps / steps, slow_gpus / steps, self._links / steps)

    def _end_task(self, task: _Task) -> None:
        task.gpu_faults, task.link_faults = _faults_during(task)
        task.end = self._cluster.clock.now
        self._ended.append(task)
        queue = self._queues[task.group]
        if task in queue:
            del queue[: queue.index(task) + 1]  # a rollback may have discarded earlier ones
            for waiting in queue:
                waiting.start = task.end
                waiting.gpu_faults, waiting.link_faults = _faults_of(task.group)

    def _discard_tasks(self, device: int) -> None:
        for group, queue in self._queues.items():
            if group.leader == device:
                queue.clear()

    def _add_path(self, tasks: list[_Task], weight: float) -> float:
        """Add the last of *tasks*, the last before that one, and so on. Return their seconds."""
        seconds, until = 0.0, inf
        for task in sorted(_without_overlapped(tasks), key=attrgetter('end'), reverse=True):
            if task.end > until or task.end <= self._round_start:
                continue
            until = task.start
            within = task.end - max(task.start, self._round_start)
            seconds += within
            # A canceled task ends early, and one under a fault ends late.
            fraction = weight * within / (max(task.seconds, task.end - task.start) or 1.0)
            self._steps += fraction * task.steps
            self._slow_gpus += fraction * _lost_to_slow_gpus(task)
            self._links = self._links + fraction * task.link_faults
        return seconds


def _without_overlapped(tasks: list[_Task]) -> Iterator[_Task]:
    """Yield *tasks*, except work without steps or faults during which a step ends."""
    # The round waits for that step, although the other work ends later.
    ends = sorted(task.end for task in tasks if task.steps)
    for task in tasks:
        if task.steps or task.gpu_faults or bisect(ends, task.start) == bisect(ends, task.end):
            yield task


def _faults_of(group: GpuGroup) -> tuple[float, Floats]:
    """Return the seconds that a worker has lost to faults of its GPUs, and of its links."""
    group.record_faults()
    return group.causes.gpu_faults, group.causes.link_faults.copy()


def _faults_during(task: _Task) -> tuple[float, Floats]:
    gpus, links = _faults_of(task.group)
    return gpus - task.gpu_faults, links - task.link_faults


def _lost_to_slow_gpus(task: _Task) -> float:
    return task.excess + (_faults_during(task)[0] if task.end == inf else task.gpu_faults)
