"""Record vector expressions that probably do not mean what their author intended."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from simulator.diagnostics.messages import Diagnostic

WEIGHT_DECAY = (
    'For weight decay, write `g + wd * w.value`: `wd * w` counts as a fraction of a model, and so '
    'does a gradient or change that contains it.'
)


@dataclass
class Misuse:
    """The suspicious expressions of one run.

    Attributes
    ----------
    unread_comparisons : int
        Number of results of ``vector == x`` that were never read. ``is True`` calls no method, so
        an unread result is its only trace.
    has_decayed_change : bool
        Whether the change of a model with running statistics still counted as a model.
    """

    unread_comparisons: int = 0
    has_decayed_change: bool = False

    def warnings(self) -> Iterator[str]:
        """Yield the warnings of a finished run."""
        if self.unread_comparisons:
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
