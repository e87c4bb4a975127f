"""Find the vectors that meet an attacked vector at its receiver, and their weights."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Attackers
from bosphorus.simulator.training.basics.journal.state import State
from bosphorus.simulator.training.lazy.vectors import NOT_A_SLICE, Vector
from bosphorus.simulator.training.nodes.messages import Message, message_payload
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.aggregation.aggregation import Aggregation
from bosphorus.simulator.training.runtime.aggregation.input_log import Intake, Source, sources_of
from bosphorus.simulator.training.runtime.aggregation.planned import read_messages
from bosphorus.simulator.training.runtime.attacks.observed import Key, Observed, Slot, Vectors
from bosphorus.simulator.training.runtime.attacks.references import AS_SENT, LazyConversion
from bosphorus.simulator.training.runtime.containers import flattened
from bosphorus.simulator.training.runtime.neighbors import Neighbors


class Scene(NamedTuple):
    """The vectors that an attack works on, and the aggregation that it plans against."""

    byzantine: Vectors  # before the attack
    honest: Vectors
    receivers: frozenset[int]
    intake: Callable[[], Intake | None]  # it may become known only after the attack is created
    conversion: LazyConversion = AS_SENT


class MixCall(NamedTuple):
    """The arguments of a `Node.mix`."""

    node: NodeState
    messages: Sequence[Message]
    name: str
    own: Vector
    weights: tuple[float, ...]  # one per message
    state: State | None = None  # that of the node's rule, if it takes a context


class Scenes:
    """Builds the scene of an attack from the observed vectors and the receiver's current call.

    Attributes
    ----------
    per_slice : bool
        Whether the slices of a vector are attacked separately, because a rule sees only one slice.
    mix : MixCall, optional
        The call whose attack vectors are being created.
    """

    def __init__(
        self,
        nodes: Mapping[int, NodeState],
        observed: Observed,
        neighbors: Neighbors,
        aggregation: Aggregation,
        protocol: Choice | None,
        *,
        per_slice: bool,
    ):
        self._nodes = nodes
        self._observed = observed
        self._neighbors = neighbors
        self._aggregation = aggregation
        self._pair_weights: Mapping[str, float] = (
            protocol and protocol.properties.pair_weights
        ) or {}
        self.per_slice = per_slice
        self.mix: MixCall | None = None

    def find(
        self, node: NodeState, party: Attackers, own: Vector, slot: Slot, receiver: Vector | None
    ) -> Scene:
        """Return the scene in which *node*'s vector *own* is replaced.

        *receiver* is the model of the slot's target.
        """
        target = slot.target
        scene = None
        if own.kind == 'model' and target is not None:
            # Without neighbors, as in Epidemic Learning, only the mix shows a round's senders.
            needs_senders = party.uses_honest and self._neighbors.mixed_by(target) is None
            scene = self._of_mix(slot) if party.on_updates or needs_senders else None
        scene = scene or self._at_receiver(node, party, own, slot)
        if party.on_updates and self.pair_weight(slot) and target and receiver:
            scene = _with_receiver(scene, target, receiver, own)
        source = Source(node.id, slot.round)
        return scene._replace(byzantine=_with_own(scene.byzantine, source, own))

    def mixing_rule(self, peer: NodeState) -> Choice:
        """Return the gossip rule that *peer* applies in its current round."""
        return self._neighbors.mixing_rule(peer)

    def pair_weight(self, slot: Slot) -> float | None:
        """Return the weight of the slot's model at its receiver, if peers average in pairs."""
        return self._pair_weights.get(slot.key[0])

    def mixed_fragment(self, slot: Slot) -> Vector | None:
        """Return the receiver's own fragment in its current mix. It may be newer than its model."""
        mix = self.mix
        if mix is None or mix.node is not slot.target or slot.key[-2] >= NOT_A_SLICE:
            return None
        return mix.own if mix.own.start == slot.key[-2] else None

    def _at_receiver(self, node: NodeState, party: Attackers, own: Vector, slot: Slot) -> Scene:
        """Return the vectors that meet *node*'s vector at its receiver."""
        observed = self._observed
        intakes = self._aggregation.intakes
        kind = slot.key[0]
        if not party.plans_for_receiver:
            return Scene(*observed.split(observed.in_round(slot)), frozenset(), lambda: None)
        receivers = observed.receivers_of(node.id, slot, own)
        if slot.target is not None:
            receivers = frozenset([slot.target.id])
        current = intakes.current
        sources: Sequence[Source] = ()
        messages: Sequence[Message] = ()
        known: Callable[[], Intake | None] = lambda: None
        if current is not None and enters(current, node, slot):
            sources = current.sources
            messages = intakes.messages
            known = lambda: current
        elif receivers and (slot.target is None or self._neighbors.mixed_by(slot.target) is None):
            # The program works on the vector before it aggregates it.
            receiver = min(receivers)
            upcoming = intakes.upcoming(receiver, kind)
            previous = intakes.latest.get((receiver, kind))
            known = lambda: upcoming[0] if upcoming else previous
            messages = _read_by(self._nodes[receiver], kind)
            read = sources_of(messages)
            is_complete = previous is None or len(read) >= len(previous.sources)
            if is_complete and Source(node.id, slot.round) in read:
                sources = read
        if not sources:
            return Scene(*observed.split(observed.in_round(slot, receivers)), receivers, known)
        if len(senders := [source.sender for source in sources]) == len({*senders}):
            sources = [  # a message can carry another round than its vector was recorded with
                Source(node.id, slot.round) if source.sender == node.id else source
                for source in sources
            ]
        vectors = self._fragments_in(messages, slot.key) | observed.of(slot.key, sources, receivers)
        # In an asynchronous program, a node may since have sent another vector of the same round.
        for source, message in zip(sources_of(messages), messages, strict=True):
            if source in vectors:
                vectors[source] = self._as_sent(message, slot.key) or vectors[source]
        byzantine, honest = observed.split(vectors)
        return Scene(byzantine, honest or self._honest_in_round(slot, receivers), receivers, known)

    def _of_mix(self, slot: Slot) -> Scene | None:
        """Return the models that the slot's receiver is mixing, if it mixes those of a round."""
        mix = self.mix
        if mix is None or mix.node is not slot.target or not mix.node.counts_rounds:
            return None
        is_other_fragment = mix.own.start != slot.key[-2] and slot.key[-2] < NOT_A_SLICE
        # The attack on a slice covers the whole model.
        if len(mix.own) != slot.key[-1] or is_other_fragment:
            return None
        receivers = frozenset([mix.node.id])
        models = self._observed.of(slot.key, sources_of(mix.messages), receivers)
        models |= self._fragments_in(mix.messages, slot.key)
        models[Source(mix.node.id, mix.node.round)] = mix.own
        return Scene(*self._observed.split(dict(sorted(models.items()))), receivers, lambda: None)

    def weights(
        self, party: Attackers, scene: Scene, slot: Slot, senders: Sequence[int]
    ) -> Floats | None:
        """Return a peer's weight for the model of each sender, which can include itself."""
        if (target := slot.target) is None:
            return None
        if scene.conversion.references and (mix := self.mix) and mix.node is target:
            mixed = (message.source for message in mix.messages)
            by_sender: Mapping[int, float] = dict(zip(mixed, mix.weights, strict=True))
        elif weight := self.pair_weight(slot):  # only one of the attackers' models arrives
            attackers = [sender for sender in senders[len(scene.honest) :] if sender != target.id]
            by_sender = {sender: weight / len(attackers) for sender in attackers}
        elif self._neighbors.mixed_by(target) is None:
            return None
        elif (shares := scene.conversion.shares) is not None:
            return np.asarray(shares / shares.sum())
        else:
            by_sender = self._neighbors.weights(target)
        weights = np.array([by_sender.get(sender, 0.0) for sender in senders])
        if scene.conversion.references and not weights[len(scene.honest) :].any():
            return None  # attacks divide by their weight, which is 0 for a model of age 0
        # An attack that reads `view.receiver` accounts for the peer's own model itself.
        has_receiver = any(attack.needs_receiver for attack in party.value_properties)
        if target.id in senders and not has_receiver:
            weights[senders.index(target.id)] += 1 - weights.sum()
        return weights

    def attacked_part(self, vector: Vector) -> Vector:
        """Return the vector that a slice belongs to, unless slices are attacked separately."""
        return vector if vector.whole is None or self.per_slice else vector.whole[0]

    def _honest_in_round(self, slot: Slot, receivers: frozenset[int] = frozenset()) -> Vectors:
        return self._observed.split(self._observed.in_round(slot, receivers))[1]

    def _fragments_in(self, messages: Sequence[Message], key: Key) -> Vectors:
        """Return the fragment *key* of each message. `Observed` may have forgotten its mask."""
        if key[-2] >= NOT_A_SLICE:
            return {}
        fragments = (self._as_sent(message, key) for message in messages)
        pairs = zip(sources_of(messages), fragments, strict=True)
        return {source: fragment for source, fragment in pairs if fragment}

    def _as_sent(self, message: Message, key: Key) -> Vector | None:
        """Return the vector *key* of a message before attacks and compression, if it has one."""
        _, name, start, length = key
        original = message.runtime_info.get('original', message)
        fields = original.runtime_info.get('as_sent') or flattened(message_payload(original))
        if not isinstance(vector := fields.get(name), Vector):
            return None
        vector = self.attacked_part(vector)
        return vector if (vector.start, vector.length) == (start, length) else None


def _with_receiver(scene: Scene, peer: NodeState, model: Vector, sent: Vector) -> Scene:
    """Return *scene* with an honest peer's current model in place of the one that it last sent."""
    if peer.byzantine or not sent.is_model() or len(model) != len(sent):
        return scene
    others = {source: vector for source, vector in scene.honest.items() if source.sender != peer.id}
    return scene._replace(honest=others | {Source(peer.id, peer.round): model})


def _with_own(byzantine: Vectors, source: Source, own: Vector) -> Vectors:
    """Return the attackers' vectors in order, including the one that *source* is to replace."""
    same = (
        other
        for other, vector in byzantine.items()
        if vector is own and other._replace(repeat=0) == source
    )
    return dict(sorted({**byzantine, next(same, source): own}.items()))


def enters(intake: Intake, node: NodeState, slot: Slot) -> bool:
    """Return whether the vector that *node* sent in *slot* is an input of an aggregation."""
    return (
        intake.kind == slot.key[0]
        and slot.target in (None, intake.node)
        and any(source.sender == node.id for source in intake.sources)
    )


def _read_by(node: NodeState, kind: str) -> list[Message]:
    """Return the messages of one kind that a node has read in its current round."""
    return [message for message in read_messages(node) if message.kind == kind]
