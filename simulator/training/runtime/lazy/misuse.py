"""Record vector expressions that probably do not mean what their author intended."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from simulator.diagnostics.messages import Diagnostic

# A correct program leaves a few results unread, as when the run stops or a node crashes.
MAX_UNREAD_FRACTION = 0.25

WEIGHT_DECAY = (
    'For weight decay, write `g + wd * w.value`: `wd * w` counts as a fraction of a model, and so '
    'does a gradient or change that contains it.'
)


@dataclass
class Misuse:
    """The suspicious expressions of one run.

    Attributes
    ----------
    comparisons, unread_comparisons : Counter
        Number of results of ``vector == x``, and of those that were never read. ``is True`` calls
        no method, so an unread result is its only trace. They are counted by the type of x, so
        that the many reads of ``vector in vectors`` do not hide it.
    has_decayed_change : bool
        Whether a `Node.model` got statistics that are `Statistics.is_decayed`.
    """

    comparisons: Counter[type] = field(default_factory=Counter)
    unread_comparisons: Counter[type] = field(default_factory=Counter)
    has_decayed_change: bool = False

    def warnings(self) -> Iterator[str]:
        """Yield the warnings of a finished run."""
        if any(
            count > MAX_UNREAD_FRACTION * self.comparisons[operand]
            for operand, count in self.unread_comparisons.items()
        ):
            yield Diagnostic(
                'A result of `==` or `!=` on a vector was never read. It is not a `bool`, so '
                '`is True` and `is False` never hold. Wrap the comparison in `bool(...)`.',
                'assumption_violated',
            )
        if self.has_decayed_change:
            yield Diagnostic(
                'A change was computed from a model that had been scaled down, so the running '
                f'statistics of batch normalization can lag behind the weights. {WEIGHT_DECAY}',
                'detached_statistics',
            )
