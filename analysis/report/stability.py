"""Detect tuned settings whose result depends strongly on the seed."""

from __future__ import annotations

from math import isfinite
from statistics import fmean, stdev
from typing import Final

from analysis.groups import Group
from analysis.measures import Criterion

__all__ = ['is_unstable']

MAX_ACCURACY_STD: Final = 0.1
MAX_RELATIVE_STD: Final = 0.5
"""The limit for other metrics, as a fraction of their mean."""


def is_unstable(group: Group) -> bool:
    """Return whether a tuned group's search metric varies widely over its seeds.

    This includes a group in which only some seeds diverge or miss the target.
    """
    by = str((group.first.manifest.get('tuned') or {}).get('by') or '')
    if not by:
        return False
    values = [*Criterion((group,), by).values(group).values()]
    finite = [value for value in values if isfinite(value)]
    if len(finite) < len(values):
        return bool(finite)
    if len(values) < 2:
        return False
    limit = MAX_ACCURACY_STD if by.endswith('accuracy') else MAX_RELATIVE_STD * abs(fmean(values))
    return stdev(values) > limit
