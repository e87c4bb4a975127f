"""Limit the learning curves of a first screen to the part in which runs reach their target."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import inf, isfinite
from typing import Final

import numpy as np

from bosphorus.analysis.figures.curves import CurveAxis, extent, learning
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import curve_before_divergence, curve_points, has_diverged
from bosphorus.analysis.ranking.budget import timed_by
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.curves import tails_caption
from bosphorus.analysis.report.figures.panels import Figure
from bosphorus.analysis.values.run_values import value_of

_MARGIN: Final = 1.2  # shows the slowest seed crossing the target, and not only touching it
_MAX_FRACTION: Final = 0.75  # a race that fills more of the axis is legible as it is


def zoom_to_target(criterion: Criterion, figure: Figure) -> Figure:
    """End the curves of *figure* soon after the last run has reached the target.

    Returns *figure* itself if it has no such curves, or if they end about there anyway.
    """
    has_curves = all(panel.draw.func is learning for panel in figure.panels)
    if not has_curves or not criterion.to_target or criterion.target is None:
        return figure
    metric, level = criterion.target_curve, criterion.target.value
    options = [panel.draw.keywords for panel in figure.panels]
    groups = [*dict.fromkeys(group for option in options for group in option['groups'])]
    axes = dict.fromkeys((option['x'] for option in options), inf)
    ends = {x: _axis_end(criterion, groups, x) for x in axes}
    if ends == axes:
        return figure
    limits = {x: extent(groups, x, metric, until=end) for x, end in ends.items()}
    panels = [
        panel._replace(draw=partial(panel.draw, shared=limits[option['x']], target=level))
        for panel, option in zip(figure.panels, options, strict=True)
    ]
    caption = figure.caption.replace(
        tails_caption(groups, metric, axes), tails_caption(groups, metric, ends)
    )
    if 'target' not in options[0]:
        caption = f'{caption} Horizontal line: target.'.strip()
    suffix = 'and its target' if inf in ends.values() else 'up to the target'
    return figure._replace(title=f'{figure.title} {suffix}', caption=caption, panels=panels)


def _axis_end(criterion: Criterion, groups: Sequence[Group], x: CurveAxis) -> float:
    """Return where the axis *x* should end, or infinity to show the whole runs."""
    whole = extent(groups, x, criterion.target_curve)
    # A logarithmic axis already gives much of its width to the start.
    if whole is None or whole.log_x:
        return inf
    runs = [run for group in groups for run in group.runs]
    if not any(0 < criterion.figure(run) < inf for run in runs):
        return inf
    end = _MARGIN * max(_last_needed(criterion, run, x) for run in runs)
    return end if 0 < end < _MAX_FRACTION * whole.end else inf


def _last_needed(criterion: Criterion, run: Run, x: CurveAxis) -> float:
    """Return the position up to which the axis *x* must show a run."""
    metric = criterion.target_curve
    records = curve_before_divergence(run, metric)
    if x not in records or metric not in records:
        return 0.0
    positions = curve_points(records, x, metric)[:, 0]
    if has_diverged(run):  # its cross must be visible
        return float(positions.max(initial=0))
    seconds = value_of(timed_by(criterion), run)
    if not isfinite(seconds):  # it missed the target, and needs two points for a line
        return float(positions[:2].max(initial=0))
    if x == 'seconds':
        return seconds
    return float(np.interp(seconds, *curve_points(records, 'seconds', x).T))
