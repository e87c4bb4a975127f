"""The dependencies of gradient buckets that gloo's threads all-reduce, for a replay.

The order of events does not show them. A bucket needs only its own part of the backward pass and a
free thread, even if later parts or the previous bucket happened to end before it started.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence

from analysis.causes.attribution import GRADIENT
from analysis.metrics.tasks import Task
from analysis.reading.load import Run
from simulator.results.measures import GLOO_THREADS

Key = tuple[int, int]  # a device, and a step or a collective


def has_gloo_buckets(run: Run) -> bool:
    """Return whether a run splits its gradients into buckets under `messaging: rendezvous`."""
    if (run.scenario.get('cluster') or {}).get('messaging') != 'rendezvous':
        return False
    training = run.scenario.get('training')
    options = (next(iter(training.values()), None) if isinstance(training, Mapping) else None) or {}
    return options.get('buckets', 1) != 1 or options.get('bucket_cap_mb') is not None


class GlooBuckets:
    """Follows the nodes of a replay's graph as they end, and selects those that a bucket needs."""

    def __init__(self, tasks: Sequence[Task]):
        self._places = _bucket_places(tasks)
        self._spans = defaultdict[Key, dict[str, list[int]]](dict)  # by step, then by operation
        self._finished = defaultdict[Key, list[int]](list)  # by step

    def end_span(self, span: Task, node: int) -> None:
        """Record the *node* of a computation."""
        self._spans[span.target, span.step].setdefault(span.operation, []).append(node)

    def end_collective(self, key: Key, node: int) -> None:
        """Record the *node* with which a device leaves a collective."""
        if key in self._places:
            step, _ = self._places[key]
            self._finished[step].append(node)

    def inputs(self, key: Key) -> list[int]:
        """Return the nodes that a device needs to enter a bucket; none for other collectives."""
        if key not in self._places:
            return []
        step, place = self._places[key]
        parts = [nodes[place] for nodes in self._spans[step].values() if place < len(nodes)]
        return parts + self._finished[step][: max(0, place + 1 - GLOO_THREADS)][-1:]


def _bucket_places(tasks: Sequence[Task]) -> dict[Key, tuple[Key, int]]:
    """Return the step and position of each collective, where a step has one per gradient span."""
    spans = defaultdict[int, list[Task]](list)
    for task in tasks:  # sorted by their end
        if task.operation == GRADIENT:
            spans[task.target].append(task)
    collectives = defaultdict[Key, set[int]](set)
    for task in tasks:
        if task.notice >= 0:
            earlier = bisect_right(spans[task.source], task.start, key=lambda span: span.end)
            if earlier:
                collectives[task.source, spans[task.source][earlier - 1].step].add(task.collective)
    counts = Counter((span.target, span.step) for own in spans.values() for span in own)
    return {
        (step[0], collective): (step, place)
        for step, numbers in collectives.items()
        if len(numbers) == counts[step] > 1
        for place, collective in enumerate(sorted(numbers))
    }
