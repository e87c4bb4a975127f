"""Share a process with the calling program, which keeps its settings and signal handlers."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, _GeneratorContextManager, contextmanager, nullcontext
from functools import wraps
from threading import RLock
from traceback import walk_tb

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
def _one_torch_thread() -> Iterator[None]:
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


@contextmanager
def reproducible_torch() -> Iterator[None]:
    """Compute with one CPU thread and deterministic float32 convolutions in a `with` block.

    The caller's settings are restored afterwards. Decorate every method that computes with this.
    Inside a run, which holds these settings throughout, that costs almost nothing.
    """
    with _one_torch_thread(), _exact_convolutions() if sys.modules.get('torch') else nullcontext():
        yield


@process_wide
def _exact_convolutions() -> Iterator[None]:
    cudnn = sys.modules['torch'].backends.cudnn
    # Since PyTorch 2.9, `allow_tf32` overwrites one precision per operator.
    operators = [getattr(cudnn, name, None) for name in ('conv', 'rnn')]
    precisions = [
        (operator, operator.fp32_precision)
        for operator in operators
        if operator is not None and hasattr(operator, 'fp32_precision')
    ]
    deterministic = cudnn.deterministic
    try:
        allow_tf32 = cudnn.allow_tf32
    except RuntimeError:  # the caller has set the precisions per operator instead
        allow_tf32 = True
    try:
        cudnn.allow_tf32 = False
        cudnn.deterministic = True
        yield
    finally:
        cudnn.deterministic = deterministic
        cudnn.allow_tf32 = allow_tf32
        for operator, precision in precisions:
            operator.fp32_precision = precision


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
