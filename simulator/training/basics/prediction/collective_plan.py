"""Plan a collective operation on a specific cluster and predict its cost."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from math import nan
from typing import Any

import networkx as nx
import numpy as np
from numpy.typing import ArrayLike

from bosphorus.simulator.collectives import (
    Prediction,
    Ranks,
    Schedule,
    Streamed,
    Transfers,
    chunk_sizes,
    own_chunk_sizes,
    traffic,
)
from bosphorus.simulator.collectives.auto import AutoSchedule, Only
from bosphorus.simulator.collectives.declared import build_schedule, rank_count_problem
from bosphorus.simulator.collectives.pipelined import PipelinedAllReduce
from bosphorus.simulator.collectives.schedule import repeated_steps
from bosphorus.simulator.diagnostics.errors import ScheduleError
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.prediction.collective_time import Pattern, Step, Timing
from bosphorus.simulator.training.basics.prediction.tcp_time import MAX_CALLS, Calls, Traffic
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.topologies.order import ring_order

LARGE = 2**23  # transfers submitted to the fabric at once, about a gigabyte
MAX_ROWS = 2**28  # schedule rows scanned to find the communication pattern
MAX_ROUTES = 2**18  # routes looked up for a prediction


class Collective:
    """The execution plan for a collective over a set of workers (by default, all workers).

    *size* is the vector's size in bytes, which determines the number of segments if *algorithm*
    does not. The topology-aware rank order is computed only if the algorithm asks for it, because
    that traverses the whole graph.
    """

    def __init__(
        self, info: RunInfo, algorithm: Choice, devices: list[int] | None = None, size: float = 0.0
    ):
        self.info, self.algorithm, self.size = info, algorithm, size
        self.devices = info.hosts if devices is None else devices

    @classmethod
    def of(cls, info: RunInfo, algorithm: Choice, size: float) -> Collective:
        """Return the plan for a collective over all workers, cached per cluster."""
        if (algorithm, size) not in info.plans:
            info.plans[algorithm, size] = cls(info, algorithm, size=size)
        plan: Collective = info.plans[algorithm, size]
        return plan

    @cached_property
    def ranks(self) -> Ranks:
        """The order of the ranks and their grouping in the network topology."""
        graph, network, options = self.info.graph, self.info.network, self.algorithm.options
        if graph is None or network is None:
            return Ranks(self.info.workers)
        if self.size and options.get('segments', 1) is None:
            whole = Collective(self.info, self.algorithm, self.devices)
            alpha, beta = Timing(self.info, [whole.pattern]).alpha_beta()
            return replace(whole.ranks, length=self.size * beta / alpha if alpha else np.inf)
        groups: Any = tuple(graph.nodes[device].get('group') for device in self.devices)
        order = None
        if options.get('order') == 'by_topology':
            links = zip(network.source.tolist(), network.target.tolist(), strict=True)
            rates = dict(zip(links, network.bandwidth.tolist(), strict=True))
            order = ring_order(graph, self.devices, rates)
        nics = _nics(graph, self.devices)
        rows = _filled_rows(graph, self.devices)
        return Ranks(len(self.devices), None if None in groups else groups, order, nics, rows=rows)

    @cached_property
    def schedule(self) -> Schedule:
        """The collective's complete transfer schedule."""
        return build_schedule(self.algorithm, self.ranks)

    @cached_property
    def streamed(self) -> Streamed:
        """A lazily generated version of the schedule, for schedules that do not fit in memory."""
        if problem := rank_count_problem(self.algorithm, self.ranks.count):
            raise ScheduleError(problem)
        return Streamed.of(self.algorithm.function, self.ranks, **self.algorithm.options)

    @cached_property
    def pattern(self) -> Pattern | None:
        """The distinct communication steps of the schedule, or None if there are too many."""
        schedule, devices = self.streamed.steps(), np.array(self.devices)
        read = route_count = 0

        def first_steps() -> Iterator[Transfers]:
            nonlocal read
            for transfers in schedule.transfers:
                read += len(transfers.source)
                yield transfers
                if read > MAX_ROWS:
                    return

        distinct, key = dict[bytes, Step](), b''
        active, chained = np.ones(schedule.ranks, np.bool_), True
        for repeats, step in repeated_steps(schedule._replace(transfers=first_steps())):
            chained &= bool((active[step.source] | active[step.target]).all())
            active[:] = False
            active[step.source] = active[step.target] = True
            ends = devices[step.source], devices[step.target]
            rows: Integers = np.array(np.broadcast_arrays(*ends, step.count, step.reduce), np.int64)
            key = rows.tobytes()
            earlier = distinct[key].repeats if key in distinct else 0
            distinct[key] = Step(earlier + repeats, rows)
            route_count += 0 if earlier else rows.shape[1]
            if route_count > MAX_ROUTES:
                return None
        if unread := schedule.rows - read:  # a very long ring: assume that its last step repeats
            last = distinct[key]
            distinct[key] = Step(last.repeats + unread / last.rows.shape[1], last.rows)
        return Pattern(list(distinct.values()), chained and not unread)

    def traffic(self, size: float, calls: int = 1) -> list[Traffic]:
        """Return the transfers of up to `MAX_CALLS` consecutive *calls* on *size* bytes."""
        if self.algorithm.properties.simulated_as_flows:
            steps, _ = flow_traffic(
                self.info, self.devices, size, self.algorithm.options.get('only')
            )
        else:
            steps = Timing(self.info, [self.pattern]).traffic(size / self.streamed.chunks)
        return steps * min(calls, MAX_CALLS)

    def sizes(self, numbers: Sequence[int], bytes_: float) -> Floats:
        """Return the size in bytes of each chunk of the schedule.

        *numbers* holds the length of a single vector, or the length of each rank's part. *bytes_*
        is the size of one element.
        """
        if len(numbers) > 1:
            return bytes_ * own_chunk_sizes(np.array(numbers, float), self.schedule.chunks)
        return bytes_ * chunk_sizes(numbers[0], self.schedule.chunks, whole=True)


