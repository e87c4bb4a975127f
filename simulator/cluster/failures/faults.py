"""Fault injection: slow, lossy, failed or partitioned links and devices.

A fault is active either from *at* until *until*, or repeatedly, with exponentially distributed
uptimes of mean *up* and downtimes of mean *down*. A failed link cuts the messages in flight and
stops new ones; reliable messages continue when it returns. A device that is down pauses its work,
resumes it later, and takes its links down with it. A device that crashes restarts instead.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Annotated

import numpy as np
from annotated_types import Gt, Lt

from simulator.cluster.cluster import Cluster
from simulator.cluster.devices.stragglers import warn_if_speedup
from simulator.cluster.failures.outages import (
    FaultTime,
    Names,
    Outage,
    Span,
    act,
    check_times,
    devices_in,
    fail,
    fail_link,
    links_in,
    mend,
    resolve_nodes,
    windows,
)
from simulator.seeds import Seeds
from simulator.signatures import Properties


@Properties(valid=check_times, example={'links': '0-4', 'at': '1 s', 'until': '2 s'})
def link_down(
    cluster: Cluster,
    seeds: Seeds,
    *,
    links: Names,
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: Span | None = None,
    down: Span | None = None,
) -> None:
    """Take links down, temporarily or permanently.

    Parameters
    ----------
    links : str or list
        Links that fail, each independently, such as 0-16, 0>16 (one direction) or 0..7-16.
    at, until : time or rounds
        Start and end of the outage. Without *until*, it is permanent.
    up, down : time
        Mean uptime and downtime of repeated, exponentially distributed outages; an alternative to
        *at*.
    """
    selected = tuple(links_in(cluster, links))
    together = () if at is None else selected
    for link in selected:
        times = windows(seeds, 'link', link, at, until, up, down)
        begin = partial(fail_link, cluster, link, together)
        act(cluster, times, begin, partial(mend, cluster, link))


@Properties(valid=check_times, example={'links': '0-4', 'factor': 10, 'at': '1 s'})
def slow_link(
    cluster: Cluster,
    seeds: Seeds,
    *,
    links: Names,
    factor: Annotated[float, Gt(0)],
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: Span | None = None,
    down: Span | None = None,
) -> None:
    """Reduce the bandwidth of links, temporarily or permanently.

    Parameters
    ----------
    links : str or list
        Affected links, such as 0-16, 0>16 (one direction) or 0..7-16.
    factor : float
        Factor by which their bandwidth is divided.
    at, until : time or rounds
        Start and end of the slowdown. Without *until*, it is permanent.
    up, down : time
        Mean durations at full and at reduced bandwidth, for repeated slowdowns; an alternative to
        *at*.
    """
    warn_if_speedup('slow_link', factor)

    def rate_setter(link: int, by: float) -> Callable[[], None]:
        rate = float(cluster.network.bandwidth[link]) / by
        return lambda: cluster.fabric.set_bandwidth(cluster.clock.now, link, rate)

    for link in links_in(cluster, links):
        times = windows(seeds, 'link', link, at, until, up, down)
        act(cluster, times, rate_setter(link, factor), rate_setter(link, 1.0))


@Properties(valid=check_times, example={'links': '0-4', 'probability': 0.01, 'at': '1 s'})
def loss(
    cluster: Cluster,
    seeds: Seeds,
    *,
    links: Names,
    probability: Annotated[float, Gt(0), Lt(1)],
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: Span | None = None,
    down: Span | None = None,
) -> None:
    """Drop messages at random on the given links, temporarily or permanently.

    Parameters
    ----------
    links : str or list
        Affected links, such as 0-16, 0>16 (one direction) or 0..7-16.
    probability : float
        Probability that a whole message is lost on the link. It replaces the link's
        `message_loss`, and is not a packet loss rate.
    at, until : time or rounds
        Start and end of the loss. Without *until*, it is permanent.
    up, down : time
        Mean durations without and with loss, for repeated episodes; an alternative to *at*.
    """

    def loss_setter(link: int, chance: float) -> Callable[[], None]:
        return lambda: cluster.fabric.set_loss(link, chance)

    for link in links_in(cluster, links):
        times = windows(seeds, 'link', link, at, until, up, down)
        usual = float(cluster.network.loss[link])
        act(cluster, times, loss_setter(link, probability), loss_setter(link, usual))


@Properties(valid=check_times, example={'devices': 1, 'factor': 10, 'at': '1 s'})
def slow_device(
    cluster: Cluster,
    seeds: Seeds,
    *,
    devices: Names,
    factor: Annotated[float, Gt(0)],
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: Span | None = None,
    down: Span | None = None,
) -> None:
    """Reduce the compute speed of devices, temporarily or permanently.

    Parameters
    ----------
    devices : int, str or list
        Affected devices, such as 3, 0..7 or *.
    factor : float
        Factor by which their speed is divided, including for work in progress.
    at, until : time or rounds
        Start and end of the slowdown. Without *until*, it is permanent.
    up, down : time
        Mean durations at full and at reduced speed, for repeated slowdowns; an alternative to *at*.
    """
    warn_if_speedup('slow_device', factor)

    def rate_setter(device: int, rate: float) -> Callable[[], None]:
        return lambda: cluster.fabric.set_device_rate(cluster.clock.now, device, rate)

    for device in devices_in(cluster, devices):
        times = windows(seeds, 'device', device, at, until, up, down)
        act(cluster, times, rate_setter(device, 1.0 / factor), rate_setter(device, 1.0))


@Properties(valid=check_times, example={'devices': 1, 'at': '1 s', 'until': '2 s'})
def device_down(
    cluster: Cluster,
    seeds: Seeds,
    *,
    devices: Names,
    at: FaultTime | None = None,
    until: FaultTime | None = None,
    up: Span | None = None,
    down: Span | None = None,
) -> None:
    """Pause devices and take their links down, temporarily or permanently.

    Parameters
    ----------
    devices : int, str or list
        Affected devices, such as 3, 0..7 or *.
    at, until : time or rounds
        Start and end of the outage. Without *until*, it is permanent.
    up, down : time
        Mean uptime and downtime of repeated outages; an alternative to *at*.
    """
    for device in devices_in(cluster, devices):
        times = windows(seeds, 'device', device, at, until, up, down)
        outage = Outage(cluster, device)
        act(cluster, times, outage.begin, outage.end)


@Properties(valid=check_times, example={'nodes': [0], 'at': '50 us'})
def partition(
    cluster: Cluster,
    seeds: Seeds,
    *,
    nodes: Names,
    at: FaultTime,
    until: FaultTime | None = None,
) -> None:
    """Partition the network by taking down all links between the given nodes and the rest.

    Parameters
    ----------
    nodes : int, str or list
        Hosts and switches on one side of the partition. The links among them stay up.
    at, until : time or rounds
        Start and end of the partition. Without *until*, it is permanent.
    """
    side = np.isin(
        np.arange(cluster.network.nodes), resolve_nodes(nodes, cluster.network.nodes, 'node')
    )
    crossing = side[cluster.network.source] != side[cluster.network.target]
    cut = np.flatnonzero(crossing).tolist()

    def begin() -> None:
        for link in cut:
            fail(cluster, link)

    def end() -> None:
        for link in cut:
            mend(cluster, link)

    act(cluster, iter([(at, np.inf if until is None else until)]), begin, end)
