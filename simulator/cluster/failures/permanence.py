"""Decide from when a link is down permanently, which makes messages use up their attempts.

An outage that others continue forever is permanent from its start, like the undivided one. If that
cannot be known in advance, and a message is dropped later because of it, the run warns.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple, TypeAlias

from simulator.cluster.engine.clock import Clock
from simulator.cluster.failures.round_events import AfterRounds
from simulator.diagnostics.notices import warn


class Crash(NamedTuple):
    """The crashed state of a device, which can end while its links stay down."""

    device: int


Target: TypeAlias = int | Crash  # an integer is a link
Time: TypeAlias = float | AfterRounds


class Permanence:
    """The planned outages of each link, and the links that never come back.

    Attributes
    ----------
    followers : dict
        The links that stay down for as long as another link is down, or a device is crashed.
    warning : str
        The warning of a late drop, if there was one.
    """

    def __init__(self, clock: Clock):
        self.followers: dict[Target, list[int]] = {}
        self.warning = ''
        self._clock = clock
        self._planned: dict[Target, list[tuple[Time, Time]]] = {}
        self._endless_starts: dict[Target, list[Time]] = {}  # a cache
        self._failing: list[Target] | None = None
        self._down_since: dict[int, float] = {}
        self._restored_at: dict[int, float] = {}
        self._permanent: set[int] = set()
        self._overdue: set[int] = set()  # a permanent outage would have dropped a message by now

    def plan(self, targets: Iterable[Target], windows: Sequence[tuple[Time, Time]]) -> None:
        """Record that *targets* will be down during *windows*."""
        for target in targets:
            self._planned.setdefault(target, []).extend(windows)
            self._endless_starts.pop(target, None)

    def begin_fault(self, begin: Callable[[], None], until: Time) -> None:
        """Call *begin*, and mark the links that it takes down if they never come back."""
        outer = self._failing  # a crash can complete a round, which starts further faults
        self._failing = failing = list[Target]()
        begin()
        self._failing = outer
        endless = [target for target in failing if self._stays_down(target, until)]
        links = {target for target in endless if not isinstance(target, Crash)}
        links.update(link for target in endless for link in self.followers.get(target, ()))
        if links:
            for link in sorted(links):
                self._watch_for_late_drop(link)
            self._permanent |= links
            self._clock.fabric.never_restore(self._clock.now, sorted(links))

    def record_crash(self, device: int) -> None:
        """Record that a fault crashes *device*."""
        if self._failing is not None:
            self._failing.append(Crash(device))

    def record_failure(self, link: int) -> None:
        """Record that a fault takes *link* down, which may be down already."""
        now = self._clock.now
        if self._failing is not None:
            self._failing.append(link)
        if self._restored_at.pop(link, now) < now or link not in self._down_since:
            self._down_since[link] = now
            self._overdue.discard(link)
        elif self._missed_drop_time(link) < now:  # a crash is about to remove the evidence
            self._overdue.add(link)

    def record_repair(self, link: int) -> None:
        """Record that the last active fault of *link* has ended."""
        self._restored_at[link] = self._clock.now

    def _stays_down(self, target: Target, since: Time) -> bool:
        """Return whether planned outages keep *target* down forever from *since* on."""
        if since == math.inf:
            return True
        if target not in self._planned:
            return False
        if target not in self._endless_starts:
            self._endless_starts[target] = _endless_starts(self._planned[target])
        return any(is_in_order(start, since) for start in self._endless_starts[target])

    def _missed_drop_time(self, link: int) -> float:
        """Return when *link* would first drop a message, had it been permanently down all along."""
        if self.warning or link in self._permanent or self._down_since[link] == self._clock.now:
            return math.inf
        return self._clock.fabric.earliest_drop(link)

    def _watch_for_late_drop(self, link: int) -> None:
        now = self._clock.now
        due = now if link in self._overdue else self._missed_drop_time(link)
        if due <= now:
            self._warn(link, now)
        elif due < math.inf:  # a run that ends before then is not affected
            self._clock.nap_until(due).callbacks.append(partial(self._warn, link, now))

    def _warn(self, link: int, known_at: float, _event: object = None) -> None:
        if self.warning:
            return
        network, since = self._clock.fabric.network, self._down_since[link]
        self.warning = (
            f'Several outages kept link {network.source[link]}>{network.target[link]} down from '
            f'{since:.9g} s on, but that was not known to be permanent until {known_at:.9g} s. '
            'Messages were therefore retried for longer than in one permanent outage. Replace '
            f'these outages with one fault that has `at: {since:.9g} s` and no `until`.'
        )
        warn(self.warning, kind='assumption_violated')


def _endless_starts(windows: Sequence[tuple[Time, Time]]) -> list[Time]:
    """Return the starts of the windows that are endless, or that others continue forever."""
    starts = [at for at, until in windows if until == math.inf]
    for start in starts:  # grows by the windows that last until this start
        starts += {at for at, until in windows if is_in_order(start, until)}.difference(starts)
    return starts


def is_in_order(first: Time, second: Time) -> bool:
    """Return whether *first* is known not to be later than *second*."""
    if isinstance(first, AfterRounds):
        return isinstance(second, AfterRounds) and first.count <= second.count
    return not isinstance(second, AfterRounds) and first <= second