def predict_collectives(
    groups: Sequence[Collective], size: float, calls: Calls = Calls()
) -> tuple[float, float]:
    """Predict the time and traffic of concurrent collectives on vectors of *size* bytes.

    The time is the mean over consecutive *calls*, which pay for slow start unless they warm up.

    Returns
    -------
    seconds : float
        An `Approximate` unless it is known to be exact; NaN if there is no prediction.
    bytes : float
        Bytes sent by one group; NaN if the collective has no closed form.
    """
    first, info = groups[0], groups[0].info
    timing = Timing(info, [group.pattern for group in groups])
    prediction = Prediction(None, nan, nan)
    if (closed_form := first.algorithm.properties.predict) is not None:
        costs = (*timing.alpha_beta(), 1.0 / info.reduce)
        prediction = closed_form(first.ranks, size, *costs, **first.algorithm.options)
    if first.algorithm.properties.simulated_as_flows:  # simulated as flows, not per schedule row
        return nan, prediction.total_bytes
    seconds = timing.seconds(size / first.streamed.chunks, prediction.seconds, calls)
    return seconds, prediction.total_bytes


def total_bytes(info: RunInfo, devices: list[int], schedule: Schedule, sizes: ArrayLike) -> float:
    """Return the bytes that one call sends, given the *sizes* of its chunks."""
    scheduled = traffic(schedule, sizes).total
    if not isinstance(schedule, AutoSchedule) or info.network is None or len(devices) < 2:
        return scheduled
    # The flows of `auto` have the bytes of its schedule unless a switch sums. Routes are costly.
    if not info.network.summing_switches and np.ptp(info.network.machine_ids[devices]):
        return scheduled
    size = scheduled / (2 * (len(devices) - 1))
    return float(auto_flows(info, devices, schedule.only).transmission(size).sizes.sum())


def auto_flows(info: RunInfo, devices: list[int], only: Only) -> PipelinedAllReduce:
    """Return the timing model of an `auto` all-reduce among *devices*, cached per cluster."""
    assert info.graph is not None  # noqa: S101  # callers have a cluster
    key = *devices, only
    if key not in info.plans:
        profile = info.devices.profile if info.devices else None
        sharing = info.link_settings.sharing
        info.plans[key] = PipelinedAllReduce(
            info.graph, info.routes, sharing, profile, devices, only
        )
    flows: PipelinedAllReduce = info.plans[key]
    return flows


def flow_traffic(
    info: RunInfo, devices: list[int], size: float, only: Only
) -> tuple[list[Traffic], float]:
    """Return the two phases of an `auto` all-reduce, and its further delay in seconds."""
    flows = auto_flows(info, devices, only)
    sizes, delay, _ = flows.transmission(size)
    phase = slice(len(sizes) // 2)
    source, target = (
        np.array(devices)[ranks[phase]] for ranks in (flows.schedule.source, flows.schedule.target)
    )
    return [Traffic(2, source, target, sizes[phase])], delay


def grid_sides(graph: nx.Graph[int]) -> list[int]:
    """Return the sides of a torus or mesh that have links, or [] for other topologies."""
    shape = graph.graph.get('shape')
    sides = shape if isinstance(shape, list | tuple) else ()  # a user's graph may hold anything
    return [side for side in sides if isinstance(side, int) and side > 1]


def _filled_rows(graph: nx.Graph[int], workers: Sequence[int]) -> int | None:
    """Return the number of a grid's rows that hold *workers*, if all hold equally many."""
    if not (sides := grid_sides(graph)):
        return None
    counts = Counter(worker // sides[-1] for worker in workers)
    return len(counts) if len({*counts.values()}) == 1 else None


def _nics(graph: nx.Graph[int], workers: Sequence[int]) -> int:
    """Return the number of workers per group that have a dedicated NIC.

    These are the workers with links both inside and outside their group. The result is the minimum
    over all groups, and at least 1.
    """
    groups = {node: data.get('group') for node, data in graph.nodes(data=True)}
    if len({groups[worker] for worker in workers}) < 2:
        return 1
    nic_counts = Counter[Any]()
    for worker in workers:
        inside = {groups[near] == groups[worker] for near in graph[worker]}
        nic_counts[groups[worker]] += len(inside) == 2
    return max(1, min(nic_counts.values()))
