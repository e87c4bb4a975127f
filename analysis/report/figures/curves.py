"""Build the learning-curve figures of a report, including those of a whole sweep."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from math import inf
from typing import Final

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.grid import Grid
from bosphorus.analysis.figures.curves import (
    CurveAxis,
    extent,
    learning,
    leaves_axis,
    progress_axis,
    tails,
    zero_curves,
)
from bosphorus.analysis.figures.style import LOOKS
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.metrics.curves import ALL_AXES, has_diverged, plotted_curve, with_substitute
from bosphorus.analysis.report.figures.panels import HALF, Figure, Mark, Panel, sample
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import join_items
from bosphorus.analysis.values.run_values import scope_of
from bosphorus.analysis.values.scored_data import mixed_scopes_note

LINES: Final = 14
"""Maximum number of variants whose lines remain distinguishable in one figure."""

MAX_PANELS: Final = 24
"""Maximum number of panels in the figure of a sweep."""

SEEDS: Final = 'Line: mean over seeds. Shaded: minimum to maximum.'

_SMALL: Final = (340.0, 220.0)


def has_curve(g: Group, metric: str) -> bool:
    """Return whether a group recorded *metric* more than once, or diverged after recording it."""
    records = plotted_curve(g.first, metric)
    return metric in records and int(records[metric].count()) > (not has_diverged(g.first))


def curve_caption(
    groups: Sequence[Group],
    metric: str,
    caption: str = SEEDS,
    axes: Sequence[CurveAxis] = ('rounds',),
) -> str:
    """Return *caption* adapted to the number of seeds, and explain thin lines and crosses."""
    caption = caption.removesuffix(SEEDS)
    if any(len(g.runs) > 1 for g in groups):
        caption += f' {SEEDS}'
    if note := mixed_scopes_note(metric, groups):
        caption += f' {note}'
    caption += tails_caption(groups, metric, dict.fromkeys(axes, inf))
    if zeros := zero_curves(groups, axes[0], metric):
        names = join_items([*dict.fromkeys(g.label for g in zeros)])
        caption += f' Always 0, and so below the logarithmic axis: {names}.'
    if any(has_diverged(run) for g in groups for run in g.runs):
        caption += ' A cross marks the last evaluation before a run diverged.'
    if leaves_axis(groups, metric):
        caption += ' A run whose loss exploded continues above the axis.'
    on_splits = [g.label for g in groups if scope_of(metric, g.first).data == 'client_splits']
    if 0 < len(on_splits) < len(groups):
        names = join_items([*dict.fromkeys(on_splits)])
        caption += f" Not comparable: the clients' test splits for {names}, otherwise the test set."
    return caption.strip()


def tails_caption(groups: Sequence[Group], metric: str, ends: Mapping[CurveAxis, float]) -> str:
    """Explain the thin lines that start before the *ends* of the axes."""
    longer = [
        x
        for x, end in ends.items()
        if any(tail[x].iloc[0] < end for g in groups for tail in tails(g, x, metric))
    ]
    if next(iter(ends)) in longer:
        return ' Thin lines: seeds that ran longer.'
    names = join_items([name for x, name in ALL_AXES.items() if x in longer], 'or')
    return f' Thin lines, when plotted by {names}: seeds that ran longer.' if longer else ''


def _has_only_ends(group: Group, metric: str) -> bool:
    """Return whether a curve is a straight line over several rounds, for lack of evaluations."""
    run = group.first
    has_middle = (run.summary.get('rounds') or 0) > 2 and not has_diverged(run)
    return (
        has_middle
        and has_curve(group, metric)
        and int(with_substitute(run, metric)[metric].count()) == 2
    )


def _is_drawn(group: Group, metric: str) -> bool:
    return has_curve(group, metric) and not _has_only_ends(group, metric)


def _omitted_curves(groups: Sequence[Group], metric: str, noun: str = 'curves') -> str:
    """Return a sentence on the curves that have only their ends, or '' if there are none."""
    if not (omitted := sum(_has_only_ends(g, metric) for g in groups)):
        return ''
    return (
        f'Not drawn: {omitted} of {len(groups)} {noun}, evaluated only before and after training; '
        'to get them, set evaluate.every to a smaller number of rounds.'
    )


def _grid_panels(study: Study, grid: Grid, metric: str) -> list[tuple[str, list[Group]]]:
    """Split a grid's curves by one key, if possible so that a panel has one evaluation schedule."""
    layouts = []
    for side in (0, 1):
        panels: dict[str, list[Group]] = {title: [] for title in grid.labels[side]}
        for cell, place in sorted(grid.places.items()):
            group, line = study.design.cells[0, place], cell[1 - side]
            if _is_drawn(group, metric):
                named = replace(group, label=grid.labels[1 - side][line], index=1 + line)
                panels[grid.labels[side][cell[side]]].append(named)
        layouts.append([(title, groups) for title, groups in panels.items() if groups])
    return min(layouts, key=lambda panels: sum(_count_schedules(groups) for _, groups in panels))


def _count_schedules(groups: Sequence[Group]) -> int:
    return len({tuple(curve(group.first)['rounds']) for group in groups})


def sweep_curves(
    study: Study, metric: str, title: str, caption: str, x: CurveAxis | None = None
) -> Figure | None:
    """Return a figure of *metric* under all conditions, or None if no group recorded it.

    The curves of a single variant are overlaid, with one panel per row or column of a grid.
    Several variants get one panel per condition. Curves without a point between their ends are
    left out, because a straight line would suggest steady progress. The default for *x* is the
    rounds or epochs.
    """
    design, key = study.design, metric.replace('_', '-')
    limit = MAX_PANELS
    if study.swept and design.grid:
        parts = _grid_panels(study, design.grid, metric)
    elif study.swept:
        limit = LOOKS // LINES
        groups = [g for g in study.swept if _is_drawn(g, metric)]
        parts = [('', groups[start : start + LINES]) for start in range(0, len(groups), LINES)]
    else:
        parts = [
            (grammar.heading(design, place), members[:LOOKS])
            for place in range(len(design.conditions))
            if (members := [g for g in study.named(design.under(place)) if _is_drawn(g, metric)])
        ]
    if not parts:
        return None
    shown = parts[:limit]
    groups = [g for _, members in shown for g in members]
    x = x or progress_axis(groups)
    draw = partial(learning, x=x, y=metric, legend=False, shared=extent(groups, x, metric))
    size = HALF if len(shown) < 3 else _SMALL
    panels = [
        Panel(f'{key}-{number}' if number else key, partial(draw, groups=members), size, name)
        for number, (name, members) in enumerate(shown)
    ]
    sentences = [curve_caption(groups, metric, caption, [x])]
    if omitted := _omitted_curves(design.groups, metric):
        sentences.append(omitted)
    if len(shown) > 1:
        sentences.append('The panels share their axes.')
    if (total := sum(len(members) for _, members in parts)) > len(groups):
        sentences.append(f'{len(groups)} of {total} curves are shown; curves.csv has all.')
    labels = {g.index: g.label for g in groups}
    legend = [Mark(sample(index), label, index) for index, label in sorted(labels.items())]
    return Figure(key, title, ' '.join(sentences).strip(), panels, legend)


def batch_loss_curves(study: Study) -> Figure | None:
    """Return the loss of every round of a sweep whose runs are too short for test curves."""
    omitted = _omitted_curves(study.design.groups, 'test_loss', 'test curves')
    if not omitted or len(study.design.conditions) < 2:
        return None
    return sweep_curves(study, 'train_loss', 'Training loss in every round', omitted)
