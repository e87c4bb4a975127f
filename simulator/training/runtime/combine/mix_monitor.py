"""Warn if peers have too few models for their gossip rule."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.capping import highest_f
from bosphorus.simulator.training.basics.overlays.mixing import can_mix
from bosphorus.simulator.training.measurement.summary import Summary
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState

MAX_SKIPS_IN_A_ROW = 20


class MixMonitor:
    """Counts the calls of `Node.mix` in which an honest peer had too few models."""

    def __init__(self, choice: Choice, summary: Summary):
        self._choice = choice
        self._is_linear = choice.properties.is_linear
        self._rule = choice.properties.rule(**choice.options)
        self._summary = summary
        self._calls = 0
        self._skips = 0
        self._skips_in_a_row = Counter[int]()
        self._has_isolated_peer = False
        self._lowest_f: dict[int, int] = {}  # by peer whose `f` was capped

    def record(self, node: NodeState, messages: Sequence[Message], rule: Choice) -> None:
        """Record that *node* mixes its own model with those in *messages*, by its *rule*."""
        if node.byzantine or self._is_linear:
            return
        self._calls += 1
        count = 1 + len(messages)
        if can_mix(rule, count):
            if rule != self._choice:
                f = highest_f(rule)
                self._lowest_f[node.id] = min(f, self._lowest_f.get(node.id, f))
            self._skips_in_a_row[node.id] = 0
            return
        self._skips += 1
        self._summary.values['skipped_mixes'] = self._skips
        self._skips_in_a_row[node.id] += 1
        self._has_isolated_peer |= self._skips_in_a_row[node.id] >= MAX_SKIPS_IN_A_ROW

    def warnings(self) -> Iterator[str]:
        """Yield warnings if too few models lowered `f` or stopped the mixing."""
        name = (self._rule or self._choice).name
        if self._lowest_f:
            yield Diagnostic(
                f'{name} has `f: {highest_f(self._choice)}`, which was capped at '
                f'{plural(len(self._lowest_f), "honest peer")} with too few neighbors. The lowest '
                f'value was {min(self._lowest_f.values())}. For one `f` at all peers, use a denser '
                '`overlay`.',
                'limit_reached',
            )
        if self._has_isolated_peer or 2 * self._skips > self._calls:
            yield Diagnostic(
                f'Peers received too few models for {name} in {self._skips:,} of '
                f'{self._calls:,} mixing steps, and kept their own model, so some trained mostly '
                'alone. Give each peer more senders, or reduce `f`.',
                'skipped_mixing',
            )
