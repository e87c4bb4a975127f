"""Estimate the duration of a pattern of transfers under TCP, without simulating their sharing.

Each transfer takes the longer of two times: that of its connection alone, and that of all traffic
on its busiest link. The connections are new at the first step.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.cluster.engine.tcp_warmup import settle_windows
from bosphorus.simulator.cluster.networking.network import Messaging
from bosphorus.simulator.cluster.networking.tcp import PAYLOAD_FRACTION
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.run_info import RunInfo

MAX_REPEATS = 32  # of a step; further repeats take as long as the later half of these
MAX_CALLS = 16  # enough for TCP connections to leave slow start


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


class Calls(NamedTuple):
    """The number of consecutive calls that are timed, and of those that warm up before them."""

    timed: int = 1
    warmup: int = 0


def tcp_seconds(
    info: RunInfo,
    steps: Sequence[Traffic],
    calls: Calls = Calls(),
    messaging: Messaging = 'lockstep',
) -> float:
    """Return the mean duration of consecutive *calls* of *steps* under the run's TCP settings."""
    connections = _Connections(info, messaging)
    for _ in range(min(calls.warmup, MAX_CALLS)):
        connections.warm_up(steps)
    seconds = [connections.time_call(steps) for _ in range(min(calls.timed, MAX_CALLS))]
    mean = (sum(seconds) + (calls.timed - len(seconds)) * seconds[-1]) / calls.timed
    return max(mean, _busiest_link_seconds(info, steps))


def _busiest_link_seconds(info: RunInfo, steps: Sequence[Traffic]) -> float:
    """Return a lower bound for *steps* that overlap, because some ranks run ahead of others."""
    if not steps:
        return 0.0
    rows = [(step.source, step.target, step.repeats * step.size) for step in steps]
    _, seconds = info.travel(*map(np.concatenate, zip(*rows, strict=True)))
    return float(seconds.max())


class _Connections:
    """TCP connections that keep their windows from one step to the next."""

    def __init__(self, info: RunInfo, messaging: Messaging):
        from bosphorus.simulator.cluster.engine.store import Store

        self._info = info
        self._messaging = messaging
        self._store = Store(info.routes.network, info.routes, fifo=False, traces=())
        self._now = 0.0

    def warm_up(self, steps: Sequence[Traffic]) -> None:
        """Make a call that is not timed."""
        self.time_call(steps)
        settle_windows(self._store.arrays['connections'])

    def time_call(self, steps: Sequence[Traffic]) -> float:
        """Return the seconds of consecutive *steps* and of their repeats."""
        from bosphorus.simulator.cluster.kernel.estimates import time_alone

        info, store, table = self._info, self._store, self._info.routes
        entered = np.zeros(table.network.nodes)  # when each rank enters its next step
        for step in steps:
            routes = table.between(np.arange(table.network.nodes), step.source, step.target)
            store.take_routes()
            size = np.ascontiguousarray(step.size, float)
            latency, sending = step.travel(info)
            alone, ends = np.empty(len(routes)), [entered.max()]
            for _ in range(min(ceil(step.repeats), MAX_REPEATS)):
                time_alone(store.address, self._now, routes, size, alone)
                is_tcp = store.arrays['connections']['is_tcp'][routes] != 0
                shared = latency + sending / np.where(is_tcp, PAYLOAD_FRACTION, 1.0)
                seconds = np.maximum(alone, shared)
                self._finish_step(entered, step, seconds, latency)
                self._now += float(seconds.max())
                ends.append(entered.max())
            durations = np.diff(ends)
            entered += (step.repeats - len(durations)) * durations[len(durations) // 2 :].mean()
        return float(entered.max())

    def _finish_step(
        self, entered: Floats, step: Traffic, seconds: Floats, latency: Floats
    ) -> None:
        """Advance the ranks' times in *entered* by a step whose transfers take *seconds*."""
        if self._messaging == 'lockstep':
            entered += seconds.max()
            return
        start = entered[step.source]
        if self._messaging == 'rendezvous':  # the receiver's ready notice
            start = np.maximum(start, entered[step.target] + latency)
        np.maximum.at(entered, step.source, start + seconds - latency)
        np.maximum.at(entered, step.target, start + seconds)
