"""The reference models, from which attacks on updates measure the models that nodes send.

A node's reference model r is the model to which it added its latest update, or at first the initial
model. All local steps of a round count as one update, after worker momentum.

In gossip, an attacker b crafts one model per receiver i. Its update is r - x_b, and it sends r - a,
where a is the result of the attack. If the attack reads no honest vectors, r is the attacker's r_b.
If it reads honest vectors, the receiver's model or its rule, r is the receiver's r_i, and it reads
r_i - x_j for each honest model x_j that i mixes. A list of attacks uses r_i if any of them does.
An attack that reads `view.model` runs once per distinct reference, with a separate `memory`.

Special cases:

- In push-sum, each share is divided by its weight first, and the attacker's result is multiplied by
  the weight of its share.
- Under a robust rule, a result with NaN or infinite entries counts as an update of zeros.
- In `pairwise` and gossip learning, peers mix in pairs and without rounds, so the attack reads
  recent models of all of the receiver's honest neighbors. In `pairwise`, an offer has the weight
  1/2, and a reply that holds the average has the weight 1.
- If models are compressed, the updates are those of the exact models. An attacker keeps one
  compressed copy per receiver, which advances only when it sends to that receiver.
- For a server's model, or a model in a collective, r is the attacker's own reference model.
- If a program does not add its update with `node.apply`, r is the input of its training, or the
  result of a later `node.mix`. If it has neither, the attack gets whole models.
- An attacker mixes its unattacked model instead of the crafted one if models travel as compressed
  differences, and under rules that favor a peer's own model, such as `self_centered_clipping`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from math import isclose
from typing import NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.attacks.conversion import CHANGES, Conversion, Frame
from bosphorus.simulator.training.basics.adversary import Attackers
from bosphorus.simulator.training.lazy.vectors import MIN_DECAYED_WEIGHT, Vector, matching_part
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.nodes.update_starts import UpdateStarts

NO_REFERENCE = (
    'The attack got whole models instead of updates, because the model from which their update '
    'started is unknown. Its strength can therefore differ from that in other algorithms. Update '
    'the model with `node.apply` or send the change. To keep whole models, set '
    '`applied_to: models`.'
)
SHARE_TOLERANCE = 1e-6  # the weights of whole models differ from 1 by rounding


class LazyConversion(NamedTuple):
    """The reference models of one attack, and a function from their values to its conversion."""

    references: Sequence[Vector]
    build: Callable[..., Conversion | None]
    shares: Floats | None = None  # of the honest and the Byzantine vectors, unless all are whole


AS_SENT = LazyConversion((), lambda: None)
NEGATED = LazyConversion((), lambda: CHANGES)


class References:
    """Tracks the reference models of the nodes that hold a model, if an attack may need them."""

    def __init__(self, nodes: Sequence[NodeState], *, has_robust_rule: bool):
        self._has_robust_rule = has_robust_rule
        hosts = {node.host for node in nodes if node.byzantine and node.byzantine.on_updates}
        for node in nodes:
            if node.host in hosts and node.owns_model:
                node.update_starts = UpdateStarts()
        self._last_sent: dict[int, Vector] = {}  # by node
        self._of_attackers = WeakKeyDictionary[Vector, Vector | None]()

    def record(self, node: NodeState, model: Vector) -> None:
        """Record the reference of a model that *node* sends, before it takes further steps."""
        reference = _before_update(node, model if model.whole is None else model.whole[0])
        if reference is None:
            return
        self._last_sent[node.id] = reference
        if node.byzantine:  # a value that is its own key would never be freed
            self._of_attackers[model] = None if reference is model else reference

    def was_sent(self, model: Vector) -> bool:
        """Return whether an attacker has sent *model*, and its reference is known."""
        return model in self._of_attackers

    def select(
        self, node: NodeState, sent: Vector, peer: NodeState | None, global_model: Vector | None
    ) -> Vector | None:
        """Return the reference for an attacker's model, or None with a warning if it is unknown.

        *peer* is the receiver, if that is another worker whose reference applies.
        """
        if sent.entry_weights is not None:  # it is a model only in some entries
            reference = None
        elif not node.owns_model:  # a small multiple may be the weight decay in a gradient
            reference = global_model if sent.weight > MIN_DECAYED_WEIGHT else None
        else:
            reference = self._of_sent(sent) if peer is None else self._of_receiver(peer, sent)
        if reference is None:
            warn(NO_REFERENCE, kind='ineffective_attack')
        return reference

    def _of_sent(self, model: Vector) -> Vector | None:
        """Return the reference of an attacker's unattacked model, if it is known."""
        if not self.was_sent(model):
            return None
        return matching_part(self._of_attackers[model] or model, model)

    def _of_receiver(self, peer: NodeState, received: Vector) -> Vector | None:
        """Return the reference of the model with which *peer* combines a *received* one."""
        sent = self._last_sent.get(peer.id) if peer.counts_rounds else None
        reference = sent or _before_update(peer, peer.model or peer.initial)
        return matching_part(reference, received)

    def conversion(
        self,
        reference: Vector,
        honest: Iterable[Vector],
        byzantine: Sequence[Vector],
        *,
        per_attacker: bool,
        from_workers: bool,
    ) -> LazyConversion:
        """Return the conversion of models that meet at a receiver with this *reference*.

        With *per_attacker*, each of the *byzantine* models has its sender's reference instead.
        """
        own = [self._of_sent(model) or reference for model in byzantine] if per_attacker else []
        shares = np.array([_share(model, reference) for model in (*honest, *byzantine)], np.float32)
        zeroes_invalid = self._has_robust_rule and from_workers
        build = partial(_conversion, shares[:, None], len(byzantine), zeroes_invalid)
        return LazyConversion([reference, *own], build, None if (shares == 1).all() else shares)


def warn_of_lost_update(party: Attackers) -> None:
    """Warn if an attack that changes a peer's own update is applied to its whole model."""
    for attack in party.on('values'):
        declared = attack.properties
        if declared.on_updates and declared.needs_model and not declared.ignores_own:
            warn(
                f'With `applied_to: models`, {attack.name} measures its update from a model that '
                'can already include it, so the attack can be much weaker. Remove `applied_to`.',
                kind='ineffective_attack',
            )


def _before_update(node: NodeState, model: Vector) -> Vector | None:
    if node.update_starts is None:
        return None
    start = node.update_starts.before(model, in_rounds=node.counts_rounds)
    return start or (node.initial if node.round == 1 or model is node.initial else None)


def _share(model: Vector, reference: Vector) -> float:
    """Return the multiple of a whole model that *model* holds, such as its push-sum weight."""
    share = model.weight / reference.weight
    return 1.0 if isclose(share, 1, abs_tol=SHARE_TOLERANCE) else share


def _conversion(
    shares: Floats, attackers: int, zeroes_invalid: bool, reference: Floats, *own: Floats
) -> Conversion:
    return Conversion(
        honest=Frame(reference, shares[:-attackers]),
        own=Frame(np.stack(own) if own else reference, shares[-attackers:]),
        reference=reference,
        zeroes_invalid=zeroes_invalid,
    )
