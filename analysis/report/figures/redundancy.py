"""Recognize figures that repeat the table, look the same for all variants, or have one part."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

import numpy as np
from numpy.typing import NDArray

from bosphorus.analysis.figures.measured import plotted_values
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import ACTIVITIES, activity_shares, by_link, simulated_seconds
from bosphorus.analysis.metrics.curves import curve_points, plotted_curve
from bosphorus.analysis.metrics.rounds import round_seconds
from bosphorus.analysis.ranking.budget import is_cost
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.ranges import expected_range

Floats = NDArray[np.float64]

FEW_CELLS: Final = 3
"""Number of values up to which a table is read as fast as their plot."""

_TOLERANCE: Final = 0.005  # fraction of the largest value, about the width of a line
_SAME_COST: Final = 0.03  # relative; covers the time of most aggregation rules
_DOMINANT: Final = 0.95  # fraction from which one part of a breakdown fills its bar
_DEFAULT_HARDWARE: Final = {
    'link': {'bandwidth': '10 Gb/s', 'latency': '50 us', 'message_loss': 0.0},
    'device': {'speed': '1 Tflop/s'},
    'stragglers': 'none',
}


def has_default_hardware(group: Group) -> bool:
    """Return whether a group's scenario leaves its links and devices at their defaults."""
    chosen = group.first.chosen
    return not (chosen('cluster.overrides') or chosen('cluster.faults')) and all(
        chosen(f'cluster.{key}') == default for key, default in _DEFAULT_HARDWARE.items()
    )


def _curve_values(group: Group, metric: str) -> Floats:
    tables = (plotted_curve(run, metric) for run in group.runs)
    curves = [records for records in tables if metric in records]
    return np.concatenate([curve_points(records, 'rounds', metric) for records in curves])


def _activity_values(group: Group) -> Floats:
    return activity_shares(group)[[*ACTIVITIES]].to_numpy(float).ravel()


def _link_values(group: Group) -> Floats:
    return np.sort(by_link(group.first)['utilisation'].to_numpy(float)) * simulated_seconds(
        group.first
    )


_PLOTTED: Final[Mapping[str, Callable[[Group], Floats]]] = {
    'activity': _activity_values,
    'links': _link_values,
}
"""The values that a figure plots for one group, by the figure's key."""


def is_same_for_all(key: str, metric: str, groups: Sequence[Group]) -> bool:
    """Return whether a figure, or the learning curve *metric*, is the same for several groups."""
    plotted = partial(_curve_values, metric=metric) if metric else _PLOTTED.get(key)
    if plotted is None or len(groups) < 2:
        return False
    first, *others = map(plotted, groups)
    # a curve may have a logarithmic axis, on which small values differ visibly
    tolerance = _TOLERANCE * (np.abs(first) if metric else np.abs(first).max(initial=0.0))
    with np.errstate(invalid='ignore'):
        return all(
            values.shape == first.shape and (np.abs(values - first) <= tolerance).all()
            for values in others
        )


def have_same_costs(criterion: Criterion, groups: Sequence[Group]) -> bool:
    """Return whether several groups take the same time in each round, and load each link alike."""
    if len(groups) < 2:
        return False
    if is_cost(criterion) and len({*map(criterion.format.mean, groups)}) > 1:
        return False  # however small, that difference is the result
    first, *others = map(_cost_values, groups)
    return all(
        values.shape == first.shape and np.allclose(values, first, rtol=_SAME_COST, atol=0)
        for values in others
    )


def _cost_values(group: Group) -> Floats:
    keys = 'simulated_seconds', 'bytes', 'messages'
    totals = np.mean([[run.summary.get(key) or 0 for key in keys] for run in group.runs], axis=0)
    links = group.first.table('links', ['bytes', 'bandwidth_bps']).to_numpy(float)
    return np.concatenate([totals, round_seconds(group.first), links.ravel()])


def has_one_part(key: str, groups: Sequence[Group]) -> bool:
    """Return whether the same activity fills every bar of a breakdown of time."""
    if key != 'activity':
        return False
    tables = [activity_shares(group) for group in groups if group.first.rows('spans')]
    bars = [row for table in tables for _, row in table[[*ACTIVITIES]].iterrows()]
    return len({bar.idxmax() for bar in bars}) == 1 and min(bar.max() for bar in bars) >= _DOMINANT


def repeats_table(criterion: Criterion, groups: Sequence[Group]) -> bool:
    """Return whether a dot plot would show only a few values, without a range or varying seeds."""
    if len(groups) > FEW_CELLS or any(expected_range(criterion, group) for group in groups):
        return False
    by_group = [[*plotted_values(group, criterion).values()] for group in groups]
    return all(np.allclose(values, values[:1], rtol=1e-6, atol=0) for values in by_group)
