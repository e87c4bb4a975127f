"""Retime the first rounds of a synchronous run without some causes of their duration.

The critical path overstates what removing a cause saves, because another path then becomes
critical. A retiming keeps all dependencies. The traces do not record them, so they are inferred: a
device needs what it received before it acts, except for messages of other rounds and those that
overlap its gradient computation.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from heapq import heappop, heappush
from math import inf
from typing import Any, Final, NamedTuple

from bosphorus.analysis.causes.attribution import Attribution
from bosphorus.analysis.causes.buckets import BucketDependencies
from bosphorus.analysis.metrics.tasks import (
    GRADIENT,
    NO_DEPARTURE,
    NO_LAUNCH,
    NO_LINK,
    ROUNDING,
    Task,
    Tasks,
    transmission_times,
)

_ORIGIN: Final = 0  # the node that ends at time 0
_DEPARTURE, _END, _START = range(3)  # the events of a task, in their order on a tie


class _Node(NamedTuple):
    """A delay by cause, followed by `transmission` nanoseconds of a link's undivided bandwidth."""

    delays: Mapping[str, float]
    link: int = NO_LINK
    transmission: float = 0.0
    is_paced: bool = False
    other_jobs: float = 0.0

    def link_time(self, removed: Collection[str]) -> float:
        return self.transmission * (1 - self.other_jobs if 'other_job' in removed else 1)

    def delay(self, removed: Collection[str]) -> float:
        if self.is_paced and 'window' not in removed:
            removed = {*removed} - {'bandwidth'}
        return sum([time for cause, time in self.delays.items() if cause not in removed])


class _Graph:
    """Nodes with their dependencies, and the times at which they ended in the run."""

    def __init__(self) -> None:
        self.nodes = [_Node({})]
        self.ends = [0]
        self.successors: list[list[int]] = [[]]
        self.input_counts = [0]

    def add(self, node: _Node, inputs: Iterable[int], end: int) -> int:
        index, distinct = len(self.nodes), set(inputs)
        for earlier in distinct:
            self.successors[earlier].append(index)
        self.nodes.append(node)
        self.ends.append(end)
        self.successors.append([])
        self.input_counts.append(len(distinct))
        return index

    def join(self, inputs: list[int]) -> int:
        """Return a node that ends when all *inputs* have."""
        return inputs[0] if len(inputs) == 1 else self.add(_Node({}), inputs, self.latest(inputs))

    def latest(self, inputs: Iterable[int]) -> int:
        return max(map(self.ends.__getitem__, inputs))


