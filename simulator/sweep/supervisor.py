"""Execute jobs in a pool of worker processes, replacing any that crash."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from multiprocessing import connection
from time import monotonic
from typing import Any

from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.host.threads import core_count
from bosphorus.simulator.recording import Progress, RunFolder
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.sweep.job import Job, Outcome, Watcher
from bosphorus.simulator.sweep.shared_training import Trainings
from bosphorus.simulator.sweep.worker import Task, Worker

ATTEMPTS = 4
"""Maximum number of times a run is started if its process keeps dying."""

_GRACE = 25.0  # seconds that workers get to save a snapshot and their traces; SLURM allows 30


def supervise(
    jobs: Sequence[Job],
    trainings: Trainings,
    start: Callable[[], Worker],
    processes: int,
    watcher: Watcher,
    *,
    shrink: bool = False,
) -> Generator[Outcome, None, None]:
    """Execute *jobs* in a pool of worker processes, and yield the outcomes as they arrive.

    The pool has at most *processes* workers. *start* creates a worker, which executes one job at a
    time. If a worker dies (out of memory, or a crash in compiled code), it is replaced and its job
    restarts, up to `ATTEMPTS` times in total. With *shrink*, each death also halves the number of
    concurrent jobs, to free memory. Jobs that use a GPU are spread over their `gpus`. A job that
    can replay the training of another waits for it.

    Raises
    ------
    KeyboardInterrupt
        On Ctrl-C, after the workers have flushed their traces and exited.
    """
    waiting = deque(Task(job, 1) for job in trainings.hold_followers(jobs))
    workers: list[Worker] = []

    def receive(job: Job, message: Progress | CurvePoint) -> None:
        watcher.receive(job, message)
        waiting.extend(Task(other, 1) for other in trainings.receive(job, message))

    def ended(outcomes: Iterator[Outcome]) -> Iterator[Outcome]:
        for outcome in outcomes:
            # They go first, so that the snapshot that is lent to them is soon deleted.
            followers = trainings.stop_holding(outcome.job)
            waiting.extendleft(Task(other, 1) for other in reversed(followers))
            yield outcome

    try:
        _assign_tasks(waiting, workers, start, processes, watcher)
        while len(workers) < min(processes, len(jobs)):  # they start up while their jobs wait
            workers.append(start())
        while waiting or any(worker.task for worker in workers):
            _assign_tasks(waiting, workers, start, processes, watcher)
            for worker in _wait_for_any(workers):
                dead = not worker.process.is_alive()  # check first, so no last message is lost
                yield from ended(_read_messages(worker, receive))
                if dead:
                    workers.remove(worker)
                    processes = max(1, processes // 2) if shrink else processes
                    yield from ended(_requeue_crashed(worker, waiting))
    finally:
        _stop_all(workers)


def _assign_tasks(
    waiting: deque[Task],
    workers: list[Worker],
    start: Callable[[], Worker],
    processes: int,
    watcher: Watcher,
) -> None:
    """Assign queued tasks to workers, starting new workers as needed up to the process limit."""
    while waiting and sum(worker.task is not None for worker in workers) < processes:
        idle = next((worker for worker in workers if worker.task is None), None)
        if idle is None:
            idle = start()
            workers.append(idle)
        task = waiting.popleft()
        if task.job.gpus:
            idle.gpu = _least_busy_gpu(task.job.gpus, workers, idle)
            # There are usually fewer GPUs than cores, and a GPU waits for the host's work.
            threads = max(1, core_count() // processes)
            task = task._replace(job=replace(task.job, device=idle.gpu), threads=threads)
        watcher.started(task.job, task.attempt)
        idle.give(task)


def _least_busy_gpu(gpus: Sequence[str], workers: list[Worker], idle: Worker) -> str:
    """Choose a GPU for the worker *idle*, preferably the one on which it already holds memory."""
    running = Counter(worker.gpu for worker in workers if worker.task and worker.task.job.gpus)
    return min(gpus, key=lambda gpu: (running[gpu], gpu != idle.gpu))


def _wait_for_any(workers: list[Worker]) -> list[Worker]:
    """Block until at least one worker has sent a message or died, and return those workers."""
    owners: dict[Any, Worker] = {
        handle: worker for worker in workers for handle in (worker.pipe, worker.process.sentinel)
    }
    ready = [id(owners[handle]) for handle in connection.wait(list(owners))]
    return [worker for worker in workers if id(worker) in ready]


def _read_messages(
    worker: Worker, receive: Callable[[Job, Progress | CurvePoint], None]
) -> Iterator[Outcome]:
    """Read a worker's pending messages, forwarding progress reports and yielding outcomes."""
    with suppress(EOFError, OSError):
        while worker.pipe.poll():
            message: Progress | CurvePoint | Outcome = worker.pipe.recv()
            task = worker.task
            if task is None:
                continue
            if isinstance(message, Outcome):
                worker.task = None
                yield replace(message, job=task.job)
            else:
                receive(task.job, message)


def _requeue_crashed(worker: Worker, waiting: deque[Task]) -> Iterator[Outcome]:
    """Requeue the task of a dead worker, or yield a failure after the last attempt."""
    worker.pipe.close()
    death, task = worker.death(), worker.task
    if task is None:
        return
    if task.attempt < ATTEMPTS:
        waiting.appendleft(Task(task.job, task.attempt + 1))
        return
    error = f"The run's process died {ATTEMPTS} times ({death}). It may have run out of memory."
    with suppress(RunFolderError):  # the outcome reports the failure even without a folder
        RunFolder(task.job.folder).give_up(task.job.identity, task.attempt, error)
    yield Outcome.failure(task.job, error)


def _stop_all(workers: list[Worker]) -> None:
    """Shut down all worker processes, giving busy ones time to flush their traces."""
    try:
        for worker in workers:
            if worker.task is None:
                worker.pipe.close()
            else:
                worker.interrupt()
        deadline = monotonic() + _GRACE
        for worker in workers:
            worker.process.join(max(0.0, deadline - monotonic()))
    finally:  # the grace period has passed, or Ctrl-C was pressed again
        for worker in workers:
            worker.process.kill()
            worker.process.join()
            worker.pipe.close()
