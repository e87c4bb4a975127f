"""Repeat a workload on the devices of a cluster, restarting it after crashes."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray
from simpy.events import Event

from bosphorus.simulator.cluster.devices.stragglers import Straggler, split_step
from bosphorus.simulator.cluster.engine.graph import TaskGraph
from bosphorus.simulator.collectives import Schedule, Streamed
from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.training.experiment import Experiment

Program: TypeAlias = Generator[Event, Any, Any]


class Executions:
    """Base class for workloads that are executed and timed repeatedly on a set of devices.

    A subclass defines a `program` per device, or overrides `begin`. A crash aborts the current
    attempt, including its programs and everything started with `launch` and `call`.
    """

    what = 'the graph'
    metric = 'makespan'

    def __init__(self, experiment: Experiment, nodes: list[int]):
        self.experiment, self.nodes = experiment, nodes
        self.makespans: list[float] = []  # seconds
        self.since = 0.0  # start of the current execution's first attempt
        self.talked = 0.0  # total seconds that devices spent in collectives in this attempt
        self.launched: Any = None  # the most recent task graph
        # ends the current attempt; its value is True on success
        self._over = Event(experiment.clock)
        self._began = 0.0  # start of the current attempt
        self._crashes = 0  # aborted attempts of the current execution
        self._programs: list[Program] = []
        self._groups: list[Group] = []
        self.delays: dict[int, float] = {}  # by device, at the start of its current attempt
        cluster = experiment.cluster
        cluster.on_crash.append(self._on_crash_or_recovery)
        cluster.on_return.append(self._on_crash_or_recovery)
        cluster.diagnoses.append(self._diagnosis)

    def begin(self, step: int) -> Event:
        """Start one execution of the workload, and return its completion event."""
        clock = self.experiment.clock
        self._programs = [self.program(number, step) for number in range(len(self.nodes))]
        return clock.all_of([clock.process(program) for program in self._programs])

    def program(self, number: int, step: int) -> Program:
        """Run the workload once on a single device.

        *number* is the device's index in `nodes`.
        """
        raise NotImplementedError

    def note(self, step: int, began: float) -> None:
        """Record the results of the execution that has just finished."""

    def run(self, program: Program) -> None:
        """Start *program* as a process, and simulate until the run ends."""
        self.experiment.clock.process(program)
        self.experiment.run()

    def executions(self, repeat: int) -> Program:
        """Execute the workload *repeat* times, then end the run."""
        for step in range(1, repeat + 1):
            yield from self.execution(step)
            self.experiment.scoreboard.round_done()
        self.experiment.scoreboard.end()

    def execution(self, step: int, repeats: int = 1) -> Program:
        """Execute the workload once, retrying after crashes.

        The recorded duration is the elapsed time divided by *repeats*.
        """
        cluster, clock, done = self.experiment.cluster, self.experiment.clock, False
        self.since, self._crashes = clock.now, 0
        while not done:
            self._over, self._began, self.talked = Event(clock), clock.now, 0.0
            if up := not any(map(cluster.has_crashed, self.nodes)):
                ended: Any = self.begin(step)
                ended.callbacks.append(partial(_end_attempt, self._over, True))
            done = yield self._over  # completion, a crash or a recovery
            if up and not done:
                self._crashes += 1
                self._abandon()
            for node in () if done else self.nodes:
                cluster.record_open_wait(node, 'interrupted' if up else 'recovery', step)
        self.note(step, self._began)
        self.makespans.append((clock.now - self.since) / repeats)
        self.experiment.scoreboard.metric(self.metric, self.makespans[-1], step=step)

    def start_step(self, device: int, step: int) -> tuple[list[Event], Straggler]:
        """Sample the stragglers of one execution on *device*, and keep it busy for its delay.

        Return the events to wait for, and the straggler model for the computations.
        """
        cluster = self.experiment.cluster
        delay, straggler = split_step(cluster.straggler, device)
        self.delays[device] = delay
        return [cluster.work(device, delay, 'delay', 'compute', step)] if delay else [], straggler

    def launch(self, tasks: TaskGraph, order: NDArray[Any], step: int) -> Event:
        """Start a task graph, and return its completion event.

        The duration of each computation is sampled now, in the given *order*.
        """
        clock, cluster, sizes = self.experiment.clock, self.experiment.cluster, tasks.size.copy()
        stragglers = {device: self.start_step(device, step)[1] for device in self.nodes}
        for k in order.tolist():
            device = int(tasks.device[k])
            sizes[k] = stragglers[device](device, clock.now, float(sizes[k]))
        tasks = replace(tasks, size=sizes, step=np.full(len(tasks), step, np.int32))
        self.launched = cluster.fabric.launch_graph(tasks)
        over = clock.opening(self.launched.exit)
        cluster.fabric.open(clock.now, self.launched.entry)
        return over

    def group(self, devices: list[int], schedule: Schedule | Streamed, name: str) -> Group:
        """Create a communication group on which collectives can be run."""
        self._groups.append(Group(self.experiment.cluster, devices, schedule, name=name))
        return self._groups[-1]

    def call(self, group: Group, rank: int, sizes: NDArray[Any], step: int) -> Program:
        """Run a collective on one rank, and record its duration.

        *sizes* is the size of each chunk in bytes.
        """
        since = self.experiment.clock.now
        yield group.enter(rank, sizes)[1]
        self.talked += self.experiment.clock.now - since
        self.experiment.waited(group.devices[rank], group.name, step, since)

    def _on_crash_or_recovery(self, device: int) -> None:
        """Abort the current execution attempt when one of its devices crashes or recovers."""
        if device in self.nodes:
            _end_attempt(self._over, False)

    def _abandon(self) -> None:
        """Cancel all computations and transfers of the current execution attempt."""
        clock, fabric = self.experiment.clock, self.experiment.cluster.fabric
        for program in self._programs:
            program.close()
        if self.launched is not None:
            fabric.abandon(clock.now, self.launched)
            clock.forget([self.launched.exit])
        for group in self._groups:
            group.abandon()
        for node in self.nodes:
            fabric.wipe(clock.now, node, messages=False)

    def _diagnosis(self) -> Iterator[str]:
        """Describe the unfinished execution for a deadlock report."""
        if not self._over.triggered:
            crashes = f'after {self._crashes} crash{"es" * (self._crashes > 1)} '
            yield (
                f'execution {len(self.makespans) + 1} of {self.what} is not done: '
                f'{crashes * (self._crashes > 0)}it has been waiting for its operations since '
                f'{self._began:.6g} s'
            )


def _end_attempt(over: Event, done: bool, _: Event | None = None) -> None:
    """Signal that an execution attempt has succeeded or failed, unless it has already ended."""
    if not over.triggered:
        over.succeed(done)
