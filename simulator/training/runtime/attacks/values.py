"""Attacks on the vectors that Byzantine nodes send.

The value of an attacked vector is computed when a receiver first uses it. By then the adversary has
seen the honest vectors of that kind and round. If there are none, it uses the latest vector from
each honest node.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import getitem
from typing import Any, NamedTuple, TypeAlias

import numpy as np

from simulator.catalogue import Choice
from simulator.errors import ScenarioError
from simulator.learning.arrays import Floats
from simulator.robust.arrays import stacked_rows
from simulator.training.adversary import Adversary, Attackers
from simulator.training.gossip.mixing import mix_models
from simulator.training.runtime.aggregation import Aggregation
from simulator.training.runtime.graph import Graph
from simulator.training.runtime.neighbors import Neighbors
from simulator.training.runtime.rule_inputs import matching_part
from simulator.training.runtime.state import NodeState
from simulator.training.runtime.vectors import Vector, mean

__all__ = ['ValueAttacks', 'equivocates', 'reject_receiver_attacks', 'sends_per_receiver']

REMEMBERED_ROUNDS = 3  # per node

Key: TypeAlias = tuple[Any, ...]  # message kind, vector name, offset and length
Vectors: TypeAlias = dict[int, Vector]  # by sender, or for one sender by round


class Slot(NamedTuple):
    """Identifies a transmitted vector by its name, slice, round and receiver.

    A *target* of None means all receivers.
    """

    key: Key
    round: int
    target: NodeState | None


def sends_per_receiver(node: NodeState, targets: Sequence[NodeState]) -> bool:
    """Return whether a Byzantine node must craft a separate message for each receiver."""
    if node.byzantine is None:
        return False
    attacks = [attack.properties for attack in node.byzantine.on('values')]
    among_peers = node.host == targets[0].host == 'worker'
    if among_peers and any(attack.knows == 'all' for attack in attacks):
        return True  # the attack looks at each receiver's own neighbors
    return any(attack.per_receiver or attack.needs_receiver for attack in attacks)


def equivocates(node: NodeState) -> bool:
    """Return whether a node currently sends different values to the members of a group."""
    return any(attack.properties.per_receiver for attack in node.attacks('values'))


class ValueAttacks:
    """Records outgoing vectors and replaces those of Byzantine nodes with attack vectors.

    Attributes
    ----------
    names_sent : set of str
        The message kinds and vector names that Byzantine nodes have sent.
    """

    def __init__(
        self,
        adversary: Adversary,
        nodes: Mapping[int, NodeState],
        graph: Graph,
        neighbors: Neighbors,
        aggregation: Aggregation,
        mixing: Choice,
    ):
        self._adversary = adversary
        self._nodes = nodes
        self._graph = graph
        self._neighbors = neighbors
        self._aggregation = aggregation
        self._mixing = mixing
        self._seen: defaultdict[Key, dict[int, Vectors]] = defaultdict(dict)
        self._crafted: dict[Slot, tuple[Vectors, Vector]] = {}
        self.names_sent: set[str] = set()

    def overhear(self, node: NodeState, kind: str, content: Mapping[str, Any]) -> None:
        """Record the vectors in an honest node's message, so that attacks can use them.

        For a slice, the full vector is recorded.
        """
        for name, value in content.items():
            if isinstance(value, Vector):
                whole = value if value.whole is None else value.whole[0]
                self._remember(node, (kind, name), whole, node.round)

    def sent(
        self,
        node: NodeState,
        names: Key,
        vector: Vector,
        target: NodeState | None = None,
        round_: int | None = None,
    ) -> Vector:
        """Return the vector that a node sends, after applying any active value attacks."""
        round_ = round_ or node.round
        key = self._remember(node, names, vector, round_)
        party = node.byzantine
        if party is None:
            return vector
        self.names_sent.update(names)
        if not node.attacks('values', round_):
            return vector
        if party.vectors and party.vectors.isdisjoint(names):
            return vector
        if target is not None and target.model is None:  # it has crashed
            return vector
        receiver = None if target is None else target.model
        model = None
        if any(attack.properties.needs_model for attack in party.on('values')):
            model = self._global_model(node, vector, target)
        slot = Slot(key, round_, target)
        craft = partial(self._run_attack, node, party, vector, slot, receiver, model)
        return self._graph.later(craft, vector)

    def _global_model(
        self, node: NodeState, vector: Vector, target: NodeState | None
    ) -> Vector | None:
        """Return the part of the global model that *vector* will update.

        It is taken from the receiver if that holds a model, and otherwise from a server or the
        sender.
        """
        keepers = [self._nodes[server] for server in self._aggregation.keeping_servers]
        holders = [target] if target is not None and target.is_keeper else [*keepers, node]
        parts = (matching_part(holder.model, vector) for holder in holders)
        return next((part for part in parts if part is not None), None)

    def stand_in(self, node: NodeState, method: str, model: Vector) -> Vector:
        """Return a substitute result for a computation that a rushing attacker skips.

        The result is the mean of the honest vectors, or a zero update if none is visible.
        """
        round_ = node.round
        sees_all = node.byzantine is not None and node.byzantine.knowledge == 'all'

        def make() -> Vector:
            similar = [
                vector
                for key in (self._seen if sees_all else ())
                for vector in self._visible(Slot(key, round_, None))[1].values()
                if vector.kind == result.kind and len(vector) == len(result)
            ]
            if not similar:
                return model if method == 'train' else model * 0.0
            return self._graph.derive(mean, *similar, like=result)

        result = self._graph.later(make, model)
        result.weight = float(method == 'train')
        result.is_gradient = method == 'gradient'
        result.contributions = None
        return result

    def _remember(self, node: NodeState, names: Key, vector: Vector, round_: int) -> Key:
        """Store a node's original vector so that attacks can observe it, and return its key."""
        self._graph.bind((vector,))
        key = *names, vector.start, vector.length
        by_round = self._seen[key].setdefault(node.id, {})
        by_round[round_] = vector
        if len(by_round) > REMEMBERED_ROUNDS:
            del by_round[next(iter(by_round))]
        return key

    def _visible(self, slot: Slot) -> tuple[Vectors, Vectors]:
        """Return the vectors that the adversary can observe when it attacks a message.

        Both results map each sender to its vector. The first has all vectors of the round in
        *slot*. The second has the honest vectors that an attack may use.
        """
        seen = self._seen[slot.key]
        neighbors = None if slot.target is None else self._neighbors.heard_by(slot.target)
        senders = [sender for sender in sorted(seen) if neighbors is None or sender in neighbors]
        current = {
            sender: seen[sender][slot.round] for sender in senders if slot.round in seen[sender]
        }
        honest_senders = [sender for sender in senders if not self._nodes[sender].byzantine]
        honest = {sender: current[sender] for sender in honest_senders if sender in current}
        if not honest:
            honest = {sender: next(reversed(seen[sender].values())) for sender in honest_senders}
        return current, honest

    def _run_attack(
        self,
        node: NodeState,
        party: Attackers,
        own: Vector,
        slot: Slot,
        receiver: Vector | None,
        model: Vector | None,
    ) -> Vector:
        """Run the coordinated attack for all Byzantine nodes and return *node*'s attack vector."""
        originals, crafted = self._crafted.get(slot, ({}, own))
        if originals.get(node.id) is not own:
            current, honest = self._visible(slot)
            current[node.id] = own
            originals = {
                sender: current[sender]
                for sender in sorted(current)
                if self._nodes[sender].byzantine
            }
            attack = self._attack(party, own, slot, [*originals], [*honest])
            operands = receiver, model, *originals.values(), *honest.values()
            crafted = self._graph.derive(attack, *operands, length=len(own), pure=False)
            self._crafted[slot] = originals, crafted
            if len(self._crafted) > 8 * len(self._adversary.by_role) * len(self._nodes):
                del self._crafted[next(iter(self._crafted))]
        row = [*originals].index(node.id)
        return self._graph.derive(getitem, crafted, row, like=own, pure=False)

    def _attack(
        self, party: Attackers, own: Vector, slot: Slot, byzantine: list[int], honest: list[int]
    ) -> Callable[..., Floats]:
        """Return a function that computes the attack vectors of all Byzantine nodes for a message.

        The function takes the receiver's model, the global model, the Byzantine nodes' original
        vectors and the honest vectors. It returns an array of shape (b, d).
        """
        kind = own.kind
        target = slot.target
        count = self._aggregation.last_count  # may differ in later rounds, e.g. with sampling
        context = self._aggregation.inputs.context(slot.round, honest + byzantine, own)
        if target is None:
            reject_receiver_attacks(party)
        weights = None
        if kind == 'model' and target is not None and self._neighbors.heard_by(target) is not None:
            by_sender = self._neighbors.weights(target)
            weights = np.array([by_sender.get(sender, 0.0) for sender in honest + byzantine])
        sign = np.float32(-1 if kind == 'change' else 1)  # attacks are defined on gradients

        def try_rule(receiver: Floats | None, vectors: Floats) -> Floats:
            if kind != 'model' or receiver is None:
                return np.asarray(sign * self._aggregation.trial(sign * vectors, context))
            mixing_weights = [1.0 / (1 + len(vectors))] * len(vectors)
            if weights is not None and len(weights) == len(vectors):
                mixing_weights = weights.tolist()
            senders = range(1 + len(vectors))  # the receiver's state is not known
            blank = replace(context, senders=senders, state={}, model=receiver)
            return mix_models(self._mixing, receiver, list(vectors), mixing_weights, blank).vector

        def attack(receiver: Floats | None, model: Floats | None, *vectors: Floats) -> Floats:
            rows = stacked_rows(vectors)
            if sign < 0:
                rows *= sign
            return sign * self._adversary.attacked(
                party.role,
                rows[: len(byzantine)],
                lambda: rows[len(byzantine) :],
                about=(slot.key, target),
                n=count or self._aggregation.last_count,
                rule=partial(try_rule, receiver),
                step=slot.round - 1,
                receiver=receiver,
                weights=weights if honest else None,
                target=None if target is None else target.number,
                senders=honest,
                model=model,
                sends_models=kind == 'model',
                server_lr=1.0 if kind == 'gradient' else self._aggregation.server_lr,
            )

        return attack


def reject_receiver_attacks(party: Attackers) -> None:
    """Reject attacks that require the receiver's local model, which collectives do not provide."""
    for attack in party.on('values'):
        if attack.properties.needs_receiver:
            raise ScenarioError(
                f"adversary.{party.role}: {attack.name} requires the receiver's local model, "
                'but a collective has no single receiver. Use another attack, or a gossip '
                'algorithm that calls `node.mix`.'
            )
