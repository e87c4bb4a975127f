"""Laws that every run obeys, whatever its right result is.

To add one, write a function with `@law` that asserts something about an `Observed` run.
"""

from collections import Counter, defaultdict
from itertools import dropwhile, pairwise

import numpy as np
from pytest import approx

from bosphorus.analysis import metrics
from bosphorus.analysis.metrics.latency import payload_latency
from bosphorus.simulator.results.traces import PROBE, PROBE_ANSWER
from tests.physical_laws.clusters import (
    CUTS,
    DATA_PARALLEL,
    MAX_JITTER,
    PAUSES,
    PLANS,
    REROUTE_DELAY,
    SPINE_FAILURE,
    SPLIT_MODELS,
    STEP_TIME,
)

INSTANT = 1e-4
"""A time in ms that covers the rounding of the traces to nanoseconds."""

PROBES = PROBE, PROBE_ANSWER

LAWS = []


def law(function):
    LAWS.append(function)
    return function


# Messages


@law
def a_message_takes_at_least_the_latency_of_its_route(seen):
    for message in seen.delivered.itertuples():
        latency = sum(link.latency for link in seen.route(message))
        assert message.delivered - message.sent >= latency - INSTANT, message


@law
def a_message_fits_through_each_of_its_links(seen):
    for message in seen.delivered.itertuples():
        start = seen.first_sent[message.message]
        for link in seen.route(message):
            assert message.bytes <= seen.capacity(link, start, message.delivered + INSTANT), message


@law
def nothing_is_delivered_to_a_host_that_is_cut_off(seen):
    for message in seen.delivered.itertuples():
        around = message.delivered - INSTANT, message.delivered + INSTANT
        assert not seen.route(message) or seen.usable_time([message.target], *around, CUTS), message


@law
def a_message_does_not_wait_on_an_idle_route(seen):
    """It waits at most for all traffic that shares its links, and half as long again."""
    drawn = seen.drawn
    # A flow that is unfinished at the end has no row, and TCP leaves links idle.
    has_untraced_flows = drawn.sharing == 'fair' and drawn.training in ('asp', 'ssp', 'backup')
    if has_untraced_flows or 'tcp' in drawn.options:
        return
    messages = list(seen.messages.itertuples())
    other_job = list(seen.table('traffic').query('other_bytes > 0').itertuples())
    for message in seen.delivered.itertuples():
        start, end = message.sent, message.delivered
        traffic = Counter()
        for row in other_job:
            if row.start < end and row.end > start:
                traffic[row.link] += row.other_bytes
        for rival in messages:
            if rival.sent < end and not 0 <= rival.delivered < start:
                for link in seen.route(rival):
                    traffic[link.link] += rival.bytes
        limit = MAX_JITTER * ('jitter' in drawn.options) + INSTANT
        latency = sum(link.latency for link in seen.route(message))
        if drawn.training == 'gossip' and 'rendezvous' in drawn.options:  # a ready notice
            start = min(message.started, start + latency)
        # A link's rate while the bytes are only in flight is of no use to them. If a slowdown ends
        # then, the mean rate from start to end overstates it and rejects an exact time (seeds 1066
        # and 1510). At a constant rate, all three windows give the same limit.
        windows = (start, end), (start, end - latency), (start + latency, end)
        for link in seen.route(message):
            unlisted = traffic[-1] if link.other_bytes else 0
            time_per_byte = max(
                (right - left) / max(seen.capacity(link, left, right, at_worst=True), INSTANT)
                for left, right in windows
            )
            limit += link.latency + 1.5 * (traffic[link.link] + unlisted) * time_per_byte
        assert end - start <= limit, message


@law
def messages_to_one_receiver_arrive_in_order(seen):
    """A message also needs its own time on the route after the previous one."""
    drawn = seen.drawn
    if drawn.sharing != 'fair' or drawn.training in PLANS:
        return
    queued = seen.delivered[(seen.delivered.collective < 0) & ~seen.delivered.kind.isin(PROBES)]
    for _, messages in queued.sort_values(['sent', 'message']).groupby(['source', 'target']):
        for earlier, later in pairwise(messages.itertuples()):
            assert later.delivered >= earlier.delivered, later
            rate = min((link.bandwidth_bps / 8e3 for link in seen.route(later)), default=np.inf)
            gap = later.delivered - earlier.delivered
            assert later.carried_bytes / rate <= gap + INSTANT, later


