"""Track results that are not vectors, such as running statistics.

A journal entry is stored forever. A byproduct is stored like a vector: while the run refers to it,
or if code that a replay runs again has read it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from bosphorus.simulator.training.basics.journal.journal import Journal
from bosphorus.simulator.training.basics.journal.values import SKIPPED, UNTRACKED


@dataclass(eq=False, slots=True, weakref_slot=True)
class Byproduct:
    """Plain data that is never modified. Its *result* is `SKIPPED` if a replay skipped its step."""

    result: Any
    journal: Journal | None = None
    serial: int = UNTRACKED

    def __bound_values__(self) -> tuple[int]:
        return (self.serial,)

    def track(self, journal: Journal) -> None:
        """Register it as a result of the current step."""
        self.journal = journal
        journal.values.track(self)

    @property
    def value(self) -> Any:
        """The result. Reading it outside of `Journal.observe` stores it permanently."""
        if self.journal is not None:
            self.journal.read(self)
        return self.result

    def load(self) -> Any:
        """Return the result to a step that a replay skips, without storing it."""
        if self.journal is not None and self.result is SKIPPED:
            self.journal.load(self)
        return self.result


def compute_byproduct(journal: Journal | None, compute: Callable[[], Any]) -> Byproduct:
    """Call *compute* under the conditions of `Journal.observe`, but write no entry."""
    if journal is None or not journal.is_active:
        return Byproduct(compute())
    journal.bindings.add_observed(compute)
    byproduct = Byproduct(SKIPPED if journal.is_replaying else journal.measure(compute))
    byproduct.track(journal)
    journal.advance()
    return byproduct
