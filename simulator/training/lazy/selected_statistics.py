"""Give the running statistics of an aggregate the senders that its rule has selected.

Running the rule again on the statistics could select other senders, and so join one client's
weights with another's statistics.

A Byzantine worker sends the statistics of its own data, which may be poisoned. If outliers dominate
the mean of the selected statistics, their median is taken instead.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.basics.journal.marks import PURE, attached_mark, marked, warning

MAX_SPREADS = 10  # from the senders' median, in units of their median distance to it


def over_selected(
    otherwise: Callable[..., Floats], weights: Floats | None = None
) -> Callable[..., Floats]:
    """Return a function of ``(*estimates, mask)`` that averages the selected estimates.

    Without a selection, it applies *otherwise* to all estimates.
    """
    average = partial(_average_selected, otherwise, weights)
    mark = attached_mark(otherwise)
    return warning(average) if mark is PURE else marked(average, mark)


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
    mean = np.asarray(np.average(rows[is_used], axis=0, weights=factors[is_used]), rows.dtype)
    if not _is_outlying(mean, rows):
        return mean
    # Rules such as FLTrust accept an outlier because they clip it, which the mean would undo.
    warn(
        'aggregation: The rule selected a sender whose batch-norm statistics are far from the '
        "others', so the selected statistics were aggregated with their median in such rounds. To "
        'evaluate the rule alone, use a model without batch normalization.',
        kind='rule_bypassed',
    )
    return finite_median(rows[is_used])


def _is_outlying(mean: Floats, rows: Floats) -> bool:
    """Return whether outliers among the *rows* dominate the *mean*."""
    center = finite_median(rows).astype(float)
    if not np.isfinite(center).all():
        return False
    shift = np.linalg.norm(mean - center)
    spread = finite_median(np.linalg.norm(rows - center, axis=1))
    # Nearly equal rows have no spread, so the shift must also exceed the statistics themselves.
    return bool(shift > np.linalg.norm(center) and shift > MAX_SPREADS * spread)


def finite_median(rows: Floats) -> Floats:
    """Return the coordinate-wise median, which stays finite if half of the rows have diverged."""
    ordered = np.sort(rows, axis=0)  # sorting puts nan last
    lower, upper = ordered[(len(rows) - 1) // 2], ordered[len(rows) // 2]
    return np.asarray(np.where(np.isfinite(upper), lower / 2 + upper / 2, lower))
