"""Count whose updates the honest nodes have received and used, for the table `updates`.

An input counts as used when it arrives. Rules run later, in the lazy graph, and then take back the
inputs that they reject. Counts are in parameters, so the slices of an update sum to exactly one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Hashable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, TypeAlias
from weakref import ref

from bosphorus.simulator.robust.arrays import Indices
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.updates.update_bins import UpdateBins
from bosphorus.simulator.training.nodes.messages import Message, message_payload
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.aggregation.rules import OnSelection
from bosphorus.simulator.training.runtime.containers import flattened

NOTHING_COUNTED = (
    "No worker's update reached `node.aggregate`, `node.mix` or an all-reduce of an honest node in "
    'a completed round. A program that combines updates with its own code can report them with '
    '`node.record_inputs`.'
)


@dataclass(slots=True, eq=False)
class _Input:
    """One part of a worker's update at one receiver.

    *received* is its *size* without the overlap with other parts. A collective has no *receiver*.
    *judged_by* is the vector whose selection counts, if a message has several for the same part.
    """

    bins: UpdateBins
    round: int
    number: int
    size: float
    received: float
    receiver: NodeState | None = None
    is_attacking: bool = False
    is_used: bool = True
    is_selected: bool = False
    judged_by: str = ''

    def mark_attacking(self) -> None:
        if not self.is_attacking:
            self.is_attacking = True
            self.bins.pending += self.round, self.number, 0, 0, self.size, self.size * self.is_used

    def judge(self, is_selected: bool) -> None:
        """Record a rule's decision. An input that is aggregated repeatedly needs one selection."""
        self.is_selected |= is_selected
        if self.is_used != self.is_selected:
            self.is_used = self.is_selected
            size = self.size if self.is_used else -self.size
            self.bins.pending += self.round, self.number, 0, size, 0, size * self.is_attacking

    def discard(self) -> None:
        """Take back all counts. Without a size, a rule that runs later changes nothing."""
        used = self.received - self.size * (not self.is_used)
        attacking = self.size * self.is_attacking
        counts = self.received, used, attacking, attacking * self.is_used
        self.bins.pending += self.round, self.number, *(-count for count in counts)
        self.size = self.received = 0


class _Relayed(NamedTuple):
    """The inputs behind the update that an edge server sends in a round."""

    round: int
    inputs: list[_Input]

    def judge(self, is_selected: bool) -> None:
        """Record the decision of the next level, which can only overrule a selection."""
        for counted in () if is_selected else self.inputs:
            counted.is_selected = False
            counted.judge(is_selected=False)


Receipt: TypeAlias = list[_Input | _Relayed | None]
"""For each row of an aggregation, the counted input to which the rule's decision applies."""

Stamp: TypeAlias = tuple[int, Hashable]
"""The round in which a collective's input counts, and the identity of the update behind it."""


