"""Decide at which point of its latency a `fair` flow takes its bandwidth.

A flow takes bandwidth on all its links at once, although its bytes reach them one after the other.
Flows compete at the right times on a link if they take it equally long after they reach it. A flow
is therefore timed for the busiest link that it shares with others. The latency that remains after
the flow is its *tail*.

A flow takes bandwidth when it enters that link, or when it leaves a link that only its sender uses.
On a star, both mean the switch, so every link is exact. All flows are delayed by the shortest
latency from a switch to a host, which changes no competition. A star of equal links thus leaves no
tail, which saves an event per flow.
"""

from __future__ import annotations

from bosphorus.simulator.cluster.kernel.arrays import (
    lanes_of,
    links_of,
    path_of,
    routes_of,
    slots_of,
)
from bosphorus.simulator.cluster.kernel.constants import NONE, SAME, inner
from bosphorus.simulator.cluster.kernel.lanes import lane_of


@inner
def use_route(w, number):
    """Count the route *number* on its links, unless an earlier transfer has used it."""
    lane = lanes_of(w)[number]
    if lane.is_used:
        return
    lane.is_used = 1
    route, path = routes_of(w)[number], path_of(w)
    for h in range(route.first, route.first + route.hops):
        link = links_of(w)[path[h]]
        is_same = link.routes == 0 or link.feeder == path[route.first]
        link.feeder = path[route.first] if is_same else NONE
        link.routes += 1


@inner
def tail_of_route(w, route, is_ordered):
    """Return the tail of a flow on *route*, given the routes that have been used so far.

    The flow is timed for the shared link with the most routes per bandwidth, and for the earliest
    of equals. A later link counts only if other senders join it.
    """
    links, path = links_of(w), path_of(w)
    # A collective's routes are known in advance, whereas a message may still meet a later one.
    tail = links[path[route.first + route.hops - 1]].tail if is_ordered else 0.0
    remaining, busiest = route.latency - w.shortest_downlink, 0.0
    for h in range(route.first, route.first + route.hops):
        link = links[path[h]]
        merges = link.feeder == NONE
        is_shared = merges or (h == route.first and link.routes > 1)
        if is_shared and link.routes / link.bandwidth > busiest:
            busiest = link.routes / link.bandwidth
            tail = remaining if merges else remaining - link.latency
        remaining -= link.latency
    return tail if tail > SAME * route.latency else 0.0


@inner
def choose_tail(w, s):
    """Return the tail of the transfer in slot *s*, which starts now.

    A lane keeps its tail while it has messages in flight, so that they also arrive in order.
    """
    route = routes_of(w)[slots_of(w)[s].route]
    if not slots_of(w)[s].is_ordered:
        return tail_of_route(w, route, slots_of(w)[s].is_ordered)
    lane = lane_of(w, s)
    if lane.last == NONE and w.now >= lane.landed:
        lane.tail = tail_of_route(w, route, slots_of(w)[s].is_ordered)
    return lane.tail
