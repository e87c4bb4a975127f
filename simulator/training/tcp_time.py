"""Estimate the duration of a pattern of transfers under TCP, without simulating their sharing.

Each transfer takes the longer of two times: that of its connection alone, and that of all traffic
on its busiest link. The connections are new at the first step.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from simulator.cluster.tcp import FAR_LATENCY, PAYLOAD_FRACTION, TcpModel
from simulator.learning.arrays import Floats, Integers
from simulator.training.run_info import RunInfo

__all__ = ['Traffic', 'tcp_seconds', 'tcp_slowdown']

MAX_REPEATS = 32  # of a step; further repeats are assumed to take as long as the last of these


class Traffic(NamedTuple):
    """Transfers that start together, and how often they are repeated."""

    repeats: float
    source: Integers
    target: Integers
    size: Floats


class _Times(NamedTuple):
    """The seconds of each transfer of a step."""

    repeats: float
    latency: Floats
    ideal: Floats
    tcp: Floats


def tcp_seconds(info: RunInfo, steps: Iterable[Traffic]) -> float:
    """Return the duration of consecutive *steps* under the run's TCP settings."""
    tcp = info.routes.network.tcp
    assert tcp is not None  # noqa: S101  # callers have checked
    return sum(times.repeats * float(times.tcp.max()) for times in _time_steps(info, tcp, steps))


def tcp_slowdown(info: RunInfo, steps: Iterable[Traffic]) -> float:
    """Return how many times longer the transfers on long routes take under default TCP."""
    ideal = tcp = 0.0
    for times in _time_steps(info, TcpModel.of(info.routes.network), steps):
        is_far = times.latency >= FAR_LATENCY
        ideal += times.repeats * float(times.ideal[is_far].sum())
        tcp += times.repeats * float(times.tcp[is_far].sum())
    return tcp / ideal if ideal else 1.0


def _time_steps(info: RunInfo, tcp: TcpModel, steps: Iterable[Traffic]) -> Iterator[_Times]:
    from simulator.cluster.kernel.estimates import time_alone
    from simulator.cluster.store import Store

    table = info.routes
    store = Store(replace(table.network, tcp=tcp), table, fifo=False, traces=())
    now = 0.0
    for step in steps:
        routes = table.between(np.arange(table.network.nodes), step.source, step.target)
        store.take_routes()
        size = np.ascontiguousarray(step.size, float)
        latency, sending = info.travel(step.source, step.target, size)
        alone, left = np.empty(len(routes)), step.repeats
        for repeat in range(1, MAX_REPEATS + 1):
            time_alone(store.address, now, routes, size, alone)
            is_tcp = store.arrays['connections']['is_tcp'][routes] != 0
            shared = latency + sending / np.where(is_tcp, PAYLOAD_FRACTION, 1.0)
            count = left if repeat == MAX_REPEATS else min(left, 1.0)
            times = _Times(count, latency, latency + sending, np.maximum(alone, shared))
            yield times
            now += float(times.tcp.max())
            left -= count
            if left <= 0:
                break
