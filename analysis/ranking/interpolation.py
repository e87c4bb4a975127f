"""Interpolate a metric between the values of a sweep, for crossings and for the lines of a plot."""

from __future__ import annotations

from collections.abc import Sequence
from math import nan
from typing import Final

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.groups import Group
from bosphorus.analysis.ranking.budget import is_cost
from bosphorus.analysis.ranking.measures import Criterion

_GEOMETRIC: Final = 3  # ratio of the swept values from which their scale is logarithmic
_SAMPLES: Final = 1000  # per pass of the search for a crossing


def interpolate(
    criterion: Criterion,
    design: Design,
    places: Sequence[float],
    values: ArrayLike,
    at: NDArray[np.float64],
) -> NDArray[np.float64]:
    """Estimate a metric *at* swept values from its *values* at two or more ascending *places*.

    A cost is a constant plus a term in the swept value, such as a size, or in its reciprocal, such
    as a bandwidth. It rises in the first case, and falls in the second. The result is NaN next to
    a value that is NaN.
    """
    x, y = np.asarray(places, float), np.asarray(values, float)
    right = x.searchsorted(at).clip(1, len(x) - 1)
    x0, x1, y0, y1 = x[right - 1], x[right], y[right - 1], y[right]
    has_unit = design.kind != 'number' or not design.label(0)[-1].isdigit()
    is_positive = not (y <= 0).any()
    if is_cost(criterion) and has_unit and is_positive:
        power = 1 if criterion.measure.best == 'lowest' else -1  # a rate is a cost's reciprocal
        fraction = (at - x0) / (x1 - x0)
        fraction *= np.divide(x1, at, np.ones(len(at)), where=(y1**power < y0**power) & (x0 > 0))
        between = (y0**power + fraction * (y1**power - y0**power)) ** power
    else:
        is_geometric = design.conditions[-1].value >= _GEOMETRIC * design.conditions[0].value > 0
        fraction = np.log(at / x0) / np.log(x1 / x0) if is_geometric else (at - x0) / (x1 - x0)
        is_relative = criterion.relative and is_positive
        between = y0 * (y1 / y0) ** fraction if is_relative else y0 + fraction * (y1 - y0)
    return np.select([at == x0, at == x1], [y0, y1], between)


def locate_crossing(
    criterion: Criterion, design: Design, pair: tuple[int, int], ends: tuple[float, float]
) -> float:
    """Return the last value between *ends* at which two variants' interpolated means are equal.

    The result is NaN if there is none, if the parameter is a count, or if a run in between failed.
    """
    lines = [dict(design.along(variant)) for variant in pair]
    inside = [(x, group) for line in lines for x, group in line.items() if ends[0] <= x <= ends[1]]
    if design.discrete or any(criterion.failed(run) for _, group in inside for run in group.runs):
        return nan
    means = [[plotted_mean(criterion, group) for group in line.values()] for line in lines]
    at = np.unique([x for x, _ in inside])
    for _ in range(4):
        first, second = (
            interpolate(criterion, design, [*line], values, at)
            for line, values in zip(lines, means, strict=True)
        )
        changes = np.flatnonzero(np.abs(np.diff(np.sign(first - second))) > 0)
        if not len(changes):
            return nan
        at = np.linspace(at[changes[-1]], at[changes[-1] + 1], _SAMPLES)
    return float(at[-1])


def plotted_mean(criterion: Criterion, group: Group) -> float:
    """Return a group's mean, or NaN if one of its runs diverged or missed the target."""
    return nan if any(map(criterion.failed, group.runs)) else criterion.mean(group)