@law
def a_failed_spine_is_avoided(seen):
    if 'failed_spine' not in seen.drawn.options:
        return
    assert seen.end < 1e6
    spine = max(link.source for link in seen.links) - 1
    for message in seen.messages.itertuples():
        if rest := [*dropwhile(lambda link: link.source != spine, seen.route(message))]:
            assert message.sent <= SPINE_FAILURE + REROUTE_DELAY + INSTANT, message
            # A message that has crossed the spine's links may still be on its last one.
            crossed = message.delivered - sum(link.latency for link in rest[1:])
            assert crossed <= SPINE_FAILURE + INSTANT, message


@law
def a_sender_is_released_between_sending_and_delivery(seen):
    for message in seen.delivered.query('departed_ns >= 0').itertuples():
        latency = sum(link.latency for link in seen.route(message))
        assert message.first_sent <= message.departed <= message.delivered - latency + INSTANT


# Links


@law
def a_link_carries_at_most_its_capacity(seen):
    if seen.drawn.sharing != 'none':
        for link in seen.links:
            assert link.bytes + link.other_bytes <= seen.capacity(link, 0, seen.end + INSTANT), link


@law
def the_messages_of_any_period_fit_through_a_link_of_a_star(seen):
    """A message crosses a link after the latency before it, and before the latency behind it."""
    drawn = seen.drawn
    if drawn.sharing == 'none' or drawn.topology != 'star' or drawn.training in PLANS:
        return
    crossings = defaultdict(list)
    for message in seen.delivered.query('departed_ns < 0').itertuples():
        before, behind = 0, sum(link.latency for link in seen.route(message))
        for link in seen.route(message):
            crossing = message.sent + before, message.delivered - behind, message.carried_bytes
            crossings[link].append(crossing)
            before, behind = before + link.latency, behind - link.latency
    for link, rows in crossings.items():
        entries, exits, sizes = np.array(rows).T
        # By the start and the end of a period: the bytes of the messages that lie within it.
        carried = ((entries >= entries[:, None]) * sizes) @ (exits[:, None] <= exits)
        periods = (exits - entries[:, None]).clip(min=0) + INSTANT
        assert (carried <= link.bandwidth_bps / 8e3 * periods).all(), link


@law
def a_link_is_busy_for_at_most_the_run(seen):
    for link in seen.links:
        assert link.busy <= seen.end + INSTANT, link


@law
def a_link_carries_the_bytes_of_its_messages(seen):
    """The attempts of a message can take different routes, but together they carry all of it."""
    carried = seen.messages.groupby('message').carried_bytes.sum()
    for message in seen.delivered.itertuples():
        assert carried[message.message] >= message.bytes - 1, message
    delivered, attempted = Counter(), Counter()
    for message in seen.messages.itertuples():
        for link in seen.route(message):
            delivered[link.link] += message.carried_bytes
            attempted[link.link] += message.bytes
    for link in seen.links:
        assert delivered[link.link] - 1 <= link.bytes <= attempted[link.link] + 1, link


@law
def no_time_bin_exceeds_the_capacity_of_its_link(seen):
    for table in ('traffic', 'traffic_detail') if seen.drawn.sharing != 'none' else ():
        for row in seen.table(table).query('link >= 0').itertuples():
            capacity = seen.capacity(seen.links[row.link], row.start - INSTANT, row.end + INSTANT)
            assert row.bytes + row.other_bytes <= capacity + 1e-3, row


@law
def the_time_bins_of_a_link_sum_to_its_bytes(seen):
    """Only the bins have the transfers that never finished."""
    excess = Counter(seen.table('traffic').groupby('link').bytes.sum().to_dict())
    listed = set(excess)
    for link in seen.links:
        excess[link.link if link.link in listed else -1] -= link.bytes
    assert min(excess.values()) > -1, excess
    has_dropped = seen.messages.message.nunique() > len(seen.delivered)
    can_end_in_transfer = seen.drawn.training in ('asp', 'ssp', 'backup')
    assert max(excess.values()) < 1 or has_dropped or can_end_in_transfer, excess