class _Dependencies:
    """Builds the graph from tasks, whose starts and ends it gets in chronological order."""

    def __init__(self, tasks: list[Task], servers: Collection[int], buckets: BucketDependencies):
        self._buckets = buckets
        self.graph = _Graph()
        self._servers = servers
        self._state = defaultdict[int, int](int)  # by device: the node that its next task needs
        self._last_action = defaultdict[int, int](int)
        self._unused = defaultdict[int, list[tuple[Task, int]]](list)
        # by device and collective: the steps and nodes of the messages that it has seen end
        self._in_collective = defaultdict[tuple[int, int], list[tuple[int, int]]](list)
        self._entered: set[tuple[int, int]] = set()
        self._departures: dict[int, int] = {}  # by the node of a delivery
        self._ended_at: dict[tuple[int | None, int], int] = {}  # by device and time
        self._unfinished = Counter(
            (device, task.collective) for task in tasks for device in task.waiting_devices
        )
        self._unfinished.update(
            (task.source, task.collective) for task in tasks if task.departed > task.start
        )
        self._ranks = defaultdict[int, list[int]](list)  # by collective
        for device, collective in self._unfinished:
            self._ranks[collective].append(device)
        self._barriers: dict[int, int] = {}  # by collective
        self._gradient_ends = {
            (task.target, task.step): task.end
            for task in tasks
            if task.operation == GRADIENT or buckets.is_compression(task)
        }
        self._computes_until = defaultdict[int, int](lambda: -1)

    def start(self, task: Task, node: _Node) -> int:
        inputs = self._inputs(task)
        if self.graph.latest(inputs) < task.start:
            inputs.append(self._trigger(task, inputs))
        if task.is_message and task.collective < 0:
            inputs = [self.graph.join(inputs)]
            self._last_action[task.source] = inputs[0]
        if task.operation == GRADIENT:
            self._computes_until[task.target] = self._gradient_ends[task.target, task.step]
        index = self.graph.add(node, inputs, task.end - task.flight)
        if task.departed == NO_DEPARTURE:
            return index
        delivery = self.graph.add(_Node({'latency': task.flight}), [index], task.end)
        if task.departed < task.sent:  # a lost attempt released the sender
            attempt = _Node({'bandwidth': task.departed - task.start})
            index = self.graph.add(attempt, inputs, task.departed)
        self._departures[delivery] = index
        return delivery

    def depart(self, task: Task, delivery: int) -> None:
        index = self._departures[delivery]
        self._ended_at[task.source, task.departed] = index
        self._end_in_collective(task.source, task, index)

    def end(self, task: Task, index: int) -> None:
        self._ended_at[None, task.end] = index
        if not task.is_message:
            self._last_action[task.target] = index
            self._buckets.end_span(task, index)
        for device in task.waiting_devices:
            self._ended_at[device, task.end] = index
            if task.collective >= 0:
                self._end_in_collective(device, task, index)
            elif task.activity != 'reduce':
                self._unused[device].append((task, index))

    def _end_in_collective(self, device: int, task: Task, index: int) -> None:
        key = device, task.collective
        self._in_collective[key].append((task.step, index))
        self._unfinished[key] -= 1
        if not self._unfinished[key]:
            left = self._join_steps(key, inf)
            self._unused[device].append((task, left))
            self._buckets.end_collective(key, left)

    def _inputs(self, task: Task) -> list[int]:
        if task.activity == 'reduce':  # it runs beside the device's other work
            return [_ORIGIN]
        if task.launch != NO_LAUNCH:
            return [self._barrier(task)]
        if task.notice >= 0:
            return [self._progress(task.source, task), self._add_notice(task)]
        if task.departed != NO_DEPARTURE:
            return [self._progress(task.source, task)]
        if task.collective >= 0:
            return [self._progress(device, task) for device in task.waiting_devices]
        return [self._advance(task.source, task)]

    def _barrier(self, task: Task) -> int:
        """Return the node that ends when all ranks have entered a task's collective."""
        if task.collective not in self._barriers:
            entries = [self._progress(device, task) for device in self._ranks[task.collective]]
            self._barriers[task.collective] = self.graph.join(entries)
        return self._barriers[task.collective]

    def _add_notice(self, task: Task) -> int:
        """Return a node that ends when the sender learns that the receiver is ready."""
        entered = self._progress(task.target, task)
        end = min(self.graph.ends[entered] + task.notice + ROUNDING, task.start)
        return self.graph.add(_Node({'latency': task.notice}), [entered], end)

    def _progress(self, device: int, task: Task) -> int:
        """Return the node that ends with the earlier steps of *device* in a task's collective."""
        key = device, task.collective
        if key not in self._entered:
            self._entered.add(key)
            state = self._advance(device, task)
            earlier = [index for other, index in self._unused[device] if other.collective >= 0]
            inputs = self._buckets.inputs(key) or [state, *earlier]
            self._in_collective[key] += [(-1, index) for index in inputs]
        return self._join_steps(key, task.step)

    def _join_steps(self, key: tuple[int, int], before: float) -> int:
        """Return a node that ends with a device's messages of the steps *before* a given one.

        A message does not need another of its own step, even if that has ended before it starts.
        """
        ended = self._in_collective[key]
        joined = self.graph.join([index for step, index in ended if step < before])
        ended[:] = [(-1, joined), *((step, index) for step, index in ended if step >= before)]
        return joined

    def _advance(self, device: int, task: Task) -> int:
        """Return the node that ends when *device* has everything that *task* needs."""
        until = self._computes_until[device]
        is_computing = task.start < until or (task.is_message and task.start == until)
        is_own_part = task.is_message or task.operation == GRADIENT
        inputs, unused = [self._state[device]], []
        for other, index in self._unused[device]:
            has_round = max(task.collective, other.collective) < 0 <= min(task.step, other.step)
            lead = other.step - task.step if has_round and other.is_message else 0
            # a peer computes and sends before it needs the other peers' messages of that round
            is_from_peer = device not in self._servers and other.source not in self._servers
            is_early = lead > 0 or (has_round and lead == 0 and is_from_peer and is_own_part)
            if other.is_message and (is_computing or is_early):
                unused.append((other, index))
            elif lead == 0 or device not in self._servers:  # a server drops late messages
                inputs.append(index)
        self._unused[device] = unused
        self._state[device] = self.graph.join(inputs)
        return self._state[device]

    def _trigger(self, task: Task, inputs: list[int]) -> int:
        """Return a node that ended just when *task* started, or else add a timer that does."""
        for device in (task.source, task.target, None):
            if (device, task.start) in self._ended_at:
                return self._ended_at[device, task.start]
        after = inputs if task.collective >= 0 else [self._last_action[task.source]]
        timer = _Node({'wait': task.start - self.graph.latest(after)})
        return self.graph.add(timer, after, task.start)


