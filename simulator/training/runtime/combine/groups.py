"""Communication groups for collective operations."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from bosphorus.simulator.collectives import Ranks, Schedule
from bosphorus.simulator.collectives.timed import Call, Group
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState


class Groups:
    """Creates the communication groups of a run and keeps track of their collectives."""

    def __init__(self, experiment: Experiment, nodes: Mapping[int, NodeState], algorithm: Choice):
        self._experiment = experiment
        self._nodes = nodes
        self._algorithm = algorithm
        self._groups: list[Group] = []
        self.on_full: Callable[[tuple[int, ...], Call], None] | None = None  # gets the members too

    def create(self, members: tuple[int, ...], schedule: Schedule, name: str) -> Group:
        """Create a communication group whose collectives appear in the traces under *name*."""
        devices = [self._nodes[member].device for member in members]
        group = Group(self._experiment.cluster, devices, schedule, name=name)
        if self.on_full is not None:
            group.on_full = partial(self.on_full, members)
        self._groups.append(group)
        return group

    def ranks(self, members: tuple[int, ...], elements: float = 0.0) -> Ranks:
        """Return the topology-aware rank layout for a collective among *members*.

        The layout defines the order of the ranks and their grouping. *elements* is the length of
        the vectors.
        """
        experiment = self._experiment
        nodes = [self._nodes[member] for member in members]
        if nodes[0].host != 'worker':
            return Ranks(len(members))
        devices = [experiment.workers[node.number] for node in nodes]
        size = experiment.wire_bytes(elements)
        return Collective(experiment.info, self._algorithm, devices, size).ranks

    def abandon(self) -> None:
        """Abort every collective in progress."""
        for group in self._groups:
            group.abandon()


def enter(group: Group, rank: int, sizes: Any, value: Any, **options: bool) -> Work:
    """Join the group's next collective, and return a `Work` that ends when *rank* has finished."""
    call, done = group.enter(rank, sizes, value, **options)
    work = Work(group.name, call)
    done.callbacks.append(work.end)
    return work
