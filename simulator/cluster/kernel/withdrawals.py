"""Cancel a message that has not left its sender. Unlike a crash, this loses nothing.

To its TCP connection, a canceled message is a shorter message.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import (
    bits_of,
    cargo_of,
    path_of,
    ready_of,
    reservations_of,
    routes_of,
    slots_of,
    work_of,
    world_at,
)
from bosphorus.simulator.cluster.kernel.congestion import shorten
from bosphorus.simulator.cluster.kernel.connections import blame, connection_of
from bosphorus.simulator.cluster.kernel.constants import (
    FAIR,
    FIFO,
    INFINITY,
    LEAVING,
    NONE,
    TASK_GONE,
    ZERO,
    entry,
    inner,
)
from bosphorus.simulator.cluster.kernel.events import cancel, look_ahead
from bosphorus.simulator.cluster.kernel.fair import touch, transferred_bytes
from bosphorus.simulator.cluster.kernel.fifo import service_at
from bosphorus.simulator.cluster.kernel.order import arrange
from bosphorus.simulator.cluster.kernel.requeue import unserved_bytes
from bosphorus.simulator.cluster.kernel.reservations import missing_bytes, reserve, reserved_bytes
from bosphorus.simulator.cluster.kernel.tasks import finish, is_in_flight, make_ready, take_ready
from bosphorus.simulator.cluster.kernel.transfers import note, stop_transmission


@inner
def shorten_flow(w, s, unsent, backlog):
    """Take *unsent* bytes of the `fair` flow *s* off its connection, which counted *backlog*."""
    c = connection_of(w, s)
    shorten(c, c, unsent, w.now if c.flows == 0 else INFINITY)
    c.backlog = max(c.backlog - backlog, 0.0)
    if c.backlog > 0.0:  # the transfers of a collective share the connection
        c.lead = max(c.horizon - w.now, c.backlog / c.bandwidth)
        c.horizon = w.now + c.lead
        c.cap = c.backlog / (c.lead + c.repair)


@inner
def release_reservation(w, s):
    """Remove the time that transfer *s* has yet to use from the statistics of its connection."""
    reservation = reservations_of(w)[s]
    blame(connection_of(w, s), reservation.limit, -reserved_bytes(w, s, w.now) / reservation.rate)


@inner
def shorten_reservation(w, s, leaving, unsent):
    """Take *unsent* bytes of message *s* off its connection, and move the later messages up.

    *leaving* is the time of the connection for a byte that leaves now.
    """
    slots, reservations, work = slots_of(w), reservations_of(w), work_of(w)
    count = ZERO
    for other in range(w.fresh_slot):
        if other == s or not is_in_flight(slots[other]) or slots[other].route != slots[s].route:
            continue
        if reservations[other].size > 0.0 and reservations[other].end >= reservations[s].end:
            work[count].key = bits_of(reservations[other].end)
            work[count].what = other
            count += 1
    arrange(w, work, count)
    release_reservation(w, s)
    turn = reservations[s].end - reservations[s].size / reservations[s].rate
    shorten(connection_of(w, s), reservations[s], unsent, max(leaving, turn))
    for k in range(count):
        other = work[k].what
        release_reservation(w, other)
        reserve(w, other, max(reservations[other].start, leaving), cargo_of(w)[other].unsent)
    touch(w, np.int64(path_of(w)[slots[s].path]))  # `replan` then reschedules the messages


@inner
def stop_sending(w, s):
    """Take the message in slot *s* off its links, and return the bytes that it has carried."""
    slot, size = slots_of(w)[s], cargo_of(w)[s].unsent
    if not (w.tcp and connection_of(w, s).is_tcp and size > 0.0):
        stop_transmission(w, s)
    elif w.sharing == FAIR:
        backlog = size - transferred_bytes(w, s)
        if stop_transmission(w, s):
            shorten_flow(w, s, size - slot.remaining, backlog)
    elif w.sharing == FIFO:  # its reservation is in the time of its receiver
        leaving = w.now + routes_of(w)[slot.route].latency
        unsent = max(missing_bytes(w, s, leaving), unserved_bytes(service_at(w, s, ZERO), w.now))
        stop_transmission(w, s)
        shorten_reservation(w, s, leaving, unsent)
    else:
        stop_transmission(w, s)
        shorten_reservation(w, s, w.now, size - slot.remaining)
    if slot.remaining > 0.0:
        note(w, s, -1.0)
    return slot.remaining


@entry
def withdraw_message(world, now, task):
    """Cancel a message whose departure is watched, and return the bytes that it has not carried.

    The result is NaN if the message has left or is lost, which Python may have yet to learn.
    """
    w = world_at(world)
    slots, ready = slots_of(w), ready_of(w)
    for s in range(w.fresh_slot):
        if slots[s].task != task or slots[s].phase == NONE or cargo_of(w)[s].watch != LEAVING:
            continue
        w.now = now
        for k in range(take_ready(w)):
            if ready[k].key != task:
                make_ready(w, ready[k].key, ready[k].what)
        unsent = cargo_of(w)[s].unsent
        if is_in_flight(slots[s]):
            unsent -= stop_sending(w, s)
        cancel(w, s)
        finish(w, s, TASK_GONE)
        look_ahead(w)
        return unsent
    return np.nan
