"""Plot critical path breakdowns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np
from matplotlib.axes import Axes

from bosphorus.analysis.causes.attribution import CAUSES
from bosphorus.analysis.causes.split import Split, format_count
from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.network import busiest
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    beside,
    label_color,
    measure,
    name_rows,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import call_seconds
from bosphorus.analysis.text import count, quantity, share
from bosphorus.analysis.values.run_values import run_target
from bosphorus.analysis.values.scored_data import common_column

CALL_PARTS: Final = {'transfer': 'fullest link transmits', 'wait': 'latency and waiting'}
"""The parts of a collective call, by the activity whose color they have."""

_ROOM_FOR_LABELS = 1.25  # length of the axis, relative to the longest bar


def cause_bars(ax: Axes, splits: Sequence[Split], *, to_target: bool) -> Axes:
    """Plot the time of a round by cause, or with *to_target* that of all rounds to the target."""
    parts = {
        split.group: {CAUSES[key].color: part for key, part in split.fractions.items() if part}
        for split in splits
    }
    durations = [split.total_seconds if to_target else split.seconds for split in splits]
    stacked_bars(
        ax, parts, {cause.color: cause.label for cause in CAUSES.values()}, durations, durations
    )
    name_rows(ax, [*map(_name_with_rounds, splits)] if to_target else row_names([*parts]))
    measure(ax, 'x', 'seconds', 'time to the target' if to_target else 'time per round')
    return ax


def _name_with_rounds(split: Split) -> str:
    rounds = count(format_count(split.rounds), 'rounds')
    return f'{split.group.label}\n{rounds} of {quantity(split.seconds, "seconds")}'


def call_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Split the time of a collective call into the load of its fullest link and the rest."""
    used = {g: min(1.0, busiest(g.first)) for g in groups}
    parts = {g: {'transfer': part, 'wait': 1 - part} for g, part in used.items()}
    durations = np.nan_to_num([call_seconds(g.first) for g in groups]).tolist()
    stacked_bars(ax, parts, CALL_PARTS, durations, durations)
    name_rows(ax, [g.label for g in groups])
    measure(ax, 'x', 'seconds', 'time per call')
    return ax


def stacked_bars(
    ax: Axes,
    parts: Mapping[Group, Mapping[str, float]],
    names: Mapping[str, str],
    durations: Sequence[float],
    lengths: Sequence[float],
) -> None:
    """Draw one stacked bar per group from the fractions in *parts*, labeled with its duration."""
    end = _ROOM_FOR_LABELS * max(lengths, default=0.0) or 1.0
    for row, (g, seconds, length) in enumerate(zip(parts, durations, lengths, strict=True)):
        left = 0.0
        for activity, part in parts[g].items():
            width = part * length
            [bar] = ax.barh(row, width, 0.62, left, color=ACTIVITY_COLOURS[activity], linewidth=0)
            mark(bar, variant=g.index, tip=f'{g.label}: {share(part)} {names[activity]}')
            if width > 0.12 * end:
                style: Any = {'ha': 'center', 'va': 'center', 'fontsize': 9}
                colour = label_color(ACTIVITY_COLOURS[activity])
                text = ax.text(left + width / 2, row, share(part), color=colour, **style)
                mark(text, variant=g.index)
            left += width
        beside(ax, length, row, quantity(seconds, 'seconds'))
    ax.set_xlim(0, end)


def reach_target(groups: Sequence[Group]) -> bool:
    """Return whether any run of *groups* reached its target."""
    return any(run.summary.get('rounds_to_target') for g in groups for run in g.runs)


def row_names(groups: Sequence[Group]) -> list[str]:
    """Return the label of each group's bar."""
    column = common_column('rounds_to_target', groups)
    is_reached = reach_target(groups)
    return [_row_name(g, column) if is_reached else g.label for g in groups]


def _row_name(g: Group, column: str) -> str:
    """Return a group's label, and the mean number of rounds in which it reached its target."""
    reached = (run.summary.get(column) for run in g.runs)
    rounds = [count for count in reached if count is not None]
    if not rounds:
        return g.label if run_target(g.first) is None else f'{g.label}\ntarget missed'
    if missed := len(g.runs) - len(rounds):
        return f'{g.label}\n{missed} of {len(g.runs)} missed target'
    return f'{g.label}\ntarget in round {np.mean(rounds):,.0f}'