# Devices


def is_after_a_crash(seen, span):
    """A crash cuts its device's work short, and a restarted round also that of the others."""
    return any(f.kind == 'crash' and f.at <= span.end + INSTANT for f in seen.known_faults)


@law
def no_work_ends_on_a_device_that_is_down(seen):
    for span in seen.spans[~seen.spans.activity.isin(['wait', 'down'])].itertuples():
        is_up = seen.usable_time([span.device], span.end - INSTANT, span.end + INSTANT, PAUSES)
        assert is_up or is_after_a_crash(seen, span), span


def step_time(drawn, device):
    time = STEP_TIME * (1.04 if drawn.topology == 'gpu_nodes' else 1)  # GPUs of a node interfere
    if device == 1 and 'slow_nodes' in drawn.options:
        return 3 * time
    return 2 * time if device == 2 and 'slow_step' in drawn.options else time


@law
def a_step_gets_the_device_time_that_it_needs(seen):
    if seen.drawn.training not in DATA_PARALLEL:  # only these have a given `step_time`
        return
    steps = seen.spans[seen.spans.activity == 'compute']
    if 'gloo_buckets' in seen.drawn.options:  # a step has one span per bucket, without gaps
        parts = steps.sort_values(['device', 'start', 'end'])
        is_first = parts.start != parts.groupby(['device', 'step']).end.shift()
        returns = seen.spans.end[seen.spans.activity == 'down']
        is_first |= parts.start.isin(returns)  # a peer that returns restarts the round
        steps = parts.groupby(is_first.cumsum()).agg(
            {'device': 'min', 'start': 'min', 'end': 'max'}
        )
    for span in steps.itertuples():
        needed = step_time(seen.drawn, span.device)
        interval = [span.device], span.start, span.end, PAUSES, 'slow_device'
        if not is_after_a_crash(seen, span):
            assert seen.usable_time(*interval) > needed - INSTANT, span
        if 'random_stragglers' not in seen.drawn.options:
            assert seen.usable_time(*interval, at_worst=True) < needed + INSTANT, span


@law
def the_spans_of_a_device_have_no_gaps(seen):
    """Work that is unfinished at the end has no span, so only outages need follow the last one."""
    if seen.drawn.training in SPLIT_MODELS:  # the time between their operations is idle time
        return
    for device, spans in seen.spans.sort_values('start').groupby('device'):
        gaps = (spans.start - spans.end.cummax().shift(fill_value=0)).clip(lower=0)
        last_end = spans.end[spans.activity != 'down'].max()
        assert gaps[spans.start <= last_end].sum() < 0.01 * seen.end, f'device {device}'


@law
def a_device_is_down_as_long_as_its_faults_last(seen):
    for device, spans in seen.spans.groupby('device'):
        downtime = (spans.end - spans.start)[spans.activity == 'down'].sum()
        uptime = seen.usable_time([device], 0, seen.end, PAUSES)
        assert downtime + uptime == approx(seen.end, abs=INSTANT), f'device {device}'


# Summaries and reports


@law
def the_summary_agrees_with_the_tables(seen):
    summary = seen.summary
    assert summary['messages'] == len(seen.messages)
    assert seen.delivered.bytes.sum() - 1 <= seen.traced_bytes <= seen.messages.bytes.sum() + 1
    assert summary['busiest_link'] == approx(max(link.bytes for link in seen.links), abs=1)
    staleness = seen.run.table('metrics').query("metric == 'staleness'").value
    if len(staleness):
        assert summary['mean_staleness'] == approx(staleness.mean())


@law
def the_hosts_and_rounds_agree_with_the_summary(seen):
    summary, hosts, rounds = seen.summary, seen.table('hosts'), seen.table('rounds')
    for end, column in (('source', hosts.bytes_sent), ('target', hosts.bytes_received)):
        carried = seen.messages.groupby(end).carried_bytes.sum().reindex(hosts.node, fill_value=0)
        assert column.tolist() == approx(carried.tolist())
        assert column.sum() == approx(seen.traced_bytes)
    assert rounds['round'].tolist() == [*range(1, summary['rounds'] + 1)]
    assert rounds.bytes.sum() <= summary['bytes'] + 1
    stalls = np.diff([0, *rounds.end, seen.end])
    assert 1e3 * summary['longest_stall'] == approx(stalls.max(), abs=INSTANT)


