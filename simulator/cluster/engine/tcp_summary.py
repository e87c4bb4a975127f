"""Summarize the connections of a finished run: what limited them, or what TCP would have cost."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.cluster.networking.tcp import FAR_LATENCY

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.engine.fabric import Fabric


LIMITS = ('link', 'window', 'loss', 'slow_start')
BUSIEST_FRACTION = 0.1
TIE = 1 - 1e-6  # so that rounding does not select among equally busy connections
BUSY_TIME = 0.1  # fraction of a run below which a connection's errors hardly matter


def tcp_limits(fabric: Fabric) -> dict[str, float]:
    """Return the fraction of their time that the busiest TCP connections spent at each limit.

    These are the tenth of the connections that were sending for longest. The result is empty if
    no connection has carried data.
    """
    is_own = ~np.isin(np.arange(len(fabric.connections)), fabric.table.foreign)
    connections = fabric.connections[is_own & (fabric.connections['is_tcp'] != 0)]
    seconds = np.column_stack([connections[f'{limit}_seconds'] for limit in LIMITS])
    totals = seconds.sum(axis=1)
    if not totals.any():
        return {}
    is_busiest = totals >= TIE * np.quantile(totals[totals > 0], 1 - BUSIEST_FRACTION)
    busiest = seconds[is_busiest].sum(axis=0)
    return dict(zip(LIMITS, (busiest / busiest.sum()).tolist(), strict=True))


def has_two_way_queues(fabric: Fabric, peers: Collection[int]) -> bool:
    """Return whether two distant *peers* sent each other more than a round trip's worth at once."""
    from bosphorus.simulator.cluster.kernel.congestion import SEGMENT

    if fabric.network.tcp is None:
        return False
    connections, table = fabric.connections, fabric.table
    is_busy = connections['link_seconds'] > BUSY_TIME * fabric.now
    hosts, pairs = set(peers), set()
    for number in np.flatnonzero(is_busy & (connections['rtt'] >= 2 * FAR_LATENCY)).tolist():
        connection = connections[number]
        ends = table.routes[['source', 'target']][number].item()
        pipe = connection['rtt'] * fabric.network.bandwidth[table.links_of(number)].min()
        flight = connection['cwnd'] / 2 * connection['streams'] * SEGMENT  # it doubled the window
        if hosts.issuperset(ends) and flight > pipe:
            pairs.add(ends)
    return any((target, source) in pairs for source, target in pairs)


def has_large_exchanges(fabric: Fabric, peers: Collection[int]) -> bool:
    """Return whether pairs of *peers* sent each other large messages at once, over TCP."""
    numbers = np.flatnonzero(fabric.connections['large_seconds'])
    ends = fabric.table.routes[['source', 'target']][numbers].tolist()
    times = fabric.connections[['large_sent', 'large_delivered', 'large_seconds']][numbers].tolist()
    hosts = set(peers)
    by_ends = {pair: row for pair, row in zip(ends, times, strict=True) if hosts.issuperset(pair)}
    seconds_by_host = defaultdict[int, float](float)  # a butterfly spreads them over many partners
    have_crossed = False  # the two directions of a tree take turns
    for (source, target), (sent, delivered, seconds) in by_ends.items():
        if (target, source) in by_ends:
            seconds_by_host[source] += seconds
            have_crossed |= sent <= by_ends[target, source][0] < delivered
    return have_crossed and max(seconds_by_host.values()) > BUSY_TIME * fabric.now
