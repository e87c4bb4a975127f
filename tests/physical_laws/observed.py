"""A run's tables in milliseconds, and the time that its faults leave to each host."""

from collections import defaultdict
from dataclasses import replace
from functools import cached_property
from itertools import pairwise
from math import inf, prod

from tests.physical_laws.clusters import CUTS, PAUSES, PLANS, WORKERS, Fault


class Observed:
    """A finished run, and the `Draw` that it came from."""

    def __init__(self, drawn, run):
        self.drawn = drawn
        self.run = run
        self.summary = run.summary
        self.end = 1e3 * run.summary['simulated_seconds']
        self.messages = self.table('messages')
        self.delivered = self.messages[self.messages.delivered >= 0]
        self.first_sent = self.messages.groupby('message')['sent'].min().to_dict()
        self.spans = self.table('spans')
        self.links = list(self.table('links').itertuples())

    def table(self, name):
        """Return a trace table. Each column `x_ns` is repeated as `x`, in milliseconds."""
        frame = self.run.table(name)
        times = [column for column in frame if column.endswith('_ns')]
        return frame.assign(**{column[:-3]: frame[column] / 1e6 for column in times})

    @property
    def traced_bytes(self):
        """The part of the total that has messages. The traffic within a plan's worker has none."""
        is_plan = self.drawn.training in PLANS
        return self.messages.carried_bytes.sum() if is_plan else self.summary['bytes']

    @cached_property
    def _routes(self):
        """By pair of hosts, the links of its route from each time on."""
        routes = defaultdict(lambda: defaultdict(list))
        for hops in (self.run.table('routes').assign(time=0.0), self.table('reroutes')):
            for hop in hops.sort_values('hop').itertuples():
                routes[hop.source, hop.target][hop.time].append(self.links[hop.link])
        return routes

    def route(self, message):
        routes = self._routes[message.source, message.target]
        return routes[max((time for time in routes if time <= message.sent), default=0.0)]

    @cached_property
    def known_faults(self):
        """The scheduled faults, and the random outages of devices as the spans record them."""
        faults = [fault for fault in self.drawn.faults if not fault.is_random]
        outages = list(self.spans[self.spans.activity == 'down'].itertuples())
        for fault in self.drawn.faults:
            if fault.is_random and fault.kind in PAUSES:
                # The first GPU of a plan's worker has the other's crashes, but not its pauses.
                is_shared = fault.kind == 'crash' and self.drawn.training in PLANS
                device = fault.host // 2 * 2 if is_shared else fault.host
                own = (span for span in outages if span.device == device)
                faults += [Fault(fault.kind, fault.host, span.start, span.end) for span in own]
        if self.drawn.training in PLANS:  # the two GPUs of a worker crash together
            faults += [replace(f, host=f.host ^ 1) for f in faults if f.kind == 'crash']
        return faults

    @cached_property
    def _worst_faults(self):
        unknown = (f for f in self.drawn.faults if f.is_random and f.kind not in PAUSES)
        return self.known_faults + [Fault(f.kind, f.host, 0, inf, f.factor) for f in unknown]

    def usable_time(self, hosts, start, end, stops, slowdown=None, *, at_worst=False):
        """Return the time at full speed that the faults of *hosts* leave from *start* to *end*.

        Faults of the kinds in *stops* leave none, and those of the kind *slowdown* a fraction.
        A fault whose times are unknown is taken as never active, or always with *at_worst*.
        """
        faults = self._worst_faults if at_worst else self.known_faults
        faults = [f for f in faults if f.host in hosts and f.kind in (slowdown, *stops)]
        changes = [time for f in faults for time in (f.at, f.until) if start < time < end]
        usable = 0
        for left, right in pairwise(sorted({start, max(start, end), *changes})):
            active = [fault for fault in faults if fault.at <= left < fault.until]
            speed = prod(1 / fault.factor if fault.kind == slowdown else 0 for fault in active)
            usable += speed * (right - left)
        return usable

    def capacity(self, link, start, end, *, at_worst=False):
        """Return the bytes that a row of `links` can carry from *start* to *end*."""
        hosts = link.source, link.target
        slowdown = 'slow_link'
        if self.drawn.training in PLANS:
            # The row stands for the links of all shards, and has the pace of the slowest one.
            hosts = range(WORKERS) if at_worst else hosts
            slowdown = slowdown if at_worst else None
        usable = self.usable_time(hosts, start, end, CUTS, slowdown, at_worst=at_worst)
        return link.bandwidth_bps / 8e3 * usable
