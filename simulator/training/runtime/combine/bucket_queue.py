"""The gradient buckets that one rank is all-reducing."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.training.basics.work import Steps, Work, after_any, finished_work

GLOO_THREADS: Final = 2
"""The gradient buckets that are all-reduced at once under `rendezvous`, as in PyTorch's gloo."""


@dataclass
class _RunningBucket:
    work: Work  # of its latest phase
    phases: dict[Group, Any]  # the sizes of those that have yet to start, in order


class BucketQueue:
    """Runs the phases of each bucket, such as PowerSGD's two factors, one after another.

    *groups* has one group per phase, and ``start(group, sizes=...)`` enters its next collective.
    """

    def __init__(self, groups: Sequence[Group], start: Callable[..., Work]):
        self._groups = groups
        self._start = start
        self._running: list[_RunningBucket] = []
        self._last: _RunningBucket | None = None

    @property
    def last_collective(self) -> Work | None:
        """The latest phase of the last bucket that sends anything."""
        return self._last.work if self._last else None

    def add(self, sizes: Sequence[Any]) -> None:
        """Start a bucket with the given *sizes* per phase, where None skips a phase."""
        pairs = zip(self._groups, sizes, strict=True)
        phases = {group: chunks for group, chunks in pairs if chunks is not None}
        if phases:
            self._last = _RunningBucket(finished_work('bucket'), phases)
            self._running.append(self._last)
            self._start_phases()

    def wait(self, ready: Work, *, fewer_than: int) -> Steps:
        """Continue the buckets until *ready* has ended, and *fewer_than* that many are left."""
        while not ready.done or len(self._running) >= fewer_than:
            pending = [bucket.work for bucket in self._running if not bucket.work.done]
            if len(self._running) < fewer_than:
                pending.append(ready)
            yield after_any(pending)
            self._start_phases()

    def _start_phases(self) -> None:
        # A group matches the ranks' calls by their order, so no bucket may overtake another.
        reserved: set[Group] = set()
        for bucket in self._running:
            group = next(iter(bucket.phases), None)
            if bucket.work.done and group is not None and group not in reserved:
                bucket.work = self._start(group, sizes=bucket.phases.pop(group))
            reserved.update(bucket.phases)
        self._running = [item for item in self._running if item.phases or not item.work.done]
