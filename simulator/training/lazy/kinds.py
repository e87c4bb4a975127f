"""Warn if gradients are combined with other vectors, which gives `Node.apply` a wrong sign."""

from __future__ import annotations

from collections.abc import Iterable

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.gradients.requests import GRADIENT
from bosphorus.simulator.training.lazy.vectors import Vector

ROUNDING = 1e-9  # of `Vector.steps`, if gradients cancel

REMEDY = (
    'A gradient is subtracted from the model, but a change is added to it. Use `0 * gradient` as '
    "a zero, or convert a vector with `node.compute(np.copy, vector, kind='gradient')`."
)


def warn_of_mixed_kinds(method: str, kinds: set[str]) -> None:
    """Warn if the *kinds* of an aggregation's honest inputs are gradients and something else."""
    if 'gradient' in kinds and len(kinds) > 1:
        other = min(kinds - {'gradient'})
        warn(
            f'`node.{method}` combined gradients with a vector of kind {other!r}, and the result '
            f'has the kind of the first input. {REMEDY}',
            kind='assumption_violated',
        )


def warn_of_ascent(change: Vector, steps: float) -> None:
    """Warn if applying *change* adds its gradients to the model. A descent has *steps* above 0."""
    contributions = change.contributions or ()
    if steps < -ROUNDING and any(item.optimizer is GRADIENT for item in contributions):
        warn(
            '`node.apply` added a gradient to the model, because the sum of a gradient and a '
            f'change is a change. {REMEDY}',
            kind='assumption_violated',
        )


def keep_gradient_source(aggregate: Vector, inputs: Iterable[Vector | None]) -> None:
    """Let `warn_of_ascent` see past a first input from an attacker that skipped its gradient."""
    if aggregate.steps < 0 and aggregate.kind == 'change' and not aggregate.contributions:
        listed = (vector.contributions for vector in inputs if vector)
        aggregate.contributions = next(filter(None, listed), aggregate.contributions)
