"""Skip the training of Byzantine workers whose attack ignores its results.

Their programs run as usual, so simulated times and random streams are unchanged. At the end of a
round, the training that nothing has read is discarded, with all that depends on it. Otherwise, an
attacker's momentum or model would keep the vectors of every round alive. If a discarded vector is
needed after all, the run restarts without skipping, as described in
`bosphorus.simulator.training.basics.usage`.
"""

from __future__ import annotations

from collections.abc import Sequence

from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training.basics.adversary import Attackers, gradient_factor
from bosphorus.simulator.training.basics.journal.marks import Skippable
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Contribution, Vector, pending_results
from bosphorus.simulator.training.nodes.state import Roster
from bosphorus.simulator.training.runtime.aggregation.rules import mixing_components


class UnreadTraining:
    """Decides which attacks run without their own vectors, and discards those vectors."""

    def __init__(
        self, experiment: Experiment, settings: Settings, roster: Roster, graph: Graph, usage: Usage
    ):
        self._graph = graph
        self._usage = usage
        self._board = experiment.scoreboard
        self._parties = {  # by worker number
            node.number: node.byzantine
            for node in roster.nodes.values()
            if node.host == 'worker' and node.byzantine and ignores_own(node.byzantine)
            if not (node.owns_model and _reads_model(node.byzantine))
        }
        if self._parties and _may_read_later(experiment, settings, usage):
            self._parties = {}
        self._roles = {party.role for party in self._parties.values()}
        self._has_ignored = False  # an attack on partial sums, for example, never does
        self._ignored: list[Vector] = []

    def applies_to(self, party: Attackers) -> bool:
        """Return whether the training of a party's nodes may be discarded."""
        return party.role in self._roles and self._graph.may_discard

    def ignore(self, vectors: Sequence[Vector]) -> None:
        """Record that an attack has replaced *vectors* without reading them."""
        self._has_ignored = True
        self._ignored += vectors

    def is_optional(self, contribution: Contribution) -> bool:
        """Return whether a contribution is computed only if something reads it."""
        party = self._parties.get(contribution.worker)
        if party is None or not (self._has_ignored and self._graph.may_discard):
            return False
        return party.period.holds((contribution.round or 1) - 1, self._board.now)

    def discard(self, contributions: Sequence[Contribution]) -> None:
        """Discard the optional *contributions* that are still unread, and the ignored vectors."""
        unread = [*pending_results(contributions)]
        if unread or self._ignored:
            self._graph.discard([*unread, *self._ignored], self.is_optional, self._restart)
            self._ignored = []

    def _restart(self) -> None:
        self._usage.features.add('unread_training')
        self._usage.restart()


def ignores_own(party: Attackers) -> bool:
    """Return whether an attack replaces all of a party's vectors unread, and never ends."""
    attacks = party.on('values')
    if not attacks or party.vectors or party.period.end is not None:
        return False
    first = attacks[0]  # the others get its result
    if gradient_factor(first) is not None:
        return False
    return bool(first.properties.ignores_own) and (party.sees_honest or not party.uses_honest)


def depends_on_own_model(party: Attackers | None) -> bool:
    """Return whether a peer's attack on updates depends on the model that the peer holds."""
    if party is None or not party.on_updates:
        return False
    return party.keeps_reference or not ignores_own(party)


def _reads_model(party: Attackers) -> bool:
    return party.needs_model or party.keeps_reference


def _may_read_later(experiment: Experiment, settings: Settings, usage: Usage) -> bool:
    """Return whether an attacker's training may matter although the attack ignores it."""
    model = experiment.learning.model
    return bool(
        not (usage.is_declared and experiment.can_restart)
        or usage.features & {'recompute', 'unread_training'}
        or experiment.cluster.crashable  # a node may recover from an attacker's state
        or Skippable()
        .calls(mixing_components(settings.traits.mixing))
        .undeclared  # peers may share state
        or model.statistics.size  # they are sent unchanged
        or (is_torch_model(model) and model.behavior.has_hidden_state)
    )
