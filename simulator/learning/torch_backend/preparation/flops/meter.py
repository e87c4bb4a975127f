"""Follow the FLOPs of a function that is called many times, without counting every call.

Counting makes a small model several times slower, so calls are recounted at growing intervals.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from bosphorus.simulator.host.torch_internals import autograd_counter
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter

FIRST_COUNTS = 3
"""The number of calls that are all counted. Each later interval is half the calls so far."""


class CostRecord(NamedTuple):
    """What is known about the cost of a function with one kind of arguments.

    Attributes
    ----------
    calls : int
    flops : int
        The result of the latest count.
    next_count : int
        The number of calls after which the next one is counted.
    counts_until : int
        The number of calls up to which all are counted.
    graph_sizes : tuple of int
        The distinct numbers of autograd operations in the calls that were not counted.
    varies : bool
        Whether two counts have differed. Every call is then counted.
    """

    calls: int = 0
    flops: int = 0
    next_count: int = 0
    counts_until: int = FIRST_COUNTS
    graph_sizes: tuple[int, ...] = ()
    varies: bool = False

    @property
    def has_skipped(self) -> bool:
        """Whether some call was not counted."""
        return bool(self.graph_sizes)


class Reading(NamedTuple):
    """The FLOPs of each call under a `Meter`, its record, and the operators that it has missed."""

    flops: list[int]
    record: CostRecord
    uncounted: list[str]


class Meter:
    """Measures the calls of one task, and continues *record*. See `FlopCounter` for *rounds_up*."""

    def __init__(self, record: CostRecord, *, rounds_up: bool):
        self._record = record
        self._rounds_up = rounds_up
        self._flops: list[int] = []
        self._uncounted = set[str]()

    def read(self) -> Reading:
        """Return the measurements so far."""
        return Reading(self._flops, self._record, sorted(self._uncounted))

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Forget the calls of a `with` block that fails, because a GPU may repeat it."""
        record, calls = self._record, len(self._flops)
        try:
            yield
        except Exception:
            self._record = record
            del self._flops[calls:]
            raise

    @contextmanager
    def call(self) -> Iterator[None]:
        """Measure a `with` block as one call."""
        record = self._record
        calls = record.calls + 1
        is_due = record.varies or calls <= record.counts_until or calls > record.next_count
        autograd_operations = autograd_counter()
        if is_due or autograd_operations is None:  # without it, a change could go unnoticed
            with FlopCounter(rounds_up=self._rounds_up) as counter:
                yield
            self._uncounted |= counter.uncounted
            varies = record.varies or (calls > 1 and counter.flops != record.flops)
            record = record._replace(flops=counter.flops, next_count=calls * 3 // 2, varies=varies)
        else:
            before = autograd_operations()
            yield
            record = _with_graph_size(record, autograd_operations() - before)
        self._record = record._replace(calls=calls)
        self._flops.append(record.flops)


def _with_graph_size(record: CostRecord, size: int) -> CostRecord:
    """Count again after a call that ran other operations, long enough to see a periodic term."""
    if size in record.graph_sizes:
        return record
    counts_until = 2 * (record.calls + 1) if record.graph_sizes else record.counts_until
    return record._replace(graph_sizes=(*record.graph_sizes, size), counts_until=counts_until)
