"""Record and repeat the warnings that skipped work produces, and the counts behind later ones."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from bosphorus.simulator.diagnostics.messages import kind_of
from bosphorus.simulator.diagnostics.notices import warn

State: TypeAlias = tuple[int, int, list[dict[Any, int]], list[int]]


@dataclass
class Diagnostics:
    """The collectors of one run, which any computation may add to.

    Attributes
    ----------
    warnings : list of str
        From `collect_warnings`.
    suspicious : dict
        From `collect_result_warnings`.
    counters : list of Counter
        That of `counted_overflows`, and others with few keys that a diagnosis reads after the run.
    logs : list of list
        Such records with many items, which are only appended to.
    """

    warnings: list[str] = field(default_factory=list)
    suspicious: dict[str, str] = field(default_factory=dict)
    counters: list[Counter[Any]] = field(default_factory=list)
    logs: list[list[Any]] = field(default_factory=list)

    def state(self) -> State:
        """Return the argument for a later call of `added_since`."""
        counts = [*map(dict.copy, self.counters)]
        return len(self.warnings), len(self.suspicious), counts, [*map(len, self.logs)]

    def added_since(self, state: State) -> Any:
        """Return the diagnostics added since *state* as plain data, or None if there are none."""
        if (current := self.state()) == state:
            return None
        warnings, suspicious, counts, lengths = state
        pairs = zip(current[2], counts, strict=True)
        return (
            [(str(message), kind_of(message)) for message in self.warnings[warnings:]],
            [*self.suspicious.items()][suspicious:],
            [[*(Counter(now) - Counter(before)).items()] for now, before in pairs],
            [log[length:] for log, length in zip(self.logs, lengths, strict=True)],
        )

    def repeat(self, added: Any) -> None:
        """Collect a result of `added_since` again."""
        warnings, suspicious, counts, logs = added
        for message, kind in warnings:
            warn(message, kind)
        self.suspicious.update(suspicious)
        for counter, items in zip(self.counters, counts, strict=True):
            counter.update(dict(items))
        for log, items in zip(self.logs, logs, strict=True):
            log.extend(items)
