"""Count the Byzantine inputs of every aggregation. Rules never see these counts."""

from __future__ import annotations

from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.robust.aggregation import tolerance
from bosphorus.simulator.robust.aggregation.application import promises, weakest_rule
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Attackers, field_name
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import Nodes, NodeState
from bosphorus.simulator.training.runtime.aggregation.planned import PlanCheck

WEIGHT_UNITS: Final = 100_000
"""A rule's tolerance among this many equal inputs gives the fraction of weight that it tolerates.
"""


class InputCount(NamedTuple):
    """The inputs of one aggregation."""

    total: int
    byzantine: int
    corrupted: int  # those of the Byzantine inputs whose values an attack has changed
    weight: float | None = None  # their fraction of the weight, if that decides and is unequal
    capped_f: int | None = None  # of a gossip peer with too few neighbors for the rule's `f`


class RuleUse(NamedTuple):
    """A rule and what it aggregates. Two vectors of one message are counted apart."""

    rule: Choice
    is_scenario_rule: bool  # as opposed to one that the program has passed
    label: Hashable


CountsByNode = dict[int | None, Counter[InputCount]]
"""How often each count occurred at each receiver. The members of a collective share None."""


def exceeds_tolerance(rule: Choice, count: InputCount) -> bool:
    """Return whether the corrupted inputs are more, or weigh more, than *rule* tolerates."""
    if count.capped_f is not None and count.corrupted > count.capped_f:
        return True
    if count.weight is not None:
        return count.weight > tolerated_weight(rule, count.total)
    tolerated = tolerated_inputs(rule, count.total)
    return tolerated is not None and count.corrupted > max(0, tolerated)


def tolerated_inputs(rule: Choice, total: int) -> int | None:
    """Return the smaller of a rule's `f` and its tolerance among *total* inputs, if it has any."""
    if limiting := rule_limited_by_f(rule, total):
        return int(limiting.options['f'])
    return declared_tolerance(rule, total)


def rule_limited_by_f(rule: Choice, total: int) -> Choice | None:
    """Return the nested rule with the smallest `f`, unless an inner rule tolerates even less."""
    weakest = weakest_rule(rule)
    if weakest is None or 'rule' not in weakest.options:
        return weakest
    declared = declared_tolerance(rule, total)
    return weakest if declared is None or weakest.options['f'] <= declared else None


def tolerated_weight(rule: Choice, total: int) -> float:
    """Return the fraction of the weight of *total* inputs that a weighted rule tolerates."""
    return max((declared_tolerance(rule, n) or 0) / n for n in (total, WEIGHT_UNITS))


def is_judged_by_weight(rule: Choice, total: int) -> bool:
    """Return whether a robust rule uses weights, and has no `f`, which is a number of inputs."""
    if not promises(rule).weighted_by_samples or weakest_rule(rule):
        return False
    return tolerated_weight(rule, total) > 0


def declared_tolerance(rule: Choice, total: int) -> int | None:
    """Return the tolerance of an aggregation rule, or None for a rule that only gossip can use."""
    return tolerance(rule, total) if rule.catalogue is RULES else None


class ByzantineInputs:
    """The inputs of the honest nodes' aggregations, in a run with Byzantine nodes."""

    def __init__(self, nodes: Nodes):
        self._nodes = nodes
        self.all_reduce_names: set[str] = set()  # of the calls in which attackers took part
        self.plan_check = PlanCheck(nodes)
        self._corrupted_relays: set[tuple[int, int]] = set()  # with the round
        self.counts = defaultdict[RuleUse, CountsByNode](lambda: defaultdict(Counter))
        self._exposed: set[str] = set()  # roles whose attack targets a vector that is aggregated
        self._entered: set[str] = set()  # roles whose attack has entered an aggregation

    def record_messages(
        self,
        node: NodeState,
        use: RuleUse,
        messages: Sequence[Message],
        name: str,
        total: int,
        weights: Floats | None = None,
        capped_f: int | None = None,
    ) -> None:
        """Record that *node* aggregates *total* vectors, among them *name* of each message.

        *weights* has one entry per vector, with the node's own in the order of the senders. If
        attackers overwhelm the rule of an edge server, its own update counts as corrupted.
        """
        self.plan_check.record(node, use.rule, messages, name)
        byzantine = 0
        corrupted = []
        for row, message in enumerate(messages):
            if party := self._nodes[message.source].byzantine:
                byzantine += 1
                if 'attacking' in message.runtime_info and party.corrupts((message.kind, name)):
                    corrupted.append(row)
                    if node.byzantine is not party:
                        self._entered.add(party.role)
            elif (message.source, message.round) in self._corrupted_relays:
                byzantine += 1
                corrupted.append(row)
        self._record_exposure(self._nodes[messages[0].source], (messages[0].kind, name))

        count = InputCount(total, byzantine, len(corrupted), capped_f=capped_f)
        if weights is not None and np.ptp(weights) and is_judged_by_weight(use.rule, total):
            fractions = weights / weights.sum()
            if total > len(messages):
                own_row = bisect(messages, node.id, key=attrgetter('source'))
                fractions = np.delete(fractions, own_row)
            count = count._replace(weight=float(fractions[corrupted].sum()))
        if node.is_relay and corrupted:
            is_undeclared = tolerated_inputs(use.rule, total) is None
            if is_undeclared or exceeds_tolerance(use.rule, count):
                self._corrupted_relays.add((node.id, node.round))
        self._record(node, use, count)

    def record_all_reduce(self, contributors: Sequence[NodeState], names: Sequence[str]) -> None:
        """Record the nodes that can change the result of an all-reduce, with or without a rule."""
        self._record_exposure(contributors[0], names)
        for node in contributors:
            if node.byzantine:
                self.all_reduce_names.update(map(field_name, names))
                if node.is_attacking:
                    self._entered.add(node.byzantine.role)

    def are_byzantine(self, nodes: Sequence[int]) -> list[bool]:
        """Return for each of *nodes* whether it is Byzantine."""
        return [self._nodes[node].byzantine is not None for node in nodes]

    def absent_attackers(self, *, is_filtered: bool) -> Iterator[Attackers]:
        """Yield the attackers whose corrupted vectors have entered no aggregation.

        A program can use vectors without aggregating them, or filter them as a defense. An attack
        on those is absent only if it has not begun.
        """
        for party in self._parties.values():
            if party.role in self._entered:
                continue
            if (party.role in self._exposed and not is_filtered) or not self._has_begun(party):
                yield party

    def _has_begun(self, party: Attackers) -> bool:
        since_start = party.period._replace(end=None)
        nodes = self._nodes.values()
        return any(since_start.holds(node.round - 1, node.clock.now) for node in nodes)

    @cached_property
    def _parties(self) -> dict[str, Attackers]:
        """The attackers on each kind of host."""
        return {node.host: node.byzantine for node in self._nodes.values() if node.byzantine}

    def _record_exposure(self, sender: NodeState, names: Sequence[str]) -> None:
        party = self._parties.get(sender.host)
        if party and party.corrupts(names):
            self._exposed.add(party.role)

    def record_collective(
        self, node: NodeState | None, use: RuleUse, senders: Sequence[NodeState], corrupted: int
    ) -> None:
        """Record the gathered inputs of *node*, or of all members if it is None."""
        byzantine = sum(sender.byzantine is not None for sender in senders)
        self._record(node, use, InputCount(len(senders), byzantine, corrupted))

    def _record(self, node: NodeState | None, use: RuleUse, count: InputCount) -> None:
        if node is None or not node.byzantine:
            self.counts[use][None if node is None else node.id][count] += 1