class _Link:
    """A link that its messages share equally."""

    def __init__(self) -> None:
        self.messages: list[tuple[float, int]] = []  # a heap of (`served` at its end, node)
        self.served = 0.0  # the transmission time that a message present from the start has had
        self._time = 0.0

    def advance(self, time: float) -> None:
        if self.messages:
            self.served += (time - self._time) / len(self.messages)
        self._time = time

    def next_end(self) -> tuple[float, int]:
        served, index = self.messages[0]
        return self._time + (served - self.served) * len(self.messages), index


class Retiming:
    """The *tasks* of a run from time 0 until the *end* of round number *rounds*, in nanoseconds."""

    def __init__(
        self,
        tasks: Tasks,
        causes: Attribution,
        servers: Collection[int],
        rounds: int,
        end: int,
        *,
        buckets: Mapping[str, Any] | None = None,
    ):
        rows = tasks.rows[(tasks.rows['end'] <= end) & (tasks.rows['activity'] != 'down')]
        listed = [Task(*row) for row in rows.tolist()]
        # With these transmission times, equal sharing reproduces the recorded deliveries.
        transmissions = transmission_times(rows).tolist()
        events = [(task.end, _END, place) for place, task in enumerate(listed)]
        events += [(task.start, _START, place) for place, task in enumerate(listed)]
        events += [
            (task.departed, _DEPARTURE, place)
            for place, task in enumerate(listed)
            if task.departed > task.start
        ]
        dependencies = _Dependencies(listed, servers, BucketDependencies(listed, buckets or {}))
        indices: dict[int, int] = {}
        for _, event, place in sorted(events):
            task = listed[place]
            if event == _START:
                until = task.end - task.flight if task.link == NO_LINK else task.flowing
                delays = causes.of_task(task, task.start, until)
                node = _Node(
                    delays, task.link, transmissions[place], task.paced > 0, task.other_jobs
                )
                indices[place] = dependencies.start(task, node)
            elif event == _DEPARTURE:
                dependencies.depart(task, indices[place])
            else:
                dependencies.end(task, indices[place])
        self._graph = dependencies.graph
        ends_on_server = bool(listed) and listed[-1].target in servers
        self._last_tasks = [
            indices[place]
            for place, task in enumerate(listed)
            if task.step == rounds or task.collective >= 0 or task.end == end
            if task.target in servers or not ends_on_server
        ]
        delayed = {cause for node in self._graph.nodes for cause, t in node.delays.items() if t}
        self._causes = delayed | {'bandwidth'}
        if rows['other_jobs'].any():
            self._causes.add('other_job')
        self._durations: dict[frozenset[str], float] = {}

    def duration(self, removed: frozenset[str]) -> float:
        """Return the nanoseconds that the rounds take if the *removed* causes take no time."""
        removed &= self._causes
        if removed not in self._durations:
            ends = self._simulate(removed)
            self._durations[removed] = max((ends[index] for index in self._last_tasks), default=0.0)
        return self._durations[removed]

    def _simulate(self, removed: frozenset[str]) -> list[float]:
        """Return the time at which each node ends."""
        graph = self._graph
        missing = graph.input_counts.copy()
        ends = [0.0] * len(missing)
        links = defaultdict[int, _Link](_Link)
        events = [(0.0, _ORIGIN, False)]  # (time, node, whether its transmission or its delay ends)
        while events:
            time, index, is_transmitted = heappop(events)
            node = graph.nodes[index]
            if node.link != NO_LINK and 'bandwidth' not in removed:
                link = links[node.link]
                if is_transmitted and (not link.messages or link.next_end() != (time, index)):
                    continue  # the rates have changed since this event was scheduled
                link.advance(time)
                if is_transmitted:
                    heappop(link.messages)
                else:
                    heappush(link.messages, (link.served + node.link_time(removed), index))
                if link.messages:
                    heappush(events, (*link.next_end(), True))
                if not is_transmitted:
                    continue
            ends[index] = time
            for later in graph.successors[index]:
                missing[later] -= 1
                if not missing[later]:
                    heappush(events, (time + graph.nodes[later].delay(removed), later, False))
        return ends
