"""Run the execution trace of a real program on the scenario's cluster, without learning."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le, MinLen
from numpy.typing import NDArray
from simpy.events import Event

from bosphorus.simulator.cluster.cluster import Devices
from bosphorus.simulator.cluster.transport import Transport
from bosphorus.simulator.collectives import Schedule, chunk_sizes
from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.placement.chakra.ranks import GroupCall, RankPlan, read_ranks
from bosphorus.simulator.placement.traces import Collective as Call
from bosphorus.simulator.registry import ALL_REDUCES, COLLECTIVES, TrainingProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.workloads.repeated import Executions, Program
from bosphorus.simulator.training.algorithms.workloads.trace_queues import DeviceQueues, Mailbox
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective, total_bytes
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, declares_sizes
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.units import InputFile

Floats = NDArray[np.float64]


def collective_schedule(
    call: Call, info: RunInfo, all_reduce: Choice, devices: list[int] | None = None
) -> tuple[Schedule, Floats]:
    """Build the communication schedule for a collective call in a trace.

    Return the schedule and its chunk sizes in bytes. *devices* defaults to all workers.
    """
    kind, size = call
    devices = info.hosts if devices is None else devices
    count = len(devices)
    vector = size * count if kind in ('all_gather', 'gather') else size
    if kind in ('all_to_all', 'gather', 'scatter'):  # one step of direct messages, rooted at rank 0
        source, target = np.nonzero(~np.eye(count, dtype=bool))
        used = {'gather': target == 0, 'scatter': source == 0}.get(kind, source != target)
        source, target = source[used], target[used]
        zeros = np.zeros(len(source), int)
        chunk = source if kind == 'gather' else target
        columns: Any = (zeros, source, target, chunk, zeros + 1, zeros > 0)
        return Schedule(count, count, *columns), chunk_sizes(vector, count)
    choice = all_reduce if kind in ('all_reduce', 'barrier') else COLLECTIVES.choice(kind)
    schedule = Collective(info, choice, devices, size=vector).schedule
    return schedule, chunk_sizes(vector, schedule.chunks)


def predict(
    info: RunInfo, *, path: str | list[str], all_reduce: Choice, repeat: int = 1
) -> dict[str, float]:
    """Predict the total traffic and the compute time of a trace.

    The compute time is that of the busiest host thread or GPU stream on any worker.
    """
    assert info.devices is not None  # noqa: S101 - predictions need a cluster
    plans = read_ranks(path, info.workers)
    calls = Counter[GroupCall]()
    sent = 0.0
    busy = 0.0
    for rank, plan in enumerate(plans):
        calls.update(call for call in plan.calls.values() if call.members[0] == rank)
        sent += sum(message.size for message in plan.trace.messages.values() if message.sends)
        seconds = _durations(plan, info.devices, info.hosts[rank])
        busy = max(busy, _busiest_queue(plan, seconds)[1])
    for call, times in calls.items():
        if len(call.members) > 1:
            devices = [info.hosts[rank] for rank in call.members]
            schedule, sizes = collective_schedule(call.collective, info, all_reduce, devices)
            sent += times * total_bytes(info, devices, schedule, sizes)
    return {'bytes': repeat * sent, 'busy_seconds': repeat * busy}


@declares_sizes(lambda *, repeat, **_: Sizes(calls=repeat))
@TrainingProperties(
    predict=predict,
    learns=False,
    metrics=('time_per_round', 'bytes_sent', 'busiest_link'),
    compared_by='time_per_round',
)
def execution_trace(
    experiment: Experiment,
    *,
    path: InputFile | Annotated[list[InputFile], MinLen(1)],
    all_reduce: Annotated[Choice, ALL_REDUCES] = ALL_REDUCES.choice('ring'),
    repeat: Annotated[int, Ge(1), Le(100_000)] = 1,
) -> dict[str, Any]:
    """Run a Chakra execution trace (.et or JSON) on the simulated cluster.

    An operation starts when its data dependencies have finished. It takes its measured time or, if
    there is none, the time for its ``num_ops`` at the device's speed. Stragglers slow down both.
    The host and the GPU streams run concurrently, each executing one operation at a time.
    Collectives run in order within their process group. Collectives and sends are simulated on the
    cluster's links, and their measured times are ignored.

    If a worker crashes, the execution restarts once all workers have recovered. Its time is
    measured from the first attempt.

    Parameters
    ----------
    path : str or list of str
        A single trace file that all workers execute. For one trace per rank, specify their folder,
        their prefix (``run`` for ``run.0.et``, ``run.1.et``, ...), or a list of files in rank
        order.
    all_reduce : collective
        All-reduce algorithm.
    repeat : int
        Number of consecutive executions.

    References
    ----------
    .. [1] Sridharan et al., "Chakra: Advancing Performance Benchmarking and Co-design using
       Standardized Execution Traces", arXiv:2305.14516, 2023.

    Checked against
    ---------------
    authors' code
        `mlcommons/chakra` at 0c82a08, `schema/protobuf/et_def.proto`, for the file format only.
    """
    plans = read_ranks(path, len(experiment.workers))
    trace = _TraceRun(experiment, plans, all_reduce)
    trace.run(trace.executions(repeat))
    busy = experiment.cluster.fabric.devices['busy'][experiment.workers]
    metrics = {
        'seconds': float(np.mean(trace.makespans)) if trace.makespans else None,
        'operations': max(len(plan.trace.graph) for plan in plans),
        'collectives': max(len(plan.trace.collectives) for plan in plans),
    }
    return {'execution_trace': metrics, 'measured': {'busy_seconds': float(busy.max())}}


def _durations(plan: RankPlan, devices: Devices, device: int) -> Floats:
    trace = plan.trace
    return trace.seconds / devices.speedup + trace.graph.flops / float(devices.speed[device])


def _busiest_queue(plan: RankPlan, seconds: Floats) -> tuple[str, float]:
    names, queues = np.unique(plan.trace.queues, return_inverse=True)
    totals = np.bincount(queues, seconds)
    return str(names[totals.argmax()]), float(totals.max())


class _TraceRun(Executions):
    """Executes every rank's trace on the simulated cluster."""

    def __init__(self, experiment: Experiment, plans: list[RankPlan], all_reduce: Choice):
        super().__init__(experiment, experiment.workers)
        cluster = experiment.cluster
        self._plans = plans
        self._transport = Transport(cluster)
        self._mailbox = Mailbox()
        self._calls: dict[GroupCall, tuple[Group, Floats]] = {}
        for call in dict.fromkeys(call for plan in plans for call in plan.calls.values()):
            if len(call.members) > 1:
                devices = [self.nodes[rank] for rank in call.members]
                schedule, sizes = collective_schedule(
                    call.collective, experiment.info, all_reduce, devices
                )
                self._calls[call] = self.group(devices, schedule, call.collective.kind), sizes
        self._seconds = [
            _durations(plan, cluster.devices, device)
            for plan, device in zip(plans, self.nodes, strict=True)
        ]
        self._main_queues = [
            _busiest_queue(plan, seconds)[0]
            for plan, seconds in zip(plans, self._seconds, strict=True)
        ]
        cluster.diagnoses.append(lambda: self._mailbox.diagnosis())  # noqa: PLW0108 - it is replaced

    def begin(self, step: int) -> Event:
        """Start executing the trace on all ranks.

        Each attempt has its own mailbox, so messages from aborted attempts are ignored.
        """
        self._mailbox = Mailbox()
        return super().begin(step)

    def program(self, number: int, step: int) -> Program:
        """Start each operation of a rank as soon as all its dependencies have finished."""
        plan = self._plans[number]
        cluster = self.experiment.cluster
        device = self.nodes[number]
        delays, straggler = self.start_step(device, step)
        yield from delays
        queues = DeviceQueues(cluster, device, self._main_queues[number], step, straggler)
        finished = Event(cluster.clock)
        waiting = Counter(after for successors in plan.successors for after in successors)
        ready = [index for index in range(len(plan.successors)) if not waiting[index]]
        remaining = len(plan.successors)

        def release(index: int) -> None:
            nonlocal remaining
            remaining -= 1
            for after in plan.successors[index]:
                waiting[after] -= 1
                if not waiting[after]:
                    ready.append(after)

        def advance(done: int | None = None) -> None:
            if queues.closed:
                return
            if done is not None:
                release(done)
            while ready:
                index = ready.pop()
                if not self._start(number, index, queues, step, partial(advance, index)):
                    release(index)
            queues.dispatch()
            if not remaining:
                finished.succeed()

        try:
            advance()
            yield finished
        finally:
            queues.close()

    def _start(
        self, rank: int, index: int, queues: DeviceQueues, step: int, done: Callable[[], None]
    ) -> bool:
        """Start an operation, and return whether it is still in progress.

        If the operation completes immediately, *done* is never called.
        """
        plan = self._plans[rank]
        if (call := plan.calls.get(index)) is not None and len(call.members) > 1:
            group, sizes = self._calls[call]
            left: Any = group.enter(call.members.index(rank), sizes)[1]
            left.callbacks.append(lambda _: done())
            return True
        if (transfer := plan.transfers.get(index)) is not None:
            if transfer.source == rank:
                source, target = self.nodes[rank], self.nodes[transfer.target]
                size = plan.trace.messages[index].size
                self._transport.send(
                    source, target, size, transfer, 'send', step, box=self._mailbox
                )
            return self._mailbox.wait(rank, transfer, done)
        if seconds := float(self._seconds[rank][index]):
            queues.add(
                plan.trace.queues[index], index, plan.trace.graph.names[index], seconds, done
            )
        return bool(seconds)
