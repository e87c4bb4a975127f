"""Decide in which rounds the multi-GPU workers of a run save checkpoints."""

from __future__ import annotations

from collections import Counter
from math import inf

from bosphorus.simulator.cluster.cluster import Cluster

ROUNDING = 1e-9  # of an interval, for sums of its fractions

Task = tuple[int, int]  # a round, and the number of the worker's earlier tasks in it


class CheckpointSchedule:
    """The checkpoints of workers that save together. The first to start a task decides for all.

    Otherwise each worker's save would delay the others in a different round. The training time runs
    from one decision to the next, so it includes communication and waiting, but no saving.

    Attributes
    ----------
    progress : float
        The fraction of the interval that has passed since the last checkpoint was due.
    """

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._tasks: dict[int, Task] = {}  # the latest of each worker
        self._due = Counter[Task]()
        self._latest: Task = (0, 0)
        self._training_since: float | None = None  # None after an outage
        self._seconds: float | None = None  # of training, between the last two decisions
        self.progress = 0.0

    def start_task(self, worker: int, round_: int, steps: int, seconds: float) -> int:
        """Return the number of checkpoints in a worker's next *steps*, which take *seconds*."""
        settings, now = self._cluster.checkpointing, self._cluster.clock.now
        if settings is None:
            return 0
        last_round, number = self._tasks.get(worker, (0, 0))
        task = self._tasks[worker] = round_, number + 1 if round_ == last_round else 0
        if task > self._latest:
            if self._training_since is not None:
                self._seconds = max(0.0, now - self._training_since)
            self.progress += self.fraction(
                steps, seconds if self._seconds is None else self._seconds
            )
            due = int(self.progress + ROUNDING)
            self.progress -= due
            if due:
                self._due[task] = due
            self._latest = task
            self._training_since = now + min(due, steps) * settings.save
        return min(self._due[task], steps)

    def fraction(self, steps: int, seconds: float) -> float:
        """Return the fraction of the interval that *steps* with this training time take."""
        settings = self._cluster.checkpointing
        if settings is not None and settings.steps:
            return steps / settings.steps
        return seconds / (settings.interval(self._cluster.failure_rate) if settings else inf)

    def interrupt(self) -> None:
        """Leave an outage out of the training time. The current task counts like the last one."""
        self._training_since = None

    def repeat_round(self) -> None:
        """Expect the workers to start their round again, as they do after a crash."""
        self._tasks.clear()

    def restart(self) -> None:
        """Count the interval from now, because a checkpoint has just been loaded."""
        self._tasks.clear()
        self._due.clear()
        self._latest, self._training_since, self.progress = (0, 0), None, 0.0
