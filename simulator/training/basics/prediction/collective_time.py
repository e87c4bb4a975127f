"""Predict the time of a collective on a cluster, and decide whether the prediction is exact.

There are two estimates. One is the algorithm's closed form, evaluated for the longest and the
slowest route that it uses. The other sums the step times, each determined by the step's most loaded
link. Both tend to overestimate when steps differ, so the smaller one is used. It is marked as exact
only if its assumptions provably hold. Under TCP, the steps are timed by `tcp_time` instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest
from math import isclose, nan
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.prediction.approximate import Approximate
from bosphorus.simulator.training.basics.prediction.tcp_time import Calls, Traffic, tcp_seconds
from bosphorus.simulator.training.basics.run_info import RunInfo

MAX_SEARCHED = 2**25  # limit on links traversed to find a prediction's routes (about a second)


class Step(NamedTuple):
    """One communication step of a collective, and its repeat count."""

    repeats: float
    rows: Integers  # source device, target device, chunks and reduce flag: shape (4, transfers)


class Pattern(NamedTuple):
    """The distinct communication steps that make up a collective."""

    steps: list[Step]
    chained: bool  # every transfer has an endpoint that was active in the previous step


class _Cost(NamedTuple):
    """The cost of a step whose transfers all start at the same time."""

    repeats: float
    latency: float  # of the longest route, in seconds
    seconds_per_byte: float  # per byte of a chunk, on the most loaded link
    busiest: float  # maximum number of chunks that one rank sends or receives
    reduced: float  # maximum number of chunks that one rank reduces
    uniform: bool  # all transfers end together
    exclusive: bool  # transfers share no link, and one has both the longest and the slowest route


class Timing:
    """Predicts the duration of collectives that run concurrently and share the cluster's links.

    Parameters
    ----------
    info : RunInfo
    patterns : sequence of Pattern or None
        One pattern per collective, or None if a collective has too many distinct steps to examine.
    """

    def __init__(self, info: RunInfo, patterns: Sequence[Pattern | None]):
        self._info = info
        self._patterns = [pattern for pattern in patterns if pattern is not None]
        self._costs: list[_Cost] | None = None
        self._too_slow = False
        if len(self._patterns) < len(patterns):
            return
        ends = [step.rows[:2] for pattern in self._patterns for step in pattern.steps]
        if ends:  # in one call, routes from the same source share their search
            source, target = np.concatenate(ends, axis=1)
            network = info.routes.network
            is_small = 2 * len(network.source) * network.nodes <= MAX_SEARCHED  # the worst case
            self._too_slow = not is_small and info.routes.search_cost(source, target) > MAX_SEARCHED
            if self._too_slow:
                return
            info.routes.between(np.arange(network.nodes), source, target)
        together = zip_longest(*(pattern.steps for pattern in self._patterns))
        self._costs = [_cost(info, list(filter(None, steps))) for steps in together]

    def alpha_beta(self) -> tuple[float, float]:
        """Return the latency (alpha, in seconds) and the inverse bandwidth (beta, in s/byte).

        The closed-form predictions use these values. They come from the longest and the slowest
        route in use, so a ring on a torus is charged for one hop. If the routes were not looked up,
        the cluster-wide values are used.
        """
        info = self._info
        if self._costs is None:
            latency = _sampled_latency(info) if self._too_slow else info.latency
            return latency, 1.0 / info.bandwidth
        alpha = max((cost.latency for cost in self._costs), default=0.0)
        beta = max((cost.seconds_per_byte / cost.busiest for cost in self._costs), default=0.0)
        return alpha, beta

    def seconds(self, chunk: float, closed_form: float | None, calls: Calls) -> float:
        """Predict the collective's duration in seconds, given a chunk size of *chunk* bytes.

        *closed_form* is the duration according to the algorithm's formula, if it has one. The
        result is an `Approximate` unless it is known to be exact, and NaN if there is no estimate.
        """
        if self._too_slow:
            return nan
        if self._info.network is not None and self._info.network.tcp is not None:
            return self._tcp_seconds(chunk, calls)
        if not self._info.link_settings.is_lockstep:  # both estimates assume lockstep
            return nan
        estimates = []  # (estimate, is exact) pairs
        if closed_form is not None:
            estimates.append((closed_form, self._closed_form_holds()))
        if self._costs is not None:
            gamma = 1.0 / self._info.reduce
            total = sum(
                cost.repeats
                * (cost.latency + chunk * (cost.seconds_per_byte + cost.reduced * gamma))
                for cost in self._costs
            )
            estimates.append((float(total), self._steps_are_additive(self._costs)))
        if not estimates:
            return nan
        shortest = min(seconds for seconds, _ in estimates)
        exact = any(holds and isclose(seconds, shortest) for seconds, holds in estimates)
        return shortest if exact and self._reduce_rates_are_equal() else Approximate(shortest)

    def traffic(self, chunk: float) -> list[Traffic]:
        """Return the transfers of each distinct step, or an empty list if they are unknown."""
        if self._costs is None:
            return []
        traffic = []
        for together in zip_longest(*(pattern.steps for pattern in self._patterns)):
            steps = list(filter(None, together))
            source, target, chunks, _ = np.concatenate([step.rows for step in steps], axis=1)
            repeats = max(step.repeats for step in steps)
            traffic.append(Traffic(repeats, source, target, chunks * chunk))
        return traffic

    def _tcp_seconds(self, chunk: float, calls: Calls) -> float:
        """Predict the mean duration of *calls* over TCP, or return NaN if the steps are unknown."""
        if self._costs is None:
            return nan
        reduced = chunk * sum(cost.repeats * cost.reduced for cost in self._costs)
        messaging = self._info.link_settings.messaging or 'lockstep'
        sending = tcp_seconds(self._info, self.traffic(chunk), calls, messaging)
        return Approximate(sending + reduced / self._info.reduce)

    def _closed_form_holds(self) -> bool:
        """Return whether the cluster satisfies the assumptions of the closed-form prediction.

        This requires a star topology with identical links and fair bandwidth sharing.
        """
        info, network = self._info, self._info.routes.network
        star = len(network.source) == 2 * network.hosts and network.nodes == network.hosts + 1
        star = star and bool((np.maximum(network.source, network.target) == network.hosts).all())
        equal = star and _equal(network.bandwidth) and _equal(network.latency)
        return equal and info.link_settings.sharing == 'fair'

    def _steps_are_additive(self, costs: list[_Cost]) -> bool:
        """Return whether the collective's duration is exactly the sum of its step durations."""
        if not all(pattern.chained for pattern in self._patterns):
            return False
        repeats = {tuple(step.repeats for step in pattern.steps) for pattern in self._patterns}
        if len(repeats) > 1:
            return False
        fifo = self._info.link_settings.sharing == 'fifo'
        if all(cost.uniform and (cost.exclusive or not fifo) for cost in costs):
            return True
        # In a ring, the same slowest transfer paces every step.
        return all(cost.exclusive for cost in costs) and all(
            np.array_equal(step.rows[:3], pattern.steps[0].rows[:3])
            for pattern in self._patterns
            for step in pattern.steps
        )

    def _reduce_rates_are_equal(self) -> bool:
        devices = self._info.devices
        return devices is None or _equal(devices.reduce[self._info.hosts])


