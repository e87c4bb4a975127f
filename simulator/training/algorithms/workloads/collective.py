"""The `collective` workload: time repeated calls of one collective."""

from __future__ import annotations

from collections.abc import Iterator
from copy import copy
from dataclasses import replace
from math import isnan, nan
from pathlib import Path
from typing import Annotated, Any

from annotated_types import Ge, Gt, Le

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.devices.stragglers import has_delay
from bosphorus.simulator.cluster.engine.tcp_warmup import (
    WARMUP_CALLS,
    adopt_connections,
    settle_windows,
    window_state,
)
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.collectives import Schedule, Streamed, chunk_sizes, least_traffic
from bosphorus.simulator.collectives.auto import Only
from bosphorus.simulator.collectives.declared import postcondition_problem, rank_count_problem
from bosphorus.simulator.collectives.formulas import traffic_formulas
from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.recording.options import NOTHING
from bosphorus.simulator.registry import COLLECTIVES, TrainingProperties
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.workloads.repeated import Executions, Program
from bosphorus.simulator.training.basics.prediction.approximate import Approximate
from bosphorus.simulator.training.basics.prediction.collective_plan import (
    LARGE,
    Collective,
    auto_flows,
    flow_traffic,
    predict_collectives,
)
from bosphorus.simulator.training.basics.prediction.exchange_load import (
    collective_load,
    messages_per_call,
)
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, declares_sizes
from bosphorus.simulator.training.basics.prediction.tcp_time import Calls, tcp_seconds
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.units import Bytes, FlopCount


def predict(
    info: RunInfo, *, algorithm: Choice, repeat: int, warmup: int, **options: Any
) -> dict[str, float]:
    """Predict the duration of one collective call, and the total bytes of all calls."""
    size, calls = options['bytes'], Calls(repeat, warmup)
    if algorithm.properties.simulated_as_flows:
        seconds, total = _predict_auto(info, size, calls, algorithm.options.get('only'))
    else:
        seconds, total = predict_collectives([Collective.of(info, algorithm, size)], size, calls)
    speeds = info.devices.speed[info.hosts] if info.devices and options.get('work') else [0]
    if min(speeds) < max(speeds):  # ranks enter at different times
        seconds = Approximate(seconds)
    predictions = {'bytes': total * repeat, 'collective_seconds': seconds}
    return {name: value for name, value in predictions.items() if not isnan(value)}


def _predict_auto(info: RunInfo, size: float, calls: Calls, only: Only) -> tuple[float, float]:
    """Predict the duration and the traffic of one `auto` all-reduce, in seconds and bytes."""
    if info.workers < 2 or info.graph is None or info.devices is None:
        return nan, nan
    call = auto_flows(info, info.hosts, only).transmission(size)
    seconds = call.seconds
    if info.routes.network.tcp is not None:
        steps, delay = flow_traffic(info, info.hosts, size, only)
        seconds = tcp_seconds(info, steps, calls) + delay
    return Approximate(seconds), float(call.sizes.sum())


def check(info: RunInfo, *, algorithm: Choice, **options: Any) -> tuple[str, ...]:
    """Return the errors in a plug-in's schedule, and warn if a name suggests another operation."""
    if algorithm.properties.ambiguity:
        warn(algorithm.properties.ambiguity, kind='ambiguous_key')
    has_tcp = info.network is None or info.network.tcp is not None
    if options['warmup'] not in (0, WARMUP_CALLS) and not has_tcp:
        message = '`training.collective.warmup` has no effect without TCP. Remove it.'
        warn(no_effect(message, 'training.warmup'))
    problem = rank_count_problem(algorithm, info.workers)
    if algorithm.is_custom and not problem:
        group = Collective.of(info, algorithm, options['bytes'])
        problem = postcondition_problem(algorithm, group.schedule, info.workers)
    return (problem,) if problem else ()


