"""TCP under `fifo` and `none`: a connection sends its messages one after the other.

Each message reserves an interval on its connection, and cannot arrive before that interval ends.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import (
    bits_of,
    cargo_of,
    reservations_of,
    slots_of,
    work_of,
)
from bosphorus.simulator.cluster.kernel.congestion import (
    extend,
    held_back_bytes,
    pipe_of,
    retime,
    time_plan,
)
from bosphorus.simulator.cluster.kernel.connections import (
    blame,
    bottleneck_bandwidth,
    connection_of,
)
from bosphorus.simulator.cluster.kernel.constants import INFINITY, ZERO, inner
from bosphorus.simulator.cluster.kernel.order import arrange
from bosphorus.simulator.cluster.kernel.tasks import is_in_flight


@inner
def reserve(w, s, start, size):
    """Queue *size* bytes of transfer *s* on its connection. The first can arrive at *start*."""
    reservation, c = reservations_of(w)[s], connection_of(w, s)
    reservation.start = reservation.end = start
    reservation.size = 0.0
    if c.is_tcp and size > 0.0:
        busy = max(c.horizon - start, 0.0)
        seconds = extend(c, start, size, bottleneck_bandwidth(w, slots_of(w)[s]))
        reservation.end = start + seconds
        reservation.size = size
        reservation.rate = size / (seconds - busy)
        reservation.limit = c.limit
        copy_plan(c, reservation)
        blame(c, np.int64(c.limit), seconds - busy)


@inner
def copy_plan(c, reservation):
    """Keep the plan for the connection's latest message in the *reservation* of that message."""
    reservation.bandwidth = c.bandwidth
    reservation.begun = c.begun
    reservation.sent_before = c.sent_before
    reservation.opening = c.opening
    reservation.segments = c.segments
    reservation.is_streaming = c.is_streaming
    reservation.lead = c.lead
    reservation.repair = c.repair


@inner
def reserved_bytes(w, s, time):
    """Return the bytes of transfer *s* that its connection has yet to deliver at *time*."""
    reservation = reservations_of(w)[s]
    if reservation.size == 0.0 or time >= reservation.end:
        return 0.0
    return min(reservation.size, (reservation.end - time) * reservation.rate)


@inner
def missing_bytes(w, s, time):
    """Return the bytes that transfer *s* lacks if it is cut at *time*.

    Its mean rate is far ahead of slow start, so the windows so far limit it too.
    """
    reserved = reserved_bytes(w, s, time)
    if reserved == 0.0:
        return 0.0
    held_back = held_back_bytes(connection_of(w, s), reservations_of(w)[s], time)
    return max(reserved, min(held_back, cargo_of(w)[s].unsent))


@inner
def renew_reservations(w):
    """Move the ends of the reservations on each connection whose slowest link has changed."""
    slots, reservations, work = slots_of(w), reservations_of(w), work_of(w)
    w.epoch += 1
    for s in range(w.fresh_slot):
        is_sending = is_in_flight(slots[s]) and reserved_bytes(w, s, w.now) > 0.0
        if is_sending and reservations[s].bandwidth != bottleneck_bandwidth(w, slots[s]):
            connection_of(w, s).stamp = w.epoch
    count = ZERO
    for s in range(w.fresh_slot):
        is_sending = is_in_flight(slots[s]) and reserved_bytes(w, s, w.now) > 0.0
        if is_sending and connection_of(w, s).stamp == w.epoch:
            work[count].key = bits_of(reservations[s].end)
            work[count].what = s
            count += 1
    arrange(w, work, count)
    for k in range(count):
        connection_of(w, work[k].what).horizon = w.now
    for k in range(count):
        renew_reservation(w, work[k].what)


@inner
def renew_reservation(w, s):
    """Time the rest of transfer *s* at the current bandwidth, after the earlier messages."""
    reservation, c = reservations_of(w)[s], connection_of(w, s)
    reservation.size = reserved_bytes(w, s, w.now)
    former = reservation.size / reservation.rate
    blame(c, reservation.limit, -former)
    start = max(reservation.start, c.horizon)
    seconds = retime(c, reservation, start, former, bottleneck_bandwidth(w, slots_of(w)[s]))
    reservation.end = start + seconds
    reservation.rate = reservation.size / seconds if seconds > 0.0 else INFINITY
    reservation.limit = c.limit
    # Its flights continue as if it had always had this bandwidth, but none begins any earlier.
    _, total = time_plan(c, reservation, pipe_of(c, reservation.bandwidth))
    begun = c.horizon + min(reservation.lead, 0.0) - total
    reservation.begun = max(begun, min(reservation.begun, w.now))
    blame(c, reservation.limit, seconds)
