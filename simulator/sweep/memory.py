"""Fail a run with a clear error before the operating system kills it for lack of memory."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing import parent_process
from types import FrameType

from simulator.memory import free_memory, total_memory

__all__ = ['watched_memory']

_MIN_FREE_FRACTION = 0.02  # a run is stopped when less of the memory is free
_INTERVAL = 0.25  # seconds between checks


@contextmanager
def watched_memory() -> Iterator[None]:
    """Monitor free memory during a `with` block, and raise `MemoryError` if it runs low.

    This has no effect in worker processes: the supervisor replaces a killed worker and restarts
    its run while the others continue.
    """
    main = threading.main_thread()
    is_main = threading.current_thread() is main and parent_process() is None
    if not is_main or not hasattr(signal, 'pthread_kill'):
        yield
        return
    stopped = threading.Event()
    reserve = _MIN_FREE_FRACTION * total_memory()

    def watch() -> None:
        while not stopped.wait(_INTERVAL):
            if free_memory() < reserve:
                signal.pthread_kill(main.ident or 0, signal.SIGUSR1)
                return

    before = signal.signal(signal.SIGUSR1, _raise_memory_error)
    watcher = threading.Thread(target=watch, daemon=True, name='watched-memory')
    watcher.start()
    try:
        yield
    finally:
        stopped.set()
        watcher.join()
        signal.signal(signal.SIGUSR1, before)


def _raise_memory_error(_signal: int, _frame: FrameType | None) -> None:
    raise MemoryError(f'Less than {_MIN_FREE_FRACTION:.0%} of total memory is free.')
