"""Record each task that a server assigns to a client, and derive the results that describe them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Literal

from bosphorus.simulator.cluster.transport import Envelope, uncarried_bytes
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.measurement.monitors import Monitor

if TYPE_CHECKING:
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
    from bosphorus.simulator.training.measurement.summary import Summary
    from bosphorus.simulator.training.measurement.updates.staleness import MaxStaleness
    from bosphorus.simulator.training.nodes.messages import Message
    from bosphorus.simulator.training.nodes.state import NodeState

Outcome = Literal['used', 'late', 'lost', 'unfinished']
Moment = tuple[int, float, int, float]
"""When an outcome was decided: its position among all decisions, seconds, rounds and epochs."""


@dataclass(slots=True, eq=False)
class TaskRecord:
    """A row of the table `tasks`.

    Attributes
    ----------
    end : float, optional
        When the server got the reply or the notice of a loss.
    rounds_at_end : int
        The rounds that the run had completed by then.
    is_update : bool
        Whether it counts as an update. A poll does not, although it takes the client's time.
    remedy : str
        If the server did not wait for it, a clause on how to wait.
    weight : float
        The factor that its update got for its staleness.
    transfers : tuple of int
        The fabric's IDs of the task's message and its reply.
    """

    server: NodeState
    client: NodeState
    kind: str
    round: int
    start: float
    end: float | None = None
    rounds_at_end: int = 0
    outcome: Outcome = 'unfinished'
    decided: Moment | None = None
    staleness: int = -1
    samples: int = 0
    bytes: float = 0.0
    is_answered: bool = False
    is_update: bool = False
    remedy: str = ''
    weight: float = 1.0
    transfers: tuple[int, ...] = ()


class TaskLog(Monitor):
    """Follows the clients' tasks from their assignment to their outcome.

    A task is used once its reply is aggregated or its training counts in a round.

    Attributes
    ----------
    records : list of TaskRecord
        In the order of assignment.
    latest : dict of int to TaskRecord
        The latest task of each client, by its id.
    declares_late : bool
        Whether the servers report each update that they use or drop. Otherwise, a reply is late if
        a round has ended without it.
    is_asynchronous : bool
        Whether the run has a staleness even if all its updates are fresh.
    """

    def __init__(
        self,
        board: Scoreboard,
        max_staleness: MaxStaleness,
        summary: Summary,
        *,
        is_federated: bool,
    ):
        self._max_staleness = max_staleness
        self._summary = summary
        self._board = board
        self._clock = board.cluster.clock
        self.records: list[TaskRecord] = []
        self.latest: dict[int, TaskRecord] = {}
        self.declares_late = False
        self.is_asynchronous = False
        self._open = defaultdict[int, dict[TaskRecord, None]](dict)  # by client
        self._last_trained: dict[int, TaskRecord] = {}
        self._decisions = 0
        self._running = 0
        self._seconds = 0.0  # of the closed tasks
        self._starts = 0.0  # the sum of the running tasks' start times
        if is_federated:  # its curves start before the first task
            self._board.client_seconds = self.client_seconds

    @property
    def updates(self) -> list[TaskRecord]:
        """The tasks that count as updates. All of them are known only after `finish`."""
        return [record for record in self.records if record.is_update]

    def client_seconds(self) -> float:
        """Return the total time of all tasks so far."""
        return self._seconds + max(0.0, self._running * self._clock.now - self._starts)

    def open(self, server: NodeState, client: NodeState, kind: str) -> TaskRecord:
        """Record that *server* assigns a task now."""
        if not self.records:
            self._board.client_seconds = self.client_seconds
        record = TaskRecord(server, client, kind, server.round, self._clock.now)
        self.records.append(record)
        self.latest[client.id] = record
        self._open[client.id][record] = None
        self._running += 1
        self._starts += record.start
        return record

    def close(self, record: TaskRecord, *, is_lost: bool = False) -> None:
        """Record that the reply to a task has arrived, or that the task *is_lost*."""
        if record.end is not None:
            return
        record.end = self._clock.now
        record.rounds_at_end = self._board.rounds
        del self._open[record.client.id][record]
        self._running -= 1
        self._starts = self._starts - record.start if self._running else 0.0  # no rounding remains
        self._seconds += record.end - record.start
        if is_lost:
            self.decide(record, 'lost')
        else:
            record.staleness = record.server.round - record.round

    def decide(self, record: TaskRecord, outcome: Outcome) -> None:
        """Set the outcome of a task. Only a late task can still turn out to be used or lost."""
        if record.outcome in ('used', 'lost', outcome):
            return
        record.outcome = outcome
        if outcome == 'used':
            if record.end is None:  # its client has answered with `send` instead of `reply`
                self.close(record)
            record.staleness = record.server.round - record.round
            record.is_update = True
        self._decisions += 1
        record.decided = self._decisions, self._clock.now, self._board.rounds, self._board.epochs

    def use(self, replies: Iterable[Any]) -> None:
        """Mark the tasks as used that these messages have answered."""
        for reply in replies:
            if record := record_of(reply):
                self.decide(record, 'used')

    def aggregate(self, inputs: Iterable[Any]) -> None:
        """Mark the replies among a rule's *inputs* as used, unless the servers report that."""
        if self.records and not self.declares_late:
            self.use(inputs)

    def after_scoring(self, contributions: Sequence[Contribution], /) -> None:
        """Mark the tasks as used whose training has counted in a round."""
        for contribution in contributions if self.records else ():
            record = contribution.task
            if record and record.outcome != 'used' and not contribution.is_personal:
                self.decide(record, 'used')

    def record_training(
        self, client: NodeState, contributions: Sequence[Contribution], samples: int
    ) -> None:
        """Add computations to the task that *client* is working on, or else to its last one."""
        record = self._last_trained.get(client.id)
        for pending in self._open[client.id]:
            if pending.round == client.round and not pending.is_answered:
                record = self._last_trained[client.id] = pending
                break
        if record is not None:
            record.samples += samples
            for contribution in contributions:
                contribution.task = record

    def record_transfer(self, envelope: Envelope) -> None:
        """Add a message to the bytes of a task, if it is that task or its reply."""
        info = envelope.payload.runtime_info
        task = info.get('task') or info.get('completes')
        if task is not None and (record := task.record):
            record.is_answered |= 'completes' in info
            if envelope.source != envelope.target:
                record.bytes += envelope.size
                record.transfers += (envelope.task,)

    def record_canceled(self, envelope: Envelope, unsent: float) -> None:
        """Take the *unsent* bytes of a canceled message off its task, if it belongs to one."""
        info = envelope.payload.runtime_info
        task = info.get('task') or info.get('completes')
        if task is not None and task.record:
            task.record.bytes -= unsent

    def finish(self) -> dict[str, Any]:
        """Settle the remaining outcomes, write the table, and return the keys of the summary."""
        if not self.records and not self.declares_late:
            return {}
        self._settle()
        self._write_table()
        updates = sorted(filter(attrgetter('decided'), self.updates), key=attrgetter('decided'))
        self._record_metric('update_used', updates, [task.outcome == 'used' for task in updates])
        self._record_staleness([task for task in updates if task.outcome == 'used'])
        outcomes = Counter(map(attrgetter('outcome'), updates))
        total = self.client_seconds()
        wasted = sum(self.seconds_of(task) for task in self.records if task.outcome != 'used')
        return {
            'used_updates': outcomes['used'],
            'late_updates': outcomes['late'],
            'lost_updates': outcomes['lost'],
            'client_seconds': total,
            'wasted_time_share': wasted / total if total else 0.0,
        }

    def seconds_of(self, record: TaskRecord) -> float:
        """Return the time that a task has taken so far."""
        return (self._clock.now if record.end is None else record.end) - record.start

    def _settle(self) -> None:
        """Decide the tasks whose replies nothing has used."""
        trained_kinds = {record.kind for record in self.records if record.samples}
        for record in self.records:
            record.is_update |= record.kind in trained_kinds
            if record.outcome != 'unfinished' or record.end is None:
                continue
            if not record.is_update:  # an answered poll has served its purpose
                record.outcome = 'used'
            elif not self.declares_late and self._board.rounds > record.rounds_at_end:
                self.decide(record, 'late')

    def _write_table(self) -> None:
        recorder = self._board.cluster.recorder
        records = self.records
        if not records or not recorder.wants('tasks'):
            return
        for record in records if (cut := uncarried_bytes(self._board.cluster)) else ():
            record.bytes -= sum(cut[id_].size for id_ in record.transfers if id_ in cut)
        now = self._clock.now
        columns = {
            'server': [record.server.device for record in records],
            'client': [record.client.device for record in records],
            'end': [now if record.end is None else record.end for record in records],
        }
        for name in ('kind', 'round', 'start', 'outcome', 'staleness', 'samples', 'bytes'):
            columns[name] = [*map(attrgetter(name), records)]
        recorder.extend('tasks', columns)

    def _record_staleness(self, used: Sequence[TaskRecord]) -> None:
        """Record the staleness of the *used* updates, unless the programs have their own.

        A server without a loop over rounds counts its updates instead, which only it can know.
        """
        used = [task for task in used if task.server.counts_rounds]
        values = [task.staleness for task in used]
        if 'mean_staleness' not in self._summary.sums and (self.is_asynchronous or any(values)):
            self._record_metric('staleness', used, values)
            for task in used:
                self._max_staleness.record(task.client.device, task.staleness)

    def _record_metric(self, name: str, tasks: Sequence[TaskRecord], values: Sequence[int]) -> None:
        """Record one value per task, at the time of its outcome, and their mean."""
        self._summary.pool(f'mean_{name}', sum(values), len(values))
        record_metric = self._board.cluster.recorder.metric
        for task, value in zip(tasks, values, strict=True):
            if task.decided:
                _, seconds, rounds, epochs = task.decided
                record_metric(seconds, rounds, epochs, task.client.device, name, value)


def record_of(reply: Message | Any) -> TaskRecord | None:
    """Return the task that a message has answered, if a server assigned that to a client."""
    task = getattr(reply, 'runtime_info', {}).get('completes')
    return task and task.record
