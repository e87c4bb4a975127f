"""The vectors that the adversary has observed, and which of them meet in an aggregation."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.aggregation.input_log import Intake, Source
from bosphorus.simulator.training.runtime.neighbors import Neighbors

REMEMBERED_ROUNDS = 3  # per node
NO_RECEIVERS = 0, frozenset[int]()  # the round and receivers of a node that has sent nothing

Key: TypeAlias = tuple[Any, ...]  # message kind, vector name, offset and length
Vectors: TypeAlias = dict[Source, Vector]
Edges: TypeAlias = dict[int, Vector]  # by receiver


class Slot(NamedTuple):
    """Identifies a transmitted vector by its name, slice, round and receiver.

    A *target* of None means all receivers.
    """

    key: Key
    round: int
    target: NodeState | None


class Observed:
    """The recent outgoing vectors of all nodes, before attacks and compression."""

    def __init__(self, nodes: Mapping[int, NodeState], neighbors: Neighbors):
        self._nodes = nodes
        self._neighbors = neighbors
        self._seen: defaultdict[Key, dict[int, dict[int, Vector]]] = defaultdict(dict)
        # The vector of each receiver, by key and sender, and then by round
        self._edges = defaultdict[tuple[Key, int], dict[int, Edges]](dict)
        self._current_edges: dict[tuple[Key, int], tuple[int | None, Edges]] = {}
        self._receivers: dict[tuple[int, str], tuple[int, frozenset[int]]] = {}
        self._workers = {node.id for node in nodes.values() if node.host == 'worker'}
        self._complete_round: dict[Key, int] = {}
        self._recent_rounds = defaultdict[int, deque[int]](lambda: deque(maxlen=REMEMBERED_ROUNDS))

    @property
    def keys(self) -> Iterable[Key]:
        """The keys of all recorded vectors."""
        return self._seen.keys()

    def stores(self) -> list[dict[Any, Any]]:
        """Return the state that is kept per `Key`."""
        return [self._seen, self._edges, self._current_edges, self._complete_round]

    def add(self, sender: int, round_: int, key: Key, vector: Vector) -> None:
        """Record a vector that a node has sent."""
        by_round = self._seen[key].setdefault(sender, {})
        by_round[round_] = vector
        if len(by_round) > REMEMBERED_ROUNDS:
            del by_round[next(iter(by_round))]
        if round_ not in self._recent_rounds[sender]:
            self._recent_rounds[sender].append(round_)

    def add_edges(self, node: NodeState, key: Key, vector: Vector, targets: Sequence[int]) -> None:
        """Record which receivers get *vector*. Others may get another one in the same round."""
        edges = dict.fromkeys(targets, vector)
        by_round = self._edges[key, node.id]
        is_asynchronous_peer = not node.counts_rounds and self._nodes[targets[0]].host == node.host
        if is_asynchronous_peer and not by_round:
            # Its vectors count as successive versions, until it sends two from the same model.
            edges = self._add_to_current_model(node, key, edges)
            if len({*edges.values()}) == 1:
                return
        by_round.setdefault(node.round, {}).update(edges)
        if len(by_round) > REMEMBERED_ROUNDS:
            del by_round[next(iter(by_round))]

    def _add_to_current_model(self, node: NodeState, key: Key, edges: Edges) -> Edges:
        """Record *edges*, and return all that the node has sent since its model last changed."""
        number = None if node.model is None else node.model.number
        earlier_number, earlier = self._current_edges.get((key, node.id), (None, {}))
        if number == earlier_number:
            edges = earlier | edges
        self._current_edges[key, node.id] = number, edges
        return edges

    def forget_used(self, slot: Slot, intake: Intake) -> None:
        """Forget the previous round if one receiver has aggregated all workers in it and this one.

        No attack can refer to it again, and it would make up most of a snapshot.
        """
        if len(intake.sources) != len(self._workers):
            return
        # A `Source` equals its tuple, which is faster to create.
        if {*intake.sources} != {(worker, slot.round, 0) for worker in self._workers}:
            return
        if max(map(len, [self.receivers(worker, intake.kind) for worker in self._workers])) > 1:
            return
        if self._complete_round.get(slot.key) == slot.round - 1:
            for sender, by_round in self._seen[slot.key].items():
                if slot.round in by_round:
                    by_round.pop(slot.round - 1, None)
                    self._edges[slot.key, sender].pop(slot.round - 1, None)
        self._complete_round[slot.key] = slot.round

    def is_recent(self, source: Source) -> bool:
        """Return whether *source* is one of the last rounds in which its sender sent anything.

        Older vectors remain from messages that were not repeated, such as a single broadcast.
        """
        return source.round in self._recent_rounds[source.sender]

    def add_receivers(self, node: NodeState, kind: str, targets: Sequence[int]) -> None:
        """Record the receivers of a message."""
        round_, earlier = self._receivers.get((node.id, kind), NO_RECEIVERS)
        receivers = earlier.union(targets) if round_ == node.round else frozenset(targets)
        self._receivers[node.id, kind] = node.round, receivers

    def receivers(self, sender: int, kind: str) -> frozenset[int]:
        """Return the receivers of a node's latest round of messages, or none for a collective."""
        return self._receivers.get((sender, kind), NO_RECEIVERS)[1]

    def receivers_of(self, sender: int, slot: Slot, vector: Vector) -> frozenset[int]:
        """Like `receivers`, but without those that got another vector in place of *vector*."""
        edges = self._edges[slot.key, sender].get(slot.round, {})
        receivers = self.receivers(sender, slot.key[0])
        others = {receiver for receiver, sent in edges.items() if sent is not vector}
        return receivers - others or receivers

    def of(self, key: Key, sources: Iterable[Source], receivers: frozenset[int]) -> Vectors:
        """Return the vectors from *sources*. A sender's latest vector replaces a forgotten one.

        A sender with one vector per edge contributes that for *receivers*, if it has one.
        """
        receiver = min(receivers, default=-1)
        vectors = {}
        for source in sources:
            if not (by_round := self._seen[key].get(source.sender)):
                continue
            round_ = source.round if source.round in by_round else next(reversed(by_round))
            edges = self._edges[key, source.sender].get(round_, {})
            if receiver in edges:
                vectors[source] = edges[receiver]
            elif not receivers or len({*edges.values()}) <= 1:
                vectors[source] = by_round[round_]
        return vectors

    def split(self, vectors: Vectors) -> tuple[Vectors, Vectors]:
        """Split vectors into those of Byzantine senders and those of honest senders."""
        byzantine: Vectors = {}
        honest: Vectors = {}
        for source, vector in vectors.items():
            (byzantine if self._nodes[source.sender].byzantine else honest)[source] = vector
        return byzantine, honest

    def in_round(self, slot: Slot, receivers: frozenset[int] = frozenset()) -> Vectors:
        """Return the vectors of the slot's round, sorted by sender.

        If none of them is honest, the latest vector of each running honest node is added. With
        *receivers*, nodes that send only to others are left out.
        """
        seen = self._seen[slot.key]
        senders = sorted(seen)
        neighbors = None if slot.target is None else self._neighbors.mixed_by(slot.target)
        if neighbors is not None:
            senders = [sender for sender in senders if sender in neighbors]
        elif receivers:
            senders = [
                sender
                for sender in senders
                if sender in receivers or receivers & self.receivers(sender, slot.key[0])
            ]
        sources = [Source(sender, slot.round) for sender in senders if slot.round in seen[sender]]
        vectors = self.of(slot.key, sources, receivers)
        if all(self._nodes[source.sender].byzantine for source in vectors):
            latest = [
                Source(sender, next(reversed(seen[sender])))
                for sender in senders
                if self._nodes[sender].is_running and not self._nodes[sender].byzantine
            ]
            vectors |= self.of(slot.key, latest, receivers)
        return vectors
