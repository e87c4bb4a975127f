"""The `Work` class, which represents an operation that takes simulated time."""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Any, NoReturn, TypeAlias

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError

Steps: TypeAlias = Generator[Any, Any, Any]
"""A running program: a generator that yields a `Work` whenever it waits."""

NUMBERS = (int, float, np.number, np.bool_)


class Work:
    """A handle to an operation that takes simulated time.

    Yield it to wait for the result, or pass it to `Node.start` to run it in the background.

    Attributes
    ----------
    result : object
        The value of the ``yield`` expression.
    steps : generator, optional
        A subprogram that must run to produce the result.
    callbacks : tuple of callable, or None
        Called with this object when it ends. None if it has ended or has *steps*.
    on_cancel : callable
        Called with this object to stop and end it. It is set only if that is possible.
    """

    __slots__ = ('callbacks', 'name', 'on_cancel', 'result', 'steps')
    on_cancel: Callable[[Work], None]

    # The clock schedules this object as a SimPy event, which must have these two attributes.
    _ok = True
    _value = None

    def __init__(self, name: str, result: Any = None, steps: Steps | None = None):
        self.name = name
        self.result = result
        self.steps = steps
        self.callbacks: tuple[Callable[[Any], None], ...] | None = () if steps is None else None

    @property
    def done(self) -> bool:
        """Whether the operation has ended."""
        return self.callbacks is None

    def then(self, callback: Callable[[], None]) -> None:
        """Call *callback* when the operation ends, or at once if it has ended."""
        if self.callbacks is None:
            callback()
        else:
            self.callbacks += (lambda _: callback(),)

    def cancel(self) -> None:
        """Stop a `Node.gradient`, `Node.train`, `Node.call`, `Node.forward` or `Node.send`.

        Its result becomes None, and the state of the optimizer and the module is restored. Work
        that has ended is left as it is. To cancel when a message arrives, wait for both with
        `Node.first`. The work of `Node.contribution` can be canceled unless it has buckets.
        """
        if self.done and self.steps is None:
            return
        if not hasattr(self, 'on_cancel'):
            raise AlgorithmError(
                'work.cancel: Expected the work of `node.gradient`, `node.train`, `node.call`, '
                f'`node.forward` or `node.send`, found that of `node.{self.name}`. Let it end, and '
                'ignore its result.'
            )
        self.on_cancel(self)

    def finish(self, result: Any = None) -> None:
        """End the operation now with *result*."""
        self.result = result
        self.end()

    def end(self, _: Any = None) -> None:
        """End the operation now, without changing its `result`."""
        callbacks = self.callbacks
        self.callbacks = None
        for callback in callbacks or ():
            callback(self)

    def reject_use(self, *_: Any) -> NoReturn:
        """Raise an error because the program used this operation without yielding it first."""
        raise AlgorithmError(
            f'`node.{self.name}(...)` takes simulated time, so it must be yielded. Use `yield '
            f'node.{self.name}(...)` to get its result.'
        )

    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = reject_use
    __neg__ = __getitem__ = __iter__ = __len__ = _explain_missing = reject_use

    def __bool__(self) -> bool:
        return True


def finished_work(name: str, result: Any = None) -> Work:
    """Return a `Work` object that has already finished with *result*."""
    work = Work(name, result)
    work.callbacks = None
    return work


def after_any(works: Sequence[Work]) -> Work:
    """Return a `Work` that ends when the first of *works* has ended."""
    if len(works) == 1:
        return works[0]
    first = Work(works[0].name)
    for work in works:
        work.then(first.end)
    return first


def after_both(first: Work, second: Work) -> Work:
    """Return a `Work` that ends when the later of two has ended."""
    if first.callbacks is None or second.callbacks is None:
        return first if second.done else second
    both = Work(second.name)
    first.callbacks += (lambda _: both.end() if second.done else None,)
    second.callbacks += (lambda _: both.end() if first.done else None,)
    return both