def unused_settings(*, algorithm: Choice, work: float, **_: Any) -> dict[str, str]:
    """Return the cluster settings that have no effect on this workload, each with the reason."""
    reasons = {'memory': 'the `collective` workload does not simulate device memory'}
    if work:
        return reasons
    if not algorithm.properties.simulated_as_flows:
        reasons['preset'] = reasons['profile'] = (
            'nothing is computed, and only `algorithm: auto` uses the calibrated device timings'
        )
    no_work = 'nothing is computed unless `training.collective.work` is set'
    return reasons | {'speed': no_work, 'stragglers': no_work}


def _message_load(info: RunInfo, _predicted: float, *, repeat: int, **options: Any) -> MessageLoad:
    messages = repeat * messages_per_call(info, info.workers, options, options['bytes'])
    return collective_load(messages, options)


def _sizes(*, repeat: int, work: float, stream: bool | None, **options: Any) -> Sizes:
    return Sizes(
        vector_bytes=options['bytes'],
        calls=repeat,
        flops_per_call=work,
        may_stream=stream is not False,
    )


@declares_sizes(_sizes)
@TrainingProperties(
    check=check,
    predict=predict,
    message_load=_message_load,
    learns=False,
    bytes_formulas=lambda *, algorithm, repeat, **_: traffic_formulas(algorithm, once=repeat == 1),
    metrics=('time_per_call', 'bus_bandwidth', 'bytes_sent', 'busiest_link'),
    compared_by='time_per_call',
    unused_settings=unused_settings,
)
def collective(
    experiment: Experiment,
    *,
    algorithm: Annotated[Choice, COLLECTIVES],
    bytes: Annotated[Bytes, Gt(0)],  # noqa: A002  # the scenario key
    repeat: Annotated[int, Ge(1), Le(100_000)] = 1,
    warmup: Annotated[int, Ge(0), Le(1000)] = WARMUP_CALLS,
    work: Annotated[FlopCount, Ge(0)] = 0.0,
    stream: bool | None = None,
) -> dict[str, Any]:
    """Measure the duration of a collective operation among the workers, without training.

    All ranks start together, and start the next call when all have finished. Each rank may first do
    some computation, which stragglers slow down, or wait for the `delay` of `per_step`. A call is
    timed from the first rank's entry to the last rank's exit.

    A crash aborts the call. It restarts, including the computation, once all ranks have recovered,
    and its time is still measured from the first entry.

    Parameters
    ----------
    algorithm : collective
        Collective to time; `auto` chooses an all-reduce by message size, as NCCL does.
    bytes : size
        Size of each rank's vector.
    repeat : int
        Number of consecutive timed calls.
    warmup : int
        Number of unrecorded calls that warm the TCP connections before time 0, as in nccl-tests.
        They have no faults or stragglers. Under packet loss, the windows then start at their
        long-run limit. Use 0 to time a transfer on new connections.
    work : flop
        Computation that each rank performs before each call.
    stream : bool, optional
        Generate the schedule step by step, in bounded memory. By default this is done above eight
        million messages.
    """
    group = Collective.of(experiment.info, algorithm, bytes)
    if algorithm.is_custom:  # the report reads only the warnings of the run itself
        postcondition_problem(algorithm, group.schedule, len(group.devices))
    whole = len(group.streamed) <= LARGE if stream is None else not stream
    whole |= algorithm.properties.simulated_as_flows  # it needs only a few flows per rank
    schedule = group.schedule if whole else group.streamed
    if warmup and experiment.cluster.network.tcp is not None:
        _warm_connections(experiment.cluster, group, schedule, work, warmup)
    study = _CollectiveBenchmark(experiment, group, schedule, work)
    study.run(study.executions(repeat))
    seconds = sum(study.makespans) / len(study.makespans) if study.makespans else None
    moved = least_traffic(algorithm.properties.postcondition, schedule.ranks) * bytes
    return {
        'collective': {
            'seconds': seconds,
            'ranks': schedule.ranks,
            'bytes': bytes,
            'bus_bandwidth': moved / seconds if seconds else None,
            **_margins(experiment.info, algorithm),
        },
        'measured': {'collective_seconds': seconds},
    }


