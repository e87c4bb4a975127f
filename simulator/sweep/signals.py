"""Signal handling for an orderly shutdown of a sweep."""

from __future__ import annotations

import signal
import threading
from _thread import interrupt_main
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing import parent_process
from multiprocessing.connection import Connection, wait
from types import FrameType

from bosphorus.simulator.diagnostics.errors import Terminated
from bosphorus.simulator.host.process import claim_process


def _stop(_signal: int, _frame: FrameType | None) -> None:
    raise Terminated


def _stop_once(number: int, frame: FrameType | None) -> None:
    signal.signal(number, signal.SIG_IGN)  # a second signal must not interrupt the cleanup
    _stop(number, frame)


@contextmanager
def stoppable() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C, so that a sweep stopped by a job scheduler can be resumed.

    If the calling program handles or ignores SIGTERM itself, that stays in effect.
    """
    is_main = threading.current_thread() is threading.main_thread()  # others cannot set handlers
    if not is_main or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return
    before = signal.signal(signal.SIGTERM, _stop)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


@contextmanager
def deferred_interrupts() -> Iterator[None]:
    """Hold back Ctrl-C and SIGTERM during a fork, whose hooks would discard their exceptions.

    The new process never leaves the block, and installs its own handlers.
    """
    received: list[int] = []

    def record(number: int, _frame: FrameType | None) -> None:
        received.append(number)

    handlers = {number: signal.signal(number, record) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        for pending in received:
            signal.raise_signal(pending)


def obey_parent() -> None:
    """Install signal handlers that make a worker process ignore Ctrl-C and stop on SIGTERM.

    The parent process handles Ctrl-C.
    """
    claim_process()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, _stop_once)


def end_with_parent(stop_requests: Connection) -> None:
    """Make a worker stop when its parent process dies, or writes to *stop_requests*.

    The worker signals itself, because on Windows a signal from outside kills it before it can save.
    """
    parent = parent_process()
    if parent is None:
        return
    main_thread = threading.get_ident()

    def watch() -> None:
        wait([parent.sentinel, stop_requests])
        if hasattr(signal, 'pthread_kill'):  # this also interrupts a blocking call
            signal.pthread_kill(main_thread, signal.SIGTERM)
        else:
            interrupt_main(signal.SIGTERM)

    threading.Thread(target=watch, daemon=True, name='end-with-parent').start()
