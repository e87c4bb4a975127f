"""Execute a single job in the current process, on one thread and with a watch on its memory."""

from __future__ import annotations

import ctypes
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from multiprocessing import parent_process
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.diagnostics.tracebacks import own_traceback
from bosphorus.simulator.host.devices import using_device
from bosphorus.simulator.host.memory import free_memory, total_memory
from bosphorus.simulator.host.process import (
    owns_process,
    process_wide,
    raised_by_handler,
    reproducible_torch,
)
from bosphorus.simulator.host.threads import core_count
from bosphorus.simulator.recording import Progress, RunFolder
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.recording.lock import FolderBusyError
from bosphorus.simulator.sweep.inputs import (
    Tell,
    fresh_spec,
    logging_inputs,
    stored_result,
    unchanged_inputs,
)
from bosphorus.simulator.sweep.job import Execute, Job, Outcome

if TYPE_CHECKING:
    from threadpoolctl import ThreadpoolController


_REPORT_INTERVAL = 0.2  # seconds of wall time between progress reports


_VARIABLES = {  # by threadpoolctl's name for the library
    'openmp': 'OMP_NUM_THREADS',
    'openblas': 'OPENBLAS_NUM_THREADS',
    'mkl': 'MKL_NUM_THREADS',
    'blis': 'BLIS_NUM_THREADS',
    'accelerate': 'VECLIB_MAXIMUM_THREADS',
}


_MIN_FREE_FRACTION = 0.02  # a run is stopped when less of the memory is free
_INTERVAL = 0.25  # seconds between checks


class _LowMemoryError(MemoryError):
    """Raised in the thread of a run. Another thread can pass only a class, without arguments."""

    def __str__(self) -> str:
        return f'Less than {_MIN_FREE_FRACTION:.0%} of total memory is free.'


@contextmanager
def watched_memory() -> Iterator[None]:
    """Monitor free memory during a `with` block, and raise `MemoryError` if it runs low.

    No signal is used, because signals belong to the calling program and reach only its main thread.
    This has no effect in worker processes: the supervisor replaces a killed worker and restarts
    its run while the others continue.
    """
    if parent_process() is not None:
        yield
        return
    thread = ctypes.c_ulong(threading.get_ident())
    stopped = threading.Event()
    reserve = _MIN_FREE_FRACTION * total_memory()

    def watch() -> None:
        while not stopped.wait(_INTERVAL):
            if free_memory() < reserve:
                error = ctypes.py_object(_LowMemoryError)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, error)
                return

    watcher = threading.Thread(target=watch, daemon=True, name='watched-memory')
    watcher.start()
    try:
        yield
    finally:
        stopped.set()
        watcher.join()


@contextmanager
def one_thread() -> Iterator[None]:
    """Limit BLAS, OpenMP and PyTorch to one thread for the duration of a `with` block.

    The limit also applies to child processes started in the block. Without it, parallel runs
    compete for cores, and the last bits of a sum depend on the number of threads.
    """
    # PyTorch comes first, because it reads its thread count from OpenMP. Both are per thread.
    with (
        reproducible_torch(),
        _process_limits(),
        _libraries().select(user_api='openmp').limit(limits=1),
    ):
        yield


@process_wide
def _process_limits() -> Iterator[None]:
    """Limit the loaded BLAS libraries, and through the environment those that load later."""
    loaded = _libraries()
    had_torch = 'torch' in sys.modules
    before = {name: os.environ.get(name) for name in _VARIABLES.values()}
    try:
        os.environ.update(dict.fromkeys(before, '1'))
        with loaded.select(user_api='blas').limit(limits=1):
            yield
    finally:
        for name, value in before.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value
        # A library that was loaded in the block has read the limit and would keep it.
        known = {library.filepath for library in loaded.lib_controllers}
        for library in _libraries().lib_controllers:
            if library.filepath not in known:
                library.set_num_threads(_default_threads(library.internal_api))
        if not had_torch and (torch := sys.modules.get('torch')):
            torch.set_num_threads(_default_threads('mkl'))


