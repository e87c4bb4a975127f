"""Give the running statistics of an aggregate the senders that its rule has selected.

Running the rule again on the statistics could select other senders, and so join one client's
weights with another's statistics.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from simulator.learning.arrays import Floats
from simulator.robust.arrays import Indices
from simulator.training.journal.marks import attached_mark, marked, pure

if TYPE_CHECKING:
    from simulator.training.runtime.lazy.vectors import Vector


class Selection:
    """Receives the rows that one call of a rule selects, and passes them on to a *listener*."""

    def __init__(self, listener: Callable[[Indices | None], None] | None = None):
        self._listener = listener
        self._rows: Indices | None = None

    def __call__(self, rows: Indices | None) -> None:
        """Record the selected *rows*, or None if the rule reports no selection."""
        self._rows = rows
        if self._listener is not None:
            self._listener(rows)

    def mask(self, aggregate: Vector, count: int) -> Vector:
        """Return a lazy vector with a 1 for each selected input, and a 0 for the others.

        All of its *count* entries are NaN if the rule reports no selection.
        """
        # The operand only makes the graph evaluate the rule first.
        read = pure(partial(self._read_mask, count))
        mask: Vector = aggregate.graph.derive(read, aggregate, length=count, pure=False)
        return mask

    def _read_mask(self, count: int, _aggregate: Floats) -> Floats:
        if self._rows is None:
            return np.full(count, np.nan, np.float32)
        return np.isin(np.arange(count), self._rows).astype(np.float32)


def over_selected(
    otherwise: Callable[..., Floats], weights: Floats | None = None
) -> Callable[..., Floats]:
    """Return a function of ``(*estimates, mask)`` that averages the selected estimates.

    Without a selection, it applies *otherwise* to all estimates.
    """
    return marked(partial(_average_selected, otherwise, weights), attached_mark(otherwise))


def _average_selected(
    otherwise: Callable[..., Floats], weights: Floats | None, *operands: Floats
) -> Floats:
    *estimates, mask = operands
    if np.isnan(mask).any():
        return otherwise(*estimates)
    rows = np.stack(estimates)
    factors = mask if weights is None else mask * weights
    # A rule sees zeros in place of a diverged sender's vector, and may select them.
    is_used = (factors > 0) & np.isfinite(rows).all(axis=1)
    if not is_used.any():
        return finite_median(rows)
    return np.asarray(np.average(rows[is_used], axis=0, weights=factors[is_used]), rows.dtype)


def finite_median(rows: Floats) -> Floats:
    """Return the coordinate-wise median, which stays finite if half of the rows have diverged."""
    ordered = np.sort(rows, axis=0)  # sorting puts nan last
    lower, upper = ordered[(len(rows) - 1) // 2], ordered[len(rows) // 2]
    return np.asarray(np.where(np.isfinite(upper), lower / 2 + upper / 2, lower))
