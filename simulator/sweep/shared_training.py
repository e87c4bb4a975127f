"""Schedule the runs that differ only in their cluster, so that one trains and the others replay."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.sweep.job import Job

if TYPE_CHECKING:
    from bosphorus.simulator.resume.loans import Loans

MIN_SAVING = 0.5
"""The fraction of a run that a replay must save, for a run to leave a core idle and wait for it."""

_LOANS = ContextVar['Loans | None']('loans', default=None)


@contextmanager
def lending(out: Path, *, across_sweeps: bool = False) -> Iterator[None]:
    """Let the sweeps in a `with` block replay runs that keep no snapshot. See `Loans`."""
    from bosphorus.simulator.resume.loans import Loans

    with closing(Loans(out, across_sweeps=across_sweeps)) as loans:
        token = _LOANS.set(loans)
        try:
            yield
        finally:
            _LOANS.reset(token)


def current_loans() -> Loans | None:
    """Return the loans of the enclosing `lending` block."""
    return _LOANS.get()


@dataclass(eq=False)
class _Training:
    """The jobs of a sweep that may share a training.

    Attributes
    ----------
    jobs, held : list of Job
        All of them in order, and those that wait for another.
    started : int
        The number of jobs that have started.
    has_failed : bool
        Whether a job has trained although it was expected to replay.
    """

    jobs: list[Job] = field(default_factory=list)
    held: list[Job] = field(default_factory=list)
    started: int = 0
    has_failed: bool = False


class Trainings:
    """Tracks which *jobs* of a sweep train, which replay, and which wait for another.

    Attributes
    ----------
    jobs : list of Job
        The same jobs. With *loans*, those that others may replay can lend their snapshots.
    is_replay : bool
        Whether the job that has started last is expected to replay an earlier one.
    """

    def __init__(self, jobs: Sequence[Job], loans: Loans | None = None):
        self._loans = loans
        self._trainings = _find_trainings(jobs)  # by the job's folder
        self._savings: dict[_Training, float] = {}  # per job that has not started
        self._unfinished = Counter(job.shared.index_file for job in jobs if job.shared)
        self.jobs = [*map(self._with_loans, jobs)]
        self.is_replay = False

    def _with_loans(self, job: Job) -> Job:
        if self._loans is None or job.shared is None:
            return job
        is_last = job is self._trainings[job.folder].jobs[-1]
        return replace(job, shared=self._loans.admit(job.shared, job.folder, is_last=is_last))

    def hold_followers(self, jobs: Sequence[Job]) -> list[Job]:
        """Return the first of *jobs* per training. The others wait for it."""
        leaders: dict[_Training, Job] = {}
        for job in jobs:
            training = self._trainings[job.folder]
            if leaders.setdefault(training, job) is not job:
                training.held.append(job)
        return [*leaders.values()]

    def started(self, job: Job) -> None:
        """Count the start of a *job* that runs while no other does."""
        training = self._trainings[job.folder]
        training.started += 1
        self.is_replay = training in self._savings
        if training.started == len(training.jobs):
            self._savings.pop(training, None)

    def receive(self, job: Job, message: Progress | CurvePoint) -> list[Job]:
        """Note the saving that *job* reports, and return the jobs that should not wait for it."""
        if not isinstance(message, Progress) or message.saving is None:
            return []
        training = self._trainings[job.folder]
        if message.saving:  # a replay reports none
            if self.is_replay:  # it trains after all, and so may the others
                self._savings.pop(training, None)
                training.has_failed = True
            elif training.started < len(training.jobs) and not training.has_failed:
                self._savings[training] = message.saving
            self.is_replay = False
        return self.stop_holding(job) if message.saving < MIN_SAVING else []

    def stop_holding(self, job: Job) -> list[Job]:
        """Return the jobs that have waited for *job*, which has ended or is not worth the wait."""
        training = self._trainings[job.folder]
        held, training.held = training.held, []
        return held

    def ended(self, job: Job) -> None:
        """Delete the lent snapshots of a training after its last job."""
        if self._loans is not None and job.shared is not None and job.folder in self._trainings:
            self._unfinished[job.shared.index_file] -= 1
            if not self._unfinished[job.shared.index_file]:
                self._loans.release(job.shared)

    @property
    def saved_runs(self) -> int:
        """The number of whole runs that replays will save among the jobs that have not started."""
        savings = self._savings.items()
        return int(sum(saving * (len(item.jobs) - item.started) for item, saving in savings))

    def expected_replays(self) -> set[Path]:
        """Return the folders of the jobs that have an earlier job or a stored run to replay."""
        return {
            job.folder
            for job in self.jobs
            if job.folder != self._trainings[job.folder].jobs[0].folder or _has_stored_training(job)
        }

    def peak_lent_bytes(self, sizes: Mapping[Path, float]) -> float:
        """Return the disk space of loans, given the snapshots' *sizes* by the folders of jobs."""
        lent: dict[_Training, float] = {}
        peak = 0.0
        for job in self.jobs:
            training = self._trainings[job.folder]
            if training in lent:  # a replay works on a copy
                peak = max(peak, sum(lent.values()) + lent[training])
            lent.setdefault(training, sizes.get(job.folder, 0.0))
            if job.folder == training.jobs[-1].folder:
                del lent[training]
        return peak


def _find_trainings(jobs: Sequence[Job]) -> dict[Path, _Training]:
    """Return the training of each job by its folder."""
    topologies = defaultdict[Path, dict[str, Job]](dict)  # an example of each, per index
    for job in jobs:
        if job.shared is not None:
            topologies[job.shared.index_file][job.shared.cluster.get('topology', '')] = job
    shard_counts = {
        (index, topology): len(examples) > 1 and _shard_count(job)
        for index, examples in topologies.items()
        for topology, job in examples.items()
    }
    by_key = defaultdict[Hashable, _Training](_Training)
    for job in jobs:
        key: Hashable = job.folder
        if job.shared is not None:
            index = job.shared.index_file
            key = index, shard_counts[index, job.shared.cluster.get('topology', '')]
        by_key[key].jobs.append(job)
    return {job.folder: training for training in by_key.values() for job in training.jobs}


def _has_stored_training(job: Job) -> bool:
    from bosphorus.simulator.assembly.setup import build_setup
    from bosphorus.simulator.resume.borrowing import layout_of

    if job.shared is None or not os.path.isfile(job.shared.index_file):  # noqa: PTH113 - no error
        return False
    return any(job.shared.offers(layout_of(build_setup(job.spec.scenario))))


def _shard_count(job: Job) -> int:
    from bosphorus.simulator.assembly.setup import build_setup

    return build_setup(job.spec.scenario).shard_count
