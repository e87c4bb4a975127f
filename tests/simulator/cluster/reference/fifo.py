"""Links that serve one message at a time, with an explicit queue per link."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from cluster_reference.plain import Plain

SAME = 1e-12
ROUNDING = 1e-9


@dataclass(eq=False)
class Service:
    """A message on one link, with *left* bytes at the time *since*."""

    link: int
    left: float
    since: float
    rate: float
    idle: float
    start: float = inf
    end: float = inf
    peak: float = 0.0
    deferred: float = 0.0

    def left_at(self, time):
        if time <= self.since:
            return self.left + max(min(self.since, self.end) - time, 0) * self.peak
        return min(self.left, max(self.end - time, 0) * self.rate)

    def advance(self, now):
        if self.left_at(now) < self.left:
            self.peak = max(self.peak, self.rate)
        self.left, self.since = self.left_at(now), now

    def reopen(self, now, size):
        self.advance(now)
        self.left, self.end, self.peak = self.left + size, inf, 0.0


class Fifo(Plain):
    """A link serves one message at a time, and a message joins its queue as late as it can."""

    def __init__(self, network, routes, **options):
        super().__init__(network, routes, **options)
        self.free = [0.0] * len(self.bandwidth)
        self.busy = [0.0] * len(self.bandwidth)
        self.queues = [[] for _ in self.bandwidth]
        self.changed = set()

    def idle(self, link):
        return max(self.now, self.free[link]) - self.busy[link]

    def set_out(self, task):
        task.joined = []
        task.ahead = [
            Service(link, task.unsent, self.now, self.bandwidth[link], self.idle(link))
            for link in task.links
        ]
        self.move(task)

    def move(self, task):
        service = task.ahead.pop(0)
        task.joined.append(service)
        self.queues[service.link].append(service)
        self.book(service)
        self.plan(task)

    def book(self, service):
        start = max(self.now, self.free[service.link])
        if service.start > self.now:
            service.start = start
        service.end = self.free[service.link] = start + service.left / service.rate
        self.busy[service.link] += service.left / service.rate

    def tail(self, services):
        time = 0.0
        for service in services:
            time = max(time, service.end) + self.latency[service.link]
        return time

    def plan(self, task):
        task.started = task.joined[0].start
        tail, last = self.tail(task.joined), task.joined[-1]
        if not task.ahead:
            self.at(max(self.now, tail + self.delay(task)), 'arriving', task)
            return
        head = last.start + self.latency[last.link] * (task.ahead[0].left == task.unsent)
        latest = tail - max(service.left / service.rate for service in task.ahead)
        due = latest if latest - head > SAME * tail else head
        task.ahead[0].deferred = last.deferred + due - head
        self.at(max(self.now, due), 'hopping', task)

    def upstream(self, task, hop, time):
        """Return the bytes that had not reached the link at *hop*."""
        if hop == 0:
            return 0.0
        service = [*task.joined, *task.ahead][hop - 1]
        time -= self.latency[service.link]
        return min(task.unsent, max(service.left_at(time), self.upstream(task, hop - 1, time)))

    def advance(self, task):
        for hop, service in enumerate([*task.joined, *task.ahead]):
            is_joined = service in task.joined
            idle = min(
                self.idle(service.link) - service.idle, service.deferred if is_joined else inf
            )
            waiting = service.left_at(self.now) - self.upstream(task, hop, self.now)
            if (passed := min(waiting, idle * service.rate)) > ROUNDING * task.unsent:
                if is_joined:
                    service.advance(self.now)
                    self.changed.add(service.link)
                service.left -= passed
                self.busy[service.link] += passed / service.rate
        for service in task.joined:
            service.advance(self.now)

    def on(self, task, link):
        if link not in task.links or task.phase == 'dropped':
            return False
        crossed = [*task.joined, *task.ahead][: task.links.index(link) + 1]
        return link == task.links[-1] or self.tail(crossed) > self.now

    def cut(self, task, due):
        self.advance(task)
        task.started = min(task.started, self.now)
        for service in task.joined:
            self.queues[service.link].remove(service)
            if service.end > self.now:
                self.changed.add(service.link)
        carried = task.unsent - self.upstream(task, len(task.links), self.now - self.delay(task))
        for link in task.links:
            self.carried[link] += carried
        return carried if carried > SAME * task.unsent else 0.0

    def bandwidth_changed(self, link, earlier):
        self.changed.add(link)

    def early(self, task, hop):
        size = self.upstream(task, hop, self.now) - task.joined[hop].left_at(self.now)
        return size if abs(size) > ROUNDING * task.unsent else 0.0

    def inflow(self, task, hop):
        if not self.upstream(task, hop, self.now):
            return 0.0
        backlog = max((h for h in range(hop) if self.early(task, h) < 0), default=0)
        return min(service.rate for service in task.joined[backlog:hop])

    def reopen(self, task):
        for hop, service in enumerate(task.joined):
            if (early := self.early(task, hop)) > 0:
                self.changed.add(service.link)
                times = [other.left / self.bandwidth[other.link] for other in task.joined[:hop]]
                needed = (service.left + early) / self.bandwidth[service.link]
                if needed > max(times) * (1 - ROUNDING):
                    service.reopen(self.now, early)

    def reopen_overloaded(self, link, moving):
        joined = [task for task in moving if link in task.links[: len(task.joined)]]
        places = [(task, task.links.index(link)) for task in joined]
        sizes = {task.joined[hop]: self.early(task, hop) for task, hop in places}
        early = {service: size for service, size in sizes.items() if size > 0}
        fraction = sum(sizes.values()) / sum(early.values()) if early else 0.0
        inflow = sum(self.inflow(*place) for place in places)
        if fraction > ROUNDING and inflow > self.bandwidth[link] * (1 + ROUNDING):
            for service, size in early.items():
                service.reopen(self.now, fraction * size)

    def share(self):
        if not self.changed:
            return False
        tasks = [self.due[number][1] for number in sorted(self.due)]
        moving = [task for task in tasks if task.links and task.phase in ('hopping', 'arriving')]
        stale = []
        for task in moving:
            services = [*task.joined, *task.ahead]
            if any(service.rate != self.bandwidth[service.link] for service in services):
                self.advance(task)
                self.reopen(task)
                stale += services
        for service in stale:
            service.rate, service.idle = self.bandwidth[service.link], self.idle(service.link)
        while self.changed:
            link = self.changed.pop()
            self.reopen_overloaded(link, moving)
            self.rebook(link)
        for task in moving:
            self.plan(task)
        return True

    def rebook(self, link):
        self.busy[link] -= max(self.free[link] - self.now, 0)
        self.free[link] = self.now
        for service in self.queues[link]:
            if service.end > self.now:
                if service.since < self.now:
                    service.advance(self.now)
                self.book(service)