def _cost(info: RunInfo, steps: Sequence[Step]) -> _Cost:
    """Return the combined cost of *steps* that different groups execute concurrently."""
    source, target, chunks, reduces = np.concatenate([step.rows for step in steps], axis=1)
    latency, seconds = info.travel(source, target, chunks)
    reduced = np.bincount(target, chunks * reduces).max()
    # Reductions delay all transfers equally if they are free, absent, or one per receiver.
    equal_delay = (
        info.reduce == np.inf or not reduces.any() or (reduces.all() and reduced == chunks[0])
    )
    equal_delay = bool(equal_delay) and _equal(chunks)
    has_bottleneck = ((latency == latency.max()) & (seconds == seconds.max())).any()
    return _Cost(
        repeats=max(step.repeats for step in steps),
        latency=float(latency.max()),
        seconds_per_byte=float(seconds.max()),
        busiest=float(max(np.bincount(ends, chunks).max() for ends in (source, target))),
        reduced=float(reduced),
        uniform=equal_delay and _equal(latency) and _equal(seconds),
        exclusive=equal_delay and bool(has_bottleneck) and not _share_a_link(info, source, target),
    )


def _share_a_link(info: RunInfo, source: Integers, target: Integers) -> bool:
    """Return whether any two transfers compete for the same link."""
    if info.link_settings.sharing == 'none':
        return False
    return bool(np.bincount(info.routes.links_between(source, target)).max(initial=0) > 1)


def _sampled_latency(info: RunInfo) -> float:
    """Estimate the largest latency between workers from a small sample of routes."""
    others = np.array(info.hosts[1 :: max(1, info.workers // 16)])
    latency, _ = info.travel(np.full_like(others, info.hosts[0]), others, np.ones(len(others)))
    return float(latency.max())


def _equal(values: Floats | Integers) -> bool:
    """Return whether all values are equal, up to rounding."""
    return bool(values.max() <= values.min() * (1 + 1e-12))
