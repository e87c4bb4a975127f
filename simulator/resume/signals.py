"""Take a snapshot when a signal arrives, before its handler interrupts the run."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import FrameType
from typing import Any

__all__ = ['SignalGuard']


class SignalGuard:
    """Calls *save* before the current handlers of SIGINT and SIGTERM.

    Afterwards would be too late, because the exception releases vectors that the snapshot needs.
    *interrupted* is called if the handler raises an exception.
    """

    def __init__(self, save: Callable[[], None], interrupted: Callable[[], None]):
        self._save = save
        self._interrupted = interrupted
        self._is_deferring = False
        self._deferred: Callable[[], None] | None = None

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Wrap the handlers inside a `with` block. Signals without a Python handler stay as is."""
        is_main = threading.current_thread() is threading.main_thread()
        numbers = (signal.SIGINT, signal.SIGTERM) if is_main else ()
        wrapped = []
        try:
            for number in numbers:
                if callable(handler := signal.getsignal(number)):
                    wrapper = partial(self._handle, handler)
                    wrapped.append((number, handler, wrapper))
                    signal.signal(number, wrapper)
            yield
        finally:
            for number, handler, wrapper in wrapped:
                if signal.getsignal(number) is wrapper:  # a handler may have replaced itself
                    signal.signal(number, handler)

    @contextmanager
    def deferring(self) -> Iterator[None]:
        """Postpone signals until the end of a `with` block that writes to the store."""
        was_deferring = self._is_deferring
        self._is_deferring = True
        try:
            yield
        finally:
            self._is_deferring = was_deferring
        if not was_deferring and (deferred := self._deferred) is not None:
            self._deferred = None
            deferred()

    def _handle(self, handler: Any, number: int, frame: FrameType | None) -> None:
        if self._is_deferring:
            self._deferred = partial(self._handle, handler, number, frame)
            return
        self._is_deferring = True  # a scheduler may signal both a worker and its parent
        try:
            self._save()
            handler(number, frame)
        except BaseException:
            self._interrupted()
            raise
        finally:
            self._is_deferring = False
            self._deferred = None
