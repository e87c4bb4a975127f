"""The properties of a route that a real node would know from its own traffic."""

from __future__ import annotations

from typing import Any

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster


def loss_rate(cluster: Cluster, source: int, target: int) -> float:
    """Return the current probability that one transmission between two devices is lost."""
    if source == target or not cluster.fabric.has_been_lossy:
        return 0.0
    losses = cluster.fabric.links['loss'][_links(cluster, source, target)]
    return float(1 - np.prod(1 - losses))


def transfer_seconds(cluster: Cluster, source: int, target: int, size: float) -> float:
    """Return the time that *size* bytes take between two devices of an idle, healthy network."""
    links = _links(cluster, source, target)
    bandwidth = cluster.network.bandwidth[links].min(initial=np.inf)
    return float(cluster.network.latency[links].sum() + size / bandwidth)


def is_cut(cluster: Cluster, source: int, target: int) -> bool:
    """Return whether a link on the route between two devices is down."""
    return bool(cluster.fabric.links['down'][_links(cluster, source, target)].any())


def is_cut_forever(cluster: Cluster, source: int, target: int) -> bool:
    """Return whether permanent outages cut the route between two devices and all of its detours."""
    return cluster.fabric.is_cut_forever(cluster.fabric.route(source, target))


def _links(cluster: Cluster, source: int, target: int) -> Any:
    route = cluster.fabric.route(source, target)
    return cluster.fabric.table.links_of(cluster.fabric.settled_routes[route])