@law
def the_total_of_a_plan_adds_the_traffic_of_each_step(seen):
    """Steps that a crash or the end of the run cuts short count in part."""
    if seen.drawn.training not in PLANS:
        return
    activations = 4 * 8 * 8 * 2  # sequences, tokens, width, and bytes per value
    # Each of 2 layers has 4 all-reduces between 2 GPUs. Two stages exchange one tensor each way.
    per_step = {'tensor_plan': 2 * 4 * 2, 'pipeline_plan': 2}[seen.drawn.training] * activations
    steps = (seen.summary['bytes'] - seen.traced_bytes) / per_step
    crashes = [fault for fault in seen.known_faults if fault.kind == 'crash']
    rounds, workers = seen.summary['rounds'], 2
    if not crashes:
        assert steps == approx(workers * rounds)
        return
    assert rounds - 1e-9 <= steps <= workers * (rounds + len(crashes)) + 1e-9
    spans = [
        (span.device, sum(f.host == span.device and f.at <= span.start for f in crashes), span.step)
        for span in seen.spans.query('activity == "compute"').itertuples()
    ]
    lives = {(device, life) for device, life, _ in spans}  # only the last step of each can be cut
    # A step has several spans if it is repeated, but also if a stall splits it.
    assert len(set(spans)) - len(lives) - 1e-9 <= steps <= len(spans) + 1e-9


@law
def the_utilization_is_that_of_the_fullest_link(seen):
    sizes = seen.table('traffic').query('link >= 0').groupby('link').bytes.sum()
    fractions = [
        (size + seen.links[link].other_bytes) / seen.links[link].capacity_bytes
        for link, size in sizes.items()
        if size
    ]
    assert seen.summary.get('link_utilization', 0) == approx(max(fractions, default=0))
    assert max(fractions, default=0) <= 1 + 1e-9 or seen.drawn.sharing == 'none'


@law
def the_tail_latency_is_that_of_the_messages(seen):
    delivered = seen.delivered.query('bytes > 0 and source != target')
    latencies = delivered.delivered - delivered.message.map(seen.first_sent)
    if len(latencies):
        exact = np.quantile(latencies, 0.99, method='inverted_cdf')
        assert -INSTANT < 1e3 * seen.summary['p99_message_latency'] - exact < exact / 128 + INSTANT


@law
def reported_traffic_is_what_was_carried(seen):
    assert metrics.by_node(seen.run)['sent'].sum() == approx(seen.traced_bytes, rel=0.01)


@law
def reported_latency_runs_from_the_first_attempt(seen):
    delivered = seen.delivered.query('bytes > 0 and source != target')
    latencies = delivered.delivered - delivered.message.map(seen.first_sent)
    if len(latencies):
        reported = payload_latency(seen.run)
        for level in (0.5, 0.99):
            expected = np.quantile(latencies, level, method='inverted_cdf')
            assert 1e3 * reported.quantile(level) == approx(expected, rel=0.012)  # a bin's width


@law
def reported_utilization_leaves_out_pauses(seen):
    computing = Counter()
    # A host whose operations all take no time counts as unused.
    for span in seen.spans.query("activity == 'compute' and end > start").itertuples():
        computing[span.device] += seen.usable_time([span.device], span.start, span.end, PAUSES)
    expected = computing.total() / len(computing) / seen.end
    seconds = metrics.activity_seconds(seen.run).loc[list(computing), 'compute']
    assert 1e3 * seconds.mean() / seen.end == approx(expected, abs=0.005)


@law
def reported_activities_fit_into_the_run(seen):
    seconds = metrics.activity_seconds(seen.run)[[*metrics.ACTIVITIES]].sum(axis=1).max()
    assert 1e3 * seconds < 1.01 * seen.end
