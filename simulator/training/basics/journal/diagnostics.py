"""Record and repeat the warnings and overflow counts that skipped work produces."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from bosphorus.simulator.diagnostics.messages import kind_of
from bosphorus.simulator.diagnostics.notices import warn

State: TypeAlias = tuple[int, int, tuple[tuple[str, int], ...]]


@dataclass
class Diagnostics:
    """The collectors of one run, which any computation may add to.

    Attributes
    ----------
    warnings : list of str
        From `collect_warnings`.
    suspicious : dict
        From `collect_result_warnings`.
    overflows : Counter
        From `counted_overflows`.
    """

    warnings: list[str] = field(default_factory=list)
    suspicious: dict[str, str] = field(default_factory=dict)
    overflows: Counter[str] = field(default_factory=Counter)

    def state(self) -> State:
        """Return the argument for a later call of `added_since`."""
        return len(self.warnings), len(self.suspicious), tuple(self.overflows.items())

    def added_since(self, state: State) -> Any:
        """Return the diagnostics added since *state* as plain data, or None if there are none."""
        if self.state() == state:
            return None
        warnings, suspicious, overflows = state
        return (
            [(str(message), kind_of(message)) for message in self.warnings[warnings:]],
            [*self.suspicious.items()][suspicious:],
            [*(self.overflows - Counter(dict(overflows))).items()],
        )

    def repeat(self, added: Any) -> None:
        """Collect a result of `added_since` again."""
        warnings, suspicious, overflows = added
        for message, kind in warnings:
            warn(message, kind)
        self.suspicious.update(suspicious)
        self.overflows.update(dict(overflows))
