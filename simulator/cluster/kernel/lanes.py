"""The state that the transfers from one sender to one receiver share, called their *lane*.

A lane keeps the queue of its messages under `fair` sharing. A message joins the queue when it is
sent, and takes bandwidth only when it is the first. Its latency passes while it waits. The lane
also holds the route that its transfers take, which a failed link can change.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import cargo_of, lanes_of, slots_of, turns_of
from bosphorus.simulator.cluster.kernel.constants import ARRIVING, FLYING, NONE, inlined, inner
from bosphorus.simulator.cluster.kernel.events import schedule


@inlined
def lane_of(w, s):
    """Return the lane of the transfer in slot *s*."""
    return lanes_of(w)[cargo_of(w)[s].place]


@inner
def current_route(w, s):
    """Return the ID of the route on which the transfer in slot *s* starts now."""
    if not w.has_detours:
        return np.int64(cargo_of(w)[s].place)
    lane = lane_of(w, s)
    return np.int64(lane.next_route if w.now >= lane.switch_time else lane.route)


@inner
def join_lane(w, s):
    """Append the message in slot *s* to the queue of its lane."""
    lane, turn = lane_of(w, s), turns_of(w)[s]
    turn.ahead, turn.behind = lane.last, NONE
    turn.is_waiting = 0
    if lane.last != NONE:
        turns_of(w)[lane.last].behind = s
    lane.last = s


@inner
def takes_turn(w, s):
    """Return whether the event of the message in slot *s* can happen now.

    A message that is ready to flow behind another has no event until `leave_lane` gives it one.
    """
    turn = turns_of(w)[s]
    if slots_of(w)[s].phase not in (FLYING, ARRIVING) or turn.ahead == NONE:
        return True
    turn.is_waiting = 1
    turn.since = w.now
    return False


@inner
def has_data_behind(w, s):
    """Return whether more bytes follow the transfer in slot *s* in its lane."""
    if not slots_of(w)[s].is_ordered or turns_of(w)[s].behind == NONE:
        return False
    return slots_of(w)[turns_of(w)[s].behind].phase != ARRIVING


@inner
def leave_lane(w, s):
    """Remove the message in slot *s* from its queue, because it has left or is cut."""
    turns = turns_of(w)
    ahead, behind = np.int64(turns[s].ahead), np.int64(turns[s].behind)
    stop_waiting(w, s)
    if ahead != NONE:
        turns[ahead].behind = behind
    if behind == NONE:
        lane_of(w, s).last = ahead
        return
    turns[behind].ahead = ahead
    if ahead == NONE and turns[behind].is_waiting:
        stop_waiting(w, behind)
        schedule(w, behind, w.now)


@inner
def stop_waiting(w, s):
    """Add the time for which the message in slot *s* has waited, if any, to its start."""
    turn = turns_of(w)[s]
    if turn.is_waiting:
        turn.is_waiting = 0
        cargo_of(w)[s].started += w.now - turn.since
