"""Schedule the runs that differ only in their cluster, so that one trains and the others replay."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.sweep.job import Job, Outcome

if TYPE_CHECKING:
    from bosphorus.simulator.resume.sharing import SharedTraining

MIN_SAVING = 0.5
"""The fraction of a run that a replay must save, for a run to leave a core idle and wait for it."""

_KEPT = ContextVar[tuple[Path | None, dict[Path, 'SharedTraining']]]('trainings')


@contextmanager
def keeping_trainings(out: Path | None) -> Iterator[None]:
    """Let the later sweeps in a `with` block replay the short runs in the results folder *out*.

    Runs in its subfolders, such as the trials of a search, are not kept for them.
    """
    kept: dict[Path, SharedTraining] = {}
    token = _KEPT.set((out, kept))
    try:
        yield
    finally:
        _KEPT.reset(token)
        for shared in kept.values():
            shared.release()


def training_groups(jobs: Sequence[Job]) -> dict[Path, Hashable]:
    """Return a key per job's folder, which is equal for the jobs that may share a training."""
    by_index = defaultdict[Path, list[tuple[Job, str]]](list)
    for job in jobs:
        if job.shared is not None:
            by_index[job.shared.index_file].append((job, job.shared.cluster.get('topology', '')))
    groups: dict[Path, Hashable] = {job.folder: job.folder for job in jobs}
    for index, members in by_index.items():
        examples = {topology: job for job, topology in members}
        shards = {key: len(examples) > 1 and _shard_count(job) for key, job in examples.items()}
        groups |= {job.folder: (index, shards[topology]) for job, topology in members}
    return groups


def expected_replays(jobs: Sequence[Job]) -> set[Path]:
    """Return the folders of the jobs that have an earlier job or a stored run to replay."""
    leaders = Followers(jobs).leaders
    trained = {job.folder for job in leaders if not _has_stored_training(job)}
    return {job.folder for job in jobs} - trained


def _has_stored_training(job: Job) -> bool:
    from bosphorus.simulator.assembly.setup import build_setup
    from bosphorus.simulator.resume.borrowing import layout_of

    if job.shared is None or not os.path.isfile(job.shared.index_file):  # noqa: PTH113 - no error
        return False
    return any(job.shared.offers(layout_of(build_setup(job.spec.scenario))))


def _shard_count(job: Job) -> int:
    from bosphorus.simulator.assembly.setup import build_setup

    return build_setup(job.spec.scenario).shard_count


class Trainings:
    """The lent snapshots of one sweep.

    Attributes
    ----------
    jobs : list of Job
        The sweep's jobs, of which those that others may replay are marked as awaited.
    """

    def __init__(self, jobs: Sequence[Job]):
        groups = training_groups(jobs)
        later = Counter(groups.values())
        out, kept = _KEPT.get((None, {}))
        kept |= {
            job.shared.index_file: job.shared
            for job in jobs
            if job.shared and job.folder.parents[2] == out
        }
        self._shared = {
            job.shared.index_file: job.shared
            for job in jobs
            if job.shared and job.shared.index_file not in kept
        }
        self._unfinished = Counter(job.shared.index_file for job in jobs if job.shared)
        self.jobs = []
        for job in jobs:
            later[groups[job.folder]] -= 1
            if job.shared and (later[groups[job.folder]] or job.folder.parents[2] == out):
                self.jobs.append(replace(job, shared=job.shared._replace(is_awaited=True)))
            else:
                self.jobs.append(job)

    def releasing(self, outcomes: Iterable[Outcome]) -> Iterator[Outcome]:
        """Yield *outcomes*, and delete the lent snapshots of a training after its last job."""
        for outcome in outcomes:
            if (shared := outcome.job.shared) and shared.index_file in self._shared:
                self._unfinished[shared.index_file] -= 1
                if not self._unfinished[shared.index_file]:
                    self._shared.pop(shared.index_file).release()
            yield outcome

    def close(self) -> None:
        """Delete the remaining lent snapshots."""
        while self._shared:
            self._shared.popitem()[1].release()


class Savings:
    """Predicts how much work is left in *jobs*, which run one after another.

    Attributes
    ----------
    is_replay : bool
        Whether the latest job replays an earlier one.
    """

    def __init__(self, jobs: Sequence[Job]):
        self._groups = training_groups(jobs)
        self._waiting = Counter(self._groups.values())
        self._savings: dict[Hashable, float] = {}
        self._has_failed: set[Hashable] = set()
        self.is_replay = False

    def started(self, job: Job) -> None:
        """Count the start of *job*."""
        group = self._groups[job.folder]
        self._waiting[group] -= 1
        self.is_replay = group in self._savings
        if not self._waiting[group]:
            self._savings.pop(group, None)

    def receive(self, job: Job, message: Progress | CurvePoint) -> None:
        """Take note of the saving that the running *job* reports. A replay reports none."""
        if not isinstance(message, Progress) or not message.saving:
            return
        group = self._groups[job.folder]
        if self.is_replay:  # it trains after all, and so may the others
            self._savings.pop(group, None)
            self._has_failed.add(group)
        elif self._waiting[group] and group not in self._has_failed:
            self._savings[group] = message.saving
        self.is_replay = False

    @property
    def runs(self) -> int:
        """The number of whole runs that replays will save among the jobs that have not started."""
        return int(sum(saving * self._waiting[group] for group, saving in self._savings.items()))


class Followers:
    """Holds back the jobs that can replay the first job of their training.

    Attributes
    ----------
    leaders : list of Job
        The first job of each training.
    """

    def __init__(self, jobs: Sequence[Job]):
        groups = training_groups(jobs)
        members = defaultdict[Hashable, list[Job]](list)
        for job in jobs:
            members[groups[job.folder]].append(job)
        self.leaders = [first for first, *_ in members.values()]
        self._held = {first.folder: others for first, *others in members.values()}

    def release(self, job: Job) -> list[Job]:
        """Return the jobs that have waited for *job*, which has ended or is not worth the wait."""
        return self._held.pop(job.folder, [])

    def receive(self, job: Job, message: Progress | CurvePoint) -> list[Job]:
        """Return the jobs that need not wait any longer, given a report from *job*."""
        saving = message.saving if isinstance(message, Progress) else None
        return self.release(job) if saving is not None and saving < MIN_SAVING else []