def _libraries() -> ThreadpoolController:
    """Find the loaded libraries that have a thread pool, which takes milliseconds.

    The search is repeated only after an import or a change in the size of the loaded code. Where
    that size is unknown, only a worker process of a sweep can reuse a search. Its environment has
    the limit from the start, so even a library that is loaded without an import uses one thread.
    """
    code_size = _loaded_code_size()
    is_worker = owns_process() and parent_process() is not None
    if code_size or is_worker:
        return _libraries_in_state((len(sys.modules), code_size))
    return _find_libraries()


@lru_cache(maxsize=1)
def _libraries_in_state(state: tuple[int, int]) -> ThreadpoolController:
    return _find_libraries()


def _loaded_code_size() -> int:
    """Return the size of the shared libraries' code in kB, or 0 if the system does not tell."""
    with suppress(OSError):
        for line in Path('/proc/self/status').read_bytes().splitlines():
            if line.startswith(b'VmLib:'):
                return int(line.split()[1])
    return 0


def _find_libraries() -> ThreadpoolController:
    from threadpoolctl import ThreadpoolController

    return ThreadpoolController()


def _default_threads(library: str) -> int:
    """Return the thread count that the environment sets for *library*, or the number of cores."""
    for name in (_VARIABLES.get(library, ''), _VARIABLES['openmp']):
        value = os.environ.get(name, '')
        if value.isdecimal() and int(value) > 0:
            return int(value)
    return core_count()


def perform(
    job: Job, execute: Execute, tell: Callable[[Progress | CurvePoint], None], attempt: int = 1
) -> Outcome:
    """Execute *job* in this process and return its outcome.

    An exception in the run is caught and returned as a failed outcome, unless it comes from a
    signal handler of the calling program. A run that another process is executing or has finished
    is left alone.

    Parameters
    ----------
    job : Job
    execute : Execute
    tell : callable
        Called with the run's progress, at most five times per second, and with each evaluation
        if the job is observed.
    attempt : int
        The attempt number, counted from 1.
    """
    from bosphorus.simulator.sweep.late_compilation import announcing_compilation  # imports Numba

    folder = RunFolder(job.folder)
    try:
        with one_thread(), folder.locked(), announcing_compilation(tell) as send:
            if (summary := stored_result(job)) is not None:
                return Outcome(job, 'finished', summary, skipped=True)
            with folder.attempt(job.identity, attempt) as run, using_device(job.device):
                metrics = _execute_afresh(job, execute, send)
                return Outcome(job, 'finished', run.finish(metrics))
    except FolderBusyError:
        return Outcome(job, 'running')
    except (Exception, SystemExit) as error:  # noqa: BLE001 - one failed run must not stop the rest
        if (request := raised_by_handler(error)) is not None:
            raise request from None
        lines = own_traceback(error)
        return Outcome.failure(job, f'{reason(error)}\n{lines}' if lines else reason(error))


def _execute_afresh(job: Job, execute: Execute, tell: Tell) -> dict[str, Any]:
    """Reset the job's plug-ins, execute it, and return its metrics."""
    spec = fresh_spec(job)
    if job.shared and job.folder.name == job.identity.id:  # else it is remote
        execute = partial(execute, shared=job.shared)
    with unchanged_inputs(job), watched_memory(), logging_inputs(job, tell) as report:
        if job.observed:
            execute = partial(execute, evaluated=report)
        return execute(spec, job.folder, progress=_throttle_callback(report))


def _throttle_callback(callback: Callable[[Progress], None]) -> Callable[[Progress], None]:
    """Wrap a progress callback so that it is called at most five times per second."""
    next_report = 0.0

    def throttled(progress: Progress) -> None:
        nonlocal next_report
        now = monotonic()
        if progress.notice:
            callback(progress)
        elif now >= next_report:
            next_report = now + _REPORT_INTERVAL
            callback(progress)

    return throttled
