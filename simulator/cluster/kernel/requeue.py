"""Change the bookings of FIFO links after a change of bandwidth, or after a message is cut.

The bytes of a slow message really trickle through a faster link, whereas its service there is one
short interval. That gives the right arrival only while the rates stay the same. At a fault, the
services are therefore first corrected to the bytes that have really passed.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.arrays import (
    cargo_of,
    links_of,
    path_of,
    queued_of,
    reservations_of,
    slots_of,
    work_of,
)
from bosphorus.simulator.cluster.kernel.connections import software_delay
from bosphorus.simulator.cluster.kernel.constants import INFINITY, SAME, ZERO, inner
from bosphorus.simulator.cluster.kernel.events import cancel
from bosphorus.simulator.cluster.kernel.fair import touch
from bosphorus.simulator.cluster.kernel.fifo import (
    book_service,
    count_message,
    idle_seconds,
    link_at,
    read_links,
    schedule_next_hop,
    service_at,
)
from bosphorus.simulator.cluster.kernel.fifo_meter import (
    FORWARDED,
    SERVED,
    hold_stretch,
    service_start,
    stretch_at,
)
from bosphorus.simulator.cluster.kernel.order import arrange
from bosphorus.simulator.cluster.kernel.reservations import missing_bytes
from bosphorus.simulator.cluster.kernel.tasks import is_in_flight, jitter

ROUNDING = 1e-9  # relative; looser than `SAME`, because bytes come from differences of times


@inner
def unserved_bytes(service, time):
    """Return the bytes that *service* had yet to send at *time*; before `since`, an upper bound."""
    if time <= service.since:  # at `since`, the rate may be newer than the booking
        return service.left + max(min(service.since, service.end) - time, 0.0) * service.peak
    return min(service.left, max(service.end - time, 0.0) * service.rate)


@inner
def upstream_bytes(w, s, hop, time):
    """Return the bytes of message *s* that had not crossed its first *hop* links at *time*."""
    upstream = 0.0
    for h in range(hop - 1, -1, -1):
        time -= link_at(w, s, h).latency
        upstream = max(upstream, unserved_bytes(service_at(w, s, h), time))
    return min(upstream, slots_of(w)[s].remaining)


@inner
def advance_service(w, s, h):
    """Subtract the bytes that the booked service of message *s* at hop *h* has sent until now."""
    service = service_at(w, s, h)
    left = unserved_bytes(service, w.now)
    if left < service.left:
        service.peak = max(service.peak, service.rate)
        if w.bins:
            hold_stretch(w, s, h, SERVED, service_start(service), service.rate, service.left - left)
    service.left = left
    service.since = w.now


@inner
def forward_bytes(w, s, h, start):
    """Subtract the bytes of message *s* that hop *h* has forwarded in idle time since *start*."""
    service, link = service_at(w, s, h), link_at(w, s, h)
    left = unserved_bytes(service, w.now)
    idle = idle_seconds(w, link) - service.idle
    is_booked = h <= queued_of(w)[s].hop
    if is_booked:  # in any earlier idle time, the message had not reached the link
        idle = min(idle, service.deferred)
    forwarded = min(left - upstream_bytes(w, s, h, w.now), idle * service.rate)
    if forwarded <= ROUNDING * slots_of(w)[s].remaining:
        return
    if is_booked:
        advance_service(w, s, h)
        touch(w, np.int64(path_of(w)[slots_of(w)[s].path + h]))
    service.left -= forwarded
    link.busy += forwarded / service.rate
    if w.bins:
        hold_stretch(w, s, h, FORWARDED, start, forwarded / (w.now - start), forwarded)


@inner
def advance_message(w, s):
    """Bring all services of message *s* up to now.

    A message joins the queue of a fast link late. Until then, that link has forwarded its bytes.
    """
    joined = queued_of(w)[s].hop + 1
    for h in range(1, joined):
        forward_bytes(w, s, h, service_at(w, s, 0).start)
    for h in range(joined, slots_of(w)[s].hops):
        service = service_at(w, s, h)
        forward_bytes(w, s, h, min(max(service.since, service_at(w, s, joined - 1).start), w.now))
        service.since = w.now
    for h in range(joined):
        advance_service(w, s, h)


@inner
def has_passed(w, s, hop):
    """Return whether all of message *s* has crossed the link at *hop*, and no longer needs it."""
    hops = slots_of(w)[s].hops
    if hop + 1 == hops:  # it may still be delayed by jitter, and a failed host receives nothing
        return False
    if w.tcp:
        crossed = reservations_of(w)[s].end
        for h in range(hop + 1, hops):
            crossed -= link_at(w, s, h).latency
        if crossed > w.now:
            return False
    return tail_time(w, s, hop) <= w.now


@inner
def tail_time(w, s, hop):
    """Return the time at which the last byte of message *s* reaches the far end of *hop*."""
    tail = 0.0
    for h in range(hop + 1):
        tail = max(tail, service_at(w, s, h).end) + link_at(w, s, h).latency
    return tail


@inner
def leave_queues(w, s):
    """Cancel the services of message *s*, which is cut, and return the bytes that have arrived."""
    slot = slots_of(w)[s]
    advance_message(w, s)
    time = w.now - jitter(w, s) if w.jitter else w.now
    missing = 0.0
    if w.tcp:
        missing = missing_bytes(w, s, time)
        time -= software_delay(w, s)
    carried = slot.remaining - max(missing, upstream_bytes(w, s, np.int64(slot.hops), time))
    for h in range(queued_of(w)[s].hop + 1):
        if service_at(w, s, h).end > w.now:
            touch(w, np.int64(path_of(w)[slot.path + h]))
    cargo = cargo_of(w)[s]
    cargo.started = min(cargo.started, w.now)
    if carried <= SAME * slot.remaining:
        return 0.0
    count_message(w, s, carried)
    return carried


@inner
def has_stale_rates(w, s):
    """Return whether a link of message *s* has changed its rate since the message read it."""
    for h in range(slots_of(w)[s].hops):
        link = link_at(w, s, h)
        if service_at(w, s, h).rate != link.bandwidth * link.efficiency:
            return True
    return False


@inner
def early_bytes(w, s, h):
    """Return the bytes of message *s* that hop *h* has served before they came.

    The result is negative if bytes wait at that hop.
    """
    early = upstream_bytes(w, s, h, w.now) - unserved_bytes(service_at(w, s, h), w.now)
    return early if abs(early) > ROUNDING * slots_of(w)[s].remaining else 0.0


@inner
def inflow_rate(w, s, hop):
    """Return the rate at which the bytes of message *s* can now reach the link at *hop*."""
    if upstream_bytes(w, s, hop, w.now) <= 0.0:
        return 0.0
    rate = INFINITY
    for h in range(hop - 1, -1, -1):
        rate = min(rate, service_at(w, s, h).rate)
        if early_bytes(w, s, h) < 0.0:
            break
    return rate


@inner
def reopen_service(w, s, h, size):
    """Make hop *h* serve *size* bytes of message *s* again, which it had served early."""
    advance_service(w, s, h)
    if w.bins:
        stretch_at(w, s, h).size -= size
    service = service_at(w, s, h)
    service.left += size
    service.end = INFINITY
    service.peak = 0.0


@inner
def reopen_bottlenecks(w, s):
    """Make each link that has become a bottleneck of message *s* serve all bytes still to come.

    A link that is no bottleneck keeps the service that it gave ahead of time. Repeating that at
    every change would let a slow message hold a fast link.
    """
    longest = 0.0
    for h in range(queued_of(w)[s].hop + 1):
        service, link = service_at(w, s, h), link_at(w, s, h)
        rate = link.bandwidth * link.efficiency
        early = early_bytes(w, s, h)
        if early > 0.0:
            touch(w, np.int64(path_of(w)[slots_of(w)[s].path + h]))  # it may be overloaded now
            if (service.left + early) / rate > longest * (1.0 - ROUNDING):
                reopen_service(w, s, h, early)
        longest = max(longest, service.left / rate)


@inner
def collect_services(w, number):
    """List the services that have joined the link *number* in `work`, and return their count."""
    slots, path, work = slots_of(w), path_of(w), work_of(w)
    count = ZERO
    for s in range(w.fresh_slot):
        if not is_in_flight(slots[s]):
            continue
        for h in range(queued_of(w)[s].hop + 1):
            if path[slots[s].path + h] == number:
                work[count].key = service_at(w, s, h).ticket
                work[count].what = (s << w.hop_bits) + h
                count += 1
                break
    arrange(w, work, count)
    return count


@inner
def reopen_overloaded(w, link, count):
    """Take back the early service of *link*, if its *count* messages together exceed its rate.

    Bytes that wait at the link would have used that time, so they are subtracted.
    """
    work = work_of(w)
    inflow = served_early = waiting = 0.0
    for k in range(count):
        s, h = divmod(work[k].what, 1 << w.hop_bits)
        early = early_bytes(w, s, h)
        served_early += max(early, 0.0)
        waiting += max(-early, 0.0)
        inflow += inflow_rate(w, s, h)
    is_overloaded = inflow > link.bandwidth * link.efficiency * (1.0 + ROUNDING)
    if is_overloaded and served_early > waiting * (1.0 + ROUNDING):
        for k in range(count):
            s, h = divmod(work[k].what, 1 << w.hop_bits)
            early = early_bytes(w, s, h)
            if early > 0.0:
                reopen_service(w, s, h, early * (1.0 - waiting / served_early))


@inner
def rebook_link(w, number):
    """Book the unfinished services of the link *number* again, in their order and without gaps."""
    link = links_of(w)[number]
    count = collect_services(w, number)
    reopen_overloaded(w, link, count)
    link.busy -= max(link.free - w.now, 0.0)
    link.free = w.now
    for k in range(count):
        s, h = divmod(work_of(w)[k].what, 1 << w.hop_bits)
        service = service_at(w, s, h)
        if service.end > w.now:
            if service.since < w.now:
                advance_service(w, s, h)
            book_service(w, service, link)


@inner
def requeue(w):
    """Rebook the links that have changed in this instant, and reschedule the messages."""
    slots, work = slots_of(w), work_of(w)
    count = ZERO
    for s in range(w.fresh_slot):
        if is_in_flight(slots[s]) and has_stale_rates(w, s):
            work[count].key = slots[s].task
            work[count].what = s
            count += 1
    arrange(w, work, count)  # they compete for the idle time of links
    for k in range(count):
        advance_message(w, work[k].what)
        reopen_bottlenecks(w, work[k].what)
    for k in range(count):
        read_links(w, work[k].what)
    for k in range(w.touched):
        rebook_link(w, links_of(w)[k].touched)
    for s in range(w.fresh_slot):
        if is_in_flight(slots[s]):
            queued = queued_of(w)[s]
            queued.tail = tail_time(w, s, queued.hop)
            cancel(w, s)
            schedule_next_hop(w, s)
