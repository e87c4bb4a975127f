"""Find the stalest update that a run has applied."""

from __future__ import annotations

from math import inf

import networkx as nx

from bosphorus.simulator.training.measurement.cluster.readings import Reading, Readings, name_place


class MaxStaleness:
    """The maximum staleness so far, and the devices whose updates had it."""

    def __init__(self, graph: nx.Graph[int]):
        self._graph = graph
        self._maximum = -inf
        self._devices: set[int] = set()

    def record(self, device: int, staleness: float) -> None:
        """Record the staleness of an update that *device* has computed."""
        if staleness > self._maximum:
            self._maximum = staleness
            self._devices = {device}
        elif staleness == self._maximum:
            self._devices.add(device)

    def readings(self) -> Readings:
        """Return `max_staleness`, if the algorithm measures staleness."""
        if not self._devices:
            return {}
        place = name_place(self._graph, min(self._devices), ties=len(self._devices) - 1)
        return {'max_staleness': Reading(self._maximum, place if self._maximum else '')}
