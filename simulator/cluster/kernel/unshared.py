"""Links without contention: after its latency, a message flows at the rate of its slowest link."""

from __future__ import annotations

from bosphorus.simulator.cluster.kernel.arrays import (
    cargo_of,
    links_of,
    path_of,
    reservations_of,
    slots_of,
)
from bosphorus.simulator.cluster.kernel.connections import bottleneck_bandwidth
from bosphorus.simulator.cluster.kernel.constants import DRAINING, inner
from bosphorus.simulator.cluster.kernel.events import cancel, schedule
from bosphorus.simulator.cluster.kernel.fair import set_rate, transferred_bytes
from bosphorus.simulator.cluster.kernel.meter import book_unshared
from bosphorus.simulator.cluster.kernel.reservations import missing_bytes


@inner
def start_unshared(w, s):
    """Start transmitting flow *s* after its latency has elapsed."""
    slot = slots_of(w)[s]
    for h in range(slot.path, slot.path + slot.hops):
        link = links_of(w)[path_of(w)[h]]
        if link.flows == 0:
            link.busy_since = w.now
        link.flows += 1
    slot.phase = DRAINING
    slot.since = w.now
    slot.rate = bottleneck_bandwidth(w, slot)
    schedule_end(w, s)


@inner
def schedule_end(w, s):
    """Schedule the end of flow *s* at the time that both its links and its connection allow."""
    slot = slots_of(w)[s]
    due = slot.since + slot.remaining / slot.rate
    if w.tcp:
        due = max(due, reservations_of(w)[s].end)
    schedule(w, s, max(due, w.now))


@inner
def end_unshared(w, s, carried):
    """Remove flow *s* from its links, and add the *carried* bytes to their counters."""
    if w.bins:
        book_unshared(w, s, w.now, cargo_of(w)[s].unsent - carried)
    slot = slots_of(w)[s]
    for h in range(slot.path, slot.path + slot.hops):
        link = links_of(w)[path_of(w)[h]]
        link.bytes += carried
        link.messages += 1
        link.flows -= 1
        if link.flows == 0:
            link.busy += w.now - link.busy_since


@inner
def cut_unshared(w, s):
    """Remove flow *s*, which is cut, and return the bytes that have arrived."""
    carried = transferred_bytes(w, s)
    if w.tcp:
        carried = min(carried, cargo_of(w)[s].unsent - missing_bytes(w, s, w.now))
    end_unshared(w, s, carried)
    return carried


@inner
def update_unshared(w):
    """Give every flow the current rate of its slowest link."""
    for s in range(w.fresh_slot):
        slot = slots_of(w)[s]
        if slot.phase == DRAINING:
            cancel(w, s)
            set_rate(w, s, slot, bottleneck_bandwidth(w, slot), w.now)
            schedule_end(w, s)
