"""Helpers for fault injection: time windows, link failures and device outages."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import Annotated, Any, TypeAlias

import numpy as np
from annotated_types import Ge, Gt
from simpy.events import Event

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.health.absences import Timetable
from bosphorus.simulator.cluster.health.permanence import Crash, Pause, Target, is_in_order
from bosphorus.simulator.cluster.health.round_events import AfterRounds, TimeOrRounds
from bosphorus.simulator.cluster.selectors import Names, links_named, resolve_nodes
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures.describe import TypeLabel
from bosphorus.simulator.units import Seconds

Moment: TypeAlias = Annotated[Seconds, Ge(0)]
FaultTime: TypeAlias = Annotated[
    float | AfterRounds, TimeOrRounds(), TypeLabel("time such as '5 s', or '20 rounds'")
]
Span: TypeAlias = Annotated[Seconds, Gt(0)]

Window: TypeAlias = tuple[float, float]


class Outage:
    """A period of downtime for one device.

    Parameters
    ----------
    cluster : Cluster
    device : int
    crashes : bool
        Whether the device loses its work and state. Otherwise it pauses and resumes later.
    """

    def __init__(self, cluster: Cluster, device: int, *, crashes: bool = False):
        self._cluster, self._device, self._crashes = cluster, device, crashes
        self._links = links_of_device(cluster, device)
        self._state = Crash(device) if crashes else Pause(device)
        if type(self) is Outage:  # a subclass may take down something else
            cluster.permanence.outages[self.begin, self.end] = self

    def begin(self) -> None:
        """Take the device down."""
        for link in self._links:
            fail(self._cluster, link)
        self._cluster.permanence.record_stop(self._state)
        self._cluster.stop(self._device, crashes=self._crashes)

    def end(self) -> None:
        """Bring the device back up, waiting for the restart delay first if it crashed."""
        settings = self._cluster.checkpointing
        transitions = self._cluster.transitions
        if not self._crashes:
            transitions.defer(self.end_now)  # another outage may begin in this instant
        elif settings is not None and settings.restart:
            restarted = self._cluster.clock.now + settings.restart
            transitions.call_at(restarted, self.end_now, heals=True, revives=True)
        else:
            self.end_now()

    def end_now(self) -> None:
        """Bring the device back up immediately."""
        for link in self._links:
            mend(self._cluster, link)
        self._cluster.go_on(self._device, crashed=self._crashes)

    def _plan(self, times: Iterable[tuple[FaultTime, FaultTime]], timetable: Timetable) -> float:
        """Plan the outages at *times*, and return the restart delay that prolongs each."""
        settings = self._cluster.checkpointing
        delay = settings.restart if self._crashes and settings is not None else 0.0
        _plan_outages(self._cluster, [*self._links, self._state], times, delay)
        if self._crashes:
            self._cluster.absences.timetables[self._device].append(timetable)
        return delay


def act(
    cluster: Cluster,
    times: Iterable[tuple[FaultTime, FaultTime]],
    begin: Callable[[], None],
    end: Callable[[], None],
    *,
    revives: bool = False,
    crashed_device: int | None = None,
    heals: bool = True,
    targets: Outage | Sequence[int] = (),
) -> None:
    """Start a background process that activates a fault during each time window.

    A fault in rounds acts as soon as the round is complete. The exception is a *crashed_device*
    that is not stateless: that stops or restarts programs, one of which is still executing then.
    If the end of a window *heals*, a blocked run waits for it. If it *revives* a device and *times*
    is a list, a run that a permanent outage blocks also waits for its start.

    *targets* is what *begin* takes down: an `Outage`, or the indices of links. With it and a list
    of *times*, outages that continue each other forever count as permanent from the first one.
    It is optional if *begin* and *end* are the methods of an `Outage`.
    """
    delay = 0.0
    timetable = Timetable(times)
    is_listed = isinstance(times, Sequence)
    with suppress(TypeError):  # a callable object need not be hashable
        targets = cluster.permanence.outages.get((begin, end), targets)
    if isinstance(targets, Outage):
        delay = targets._plan(times, timetable)  # noqa: SLF001 - not for plug-ins
    elif len(targets):
        _plan_outages(cluster, targets, times)

    def schedule_next_window() -> None:
        if (window := timetable.advance()) is None:
            return
        start, stop = window
        if _is_ahead(cluster, start):
            action = partial(begin_window, start, stop)
            _call_at(cluster, start, action, crashed_device, crashes=revives and is_listed)
        else:
            begin_window(start, stop)

    def begin_window(start: FaultTime, stop: FaultTime) -> None:
        counts_rounds = isinstance(start, AfterRounds) or isinstance(stop, AfterRounds)
        if stop == np.inf:
            cluster.permanence.begin_fault(begin, stop)
        elif counts_rounds and not _is_ahead(cluster, stop):
            warn(
                f'A fault never began, because `until` ({_text(stop)}) came before `at` '
                f'({_text(start)}). Increase `until`.',
                kind='skipped_input',
            )
            schedule_next_window()
        else:
            cluster.permanence.begin_fault(begin, _delayed(stop, delay))
            _call_at(cluster, stop, end_window, crashed_device, heals=heals, revives=revives)

    def end_window() -> None:
        end()
        schedule_next_window()

    call_on_start(cluster, schedule_next_window)


def call_on_start(cluster: Cluster, action: Callable[[], None]) -> None:
    """Call *action* when the simulation starts, before the processes that are created later."""

    def process() -> Generator[Event, Any, None]:
        action()
        yield from ()

    cluster.clock.process(process())


def _is_ahead(cluster: Cluster, moment: FaultTime) -> bool:
    if isinstance(moment, AfterRounds):
        return moment.count > cluster.round_events.completed
    return bool(moment > cluster.clock.now)


def _call_at(
    cluster: Cluster,
    moment: FaultTime,
    action: Callable[[], None],
    crashed_device: int | None,
    *,
    heals: bool = False,
    revives: bool = False,
    crashes: bool = False,
) -> None:
    """Schedule *action* at a time or after a round."""
    pending = [action]

    def call(_: object = None) -> None:
        if pending:
            pending.pop()()

    def call_if_safe() -> None:
        if crashed_device is None or cluster.is_stateless(crashed_device):
            call()

    if isinstance(moment, AfterRounds) and _is_ahead(cluster, moment):
        cluster.round_events.after(moment.count, ends_fault=heals).callbacks.append(call)
        cluster.round_events.call_after(moment.count, call_if_safe, ends_fault=heals)
    else:
        time = cluster.clock.now if isinstance(moment, AfterRounds) else moment
        cluster.transitions.call_at(time, action, heals=heals, revives=revives, crashes=crashes)


def _text(moment: FaultTime) -> str:
    return str(moment) if isinstance(moment, AfterRounds) else f'{moment:g} s'


def _plan_outages(
    cluster: Cluster,
    targets: Sequence[Target],
    times: Iterable[tuple[FaultTime, FaultTime]],
    delay: float = 0.0,
) -> None:
    """Record the windows in which `act` will keep *targets* down, if they are known in advance.

    An iterator may be endless or depend on the run, and a window that is out of order starts late.
    """
    if isinstance(times, Sequence) and all(
        is_in_order(until, at) for (_, until), (at, _) in pairwise(times)
    ):
        cluster.permanence.plan(targets, [(at, _delayed(until, delay)) for at, until in times])


def _delayed(moment: FaultTime, delay: float) -> FaultTime:
    return moment if isinstance(moment, AfterRounds) else moment + delay


def fault_windows(
    cluster: Cluster,
    seeds: Seeds,
    kind: str,
    number: int,
    at: FaultTime | None,
    until: FaultTime | None,
    up: float | None,
    down: float | None,
) -> Iterable[tuple[FaultTime, FaultTime]]:
    """Return `windows` that are independent of the other faults on the same link or device."""
    if at is not None:
        return list(windows(seeds, kind, number, at, until, up, down))
    places = cluster.claim_fault_stream(kind, number)
    return windows(seeds, kind, number, at, until, up, down, **places)


def windows(
    seeds: Seeds,
    kind: str,
    number: int,
    at: FaultTime | None,
    until: FaultTime | None,
    up: float | None,
    down: float | None,
    **places: int,
) -> Iterator[tuple[FaultTime, FaultTime]]:
    """Yield the start and end of each window in which a fault is active."""
    if at is not None:
        yield at, np.inf if until is None else until
        return
    rng = seeds.stream('faults', **{kind: number}, **places)
    now = 0.0
    while up is not None and down is not None:
        start = now + rng.exponential(up)
        now = start + rng.exponential(down)
        yield start, now


def fail(cluster: Cluster, link: int) -> None:
    """Start one fault on *link*, and take the link down unless it is already down."""
    cluster.permanence.record_failure(link)
    cluster.outages[link] += 1
    if cluster.outages[link] == 1:
        cluster.cuts.watch()
        cluster.fabric.fail(cluster.clock.now, link)


def fail_links(cluster: Cluster, links: Sequence[int]) -> None:
    """Start one fault on each of *links*."""
    for link in links:
        fail(cluster, link)


def mend_links(cluster: Cluster, links: Sequence[int]) -> None:
    """End one fault on *links*, after any other fault of this instant has begun."""
    for link in links:
        cluster.transitions.defer(partial(mend, cluster, link))


def mend(cluster: Cluster, link: int) -> None:
    """End one fault on *link*, and restore the link if no other fault is active on it."""
    cluster.outages[link] -= 1
    if cluster.outages[link] == 0:
        cluster.permanence.record_repair(link)
        cluster.fabric.restore(link, cluster.clock.now)


def links_of_device(cluster: Cluster, device: int) -> list[int]:
    """Return the links to and from *device*."""
    outgoing = cluster.network.links_from(device).tolist()
    return sorted(link ^ reverse for link in outgoing for reverse in (0, 1))


def links_in(cluster: Cluster, names: Names) -> list[int]:
    """Resolve link selectors such as ``0-16`` to a sorted list of directed links."""
    selectors = names if isinstance(names, list) else [names]
    return sorted({int(k) for name in selectors for k in links_named(str(name), cluster.network)})


def devices_in(cluster: Cluster, names: Names) -> list[int]:
    """Resolve device selectors such as ``0..7`` to a sorted list of devices."""
    return resolve_nodes(names, cluster.network.hosts, 'device')


def check_times(
    *,
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: float | None = None,
    down: float | None = None,
    **_: Any,
) -> None:
    """Check that the timing options of a fault are consistent."""
    if (at is None) == (up is None and down is None):
        raise ValueError('Specify either `at` (optionally with `until`) or both `up` and `down`.')
    if (up is None) != (down is None):
        raise ValueError('`up` and `down` must be specified together.')
    if until is None:
        return
    if at is None:
        raise ValueError(
            '`until` (the end time) requires `at` (the start time) and cannot be combined with '
            '`up` and `down`. Remove `until`, or replace `up` and `down` with `at`.'
        )
    start, end = (time.count if isinstance(time, AfterRounds) else time for time in (at, until))
    has_one_unit = isinstance(at, AfterRounds) == isinstance(until, AfterRounds)
    if end == 0 or (has_one_unit and end <= start):
        raise ValueError(f'`until` must be later than `at` ({_text(at)}), found {_text(until)}.')
