"""Execute a single job in the current process."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic

from simulator.recording import Progress, RunFolder
from simulator.recording.folder import reason
from simulator.sweep.job import Execute, Job, Outcome
from simulator.sweep.memory import watched_memory
from simulator.tracebacks import own_traceback

__all__ = ['one_thread', 'perform']

_THREADS = (
    'OMP_NUM_THREADS',
    'OPENBLAS_NUM_THREADS',
    'MKL_NUM_THREADS',
    'BLIS_NUM_THREADS',
    'VECLIB_MAXIMUM_THREADS',
)
_REPORT_INTERVAL = 0.2  # seconds of wall time between progress reports


def perform(
    job: Job, execute: Execute, tell: Callable[[Progress], None], attempt: int = 1
) -> Outcome:
    """Execute *job* in this process and return its outcome.

    An exception in the run is caught and returned as a failed outcome.

    Parameters
    ----------
    job : Job
    execute : Execute
    tell : callable
        Called with the run's progress, at most five times per second.
    attempt : int
        The attempt number, counted from 1.
    """
    folder = RunFolder(job.folder)
    try:
        with one_thread(), folder.writing(job.identity, attempt) as run:
            with watched_memory():
                metrics = execute(job.spec, job.folder, progress=_throttle_callback(tell))
            return Outcome(job, 'finished', run.finish(metrics))
    except (Exception, SystemExit) as error:  # noqa: BLE001 - one failed run must not stop the rest
        lines = own_traceback(error)
        return Outcome.failure(job, f'{reason(error)}\n{lines}' if lines else reason(error))


@contextmanager
def one_thread() -> Iterator[None]:
    """Limit BLAS and OpenMP to one thread for the duration of a `with` block.

    The limit also applies to child processes started in the block. Without it, parallel runs
    compete for cores, and the last bits of a sum depend on the number of threads.
    """
    from threadpoolctl import threadpool_limits

    before = {name: os.environ.get(name) for name in _THREADS}
    os.environ.update(dict.fromkeys(_THREADS, '1'))
    try:
        with threadpool_limits(1):
            yield
    finally:
        for name, value in before.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value


def _throttle_callback(callback: Callable[[Progress], None]) -> Callable[[Progress], None]:
    """Wrap a progress callback so that it is called at most five times per second."""
    next_report = 0.0

    def throttled(progress: Progress) -> None:
        nonlocal next_report
        now = monotonic()
        if now >= next_report:
            next_report = now + _REPORT_INTERVAL
            callback(progress)

    return throttled
