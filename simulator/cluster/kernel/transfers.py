"""The life cycle of a network transfer: sending, arrival, loss and retransmission."""

from __future__ import annotations

import numpy as np

from simulator.cluster.kernel.arrays import (
    buckets_of,
    cargo_of,
    devices_of,
    links_of,
    messages_of,
    path_of,
    queued_of,
    routes_of,
    slots_of,
)
from simulator.cluster.kernel.events import round_up, schedule
from simulator.cluster.kernel.fair import remove_flow, transferred_bytes
from simulator.cluster.kernel.fifo import serve
from simulator.cluster.kernel.tasks import finish, hash_uniform, jitter
from simulator.cluster.kernel.words import (
    ARRIVING,
    DOWN,
    DRAINING,
    DROPPED,
    FAIR,
    FIFO,
    FLYING,
    INFINITY,
    NONE,
    REDUCING,
    RESENDING,
    TASK_DONE,
    TASK_LOST,
    UNSHARED,
    ZERO,
    inner,
)


@inner
def is_cut(w, slot):
    """Return whether any link on the transfer's route is down."""
    links = links_of(w)
    path = path_of(w)
    cut = False
    for h in range(slot.path, slot.path + slot.hops):
        cut = cut or links[path[h]].down != 0
    return cut


@inner
def must_wait(w, slot):
    """Return whether the transfer's route is down but will be restored."""
    links = links_of(w)
    path = path_of(w)
    worst = ZERO
    for h in range(slot.path, slot.path + slot.hops):
        worst = max(worst, links[path[h]].down)
    return worst == DOWN


@inner
def bottleneck_bandwidth(w, slot):
    """Return the bottleneck bandwidth of the transfer's route."""
    links = links_of(w)
    path = path_of(w)
    bandwidth = INFINITY
    for h in range(slot.path, slot.path + slot.hops):
        bandwidth = min(bandwidth, links[path[h]].bandwidth)
    return bandwidth


@inner
def begin(w, s):
    """Start a transmission attempt for the transfer in slot *s*."""
    slot = slots_of(w)[s]
    cargo = cargo_of(w)[s]
    route = routes_of(w)[cargo.place]
    cargo.sent = w.now
    cargo.started = w.now
    slot.remaining = cargo.size
    slot.path = route.first
    slot.hops = route.hops
    if w.failed > 0 and is_cut(w, slot):
        slot.phase = DROPPED
        schedule(w, s, w.now)
    elif w.sharing == FIFO and slot.hops > 0:
        queued_of(w)[s].hop = 0
        serve(w, s, w.now)
    else:
        due = w.now + route.latency
        if w.jitter and slot.hops > 0:
            due += jitter(w, s)
        flows = w.sharing == FAIR and slot.remaining > 0.0 and slot.hops > 0
        slot.phase = FLYING if flows else ARRIVING
        if flows:
            due = round_up(due, w.tolerance)
        elif w.sharing == UNSHARED:
            due += slot.remaining / bottleneck_bandwidth(w, slot)
        schedule(w, s, due)


@inner
def account(w, s):
    """Add a transfer to the usage counters of its links.

    This is used when the sharing mode is `fifo` or `none`.
    """
    links = links_of(w)
    path = path_of(w)
    slot = slots_of(w)[s]
    for h in range(slot.path, slot.path + slot.hops):
        link = links[path[h]]
        link.bytes += slot.remaining
        link.messages += 1
        link.busy += slot.remaining / link.bandwidth


@inner
def interrupt(w, s):
    """Count the bytes that the transfer in slot *s* delivered before a crash or outage cut it."""
    slot = slots_of(w)[s]
    if slot.phase == DRAINING:
        carried = transferred_bytes(w, s)
        remove_flow(w, s, carried)
        w.bytes += carried
    elif slot.phase == ARRIVING and slot.hops > 0 and slot.bucket != NONE:
        seconds_left = buckets_of(w)[slot.bucket].time - w.now
        carried = slot.remaining - seconds_left * bottleneck_bandwidth(w, slot)
        if carried > 0.0:
            slot.remaining = carried
            account(w, s)
            w.bytes += carried


@inner
def note(w, s, delivered):
    """Count a transmission attempt, and append it to the message trace if tracing is enabled."""
    if w.trace_messages:
        cargo = cargo_of(w)[s]
        row = messages_of(w)[w.message_rows]
        row.task = slots_of(w)[s].task
        row.sent = cargo.sent
        row.started = cargo.started
        row.delivered = delivered
        row.size = cargo.size
        row.route = cargo.place
        row.tag = cargo.tag
        row.step = cargo.step
        row.attempt = cargo.attempt
        w.message_rows += 1
    w.messages += 1


@inner
def lose(w, s):
    """Handle the loss of a transmission attempt of the transfer in slot *s*.

    A reliable transfer is retransmitted until it reaches the maximum number of attempts.
    """
    slot = slots_of(w)[s]
    cargo = cargo_of(w)[s]
    note(w, s, -1.0)
    w.lost += 1
    cargo.attempt += 1
    if cargo.reliable and cargo.attempt < w.attempts:
        slot.phase = RESENDING
        schedule(w, s, max(w.now, cargo.sent + backoff(w, cargo)))
    else:
        finish(w, s, TASK_LOST)


@inner
def backoff(w, cargo):
    """Return the retransmission timeout, which doubles after each lost attempt up to a maximum."""
    return min(w.timeout * 2.0 ** (cargo.attempt - 1), w.max_timeout)


@inner
def must_defer_retry(w, s):
    """Return whether the retransmission in slot *s* must wait for an outage to end.

    Once the timeout has reached its cap, the sender probes a failed route at that interval. Probes
    use no attempts and are not simulated: the slot has no event until `engine.resume` gives it one.
    """
    capped = backoff(w, cargo_of(w)[s]) == w.max_timeout
    return w.failed > 0 and capped and must_wait(w, slots_of(w)[s])


@inner
def survives_loss(w, s):
    """Sample whether this transmission attempt survives random loss on every link of its route."""
    if not w.lossy:
        return True
    links = links_of(w)
    path = path_of(w)
    slot = slots_of(w)[s]
    kept = 1.0
    for h in range(slot.path, slot.path + slot.hops):
        kept *= 1.0 - links[path[h]].loss
    return hash_uniform(w, slot.task, np.int64(cargo_of(w)[s].attempt), ZERO) < kept


@inner
def arrive(w, s):
    """Handle the arrival of a transfer's last byte at the receiver.

    If the receiver must reduce the data, the reduction is scheduled.
    """
    slot = slots_of(w)[s]
    cargo = cargo_of(w)[s]
    w.bytes += cargo.size  # includes attempts that are lost and resent
    if not survives_loss(w, s):
        lose(w, s)
        return
    note(w, s, w.now)
    if cargo.reduce:
        device = devices_of(w)[routes_of(w)[cargo.place].target]
        seconds = cargo.size * device.gamma
        if seconds > 0.0:
            slot.phase = REDUCING
            slot.since = max(w.now, device.reduce_free)
            device.reduce_free = slot.since + seconds
            schedule(w, s, device.reduce_free)
            return
    finish(w, s, TASK_DONE)
