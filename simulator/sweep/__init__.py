"""Execute a batch of runs in this process, in worker processes or on a Dask cluster."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import chain

from bosphorus.simulator.recording import RunFolder
from bosphorus.simulator.recording.lock import wait_until_free
from bosphorus.simulator.recording.recency import mark_reused
from bosphorus.simulator.sweep.inputs import stored_result
from bosphorus.simulator.sweep.job import Execute, Job, Outcome, Watcher
from bosphorus.simulator.sweep.parallelism import gpu_processes, run_adaptively, split_by_device
from bosphorus.simulator.sweep.shared_training import Trainings, current_loans
from bosphorus.simulator.sweep.signals import stoppable
from bosphorus.simulator.sweep.single_job import perform
from bosphorus.simulator.sweep.starter import WorkerStarter
from bosphorus.simulator.sweep.supervisor import supervise
from bosphorus.simulator.sweep.table import write_summaries
from bosphorus.simulator.sweep.worker import Prepare, Worker

Elsewhere = Callable[[Sequence[Job], Watcher], Generator[Outcome, None, None]]
"""Executes jobs on other machines and yields their outcomes as they arrive."""

__all__ = ['Elsewhere', 'Job', 'Outcome', 'Watcher', 'sweep', 'write_summaries']


def sweep(
    jobs: Sequence[Job],
    execute: Execute,
    *,
    processes: int | None = 1,
    watcher: Watcher | None = None,
    prepare: Prepare | None = None,
    elsewhere: Elsewhere | None = None,
    memory: Callable[[Sequence[Job]], float] = lambda jobs: 0.0,
) -> list[Outcome]:
    """Execute *jobs* and return their outcomes in the same order.

    A job whose folder holds a finished run is skipped, and any other continues from its snapshot if
    it has one. A job that another process is executing is awaited at the end. Results do not depend
    on *processes* or on the order in which runs finish.

    Parameters
    ----------
    jobs : sequence of Job
    execute : Execute
        Executes one run. It must be importable by a new process.
    processes : int or None
        1 runs the jobs in this process, and a larger number in that many new processes.
        None starts in this process and switches to several if that saves time. Jobs that use a
        GPU get one process per GPU.
    watcher : Watcher, optional
        Receives progress events.
    prepare : callable, optional
        Returns a context manager that each new process enters before its first run, for example
        to install plug-ins. It must be picklable. It is not called in this process. If it yields a
        `JobFilter`, the jobs that a new process declines are executed in this one.
    elsewhere : callable, optional
        Executes the jobs instead of local processes, such as `remote.distribute`.
    memory : callable, optional
        Estimates the peak memory of the largest job in a list, in bytes. Used if *processes* is
        None.

    Raises
    ------
    KeyboardInterrupt
        On Ctrl-C or SIGTERM. Recorded traces stay readable, and the same call resumes the sweep.
    """
    watcher = watcher or Watcher()
    skipped = [outcome for job in jobs if (outcome := _stored_outcome(job)) is not None]
    outcomes = {outcome.job.folder: outcome for outcome in skipped}
    mark_reused(outcomes)
    trainings = Trainings([job for job in jobs if job.folder not in outcomes], current_loans())
    pending = trainings.jobs
    if pending and elsewhere is None:
        _compile(watcher)
    start = WorkerStarter(pending, execute, prepare, watcher)
    if pending and elsewhere is not None:
        results = elsewhere(pending, watcher)
    elif processes is None:
        results = _run_automatically(trainings, execute, start, watcher, memory)
    elif processes > 1:
        results = supervise(pending, trainings, start, processes, watcher)
    else:
        results = _run_serially(pending, execute, watcher)
    # close the generator on an interrupt, so that its workers stop now and not on collection
    with stoppable(), closing(results):
        executed = _await_others(_run_declined(results, execute, watcher), execute, watcher)
        for outcome in chain(skipped, executed):
            trainings.ended(outcome.job)
            outcomes[outcome.job.folder] = outcome
            watcher.ended(outcome)
    return [outcomes[job.folder] for job in jobs]


def _stored_outcome(job: Job) -> Outcome | None:
    summary = stored_result(job)
    if summary is None:
        return None
    RunFolder(job.folder).renew(job.identity)
    return Outcome(job, 'finished', summary, skipped=True)


def _run_automatically(
    trainings: Trainings,
    execute: Execute,
    start: Callable[[], Worker],
    watcher: Watcher,
    memory: Callable[[Sequence[Job]], float],
) -> Generator[Outcome, None, None]:
    """Execute the jobs that use a GPU, and then the others, each in as many processes as fit."""
    on_gpu, on_cpu = split_by_device(trainings.jobs)
    if on_gpu:
        if (processes := gpu_processes(on_gpu, memory)) > 1:
            watcher.parallelized(processes)
            yield from supervise(on_gpu, trainings, start, processes, watcher, shrink=True)
        else:
            yield from _run_serially(on_gpu, execute, watcher)
    yield from run_adaptively(on_cpu, trainings, execute, start, watcher, memory)


def _run_serially(
    jobs: Iterable[Job], execute: Execute, watcher: Watcher
) -> Generator[Outcome, None, None]:
    for job in jobs:
        watcher.started(job, 1)
        yield perform(job, execute, partial(watcher.receive, job))


def _run_declined(
    results: Iterable[Outcome], execute: Execute, watcher: Watcher
) -> Iterator[Outcome]:
    """Yield *results*, and then execute in this process the jobs that workers have declined."""
    declined = []
    for outcome in results:
        if outcome.declined:
            declined.append(outcome.job)
        else:
            yield outcome
    for outcome in _run_serially(declined, execute, watcher):
        yield replace(outcome, declined=True)


def _await_others(
    results: Iterable[Outcome], execute: Execute, watcher: Watcher
) -> Iterator[Outcome]:
    """Yield *results*, and then the outcomes of the jobs that other processes were executing.

    If such a process does not finish its run, this one takes over.
    """
    while True:
        postponed = []
        for outcome in results:
            if outcome.status == 'running':
                postponed.append(outcome.job)
                watcher.postponed(outcome.job)
            else:
                yield outcome
        if not postponed:
            return
        results = _run_serially(map(_when_unlocked, postponed), execute, watcher)


def _when_unlocked(job: Job) -> Job:
    wait_until_free(job.folder)
    return job


def _compile(watcher: Watcher) -> None:
    """Compile the simulation kernel before the first run, so that worker processes can share it."""
    from bosphorus.simulator.cluster.engine.compiling import compile_kernel, is_compiled

    if not is_compiled():
        with watcher.compiling():
            compile_kernel()
