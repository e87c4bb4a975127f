"""Estimate the duration of a pattern of transfers under TCP, without simulating their sharing.

Each transfer takes the longer of two times: that of its connection alone, and that of all traffic
on its busiest link. The connections are new at the first step.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.cluster.networking.tcp import (
    PAYLOAD_FRACTION,
    TcpModel,
)
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.run_info import RunInfo

MAX_REPEATS = 32  # of a step; further repeats are assumed to take as long as the last of these


class Traffic(NamedTuple):
    """Transfers that start together, and how often they are repeated."""

    repeats: float
    source: Integers
    target: Integers
    size: Floats
    weight: float = 1.0  # in a sample of the transfers, the number that each one represents

    def travel(self, info: RunInfo) -> tuple[Floats, Floats]:
        """Return the latency and the transmission time of each transfer, without TCP."""
        weight = 1.0 if info.link_settings.sharing == 'none' else self.weight
        return info.travel(self.source, self.target, weight * self.size)


def tcp_seconds(info: RunInfo, steps: Iterable[Traffic]) -> float:
    """Return the duration of consecutive *steps* under the run's TCP settings."""
    tcp = info.routes.network.tcp
    assert tcp is not None  # noqa: S101  # callers have checked
    timed = _Connections(info, tcp).time_steps(steps)
    return sum(timed)


class _Connections:
    """TCP connections that keep their windows from one step to the next."""

    def __init__(self, info: RunInfo, tcp: TcpModel):
        from bosphorus.simulator.cluster.engine.store import Store

        table = info.routes
        self._info = info
        self._store = Store(replace(table.network, tcp=tcp), table, fifo=False, traces=())
        self.now = 0.0

    def time_steps(self, steps: Iterable[Traffic]) -> Iterator[float]:
        """Yield the seconds of consecutive *steps* and of their repeats, advancing `now`."""
        from bosphorus.simulator.cluster.kernel.estimates import time_alone

        info, store, table = self._info, self._store, self._info.routes
        for step in steps:
            routes = table.between(np.arange(table.network.nodes), step.source, step.target)
            store.take_routes()
            size = np.ascontiguousarray(step.size, float)
            latency, sending = step.travel(info)
            alone, left = np.empty(len(routes)), step.repeats
            for repeat in range(1, MAX_REPEATS + 1):
                time_alone(store.address, self.now, routes, size, alone)
                is_tcp = store.arrays['connections']['is_tcp'][routes] != 0
                shared = latency + sending / np.where(is_tcp, PAYLOAD_FRACTION, 1.0)
                count = left if repeat == MAX_REPEATS else min(left, 1.0)
                seconds = float(np.maximum(alone, shared).max())
                yield count * seconds
                self.now += seconds
                left -= count
                if left <= 0:
                    break