def _warm_connections(
    cluster: Cluster, group: Collective, schedule: Schedule | Streamed, work: float, calls: int
) -> None:
    """Run *calls* on an undisturbed copy of *cluster*, and give *cluster* their connections."""
    network = cluster.network
    copied = Cluster(
        cluster.graph,
        replace(network, loss=0 * network.loss, summing_switches=copy(network.summing_switches)),
        cluster.devices,
        Recorder(Path(), NOTHING),
        link_settings=replace(cluster.link_settings, jitter=None),
        seeds=Seeds(cluster.seeds.seed),
    )
    clock, fabric = copied.clock, copied.fabric
    ranks = Group(copied, group.devices, schedule, name=group.algorithm.name)
    sizes = chunk_sizes(group.size, schedule.chunks)

    def program(rank: int) -> Program:
        if work:  # idle connections may restart meanwhile
            yield copied.compute(group.devices[rank], work, operation='work', step=0)
        yield ranks.enter(rank, sizes)[1]

    for _ in range(calls):
        before = window_state(fabric.connections)
        clock.run(clock.all_of([clock.process(program(rank)) for rank in range(schedule.ranks)]))
        settle_windows(fabric.connections)
        if window_state(fabric.connections) == before:  # further calls would repeat this one
            break
    adopt_connections(cluster.fabric, fabric, clock.now)


def _margins(info: RunInfo, algorithm: Choice) -> dict[str, list[str]]:
    """Return the summary entry that compares the benchmark with NCCL, if a GPU is specified."""
    profile = info.devices.profile if info.devices else None
    network = info.physical_network
    if profile is None or network is None:
        return {}
    has_tcp = info.network is not None and info.network.tcp is not None
    if algorithm.properties.simulated_as_flows and has_tcp:
        note = 'The constants of the device describe RDMA networks, so the error on TCP is unknown.'
    elif algorithm.properties.simulated_as_flows:
        note = (
            'Expected error: the A100 and H100 presets have median errors of 1 to 12 % from '
            '256 MiB, and up to 75 % for smaller all-reduces. Other presets were not compared.'
        )
    else:
        note = ' '.join(_explicit_schedule_margins(network, profile))
    return {'margins': [note]}


def _explicit_schedule_margins(network: Network, profile: DeviceProfile) -> Iterator[str]:
    """Yield the sentences on how a collective other than `auto` differs from NCCL's."""
    yield "Only `algorithm: auto` accounts for NCCL's latencies."
    if within := network.measured_intra_node_efficiency:
        yield (
            f'Links within a node achieve {100 * within:.0f} % of their bandwidth. Expected error '
            'from 256 MiB: on one A100 or H100 node, the times of `all_gather`, `reduce_scatter` '
            'and `alltoall` are 16 to 20 % too short; on several nodes, they are off by 1 to 8 %.'
        )
    if len(set(network.machine_ids.tolist())) > 1 and profile.network_efficiency < 1:
        yield (
            f'Links between nodes run at their nominal rate, of which NCCL on {profile.name} '
            f'reaches about {100 * profile.network_efficiency:.0f} %.'
        )


class _CollectiveBenchmark(Executions):
    """A benchmark that times consecutive calls to a collective operation."""

    what = 'the collective'
    metric = 'collective_seconds'

    def __init__(
        self, experiment: Experiment, group: Collective, schedule: Schedule | Streamed, work: float
    ):
        super().__init__(experiment, group.devices)
        self.work = work
        self.entered = 0
        self.sizes = chunk_sizes(group.size, schedule.chunks)
        self.ranks = self.group(self.nodes, schedule, group.algorithm.name)

    def program(self, number: int, step: int) -> Program:
        """Run one rank's computation, if any, followed by its part of the collective."""
        cluster = self.experiment.cluster
        if self.work or has_delay(cluster.straggler):
            yield cluster.compute(self.nodes[number], self.work, operation='work', step=step)
        if self.entered < step:  # the first rank to enter, over all attempts
            self.entered, self.since = step, cluster.clock.now
        yield from self.call(self.ranks, number, self.sizes, step)
