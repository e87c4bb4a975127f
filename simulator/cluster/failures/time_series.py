"""Apply a topology file's time-varying device speeds, link bandwidths and availability."""

from __future__ import annotations

import math
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial
from itertools import count
from typing import Any

import numpy as np
from simpy.events import Event

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.failures.outages import Outage, Window, act, fail_links, mend_links

Events = Sequence[tuple[float, float]]


def apply_profiles(cluster: Cluster) -> None:
    """Start the background processes that apply the topology's time-varying profiles.

    The profiles are in ``graph.graph['profiles']`` (see `bosphorus.topologies.raw`). A host whose
    state is 0 crashes, and one whose speed is 0 pauses. A link whose state or bandwidth is 0 is
    down.
    """
    network = cluster.network
    for quantity, nodes, events, period in cluster.graph.graph.get('profiles', ()):
        setters: list[Callable[[float], None]] = []
        if len(nodes) == 1:
            _apply_host_outages(cluster, nodes[0], events, period, crashes=quantity == 'state')
            setters.append(partial(cluster.conditions.speed.set_profiled, nodes[0]))
        else:
            between = np.isin(network.source, nodes) & np.isin(network.target, nodes)
            links = np.flatnonzero(between).tolist()
            begin, end = partial(fail_links, cluster, links), partial(mend_links, cluster, links)
            act(cluster, _outage_windows(events, period), begin, end, targets=links)
            setters += [partial(cluster.conditions.bandwidth.set_profiled, link) for link in links]
        if quantity != 'state':
            follow_profile(cluster, events, period, setters)


def follow_profile(
    cluster: Cluster, events: Events, period: float, setters: Sequence[Callable[[float], None]]
) -> None:
    """Pass each value of *events* to the *setters* at its time. A *period* of 0 plays them once."""
    cluster.clock.process(_run_profile(cluster, _timeline(events, period), setters))


def _apply_host_outages(
    cluster: Cluster, device: int, events: Events, period: float, *, crashes: bool
) -> None:
    if all(value for _, value in events):
        return
    if crashes:
        cluster.crashable.add(device)
    outage = Outage(cluster, device, crashes=crashes)
    times = _outage_windows(events, period)
    act(cluster, times, outage.begin, outage.end, revives=crashes, targets=outage)


def _run_profile(
    cluster: Cluster,
    timeline: Iterator[tuple[float, float]],
    setters: Sequence[Callable[[float], None]],
) -> Generator[Event, Any, None]:
    for time, value in timeline:
        if time > cluster.clock.now:
            yield cluster.clock.nap_until(time)
        if value:  # zero is handled as an outage
            for setter in setters:
                setter(value)


def _timeline(events: Events, period: float) -> Iterator[tuple[float, float]]:
    """Yield the (time, value) events of a profile, repeating them if *period* is positive."""
    for repetition in count() if period else (0,):
        for time, value in events:
            yield repetition * period + time, value


def _outage_windows(events: Events, period: float) -> Iterable[Window]:
    """Return `_zero_windows`, as a list that `act` can plan with, unless they repeat."""
    windows = _zero_windows(events, period)
    return windows if period and any(value for _, value in events) else list(windows)


def _zero_windows(events: Events, period: float) -> Iterator[Window]:
    """Yield the time windows in which the value of a profile is zero.

    Examples
    --------
    >>> list(_zero_windows([(1.0, 0.0), (2.0, 1.0), (5.0, 0.0)], period=0.0))
    [(1.0, 2.0), (5.0, inf)]
    """
    alternates = len({bool(value) for _, value in events}) == 2
    start = None
    for time, value in _timeline(events, period if alternates else 0.0):
        if start is None and not value:
            start = time
        elif start is not None and value:
            yield start, time
            start = None
    if start is not None:
        yield start, math.inf
