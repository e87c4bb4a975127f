"""Decide from when a link is down permanently, which makes messages use up their attempts.

An outage that others continue forever is permanent from its start, like the undivided one. If that
cannot be known in advance, the run warns.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias

from bosphorus.simulator.cluster.engine.clock import Clock
from bosphorus.simulator.cluster.health.round_events import AfterRounds
from bosphorus.simulator.diagnostics.notices import warn


@dataclass(frozen=True)
class Crash:
    """The crashed state of a device, which can end while its links stay down."""

    device: int


@dataclass(frozen=True)
class Pause:
    """The paused state of a device."""

    device: int


Target: TypeAlias = int | Crash | Pause  # an integer is a link
Time: TypeAlias = float | AfterRounds


class Permanence:
    """The planned outages of each link, and the links that never come back.

    Attributes
    ----------
    followers : dict
        The links that stay down for as long as another link is down, or a device is crashed.
    on_permanent : list of callable
        Called with the links that are found never to come back.
    outages : dict
        Each `Outage` by its `begin` and `end`, for the plug-ins that pass no `targets` to `act`.
    warning : str
        The warning that an outage was found to be permanent after it began, if one was.
    """

    def __init__(self, clock: Clock):
        self.followers: dict[Target, list[int]] = {}
        self.outages: dict[tuple[object, object], Any] = {}
        self.on_permanent: list[Callable[[set[int]], None]] = []
        self.warning = ''
        self._clock = clock
        self._planned: dict[Target, list[tuple[Time, Time]]] = {}
        self._endless_starts: dict[Target, list[Time]] = {}  # a cache
        self._failing: list[Target] | None = None
        self._down_since: dict[int, float] = {}  # infinite once known to be permanent
        self._restored_at: dict[int, float] = {}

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
        self._clock.fabric.paused_forever.update(t.device for t in endless if isinstance(t, Pause))
        links = {target for target in endless if not isinstance(target, Crash | Pause)}
        links.update(link for target in endless for link in self.followers.get(target, ()))
        if links:
            for link in sorted(links):
                if self._down_since[link] < self._clock.now and not self.warning:
                    self._warn(link)
                self._down_since[link] = math.inf
            for notify in self.on_permanent:  # first, so that no message gives up on a detour
                notify(links)
            self._clock.fabric.never_restore(self._clock.now, sorted(links))
            # The other nodes can continue without a crashed device, but wait for one that is only
            # paused or cut off. A later crash may then be what frees them.
            self._clock.awaits_crashes |= not any(isinstance(t, Crash) for t in endless)

    def record_stop(self, state: Crash | Pause) -> None:
        """Record that a fault crashes or pauses a device."""
        if self._failing is not None:
            self._failing.append(state)

    def record_failure(self, link: int) -> None:
        """Record that a fault takes *link* down, which may be down already."""
        now = self._clock.now
        if self._failing is not None:
            self._failing.append(link)
        if self._restored_at.pop(link, now) < now or link not in self._down_since:
            self._down_since[link] = now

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

    def _warn(self, link: int) -> None:
        known_at = self._clock.now
        network, since = self._clock.fabric.network, self._down_since[link]
        self.warning = (
            f'Several outages kept link {network.source[link]}>{network.target[link]} down from '
            f'{since:.9g} s on, but that was not known to be permanent until {known_at:.9g} s. '
            'Messages may have been retried for longer than in one permanent outage. Replace '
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
