"""Warn if collectives waited for slow members beyond a `timeout`, which only covers crashes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bosphorus.simulator.collectives.timed import Call
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.nodes.state import Roster


class SlowMembers:
    """Measures how long the first member of a collective waits for the last one to join."""

    def __init__(self, settings: Settings, roster: Roster):
        self._timeout = settings.timeout
        self._advice = settings.traits.if_slow
        self._roster = roster
        self._longest_wait = 0.0

    def record(self, members: Sequence[int], call: Call) -> None:
        """Record a *call* that all *members* have joined."""
        round_ = self._roster.nodes[members[0]].round
        # A member that downloads the model after a crash delays its group, and that one the next.
        if all(first < round_ - 1 for first in self._roster.rejoined_in.values()):
            self._longest_wait = max(self._longest_wait, max(call.entered) - min(call.entered))

    def warnings(self, *, has_expired: bool = False) -> Iterator[str]:
        """Yield a warning if a wait exceeded the timeout, unless that *has_expired* elsewhere."""
        if self._timeout is not None and not has_expired and self._longest_wait > self._timeout:
            advice = self._advice or 'Increase it, or remove it if no worker crashes.'
            yield no_effect(
                f'`timeout` ({self._timeout:g} s) had no effect on slow workers, because a '
                f'collective gives up only on crashed ones. It waited up to '
                f'{self._longest_wait:.3g} s. {advice}',
                'training.timeout',
            )
