"""Transfers on a contact plan, which wait for a route instead of being lost.

Python chooses the routes. A transfer that needs a choice is `ROUTING`, and `advance` returns for
it. A transfer without a route is `AWAITING`, and has no event until `start_routed` gives it one.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import cargo_of, first_sent_of, slots_of, world_at
from bosphorus.simulator.cluster.kernel.constants import (
    AWAITING,
    NONE,
    ROUTING,
    WAIT_AFTER_FAILURE,
    WAIT_ALWAYS,
    entry,
    inner,
)
from bosphorus.simulator.cluster.kernel.events import look_ahead, schedule
from bosphorus.simulator.cluster.kernel.lanes import lane_of


@inner
def must_wait(w, s):
    """Return whether the lane of the transfer in slot *s* has no route for it."""
    wait = lane_of(w, s).wait
    return wait == WAIT_ALWAYS or (wait == WAIT_AFTER_FAILURE and slots_of(w)[s].failures > 0)


@inner
def hold_for_route(w, s, notice):
    """Hold the transfer in slot *s* unless its route is known, and return whether it is held.

    *notice* is the time for which it would first have waited for its receiver.
    """
    slot = slots_of(w)[s]
    first_sent_of(w)[s] = min(first_sent_of(w)[s], w.now)
    if lane_of(w, s).routed != w.link_changes:
        slot.phase = ROUTING
        w.unrouted += 1
    elif must_wait(w, s):
        slot.phase = AWAITING
    else:
        return False
    slot.since = notice
    cargo_of(w)[s].sent = w.now
    return True


@entry
def start_routed(world, now):
    """Start the held transfers whose lanes have been given a route."""
    w = world_at(world)
    slots = slots_of(w)
    w.now = now
    for s in range(w.fresh_slot):
        is_held = slots[s].phase in (ROUTING, AWAITING) and slots[s].bucket == NONE
        if is_held and lane_of(w, s).routed == w.link_changes:
            slots[s].phase = AWAITING
            if not must_wait(w, s):
                schedule(w, np.int64(s), now)
    look_ahead(w)
    return 0
