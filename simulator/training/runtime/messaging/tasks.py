"""Assign tasks to nodes, detect lost tasks, and query which nodes are online."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.training.basics.work import Work, finished_work
from bosphorus.simulator.training.measurement.updates.task_log import TaskLog, TaskRecord
from bosphorus.simulator.training.nodes.messages import NO_METADATA, Content, Message, Sent
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.messaging.sender import Sender, as_ids
from bosphorus.simulator.training.runtime.messaging.wire import Wire


class Task:
    """A request for which the sender gets either a reply or a loss notification, never both.

    Only a task from a server to a worker has a *record* in the *log*.
    """

    def __init__(
        self,
        open_tasks: dict[Task, None],
        on_loss: Callable[[], None],
        log: TaskLog,
        record: TaskRecord | None,
    ):
        self._open_tasks = open_tasks
        self._on_loss = on_loss
        self._log = log
        self.record = record
        self._is_lost = False
        open_tasks[self] = None

    def accept_reply(self) -> bool:
        """Close the task when its reply arrives, and return whether to deliver the reply.

        The reply is dropped if the task was already reported as lost.
        """
        self.close(is_lost=False)
        return not self._is_lost

    def lose(self, _: Any = None) -> None:
        """Report the task as lost if it is still pending."""
        if self in self._open_tasks:
            self.close(is_lost=True)
            self._is_lost = True
            self._on_loss()

    def close(self, *, is_lost: bool) -> None:
        """End the task without notifying its sender."""
        self._open_tasks.pop(self, None)
        if self.record is not None:
            self._log.close(self.record, is_lost=is_lost)


class Tasks:
    """Tracks the tasks assigned with `Node.assign`, and reports which nodes are online."""

    def __init__(self, cluster: Cluster, roster: Roster, sender: Sender, wire: Wire, log: TaskLog):
        self.log = log
        self._cluster = cluster
        self._roster = roster
        self._sender = sender
        self._wire = wire
        self._open: defaultdict[int, dict[Task, None]] = defaultdict(dict)  # by assignee
        self._watchers: list[tuple[Sequence[int], Work]] = []

    def is_online(self, id_: int) -> bool:
        """Return whether a node has neither crashed nor left."""
        device = self._roster.nodes[id_].device
        cluster = self._cluster
        if cluster.has_crashed(device) or id_ in self._roster.departed:
            return False
        # Programs start before the faults of 0 s have acted.
        return cluster.clock.now > 0 or not cluster.absences.overlap(device, 0.0, 0.0)

    def online(self, ids: Sequence[int]) -> tuple[int, ...]:
        """Return the nodes among *ids* that are online."""
        if not self._cluster.down and not self._roster.departed and self._cluster.clock.now:
            return tuple(ids)
        return tuple(filter(self.is_online, ids))

    def offline_workers(self) -> tuple[int, ...]:
        """Return the ids of the workers that have crashed or left.

        The cost does not depend on the number of online workers.
        """
        candidates = set(self._roster.departed)
        cluster = self._cluster
        for device in cluster.down if cluster.clock.now else {*cluster.down, *cluster.crashable}:
            candidates.update(node.id for node in self._roster.on_device(device))
        workers = (id_ for id_ in candidates if self._roster.nodes[id_].host == 'worker')
        return tuple(sorted(id_ for id_ in workers if not self.is_online(id_)))

    def wait_online(self, ids: Sequence[int]) -> Work:
        """Return a `Work` that waits until any of the given nodes is online.

        Its result holds the ids of the nodes in *ids* that are online at that time.
        """
        if online := self.online(ids):
            return finished_work('wait_online', online)
        work = Work('wait_online')
        self._watchers.append((ids, work))
        return work

    def assign(
        self, node: NodeState, to: Any, kind: str, content: Content, size: float | None
    ) -> Sent:
        """Send one task to each receiver."""
        sent = self._sender.sent_together([])
        for target in as_ids(to):
            assignee = self._roster.nodes[target]
            notify = partial(self._notify, node, node.life, node.round, assignee, kind, content)
            record = None
            if node.host == 'server' and assignee.host == 'worker':
                record = self.log.open(node, assignee, kind or next(iter(content), ''))
                self._wire.on_send = self.log.record_transfer
            task = Task(self._open[assignee.id], notify, self.log, record)
            if self.is_online(assignee.id):
                metadata = {'task': task}
                sent.append(
                    self._sender.send(node, target, kind, content, None, size, task.lose, metadata)
                )
            else:
                task.lose()
        if not sent:  # results of `compressed` and `exact` still get their values
            self._sender.send(node, [], kind, content, None, size)
        return sent

    def lose_tasks_of(self, node: NodeState) -> None:
        """Report all pending tasks assigned to a crashed or departed node as lost."""
        for task in [*self._open.get(node.id, ())]:
            task.lose()

    def forget_all(self) -> None:
        """Discard all pending tasks without notifying their senders.

        This is called before all programs restart.
        """
        for tasks in self._open.values():
            for task in [*tasks]:
                task.close(is_lost=True)

    def wake_watchers(self) -> None:
        """Resume each `wait_online` call for which a requested node is now online."""
        watchers = self._watchers
        self._watchers = []
        for ids, work in watchers:
            if online := self.online(ids):
                work.finish(online)
            else:
                self._watchers.append((ids, work))

    def _notify(
        self,
        node: NodeState,
        life: int,
        round_: int,
        assignee: NodeState,
        kind: str,
        content: Content,
    ) -> None:
        if node.life != life or not node.is_running:
            return
        header = {'round': round_, 'contributions': (), 'runtime_info': NO_METADATA}
        kind = kind or next(iter(content), '')
        task = Message({'source': node.id, 'number': node.number, 'kind': kind} | header | content)
        notice = {'source': assignee.id, 'number': assignee.number, 'kind': 'lost', 'task': task}
        notice['runtime_info'] = {'notice': True}
        self._wire.deliver_locally(node, Message(header | notice))
