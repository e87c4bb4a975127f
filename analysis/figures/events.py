"""Mark crashes and the start of an attack on learning curves."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Final

import numpy as np
from matplotlib.axes import Axes

from analysis.arrangement.groups import Group
from analysis.figures.marks import mark
from analysis.figures.style import MUTED, look
from analysis.metrics.curves import curve, curve_points
from analysis.metrics.events import Event, scheduled_events, unscheduled_outages
from analysis.reading.load import Run

MAX_EVENTS: Final = 6
"""Number of events per variant above which their marks would hide the curves."""

_SAME_PLACE: Final = 0.02  # fraction of the axis within which variants share one line
_LABEL_WIDTH: Final = 0.04  # fraction of the axis that a vertical label covers


def mark_events(ax: Axes, groups: Sequence[Group], x: str) -> None:
    """Draw a vertical line where each event began on the axis *x*.

    The line is gray if it applies to all *groups*. Otherwise each group has one in its color.
    """
    by_event: dict[Event, dict[Group, float]] = {}
    for group in groups:
        for event in _events(group):
            if places := [p for run in group.runs if (p := _position(run, event, x)) is not None]:
                by_event.setdefault(event, {})[group] = fmean(places)
    labeled: list[float] = []
    for event, by_group in by_event.items():
        fractions = [_fraction(ax, place) for place in by_group.values()]
        if not 0 <= min(fractions) <= 1:
            continue
        first = min(by_group.values())
        if len(by_group) == len(groups) and np.ptp(fractions) <= _SAME_PLACE:
            _line(ax, first, event, None)
        else:
            for group, place in by_group.items():
                _line(ax, place, event, group.index)
        if all(abs(min(fractions) - other) > _LABEL_WIDTH for other in labeled):
            labeled.append(min(fractions))
            ax.annotate(
                event.noun, (first, 0), (3, 4), xycoords=ax.get_xaxis_transform(),
                textcoords='offset points', rotation=90, va='bottom', fontsize=9, color=MUTED,
            )  # fmt: skip


def _events(group: Group) -> list[Event]:
    """Return the events that all seeds of a group share, unless there are too many."""
    outages = set.intersection(*({*(unscheduled_outages(run) or ())} for run in group.runs))
    shared = sorted(event for event in outages if event.start > 0)
    scheduled = scheduled_events(group.first)[:MAX_EVENTS]
    times = {event.start for event in scheduled}
    return scheduled + [e for e in shared if len(shared) <= MAX_EVENTS and e.start not in times]


def _position(run: Run, event: Event, x: str) -> float | None:
    """Convert the start of an event to the axis *x*, or return None if the run ended before it."""
    if x not in curve(run):
        return None
    points = curve_points(curve(run), event.unit, x)
    if not len(points) or event.start >= points[-1, 0]:
        return None
    return float(np.interp(event.start, *points.T))


def _fraction(ax: Axes, place: float) -> float:
    return float((ax.transData + ax.transAxes.inverted()).transform((place, 1))[0])


def _line(ax: Axes, place: float, event: Event, variant: int | None) -> None:
    color = MUTED if variant is None else look(variant).colour
    line = ax.axvline(place, color=color, linewidth=1.0, dashes=(5, 2, 1, 2), zorder=1)
    mark(line, variant=variant, tip=f'Start of {event}')
