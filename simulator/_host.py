"""Share a process with the calling program, which keeps its settings and signal handlers."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, _GeneratorContextManager, contextmanager
from functools import wraps
from threading import RLock
from traceback import walk_tb

__all__ = ['claim_process', 'one_torch_thread', 'owns_process', 'process_wide', 'raised_by_handler']

_owns_process = False


def claim_process() -> None:
    """Declare that Bosphorus started this process, which permits irreversible settings."""
    global _owns_process  # noqa: PLW0603 - a property of the process
    _owns_process = True


def owns_process() -> bool:
    """Return whether this is the command line or one of its workers, not a user's program."""
    return _owns_process


def process_wide(
    setting: Callable[[], Iterator[None]],
) -> Callable[[], _GeneratorContextManager[None]]:
    """Make a context manager, as `contextmanager` does, for a setting that all threads share.

    The first block to start applies the setting and the last to end restores it. Otherwise, two
    overlapping blocks in different threads would each restore what the other had set.
    """
    lock, applied = RLock(), ExitStack()
    blocks = 0

    @contextmanager
    @wraps(setting)
    def shared() -> Iterator[None]:
        nonlocal blocks
        with lock:
            if blocks == 0:
                applied.enter_context(contextmanager(setting)())
            blocks += 1
        try:
            yield
        finally:
            with lock:
                blocks -= 1
                if blocks == 0:
                    applied.close()

    return shared


@contextmanager
def one_torch_thread() -> Iterator[None]:
    """Limit PyTorch to one thread inside a `with` block, if it has been imported."""
    torch = sys.modules.get('torch')
    if torch is None or (threads := torch.get_num_threads()) == 1:
        yield
        return
    torch.set_num_threads(1)
    try:
        yield
    finally:
        torch.set_num_threads(threads)


def raised_by_handler(error: BaseException) -> BaseException | None:
    """Return the exception among *error* and its causes that a signal handler raised, if any.

    A handler that calls `sys.exit` means to end the program, not only the run that it interrupts.
    """
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    functions = [getattr(handler, 'func', handler) for handler in handlers]  # unwrap `partial`
    codes = {getattr(function, '__code__', None) for function in functions}
    cause: BaseException | None = error
    while cause is not None:
        if any(frame.f_code in codes for frame, _ in walk_tb(cause.__traceback__)):
            return cause
        cause = cause.__cause__
    return None
