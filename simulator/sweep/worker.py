"""A worker process that reads jobs from a pipe and sends back progress and outcomes."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from contextvars import Context
from dataclasses import dataclass, replace
from multiprocessing import Pipe, get_context
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from typing import NamedTuple
from weakref import WeakSet

from bosphorus.simulator.diagnostics.tracebacks import interruption, place_of
from bosphorus.simulator.host.memory import without_dask_allocator
from bosphorus.simulator.host.threads import grant_threads
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.sweep.job import Execute, Job, Outcome
from bosphorus.simulator.sweep.signals import deferred_interrupts, end_with_parent, obey_parent
from bosphorus.simulator.sweep.single_job import one_thread, perform

Prepare = Callable[[], AbstractContextManager[object]]
"""Returns a context manager that wraps all runs of a process, for example to install plug-ins."""

_parent_ends: WeakSet[Connection] = WeakSet()  # of all workers' pipes, which a fork copies


class JobFilter(NamedTuple):
    """A test that each job must pass in a worker process, which the `Prepare` context may yield."""

    accepts: Callable[[Job], bool]


class Task(NamedTuple):
    """A job, its attempt number and its number of threads, as sent to a worker process.

    The worker replies with any number of `Progress` and `CurvePoint` reports and one `Outcome`.
    """

    job: Job
    attempt: int
    threads: int = 1


@dataclass
class Worker:
    """A handle through which the parent process controls a worker process.

    Attributes
    ----------
    process : BaseProcess
    pipe : Connection
    task : Task, optional
        The current task, or None if the worker is idle.
    gpu : str, optional
        The GPU of its latest task that had one.
    stop_requests : Connection, optional
        A second pipe, which the worker also watches while it is busy.
    """

    process: BaseProcess
    pipe: Connection
    task: Task | None = None
    gpu: str | None = None
    stop_requests: Connection | None = None

    def give(self, task: Task) -> None:
        """Send *task* to the worker process.

        If the process has died, the supervisor detects that later.
        """
        self.task = task
        try:
            self.pipe.send(task)
        except OSError:
            self.process.kill()

    def interrupt(self) -> None:
        """Ask the worker process to save its run and exit."""
        if self.stop_requests is not None:
            with suppress(OSError):  # it has died already
                self.stop_requests.send(None)

    def death(self) -> str:
        """Wait for the process to exit, and describe its exit code or the signal that killed it."""
        self.process.join()
        code = self.process.exitcode or 0
        return f'killed by signal {-code}' if code < 0 else f'exit code {code}'


def start_worker(execute: Execute, prepare: Prepare | None, *, fork: bool = False) -> Worker:
    """Spawn a worker process, which inherits no locks or random state, or else *fork* it."""
    ours, theirs = Pipe()
    stop_reader, stop_writer = Pipe(duplex=False)
    _parent_ends.update((ours, stop_writer))
    arguments = theirs, stop_reader, execute, prepare
    process: BaseProcess
    if fork:
        process = get_context('fork').Process(target=_work_in_fork, args=arguments, daemon=True)
    else:
        process = get_context('spawn').Process(target=_work, args=arguments, daemon=True)
    try:
        with (
            one_thread(),  # the child keeps this limit, so its BLAS never starts a thread
            without_dask_allocator(),
            deferred_interrupts() if fork else nullcontext(),
        ):
            process.start()
    except BaseException:
        if process.pid is not None:  # the supervisor does not know it yet, and it has no run
            process.kill()
        raise
    theirs.close()  # reading then raises EOFError if the child dies
    stop_reader.close()
    return Worker(process, ours, stop_requests=stop_writer)


def _work_in_fork(
    pipe: Connection, stop_requests: Connection, execute: Execute, prepare: Prepare | None
) -> None:
    """Drop the state of the parent that a spawned worker would not have, and start working."""
    gc.freeze()  # collecting the parent's objects would copy their pages and run their finalizers
    for end in _parent_ends:  # or no worker would notice that the parent has closed them
        end.close()
    sys.stdout = sys.__stdout__  # the progress bars redirect both streams
    sys.stderr = sys.__stderr__
    Context().run(_work, pipe, stop_requests, execute, prepare)


def _work(
    pipe: Connection, stop_requests: Connection, execute: Execute, prepare: Prepare | None
) -> None:
    obey_parent()
    try:
        end_with_parent(stop_requests)
        with prepare() if prepare is not None else nullcontext() as prepared:
            while True:
                task: Task = pipe.recv()
                grant_threads(task.threads)
                if isinstance(prepared, JobFilter) and not prepared.accepts(task.job):
                    outcome = Outcome(task.job, 'failed', declined=True)
                else:
                    outcome = perform(task.job, execute, _progress_sender(pipe), task.attempt)
                # the parent already has the spec, which may be large
                _send(pipe, replace(outcome, job=replace(task.job, spec=None)))
    except EOFError:
        pass  # the parent has closed the pipe: no more work
    except KeyboardInterrupt as error:  # the parent has asked to stop, or has died
        if place_of(error):  # only this process knows which line of user code was running
            sys.stderr.write(f'{interruption(error)}\n')


def _progress_sender(pipe: Connection) -> Callable[[Progress | CurvePoint], None]:
    return lambda progress: _send(pipe, progress)


def _send(pipe: Connection, message: Progress | CurvePoint | Outcome) -> None:
    try:
        pipe.send(message)
    except OSError as error:  # the parent has closed the pipe
        raise KeyboardInterrupt from error
