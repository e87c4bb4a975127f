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
    steps : int
        The steps of the latest task.
    """

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._tasks: dict[int, Task] = {}  # the latest of each worker
        self._due = Counter[Task]()
        self._latest: Task = (0, 0)
        self._training_since: float | None = None  # None after an outage
        self._seconds = 0.0  # of training, between the last two decisions
        self.progress = 0.0
        self.steps = 1

    @property
    def save_seconds(self) -> float:
        """The time that one checkpoint takes."""
        return self._cluster.checkpointing.save if self._cluster.checkpointing else 0.0

    def start_task(self, worker: int, round_: int, steps: int, seconds: float) -> int:
        """Return the number of checkpoints in a worker's next *steps*, which take *seconds*."""
        last_round, number = self._tasks.get(worker, (0, 0))
        task = self._tasks[worker] = round_, number + 1 if round_ == last_round else 0
        self.steps = steps
        self._seconds = self._seconds or seconds  # until a task has been measured
        return self._saves(task)

    def saves_in(self, round_: int) -> int:
        """Return the checkpoints of a round with one task like the last. It may begin now."""
        return self._saves((round_, 0))

    def _saves(self, task: Task) -> int:
        if task > self._latest:
            now = self._cluster.clock.now
            if self._training_since is not None and now > self._training_since:
                self._seconds = now - self._training_since
            self.progress += self.fraction(self._seconds)
            due = int(self.progress + ROUNDING)
            self.progress -= due
            self._decide(task, min(due, self.steps), now)
        return min(self._due[task], self.steps)

    def _decide(self, task: Task, saves: int, start: float) -> None:
        if saves:
            self._due[task] = saves
        self._latest = task
        self._training_since = start + saves * self.save_seconds

    def fraction(self, seconds: float) -> float:
        """Return the fraction of the interval that a task with this training time takes."""
        settings = self._cluster.checkpointing
        if settings is not None and settings.steps:
            return self.steps / settings.steps
        return seconds / (settings.interval(self._cluster.failure_rate) if settings else inf)

    def skip_to(self, round_: int, saves: int, progress: float, seconds: float) -> None:
        """Decide a later round, which starts *seconds* after the latest task's checkpoints."""
        self.progress = progress
        self._decide((round_, 0), saves, (self._training_since or 0.0) + seconds)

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
