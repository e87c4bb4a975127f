"""Let a resumed run skip the attacks that keep no hidden state."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any

import numpy as np

from bosphorus.simulator.robust.aggregation import unwrap_rules
from bosphorus.simulator.robust.attacks.defaults import Defaults
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from bosphorus.simulator.training.basics.journal.marks import Rows, Skippable
from bosphorus.simulator.training.basics.journal.state import State
from bosphorus.simulator.training.runtime.aggregation.rules import Rule, mixing_components


class AttackMark(Skippable):
    """The mark of one call of a party's value attacks, whose memories are in *state*.

    Their random streams restart in each step, so their only other side effect is to record the
    defaults that they compute.
    """

    def __init__(self, adversary: Adversary, party: Attackers, state: State):
        self._defaults = adversary.defaults
        self._attacks = party.on('values')
        has_state = any(
            attack.is_custom or attack.properties.keeps_state for attack in self._attacks
        )
        self._states = [state] if has_state else []
        self.calls(self._attacks)

    def states(self) -> Sequence[State]:
        """Return the states that the attacks use."""
        return self._states

    def effects(self, rows: Rows) -> Any:
        """Return the defaults that the attacks have computed so far."""
        return [asdict(self._defaults[attack]) for attack in self._attacks]

    def restore(self, rows: Rows, effects: Any) -> None:
        """Set the attacks' computed defaults."""
        for attack, fields in zip(self._attacks, effects, strict=True):
            self._defaults[attack] = Defaults(**fields)


class SearchMark(AttackMark):
    """The mark of attacks that try out the receiver's rule, on vectors that begin at *start*.

    *tried* returns the instance of that rule, or a gossip rule. It is known only at the call. The
    trials also apply the stages of *compression*. Those of a gossip rule read *peer_state*.
    """

    def __init__(
        self,
        adversary: Adversary,
        party: Attackers,
        state: State,
        tried: Callable[[], Rule | Choice],
        start: int,
        compression: Sequence[Choice],
        peer_state: State | None,
    ):
        super().__init__(adversary, party, state)
        if peer_state is not None:
            self._states.append(peer_state)
        self._tried = tried
        self._start = start
        self._compression = compression
        self._generators: list[np.random.Generator] = []

    def prepare(self) -> None:
        """Add the components, the state and the generator of the trials."""
        rule = self._tried()
        if isinstance(rule, Rule):
            self.calls([*self._attacks, *unwrap_rules(rule.choice), *self._compression])
            self._states += rule.saved_states((rule.last_label, self._start))
            self._generators = [rule.trial_rng]
        else:
            self.calls([*self._attacks, *mixing_components(rule)])

    def generators(self, rows: Rows) -> Sequence[np.random.Generator]:
        """Return the generator of the trials."""
        return self._generators
