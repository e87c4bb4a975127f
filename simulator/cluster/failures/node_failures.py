"""Node failures, with repair or replacement by spare nodes."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Annotated

from annotated_types import Ge

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.failures.availability import read_trace
from bosphorus.simulator.cluster.failures.device_traces import match_devices
from bosphorus.simulator.cluster.failures.outages import Outage, Span, call_on_start
from bosphorus.simulator.cluster.health.absences import Timetable
from bosphorus.simulator.registry.cluster import FaultProperties
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.units import InputFile, Seconds


def check_node_failures(
    *, mtbf: float | None = None, repair: float | None = None, trace: str | None = None
) -> None:
    """Check that the options specify either `mtbf` and `repair`, or a readable `trace`."""
    if trace is None and (mtbf is None or repair is None):
        raise ValueError('`mtbf` and `repair` are both required unless `trace` is set.')
    if trace is not None:
        if mtbf is not None or repair is not None:
            raise ValueError(
                '`trace` cannot be combined with `mtbf` or `repair`. Remove these options or '
                'remove `trace`.'
            )
        read_trace(trace, failures=True)


@FaultProperties(
    valid=check_node_failures,
    example={'mtbf': '10 s', 'repair': '1 s'},
    only_crashes=True,
    changes_at_timers=True,
    fails_nodes=True,
)
def node_failures(
    cluster: Cluster,
    seeds: Seeds,
    *,
    mtbf: Span | None = None,
    repair: Annotated[Seconds, Ge(0)] | None = None,
    trace: InputFile | None = None,
) -> None:
    """Crash whole nodes at a constant failure rate or according to a trace.

    All GPUs and servers of the node crash. They return when a spare (`checkpoint.spare_nodes`) or a
    repaired node takes its place. In a topology without multi-GPU nodes, each worker is a node.

    Parameters
    ----------
    mtbf : time, optional
        Mean time between failures of one node, exponentially distributed.
    repair : time, optional
        Time until a failed node is usable again.
    trace : str, optional
        CSV file with the columns `device` (the node from 0, or an ID in the `device_table`), `from`
        and `to`, in place of *mtbf* and *repair*. Without `to`, the node is never repaired.
    """
    nodes = _nodes(cluster)
    if trace is not None:
        first_hosts = [gpus[0] for gpus in nodes]
        listed = match_devices(read_trace(trace, failures=True), cluster.graph, first_hosts)
        failures = sorted(
            (start, end, node)
            for node, host in enumerate(first_hosts)
            for start, end in listed.get(host, ())
        )
        for gpus in () if cluster.spare_nodes else nodes:  # a spare would end the absence early
            for gpu in gpus:
                cluster.absences.timetables[gpu].append(Timetable(listed.get(gpus[0], ())))
        events: Iterator[tuple[float, float, int]] = iter(failures)
        if failures and failures[-1][0]:
            cluster.failure_rate += len(failures) / failures[-1][0]
    else:
        assert mtbf is not None  # noqa: S101 - see `check_node_failures`
        assert repair is not None  # noqa: S101
        events = _poisson(seeds, len(nodes), mtbf, repair, stream=repr(cluster.failure_rate))
        cluster.failure_rate += len(nodes) / mtbf
    cluster.crashable.update(gpu for node in nodes for gpu in node)
    call_on_start(cluster, partial(_inject, cluster, nodes, events, is_listed=trace is not None))


def _nodes(cluster: Cluster) -> list[list[int]]:
    """Group the GPUs into nodes by their intra-node switch, with the servers that share it."""
    graph, nodes = cluster.graph, dict[int, list[int]]()
    for host, switch in enumerate(cluster.network.machine_ids.tolist()):
        if graph.nodes[host].get('role') in ('worker', 'gpu') or switch in nodes:
            nodes.setdefault(switch, []).append(host)
    return list(nodes.values())


def _poisson(
    seeds: Seeds, nodes: int, mtbf: float, repair: float, stream: str
) -> Iterator[tuple[float, float, int]]:
    """Sample node failures from a Poisson process.

    Yields the time of each failure, the time at which its repair ends, and the failed node.
    """
    rng, now = seeds.stream('node failures', after=stream), 0.0
    while True:
        now += rng.exponential(mtbf / nodes)
        yield now, now + repair, int(rng.integers(nodes))


def _inject(
    cluster: Cluster,
    nodes: list[list[int]],
    failures: Iterator[tuple[float, float, int]],
    due: Sequence[tuple[float, float, int]] = (),
    *,
    is_listed: bool,
) -> None:
    """Apply the failures that are *due* and any others up to now, and schedule the next one.

    A node that is down cannot fail at random, but a listed failure keeps it down until its end.
    """
    for failure in chain(due, failures):
        start, end, node = failure
        if start > cluster.clock.now:
            resume = partial(_inject, cluster, nodes, failures, [failure], is_listed=is_listed)
            cluster.transitions.call_at(start, resume, crashes=is_listed)
            return
        repairs = cluster.repairs.setdefault(nodes[node][0], [])
        if nodes[node][0] not in cluster.vacancies:
            _crash_node(cluster, nodes[node])
            _schedule_repair(cluster, repairs, end)
        elif is_listed and repairs and end > repairs[-1]:
            repairs.pop()
            _schedule_repair(cluster, repairs, end)


def _crash_node(cluster: Cluster, gpus: list[int]) -> None:
    outages = [Outage(cluster, gpu, crashes=True) for gpu in gpus]
    for outage in outages:
        outage.begin()
    cluster.vacancies[gpus[0]] = [outage.end for outage in outages]
    if cluster.spare_nodes:
        cluster.spare_nodes -= 1
        add_spare = partial(_add_node, cluster)
        cluster.transitions.call_at(cluster.clock.now, add_spare, heals=True, revives=True)


def _schedule_repair(cluster: Cluster, repairs: list[float], end: float) -> None:
    """Make a node available at *end*, unless that time is removed from its *repairs* first."""

    def finish() -> None:
        if end in repairs:
            repairs.remove(end)
            _add_node(cluster)

    repairs.append(end)
    if end < math.inf:
        cluster.transitions.call_at(end, finish, heals=True, revives=True)


def _add_node(cluster: Cluster) -> None:
    """Use a newly available node to replace the node that has been down the longest.

    If no node is down, the available node becomes a spare.
    """
    if not cluster.vacancies:
        cluster.spare_nodes += 1
        return
    for bring_back in cluster.vacancies.pop(next(iter(cluster.vacancies))):
        bring_back()
