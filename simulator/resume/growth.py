"""Predict the size of a store that grows with the rounds, and explain why it grows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from bosphorus.simulator.resume.limit import SizeLimit
from bosphorus.simulator.training.basics.journal.journal import Journal

MIN_STATE_ROUNDS = 8
MIN_STATE_FRACTION = 0.1  # of the limit: a smaller state may be a window that is still filling
STEADY = 0.9  # the ratio from which two rates or sizes count as equal

_COLLECTED: ContextVar[list[Growth] | None] = ContextVar('growths', default=None)


class Growth:
    """Extrapolates the size of the values that a run stores permanently.

    Attributes
    ----------
    final_bytes : float
        The expected size at the end of the run, or 0 if the store has not grown repeatedly.
    """

    def __init__(self) -> None:
        self.final_bytes = 0.0
        self._bytes = 0
        self._first: tuple[int, float] | None = None
        if (growths := _COLLECTED.get()) is not None:
            growths.append(self)

    def record(self, stored_bytes: int, fraction: float | None) -> None:
        """Record the size after a *fraction* of the run, which is None if its end is unknown."""
        if fraction is None or stored_bytes == self._bytes:
            return
        self._bytes = stored_bytes
        self._first = self._first or (stored_bytes, fraction)
        first_bytes, first_fraction = self._first
        if fraction > first_fraction:
            rate = (stored_bytes - first_bytes) / (fraction - first_fraction)
            self.final_bytes = stored_bytes + rate * (1 - fraction)


@contextmanager
def collect_growth() -> Iterator[list[Growth]]:
    """Yield a list that receives the `Growth` of each attempt at a run in a `with` block."""
    growths: list[Growth] = []
    token = _COLLECTED.set(growths)
    try:
        yield growths
    finally:
        _COLLECTED.reset(token)


class _Sample(NamedTuple):
    fraction: float
    size: int
    workers: int  # that have trained so far


class StateGrowth:
    """Finds a plug-in whose declared state will outgrow the size limit, in a cluster with *hosts*.

    Attributes
    ----------
    explanation : str
        The cause and the remedy, without a final period. It is empty until one is found.
    """

    def __init__(self, limit: SizeLimit, hosts: int):
        self.explanation = ''
        self._limit = limit
        self._hosts = hosts
        self._samples = defaultdict[str, list[_Sample]](list)

    def record(self, journal: Journal, fraction: float | None) -> None:
        """Record the sizes after a *fraction* of the run, which is None if its end is unknown."""
        if fraction is None or self.explanation:
            return
        sizes_by_owner = defaultdict[str, list[int]](list)
        for owner, size in journal.state_sizes.values():
            sizes_by_owner[owner].append(size)
        for owner, sizes in sizes_by_owner.items():
            size = sum(sizes) + max(sizes)  # a snapshot also holds the state before the last call
            samples = self._samples[owner]
            if not samples or fraction > samples[-1].fraction:
                samples.append(_Sample(fraction, size, max(1, len(journal.trained_workers))))
            if self._final_bytes(samples) > self._limit.maximum(self._hosts):
                self.explanation = (
                    f'The state of the {owner} grows with the rounds. Keep less in it, such as a '
                    'running sum or a `deque` with `maxlen`, or raise `resume.limit`'
                )

    def _final_bytes(self, samples: list[_Sample]) -> float:
        """Return the expected size at the end of the run, or 0 unless it grows steadily."""
        first, middle, last = samples[0], samples[len(samples) // 2], samples[-1]
        min_size = MIN_STATE_FRACTION * self._limit.growth
        if len(samples) < MIN_STATE_ROUNDS or last.size < min_size:
            return 0.0
        recent = samples[3 * len(samples) // 4]
        rate = min(_rate(middle, last), _rate(recent, last))
        if rate <= max(0.0, STEADY * _rate(first, middle)):
            return 0.0
        final_bytes = last.size + rate * (1 - last.fraction)
        per_worker = last.size / last.workers
        if STEADY * per_worker <= middle.size / middle.workers:  # new workers explain the growth
            return min(final_bytes, per_worker * self._hosts)
        return final_bytes


def _rate(earlier: _Sample, later: _Sample) -> float:
    return (later.size - earlier.size) / (later.fraction - earlier.fraction)


def explain_growth(journal: Journal) -> str:
    """Return the cause of a growing store and the remedy, as sentences without a final period."""
    plugins = journal.undeclared
    cause = 'It holds the vectors that the algorithm or a custom compressor reads in every round'
    if plugins:
        cause = f'It holds every input of {" and ".join(f"`{name}`" for name in plugins)}'
    remedies = [
        f'If `{name}` keeps no state in globals, closures or attributes, declare '
        f'`@{type(plugin.properties).__name__}(no_hidden_state=True)`'
        for name, plugin in plugins.items()
        if hasattr(plugin.properties, 'no_hidden_state')
    ]
    last = 'Otherwise, raise `resume.limit`' if remedies else 'Raise `resume.limit` to record more'
    return '. '.join([cause, *remedies, last])
