"""Cancel a message that has not left its sender. Unlike a crash, this loses nothing."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import (
    cargo_of,
    path_of,
    ready_of,
    reservations_of,
    slots_of,
    world_at,
)
from bosphorus.simulator.cluster.kernel.congestion import withdraw
from bosphorus.simulator.cluster.kernel.connections import connection_of
from bosphorus.simulator.cluster.kernel.constants import (
    FAIR,
    LEAVING,
    NONE,
    SAME,
    TASK_GONE,
    entry,
    inner,
)
from bosphorus.simulator.cluster.kernel.events import cancel, look_ahead
from bosphorus.simulator.cluster.kernel.fair import touch
from bosphorus.simulator.cluster.kernel.tasks import finish, is_in_flight, make_ready, take_ready
from bosphorus.simulator.cluster.kernel.transfers import interrupt, note


@inner
def renew_connection(w, s):
    """Have `replan` reserve the time of the other messages on the connection of slot *s* again."""
    slots = slots_of(w)
    for other in range(w.fresh_slot):
        if is_in_flight(slots[other]) and slots[other].route == slots[s].route:
            # `replan` looks for a changed bandwidth, and retimes from the former one.
            reservations_of(w)[other].bandwidth *= 1.0 - SAME
    touch(w, np.int64(path_of(w)[slots[s].path]))


@inner
def stop_sending(w, s):
    """Take the message in slot *s* off its links, and return the bytes that it has carried."""
    slot = slots_of(w)[s]
    window = connection_of(w, s).cwnd if w.tcp else 0.0
    interrupt(w, s)
    if w.tcp and connection_of(w, s).cwnd < window:  # only a timeout restarts slow start
        connection_of(w, s).cwnd = window
        withdraw(connection_of(w, s), w.now, 0.0)
    if w.tcp and w.sharing != FAIR:
        renew_connection(w, s)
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
