"""Mark faults and the period of an attack on learning curves."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import fmean
from typing import Any, Final

import numpy as np
from matplotlib.axes import Axes

from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import MUTED, VARIANT_COLOURS, look
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.events import (
    Event,
    attack_spans,
    locate_event,
    scheduled_events,
    unscheduled_outages,
)

MAX_EVENTS: Final = 6
"""Number of events per variant above which their marks would hide the curves."""

ATTACK_COLOR: Final = VARIANT_COLOURS[1]
ATTACK_OPACITY: Final = 0.1

_STRIPE: Final = 0.025  # fraction of the height for one variant's period of attack
_SAME_PLACE: Final = 0.02  # fraction of the axis within which variants share one line
_LABEL_WIDTH: Final = 0.04  # fraction of the axis that a vertical label covers


def mark_events(ax: Axes, groups: Sequence[Group], x: str) -> None:
    """Draw a vertical line where each event began on the axis *x*.

    The line is gray if it applies to all *groups*. Otherwise each group has one in its color.
    """
    _shade_attacks(ax, groups, x)
    by_event: dict[Event, dict[Group, float]] = {}
    for group in groups:
        for event in marked_events(group):
            located = (locate_event(run, event, x) for run in group.runs)
            if places := [place for place in located if place is not None]:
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
            _label(ax, event.noun, first)


def _shade_attacks(ax: Axes, groups: Sequence[Group], x: str) -> None:
    """Shade the period of attack. If it differs between *groups*, each gets a stripe at the top."""
    periods = []
    for group in groups:
        by_seed = filter(None, (attack_spans(run, x) for run in group.runs))
        means = (np.mean(spans, axis=0) for spans in zip(*by_seed, strict=False))
        periods += [(group, np.clip(ends, *ax.get_xlim())) for ends in means]
    if not periods:
        return
    ax.set_xlim(ax.get_xlim())  # keeps the shading from widening the axis
    fractions = np.array([[_fraction(ax, end) for end in ends] for _, ends in periods])
    style: Any = {'linewidth': 0, 'zorder': 0.5}
    if np.ptp(fractions, axis=0).max() <= _SAME_PLACE:
        shade = ax.axvspan(*periods[0][1], color=ATTACK_COLOR, alpha=ATTACK_OPACITY, **style)
        mark(shade, tip='Period of the attack')
    else:
        for row, (group, (start, end)) in enumerate(periods):
            top, color = 1 - row * _STRIPE, look(group.index).colour
            stripe = ax.axvspan(start, end, top - _STRIPE, top, color=color, alpha=0.3, **style)
            mark(stripe, variant=group.index, tip=f'{group.label}: period of the attack')
    if fractions.min() < _SAME_PLACE / 2:  # a later start has a line with this label
        _label(ax, 'attack', min(start for _, (start, _) in periods))


def _label(ax: Axes, text: str, place: float) -> None:
    ax.annotate(
        text, (place, 0), (3, 4), xycoords=ax.get_xaxis_transform(), textcoords='offset points',
        rotation=90, va='bottom', fontsize=9, color=MUTED,
    )  # fmt: skip


def marked_events(group: Group) -> list[Event]:
    """Return the events that all seeds of a group share, unless there are too many."""
    outages = set.intersection(*({*(unscheduled_outages(run) or ())} for run in group.runs))
    shared = sorted(event for event in outages if event.start > 0)
    scheduled = scheduled_events(group.first)[:MAX_EVENTS]
    times = {event.start for event in scheduled}
    return scheduled + [e for e in shared if len(shared) <= MAX_EVENTS and e.start not in times]


def _fraction(ax: Axes, place: float) -> float:
    return float((ax.transData + ax.transAxes.inverted()).transform((place, 1))[0])


def _line(ax: Axes, place: float, event: Event, variant: int | None) -> None:
    color = MUTED if variant is None else look(variant).colour
    line = ax.axvline(place, color=color, linewidth=1.0, dashes=(5, 2, 1, 2), zorder=1)
    mark(line, variant=variant, tip=f'Start of {event}')