class UpdateCounts(Monitor):
    """Counts each update once per honest receiver, however often a program aggregates it.

    Attributes
    ----------
    has_robust_rule : bool
        Whether a program has passed updates to a rule other than the mean.
    reports_selection : bool
        Whether a rule or a program's filter has reported which updates it selected.
    earliest_repeat : callable
        Returns the earliest round that a recovery could still repeat.
    """

    def __init__(self, experiment: Experiment, roster: Roster):
        self.has_robust_rule = False
        self.earliest_repeat: Callable[[], int] = lambda: 0
        self._experiment = experiment
        self._board = experiment.scoreboard
        self._nodes = roster.nodes
        self._dimension = experiment.parameters
        self._is_recorded = experiment.recorder.wants('updates') and not self._board.timing_only
        self._bins = UpdateBins(roster.workers)
        # Other vectors, such as a loss or logits, are the updates only if no parameters are sent.
        self._data_bins = UpdateBins(roster.workers)
        # By message, receiver and part. An entry goes when its message does.
        self._inputs: dict[ref[Message], dict[int, dict[Hashable, _Input]]] = {}
        self._forget = self._inputs.__delitem__
        self._relayed: dict[int, _Relayed] = {}  # of each edge server's latest round
        self._collected: dict[int, tuple[Hashable, dict[Hashable, _Input]]] = {}  # by sender
        self._undecided: dict[int, Receipt] = {}
        self._revocable = defaultdict[int, list[_Input]](list)  # by round
        self.reports_selection = False

    def stamp(self, node: NodeState, group: Hashable) -> Stamp:
        """Describe the input with which *node* now joins a collective of *group*.

        Vectors with no computation in between, such as a model and its momentum, are one update.
        """
        return self._round_at(node), (node.round, group, *node.contributions[-1:])

    def _round_at(self, node: NodeState) -> int:
        """Return the round in which the current inputs of *node* count."""
        if self._experiment.cluster.is_asynchronous or node.is_relay:
            return self._board.rounds + 1
        return node.round

    def record(
        self, node: NodeState, messages: Sequence[Message], name: str, *, may_select: bool = False
    ) -> Receipt:
        """Count the vector *name* of the *messages* that *node* combines."""
        if node.byzantine or not self._is_recorded:
            return []
        round_ = self._round_at(node)
        receipt: Receipt = []
        for message in messages:
            sender = self._nodes[message.source]
            row: _Input | _Relayed | None = None
            if sender.host == 'worker' and sender is not node:
                counted = self._count(node, round_, sender, message, name)
                if may_select and not counted.judged_by:
                    counted.judged_by = name
                if counted.judged_by in ('', name):
                    row = counted
            elif sender.id in self._relayed and self._relayed[sender.id].round == message.round:
                row = self._relayed[sender.id]
            receipt += (row,)
        if node.is_relay:
            self._relay(node, receipt)
        return receipt

    def _relay(self, node: NodeState, receipt: Receipt) -> None:
        if node.id not in self._relayed or self._relayed[node.id].round != node.round:
            self._relayed[node.id] = _Relayed(node.round, [])
        inputs = self._relayed[node.id].inputs
        for row in receipt:
            if row is not None:
                inputs += row.inputs if isinstance(row, _Relayed) else [row]

    def _count(
        self, node: NodeState, round_: int, sender: NodeState, message: Message, name: str
    ) -> _Input:
        """Count one vector, unless *node* has aggregated the same part of this message before."""
        info = message.runtime_info
        vector: Any = message.__dict__.get(name)
        original = info['original'] if 'original' in info else message  # noqa: SIM401 - faster
        if (key := ref(original, self._forget)) not in self._inputs:
            self._inputs[key] = {}
        if node.id not in (by_receiver := self._inputs[key]):
            by_receiver[node.id] = {}
        parts = by_receiver[node.id]
        is_slice = type(vector) is Vector and vector.layout is None
        part = (vector.start, vector.length) if is_slice else name
        if part not in parts or not parts[part].size:
            bins, size = self._data_bins, float(self._dimension)  # of arrays or numbers
            if is_slice or (type(vector) is Vector and vector.kind != 'data'):
                bins, size = self._bins, vector.length
            elif type(vector) is Vector:
                size *= _fraction_of(original, vector)
            new = size
            if parts:  # a program may aggregate both the whole vector and its slices
                counted = sum(other.size for other in parts.values() if other.bins is bins)
                new = max(0, min(size, self._dimension - counted))
            parts[part] = _Input(bins, round_, sender.number, size, new, node)
            self._revocable[round_] += (parts[part],)
            bins.pending += round_, sender.number, new, new, 0, 0
        party = sender.byzantine
        if party and 'attacking' in info and party.corrupts((message.kind, name)):
            parts[part].mark_attacking()
        return parts[part]

    def record_collective(
        self,
        kind: str,
        part: tuple[int, int],
        senders: Iterable[tuple[NodeState, Stamp, int, bool]],
    ) -> Receipt:
        """Count the inputs of a collective once for all of its members.

        The inputs are vectors of this *kind*, and *part* is their offset and length. Each of
        *senders* is a node, its `stamp`, the number of updates that are summed in its input, and
        whether that input is corrupted.
        """
        if not self._is_recorded:
            return []
        bins, size = (self._data_bins, self._dimension) if kind == 'data' else (self._bins, part[1])
        key = kind if kind == 'data' else part
        receipt: Receipt = []
        for sender, (round_, update), times, is_corrupted in senders:
            if sender.host != 'worker':
                return []
            if sender.id not in self._collected or self._collected[sender.id][0] != update:
                self._collected[sender.id] = update, {}
            _, parts = self._collected[sender.id]
            counted = None
            if key not in parts or not parts[key].size:
                total = size * times
                counted = parts[key] = _Input(bins, round_, sender.number, total, total)
                self._revocable[round_] += (counted,)
                bins.pending += round_, sender.number, total, total, 0, 0
            if is_corrupted:
                parts[key].mark_attacking()
            receipt += (counted,)
        return receipt

    def await_selection(self, receipt: Receipt) -> OnSelection | None:
        """Return the function to which a rule passes its selection among the rows of *receipt*."""
        if not any(receipt):
            return None
        self._undecided[id(receipt)] = receipt
        return partial(self._select, receipt)

    def _select(self, receipt: Receipt, selected: Indices | None) -> None:
        """Take back the rows of *receipt* that a rule has not *selected*."""
        self._undecided.pop(id(receipt), None)
        if selected is not None:
            self.reports_selection = True
            reject(receipt, keep={*map(int, selected)})

    def round_counted(self) -> None:
        """Move the counts of completed rounds into their bins."""
        self._bins.advance(self._board.rounds)
        self._data_bins.advance(self._board.rounds)
        earliest = self.earliest_repeat()
        while self._revocable and (oldest := next(iter(self._revocable))) < earliest:
            del self._revocable[oldest]

    def rolled_back(self, round_: int, node: NodeState | None, /) -> None:
        """Take back the inputs of the discarded rounds, from which no model has learned."""
        for number, inputs in self._revocable.items():
            if number >= round_:
                for counted in inputs:
                    if node is None or counted.receiver is node:
                        counted.discard()
                inputs[:] = [counted for counted in inputs if counted.size]

    def write(self) -> None:
        """Write the table, or note why it is absent. Call it after the last model is computed."""
        if not self._is_recorded:
            return
        if self.reports_selection:  # an aggregate that was never computed has entered no model
            for receipt in self._undecided.values():
                reject(receipt)
        for bins in (self._bins, self._data_bins):
            columns = bins.columns(self._board.rounds, self._dimension)
            if len(columns['node']):
                self._experiment.recorder.extend('updates', columns)
                self._experiment.notes['reports_selection'] = self.reports_selection
                if self.has_robust_rule:
                    self._experiment.notes['robust_rule'] = True
                return
        self._experiment.notes['absent_tables'] = {'updates': NOTHING_COUNTED}


def reject(receipt: Receipt, keep: Container[int] = ()) -> None:
    """Count the inputs of *receipt* as unused, except for the rows in *keep*."""
    for row, counted in enumerate(receipt):
        if counted is not None:
            counted.judge(row in keep)


def _fraction_of(message: Message, vector: Vector) -> float:
    """Return the length of *vector* relative to that of all vectors in *message*."""
    values: Iterable[Any] = flattened(message_payload(message)).values()
    total = sum(value.length for value in values if type(value) is Vector)
    return vector.length / max(total, vector.length, 1)
