"""The data structures of the compiled kernel, stored as one flat array per record type.

Blocked tasks, gates and the lists of what gates release are stored in ring buffers. An index only
grows, its position is ``index & (capacity - 1)``, and the window of live entries slides. References
are the low 31 bits of the index (its ``~`` for a gate), so a ring can grow without updating them.

A running task holds a recycled *slot*. Its next event is in the *bucket* of all slots that are due
at the same instant, and the heap orders the buckets, so a lockstep round costs one heap entry
instead of one per rank. The fields that every event touches are in `SLOT`, which fills one cache
line; the rest are in `CARGO`.
"""

from __future__ import annotations

from typing import Any

import numpy as np

LINE = 64


def _record(**fields: str) -> np.dtype[np.void]:
    return np.dtype(list(fields.items()), align=True)


def _padded_record(**fields: str) -> np.dtype[np.void]:
    """Create a structured dtype that is padded to a multiple of the 64-byte cache line."""
    missing = -_record(**fields).itemsize % LINE
    return _record(**fields, **{f'unused_{k}': 'i4' for k in range(missing // 4)})


# The fixed fields of a transfer (size in bytes, place = route) or a computation (size in seconds,
# place = device).
_TASK_FIELDS = {
    'size': 'f8',
    'gate': 'i4',  # the two gates that count this task's completion (-1: none)
    'other_gate': 'i4',
    'place': 'i4',
    'tag': 'i4',  # trace label, interpreted outside the kernel
    'step': 'i4',
    'priority': 'i4',  # of a computation; the lowest runs first
    'kind': 'i1',
    'reduce': 'i1',  # the transfer completes only after the receiver has reduced it
    'watch': 'i1',  # report the completion to Python; if it is 2, also the departure
    'reliable': 'i1',  # retransmit after a loss
}

# A task that waits for gates to open.
TASK = _record(number='i8', **_TASK_FIELDS, waits='i4')

# A counter that opens when all its dependencies are complete, and then releases tasks and gates.
# In a schedule, `entered` is the time at which the rank entered the step that the gate ends.
GATE = _record(waits='i4', first='u4', count='i4', watch='i4', entered='f8')

# A running task. `left` and `right` link it into a bucket or a device's waiting heap.
SLOT = _padded_record(
    task='i8',
    remaining='f8',  # bytes or seconds left at `since`; after a transmission, the bytes carried
    rate='f8',
    since='f8',
    bucket='i4',
    left='i4',
    right='i4',
    path='i4',  # its route: the offset into the links of all routes, and the length
    hops='i4',
    phase='i2',
    is_ordered='i1',  # fair: it waits for the earlier messages of its lane
    has_tail='i1',  # fair: a part of its latency follows its flow
    route='i4',
    spent='i2',  # transmissions that count toward the limit on attempts
    failures='i2',  # transmissions since the last one that delivered anything
)
# `unsent` is the part of the size that has not arrived in earlier transmissions.
CARGO = _padded_record(**_TASK_FIELDS, attempt='i4', sent='f8', started='f8', unsent='f8')

# The transfers from one sender to one receiver; see `kernel/lanes.py`. It has their route's ID.
LANE = _record(
    tail='f8',  # of its messages in flight
    landed='f8',  # when the last message with a tail arrives
    switch_time='f8',  # transfers take `next_route` from this time on, and `route` before it
    route='i4',
    next_route='i4',
    final_route='i4',  # the route that it will have once all temporary outages have ended
    last='i4',  # the slot at the end of its queue
    is_used='i2',
    wait='i2',  # with contacts: when its transfers wait for another route, such as `WAIT_ALWAYS`,
    routed='i8',  # and the `link_changes` at which that was decided
)

# Fair sharing, by slot: the neighbors of a message in its lane's queue, and the tail of a transfer.
TURN = _record(
    ahead='i4',
    behind='i4',
    is_waiting='i8',
    since='f8',  # when it began to wait, or to flow
    tail='f8',
)

# FIFO: the last hop whose queue a message has joined, and when its last byte will have crossed it.
QUEUED = _record(hop='i8', tail='f8')

# FIFO: the transmission of a message over one link. It lasts from `end - left / rate` to `end`.
SERVICE = _record(
    start='f8',  # of its first byte; both times are infinite until the message joins the queue
    end='f8',
    left='f8',  # bytes at `since`
    since='f8',
    rate='f8',
    peak='f8',  # the highest rate before `since`
    idle='f8',  # the link's total idle time when `rate` was read
    longest='f8',  # seconds of the longest service from this hop on
    deferred='f8',  # seconds by which the message chose to join late, here and at earlier hops
    ticket='i8',  # its order in the queue
)

# The plan for the data of a connection or a message, from which `congestion.retime` starts.
_PLAN = {
    'bandwidth': 'f8',  # of the slowest link
    'begun': 'f8',  # the start of the first flight
    'sent_before': 'f8',  # the connection's `sent` before it
    'opening': 'f8',  # `cwnd` - `sent` at that time
    'segments': 'f8',
    'is_streaming': 'i8',
    'lead': 'f8',  # seconds by which the window opens for the last byte before its flight ends
    'repair': 'f8',  # expected further seconds to repair a loss in the last flight
}

# TCP under `fifo` and `none`: the part of a connection's time that a message takes.
RESERVATION = _record(
    start='f8',  # the earliest arrival of its first byte,
    end='f8',  # and of its last
    size='f8',
    rate='f8',  # the mean, once the earlier messages are sent
    limit='i8',
    **_PLAN,
)

LINK = _padded_record(
    bandwidth='f8',
    busy='f8',  # fifo: includes the time that is booked until `free`
    busy_since='f8',
    bytes='f8',
    messages='i8',
    flows='i4',
    head='i4',  # fair: one of its flows
    first='i4',  # fair: start and capacity of its block in `members`
    room='i4',
    marked='i1',
    down='i1',  # 0, or `words.DOWN` or `words.DOWN_FOREVER`
    touched='i4',  # entry k holds the k-th touched link
    stamp='i8',  # fair: the last filling pass whose component included it
    latency='f8',
    loss='f8',
    free='f8',  # fifo: when its last message will have left
    efficiency='f8',  # the fraction of the bandwidth that headers leave for payload
    packet_loss='f8',
    weight='f8',  # fair: the sum of the weights of its TCP connections, or of its unequal flows
    tail='f8',  # fair: of the flows that are timed for it as their last link; see `kernel/tails.py`
    routes='i4',  # fair: the routes over it that have been used,
    feeder='i4',  # and their first link, or -1 if they have several
    is_tcp='i1',  # routes over this link use TCP
)

# Fair sharing: the latest flows that entered a link at the same instant; see `kernel/bursts.py`.
BURST = _record(
    entry='f8',
    flows='i8',
    bytes='f8',
    first_start='f8',
    farthest_start='f8',  # of the flow that would end last if it were alone on the link
    farthest_bytes='f8',
    # Over all bursts:
    last_start='f8',
    due='f8',  # when the last flow would end on a real link
    gained='f8',  # total seconds by which the flows ended earlier than that
)

# Fair sharing: a link's latest busy period, in the link's own time; see `kernel/fan_in.py`.
FAN_IN = _record(
    entry='f8',  # of its first byte
    exit='f8',  # of its last byte
    earliest_exit='f8',  # that the earlier links of its flows would allow
    work='f8',  # seconds that its bytes need
    busy_before='f8',  # the link's busy time at its start
    error='f8',  # seconds between `exit` and that of a real queue
    total_error='f8',  # over all periods
)

# The TCP settings of a host.
ENDPOINT = _record(
    window='f8',  # bytes
    streams='f8',
    shards='f8',  # GPUs that the host stands for, each with its own streams
    overhead='f8',
    overhead_per_byte='f8',
    is_bbr='i1',
    restarts='i1',
    samples_losses='i1',
)

# The TCP connection of a route. Windows and `sent` are in segments per stream.
CONNECTION = _padded_record(
    # Under fair sharing:
    cap='f8',  # bytes per second that TCP would reach alone
    weight='f8',
    rate='f8',
    backlog='f8',  # bytes of all its flows left at `since`
    since='f8',
    stamp='i8',  # the last filling pass that gave it a rate
    flows='i4',
    is_capped='i1',  # its rate is the cap
    limit='i1',  # what determines the cap, such as `words.BY_WINDOW`
    is_open='i1',
    is_tcp='i1',
    # Constants:
    rtt='f8',
    loss='f8',
    streams='f8',
    window='f8',
    buffer='f8',  # the part of the window that carries new data
    pacing='f8',
    nominal_weight='f8',  # `weight` under exact sharing
    steady='f8',  # the long-run window under loss
    first_loss='f8',  # segments before the window starts to fall,
    peak='f8',  # and its value then
    restarts='i8',
    # The state after all planned data:
    cwnd='f8',
    sent='f8',
    flight='f8',  # the last flight: its segments, its window and its start
    flight_window='f8',
    flight_start='f8',
    horizon='f8',  # when the last flight will have been sent
    used='f8',  # when a flow last ended
    **_PLAN,  # of all data since the connection last became busy
    # Statistics: the time under each limit or, without TCP, the time that TCP would have taken.
    link_seconds='f8',
    window_seconds='f8',
    loss_seconds='f8',
    slow_start_seconds='f8',
    large_seconds='f8',  # the time with a large message under way,
    large_sent='f8',  # and the times of the last such message
    large_delivered='f8',
)

# Fair sharing, during progressive filling: a link's unassigned bandwidth and its flows that have no
# rate yet (with TCP or unequal shares, the sum of their weights).
RESIDUAL = _record(bandwidth='f8', flows='f8')

# Fair sharing, during progressive filling: an entry of the heap of links, keyed by a lower bound on
# the fair share.
BOTTLENECK = _record(share='f8', link='i8')

ROUTE = _record(latency='f8', first='i8', hops='i4', source='i4', target='i4')

# A rank while its schedule is built: its entry and exit gates, its last step, and the gates of that
# step and the previous one.
RANK = _record(entry='i8', now='i8', before='i8', step='i8')

ARC = _record(  # a link in the route search
    node='i8',  # its target
    link='i4',
    back='i4',  # the arc that leads the other way
    length='i8',
    length_back='i8',
)

# A node in the shortest-path search. Entry k also stores the k-th node of the heap.
TREE = _record(
    distance='i8',
    routes='f8',  # number of shortest paths to this node
    arc='i8',  # to the lowest predecessor on a shortest path
    place='i8',  # position in the heap
    heap='i8',  # the node at this heap position
)
SEARCH = _record(open='i8', settled='i8', work='i8')  # nodes, nodes, and arcs followed

DEVICE = _record(
    rate='f8',  # 1 = nominal, 0 = down
    gamma='f8',  # seconds to reduce a byte
    reduce_free='f8',
    restarted='f8',  # when its last crash ended; infinite during a crash
    busy='f8',
    running='i4',
    waiting='i4',  # root of the heap of waiting computations
    next='i4',  # next device that picks a task at the end of this instant
    chooses='i2',
    is_paused='i2',  # by a fault; the leader of a plan's worker also has rate 0 for other reasons
)

BUCKET = _record(time='f8', first='i4', last='i4', place='i4', count='i4')

# A starting task (task, position or ~slot), a due one (task, slot) or a wake-up (task or gate,
# reason).
PAIR = _record(key='i8', what='i8')

MESSAGE_ROW = _record(
    task='i8',
    first_sent='f8',
    sent='f8',
    started='f8',
    departed='f8',
    delivered='f8',
    size='f8',
    carried='f8',
    route='i4',
    tag='i4',
    step='i4',
    attempt='i4',
)

SPAN_ROW = _record(task='i8', start='f8', end='f8', device='i4', tag='i4', step='i4', reduce='i4')

# The meter. A link's bytes in a time bin are the `bytes` of its cell plus the `step` of this and
# all earlier cells, so that a long transfer is booked in constant time.
CELL = _record(bytes='f8', step='f8')
TICKS = 1e6  # per second; one tick is the width of the finest bin

# Per slot: the bytes that a flow had left when it was last booked, and whether a fault has split
# the services of a `fifo` message into stretches. `booked` counts the earlier stretches of a hop.
MARK = _record(unbooked='f8', is_split='i8')
STRETCH = _record(start='f8', rate='f8', size='f8', booked='f8', layer='i8')

HOST = _record(
    sent='f8',
    received='f8',
    round='i8',  # the last round in which it was active,
    earlier_bytes='f8',  # the larger of `sent` and `received` before that round,
    computed='f8',  # and its seconds of computing in that round
)

# A bucket of the latency histogram, with its slowest message. The leading bits of a float select
# one of 128 buckets per power of two, from 1 ns to 194 days.
LATENCY = _record(count='i8', longest='f8', route='i8')
LATENCY_SHIFT = 45
FIRST_LATENCY = (1023 - 30) * 128
LATENCIES = 54 * 128

ARRAYS: dict[str, np.dtype[Any]] = {
    'tasks': TASK,
    'gates': GATE,
    'opens': np.dtype('i4'),
    'ready': PAIR,
    'slots': SLOT,
    'cargo': CARGO,
    'members': np.dtype('i4'),
    'positions': np.dtype('i4'),
    'stamps': np.dtype('i8'),
    'weights': np.dtype('f8'),
    'queued': QUEUED,
    'services': SERVICE,
    'reservations': RESERVATION,
    'tickets': np.dtype('i8'),
    'departed': np.dtype('f8'),
    'first_sent': np.dtype('f8'),
    'silent_since': np.dtype('f8'),
    'links': LINK,
    'bursts': BURST,
    'fan_ins': FAN_IN,
    'residuals': RESIDUAL,
    'bottlenecks': BOTTLENECK,
    'routes': ROUTE,
    'lanes': LANE,
    'turns': TURN,
    'connections': CONNECTION,
    'endpoints': ENDPOINT,
    'dropped': MESSAGE_ROW,
    'path': np.dtype('i4'),
    'quantiles': np.dtype('f8'),
    'devices': DEVICE,
    'buckets': BUCKET,
    'heap': np.dtype('i4'),
    'recent': np.dtype('i4'),
    'messages': MESSAGE_ROW,
    'spans': SPAN_ROW,
    'woken': PAIR,
    'work': PAIR,
    'spare': PAIR,
    'cells': CELL,
    'marks': MARK,
    'stretches': STRETCH,
    'hosts': HOST,
    'latencies': LATENCY,
}

_COUNTERS = (
    'tasks',  # IDs assigned
    'laid',  # tasks written to the ring
    'oldest_laid',
    'gates',
    'oldest_gate',
    'opens',
    'messages',
    'lost',
    'epoch',
    'tickets',
    'ready',
    'spilled',  # ready tasks that did not fit into `ready`,
    'first_spilled',  # kept in a list linked through their `waits`
    'woken',
    'watched',  # tasks and gates that Python waits for
    'active',
    'free_slot',
    'fresh_slot',  # first slot that has never been used
    'free_bucket',
    'fresh_bucket',
    'heap',
    'touched',
    'carrying',  # links with flows
    'choosing',  # first device that picks a task at the end of this instant
    'failed',  # links that are down
    'message_rows',
    'span_rows',
    'hop_bits',
    'members_used',
    'dense_refills',  # fair: recomputations left that skip the search for components
    'attempts',  # transmissions before a message is dropped
    'sharing',
    'trace_messages',
    'trace_spans',
    'lossy',
    'jitter',
    'tcp',
    'watches_bursts',
    'has_tails',  # fair: routes can differ in latency
    'has_detours',  # a lane has changed its route
    'has_contacts',  # Python chooses routes on demand; see `kernel/contacts.py`
    'link_changes',
    'unrouted',  # transfers that have asked for a route in this instant
    'dropped',  # messages that were given up
)

_METER_FIELDS = {
    'bins': 'i8',  # per grid; 0 turns the meter off
    'columns': 'i8',  # cells per bin
    'used_bins': 'i8',
    'scale': 'f8',  # bins per tick
    'zoom_scale': 'f8',
    'zoom_start': 'f8',  # this and the next four times are in ticks
    'zoom_end': 'f8',
    'edge': 'f8',  # fair: a flow whose rate last changed before this is booked at its next change
    'open_start': 'f8',  # the bin that was booked last, and its first cell
    'open_end': 'f8',
    'open_cell': 'i8',
    'round': 'i8',
    'slowest': 'i8',  # the device that has computed longest in this round,
    'longest': 'f8',  # its seconds,
    'second_longest': 'f8',  # and those of the next device
}

# The kernel's only argument: the counters, and the address and length of each array.
WORLD = _record(
    now='f8',
    next='f8',
    timeout='f8',  # retransmission timeout, doubled after each attempt
    max_timeout='f8',  # cap on that backoff,
    max_tcp_timeout='f8',  # and the cap on an established TCP connection
    longest_silence='f8',  # of such a connection, until one of its retransmissions
    tolerance='f8',  # fair: flows start and end at multiples of this, unless it is 0
    spread='f8',  # fair: the standard deviation of the logarithm of the flows' weights
    shortest_downlink='f8',  # the least latency from a switch to a host
    bytes='f8',
    resent='f8',  # the part of `bytes` that was lost at random, and is sent again
    seed='u8',
    weight_seed='u8',
    **_METER_FIELDS,
    **dict.fromkeys(_COUNTERS, 'i8'),
    **{name + end: 'i8' for name in ARRAYS for end in ('_at', '_size')},
)
