"""Read the running totals of a run as one vector, and add to them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np

from bosphorus.simulator.cluster.engine.tcp_warmup import SECONDS
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.measurement.summary import Summary

Place = tuple[Any, Any]
"""A container, and the key of a number, an array, a list or a tuple of numbers in it."""

_ALL = slice(None)


class Totals:
    """Every sum to which the rounds of an algorithm with `repeats_rounds` add.

    A new counter that such a run stores belongs in `_places`. Otherwise it misses skipped rounds.
    """

    def __init__(self, experiment: Experiment, summary: Summary):
        self._experiment = experiment
        self._summary = summary

    def read(self) -> Floats:
        """Return all totals. The vector starts with the bytes per link, and the devices' work."""
        return np.concatenate([np.ravel(owner[key]) for owner, key in self._places()], dtype=float)

    def link_bytes(self, totals: Floats) -> Floats:
        """Return the part of *totals* that has the bytes per link."""
        return totals[: len(self._experiment.cluster.fabric.links)]

    def busy_seconds(self, totals: Floats) -> Floats:
        """Return the part of *totals* that has the time for which each device has worked."""
        fabric = self._experiment.cluster.fabric
        return totals[len(fabric.links) :][: len(fabric.devices)]

    def add(self, totals: Floats) -> None:
        """Add a vector that is laid out like the result of `read`."""
        for owner, key in self._places():
            old = owner[key]
            part, totals = np.split(totals, [np.size(old)])
            if isinstance(old, np.ndarray):
                owner[key] = old + (part if old.dtype.kind == 'f' else part.round().astype(int))
            elif isinstance(old, list | tuple):
                owner[key] = type(old)(map(_plus, old, part))
            else:
                owner[key] = _plus(old, part[0])

    def _places(self) -> Iterator[Place]:
        experiment = self._experiment
        cluster, fabric = experiment.cluster, experiment.cluster.fabric
        yield fabric.links, 'bytes'
        yield fabric.devices, 'busy'
        yield from ((fabric.links, name) for name in ('messages', 'busy'))
        yield from ((fabric.connections, name) for name in ('sent', *SECONDS))
        yield from cluster.meter.totals()
        for values in (
            fabric.overbooked_seconds,
            fabric.mistimed_seconds,
            cluster.message_bytes,
            cluster.addressed_bytes,
        ):
            yield values, _ALL
        for mapping in (experiment.tallies, experiment.messaging_check.seconds, self._summary.sums):
            yield from ((mapping, key) for key in mapping)
        yield from _attributes(experiment.scoreboard, 'rounds', 'steps', 'samples', 'tokens')
        yield from _attributes(experiment.ring_delay, 'seconds')
        yield from _attributes(self._summary, 'computed_samples')
        if switches := cluster.network.summing_switches:
            yield from _attributes(switches, 'summed_bytes')
        for group in experiment.groups:
            yield from _attributes(group, *group.TOTALS)


def _attributes(owner: object, *names: str) -> Iterator[Place]:
    return ((vars(owner), name) for name in names)


def _plus(old: float, change: float) -> float:
    return old + (round(change) if isinstance(old, int) else float(change))
