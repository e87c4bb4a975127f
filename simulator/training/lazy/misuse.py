"""Record vector expressions that probably do not mean what their author intended."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from bosphorus.simulator.diagnostics.messages import Diagnostic

WEIGHT_DECAY = (
    'For weight decay, write `g + wd * w.value`: `wd * w` counts as a fraction of a model, and so '
    'does a gradient or change that contains it.'
)


@dataclass
class Misuse:
    """The suspicious expressions of one run.

    Attributes
    ----------
    has_decayed_change : bool
        Whether a `Node.model` got statistics that are `Statistics.is_decayed`.
    has_outdated_model : bool
        Whether a model with outdated statistics was added to a newer one, or replaced it. That can
        be intended, so the run measures the cost.
    has_mixed_gradient : bool
        Whether a model took the statistics of a sum that has a `Statistics.mixed_gradient`.
    """

    has_decayed_change: bool = False
    has_outdated_model: bool = False
    has_mixed_gradient: bool = False

    def warnings(self) -> Iterator[str]:
        """Yield the warnings of a finished run."""
        if self.has_decayed_change:
            yield Diagnostic(
                'A change was computed from a model that had been scaled down, so the running '
                f'statistics of batch normalization can lag behind the weights. {WEIGHT_DECAY}',
                'detached_statistics',
            )
        if self.has_mixed_gradient:
            yield Diagnostic(
                'A step contained a gradient and a difference of models, as in `g + mu * (w - x)`, '
                'so the running statistics of batch normalization also moved toward those of `x`. '
                'For a proximal term, take the step with `node.optimize`, or write '
                '`(w - x).with_statistics(None)`. If the gradient only corrects an update, write '
                '`g.with_statistics(None)`.',
                'detached_statistics',
            )
