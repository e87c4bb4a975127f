"""User warnings about dropped data, assumptions and questionable settings.

A component calls `warn`. Loading a scenario collects the warnings of validation and of the
checks, which ``check`` and ``run`` print before anything starts. A run collects the warnings raised
while it is built and executed, and stores them in its summary, from where the report shows them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

__all__ = ['BosphorusWarning', 'collect_warnings', 'plural', 'preview', 'warn']


class BosphorusWarning(UserWarning):
    """Category of the Python warnings that ``run(progress=False)`` issues instead of printing."""


_COLLECTORS: ContextVar[tuple[list[str], ...]] = ContextVar('warning_collectors', default=())


def warn(message: str) -> None:
    """Report a warning to the user without stopping the run.

    Write complete sentences on one line that say what happened and how to change it. Refer to a
    file by its name without the folder, because the message is stored with the run. Repeated
    messages are reported once. Outside `collect_warnings`, the call has no effect.
    """
    for messages in _COLLECTORS.get():
        if message not in messages:
            messages.append(message)


@contextmanager
def collect_warnings(*, propagate: bool = True) -> Iterator[list[str]]:
    """Collect the warnings issued inside a `with` block into a list.

    Parameters
    ----------
    propagate : bool
        Whether enclosing collectors receive the warnings too.

    Examples
    --------
    >>> with collect_warnings() as messages:
    ...     warn('data.csv: Dropped 3 of 100 rows.')
    ...     warn('data.csv: Dropped 3 of 100 rows.')
    >>> messages
    ['data.csv: Dropped 3 of 100 rows.']
    """
    messages: list[str] = []
    enclosing = _COLLECTORS.get() if propagate else ()
    token = _COLLECTORS.set((*enclosing, messages))
    try:
        yield messages
    finally:
        _COLLECTORS.reset(token)


def plural(count: int, noun: str) -> str:
    """Format a count and a noun, appending "s" to the noun unless the count is 1.

    Examples
    --------
    >>> plural(1, 'row'), plural(1200, 'row')
    ('1 row', '1,200 rows')
    """
    return f'{count:,} {noun}{"" if count == 1 else "s"}'


def preview(values: list[str], limit: int = 5) -> str:
    """Return the first few values, quoted and shortened, for use in a message.

    Examples
    --------
    >>> preview(['a', 'b', 'c'], limit=2)
    "'a', 'b' and 1 more"
    """
    shown = ', '.join(repr(value[:40]) for value in values[:limit])
    return f'{shown} and {len(values) - limit:,} more' if len(values) > limit else shown
