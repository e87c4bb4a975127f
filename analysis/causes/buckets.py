"""The dependencies of the all-reduces of gradient buckets, for a retiming.

The order of events does not show them. A bucket needs only its own part of the backward pass and a
free place among the running buckets, even if later parts or other buckets ended before it started.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from bosphorus.analysis.metrics.tasks import GRADIENT, Task

COMPRESSION: Final = 'compress'

Key = tuple[int, int]  # a device, and a step or a collective
Interval = tuple[int, int]


class _Place(NamedTuple):
    step: Key
    bucket: int


class BucketDependencies:
    """Follows the nodes of a retiming's graph as they end, and selects those that a bucket needs.

    *layout* is the entry `buckets` of the run's manifest, and is empty if there is none.
    """

    def __init__(self, tasks: Sequence[Task], layout: Mapping[str, Any]):
        self._layout = layout
        self._places = dict(_find_places(tasks, layout)) if layout else {}
        self._spans = defaultdict[tuple[Key, str], list[int]](list)  # by step and operation
        self._phases = defaultdict[_Place, list[int]](list)  # those that have ended
        self._finished = defaultdict[Key, list[int]](list)  # the buckets, by step
        self._steps = {place.step for place in self._places.values()}

    def is_compression(self, task: Task) -> bool:
        """Return whether *task* compresses a bucket, for which it needs no earlier bucket."""
        return task.operation == COMPRESSION and (task.target, task.step) in self._steps

    def end_span(self, span: Task, node: int) -> None:
        """Record the *node* of a computation."""
        self._spans[(span.target, span.step), span.operation].append(node)

    def end_collective(self, key: Key, node: int) -> None:
        """Record the *node* with which a device leaves a collective."""
        if place := self._places.get(key):
            self._phases[place].append(node)
            if len(self._phases[place]) == self._layout['collectives'][place.bucket]:
                self._finished[place.step].append(node)

    def inputs(self, key: Key) -> list[int]:
        """Return the nodes that a device needs to enter a bucket; none for other collectives."""
        if key not in self._places:
            return []
        step, bucket = place = self._places[key]
        computed = self._spans[step, GRADIENT][: self._layout['spans'][bucket]]
        compressed = self._spans[step, COMPRESSION][: bucket + 1]
        finished = self._finished[step][: max(0, bucket + 1 - self._layout['concurrent'])]
        return [
            nodes[-1] for nodes in (computed, compressed, finished, self._phases[place]) if nodes
        ]


def _find_places(tasks: Sequence[Task], layout: Mapping[str, Any]) -> Iterator[tuple[Key, _Place]]:
    """Yield the bucket of each collective, in the steps that have no other collectives."""
    for step, intervals in _collectives_by_step(tasks).items():
        remaining = list(layout['collectives'])
        if len(intervals) != sum(remaining):
            continue
        # by unfinished bucket: when its previous phase ended
        ready = {bucket: 0 for bucket, count in enumerate(remaining) if count}
        for collective, (start, end) in sorted(intervals.items()):
            bucket = next((b for b, time in ready.items() if time <= start), next(iter(ready)))
            yield (step[0], collective), _Place(step, bucket)
            ready[bucket] = end
            remaining[bucket] -= 1
            if not remaining[bucket]:
                del ready[bucket]


def _collectives_by_step(tasks: Sequence[Task]) -> dict[Key, dict[int, Interval]]:
    """Return the time in which a device sent in each collective, by its latest gradient step."""
    spans = defaultdict[int, list[Task]](list)
    sent = defaultdict[Key, list[Task]](list)
    for task in tasks:  # sorted by their end
        if task.operation == GRADIENT:
            spans[task.target].append(task)
        elif task.collective >= 0:
            sent[task.source, task.collective].append(task.until_departure)
    by_step = defaultdict[Key, dict[int, Interval]](dict)
    for (device, collective), messages in sent.items():
        start = min(message.start for message in messages)
        end = max(message.end for message in messages)
        if earlier := bisect_right(spans[device], start, key=lambda span: span.end):
            by_step[device, spans[device][earlier - 1].step][collective] = start, end
    return by_step
