"""Look ahead at the crashes that faults have scheduled."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from itertools import chain, tee
from typing import TypeAlias

from bosphorus.simulator.cluster.health.round_events import AfterRounds

FaultWindow: TypeAlias = tuple[float | AfterRounds, float | AfterRounds]


class Timetable:
    """The windows of one fault, which can be read ahead of the simulation."""

    def __init__(self, windows: Iterable[FaultWindow]):
        self._remaining = iter(windows)
        self._current: list[FaultWindow] = []

    def advance(self) -> FaultWindow | None:
        """Move on to the next window, and return it."""
        window = next(self._remaining, None)
        self._current = [] if window is None else [window]
        return window

    def overlaps(self, start: float, end: float) -> bool:
        """Return whether the fault is active at any time from *start* to *end*.

        The time of a later round is unknown, so a window that begins with one does not count.
        """
        self._remaining, ahead = tee(self._remaining)
        for at, until in chain(self._current, ahead):
            if at.count > 0 if isinstance(at, AfterRounds) else at > end:
                return False
            if isinstance(until, AfterRounds) or until > start:
                return True
        return False


class Absences:
    """The timetables of the faults that crash each device."""

    def __init__(self) -> None:
        self.timetables = defaultdict[int, list[Timetable]](list)

    def overlap(self, device: int, start: float, end: float) -> bool:
        """Return whether *device* is scheduled to be absent at any time from *start* to *end*."""
        return any(times.overlaps(start, end) for times in self.timetables.get(device, ()))
