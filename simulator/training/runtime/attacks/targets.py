"""Which vectors an attack replaces, and whether each receiver gets its own."""

from __future__ import annotations

from collections.abc import Sequence

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.training.basics.adversary import Attackers
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Message, message_payload
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.attacks.observed import Key
from bosphorus.simulator.training.runtime.containers import flattened


def sends_per_receiver(
    node: NodeState, targets: Sequence[NodeState], message: Message | None = None
) -> bool:
    """Return whether a Byzantine node must craft a separate message for each receiver."""
    if node.byzantine is None:
        return False
    attacks = node.byzantine.value_properties
    among_peers = node.host == targets[0].host == 'worker'
    if among_peers and node.byzantine.uses_honest:
        return True  # the attack looks at each receiver's own neighbors
    if among_peers and node.byzantine.on_updates and (message is None or _has_model(message)):
        return True  # each receiver has its own reference model
    if len(targets) > 1 and any(attack.tries_rule for attack in attacks):
        return True  # each receiver has its own inputs and rule state
    return any(attack.per_receiver or attack.needs_receiver for attack in attacks)


def _has_model(message: Message) -> bool:
    values = flattened(message_payload(message)).values()
    return any(isinstance(value, Vector) and value.kind == 'model' for value in values)


def is_replaced(node: NodeState, names: Key, round_: int | None = None) -> bool:
    """Return whether an attack now replaces a node's vector, given its message kind and name."""
    party = node.byzantine
    return party is not None and party.targets(names) and bool(node.attacks('values', round_))


def was_ever_replaced(node: NodeState, names: Key) -> bool:
    """Like `is_replaced`, but also true after the attack has ended."""
    party = node.byzantine
    if party is None or not (party.on('values') and party.targets(names)):
        return False
    return party.period._replace(end=None).holds(node.round - 1, node.clock.now)


def equivocates(node: NodeState) -> bool:
    """Return whether a node currently sends different values to the members of a group."""
    return any(attack.properties.per_receiver for attack in node.attacks('values'))


def reject_receiver_attacks(party: Attackers) -> None:
    """Reject attacks that require the receiver's local model, which collectives do not provide."""
    for attack in party.on('values'):
        if attack.properties.needs_receiver:
            raise ScenarioError(
                f"adversary.{party.role}: {attack.name} requires the receiver's local model, "
                'but a collective has no single receiver. Use another attack, or a gossip '
                'algorithm that calls `node.mix`.'
            )
