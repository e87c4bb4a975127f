"""Remove the state of expired fragments from all components, after each round."""

from __future__ import annotations

from dataclasses import dataclass

from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.nodes.state import Roster
from bosphorus.simulator.training.runtime.aggregation.aggregation import Aggregation
from bosphorus.simulator.training.runtime.attacks.values import ValueAttacks
from bosphorus.simulator.training.runtime.combine.mixing import Mixing
from bosphorus.simulator.training.runtime.messaging.channel import Channel
from bosphorus.simulator.training.runtime.messaging.fragments import drop_expired


@dataclass(eq=False)
class FragmentExpiry(Monitor):
    """Lists every component that keeps state by `Vector.start`. See `messaging.fragments`."""

    roster: Roster
    channel: Channel
    aggregation: Aggregation
    mixing: Mixing
    attacks: ValueAttacks | None

    def after_scoring(self, _: object, /) -> None:
        """Drop the state of the fragments that have expired in this round."""
        if (remaining := self.channel.fragments.expire()) is None:
            return
        for node in self.roster.nodes.values():
            self.channel.forget_fragments(node, remaining)
        of_attacks = self.attacks.stores() if self.attacks else ()
        for store in (self.mixing.states, *self.aggregation.stores(), *of_attacks):
            drop_expired(store, remaining)
