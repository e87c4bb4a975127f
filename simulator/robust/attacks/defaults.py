"""Record the values that attacks compute for options that the scenario leaves unset."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeAlias

__all__ = ['Ranges', 'collect_defaults', 'record_default']

Ranges: TypeAlias = dict[str, list[float]]
"""The minimum and the maximum value of each option."""

_RANGES: ContextVar[Ranges | None] = ContextVar('attack_defaults', default=None)


def record_default(option: str, value: float) -> None:
    """Record the value that an attack uses for *option*, if `collect_defaults` is active."""
    if (ranges := _RANGES.get()) is not None:
        lowest, highest = ranges.get(option, (value, value))
        ranges[option] = [min(lowest, value), max(highest, value)]


@contextmanager
def collect_defaults(ranges: Ranges) -> Iterator[None]:
    """Extend *ranges* by the values that attacks record inside a `with` block.

    Examples
    --------
    >>> ranges = {'z': [0.5, 0.5]}
    >>> with collect_defaults(ranges):
    ...     record_default('z', 0.25)
    >>> ranges
    {'z': [0.25, 0.5]}
    """
    token = _RANGES.set(ranges)
    try:
        yield
    finally:
        _RANGES.reset(token)
