"""Plot the primary metric as a dot plot, a line plot over a sweep, or a heat map."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import pairwise
from statistics import median_low
from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.patches import Patch, Rectangle
from numpy.typing import ArrayLike, NDArray

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.design import Condition, Design
from bosphorus.analysis.figures.marks import mark, trace
from bosphorus.analysis.figures.shades import Shades, shades
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    INK,
    MUTED,
    beside,
    cross_row,
    label_crosses,
    literal,
    look,
    measure,
    name_rows,
    spans_decades,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.ranking.budget import is_cost, is_final_value
from bosphorus.analysis.ranking.interpolation import interpolate, plotted_mean
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.ranges import expected_range
from bosphorus.analysis.ranking.verdict import Crossing, select_crossovers
from bosphorus.analysis.text import Kind, quantity, wrap_label

_BAND_ALPHA = 0.14
_STEPS = 32  # straight pieces of an interpolated line between two swept values
_TICKS = 8  # maximum number of individually labeled values on an axis
_CHARACTER_WIDTH = 0.1  # width of a character on an axis, in inches
_BEHIND = ACTIVITY_COLOURS['aggregate']
_OPACITIES = (0.06, 0.8)  # of the best and the worst cell, on which the text is still legible
_MIN_RANGE = 0.2  # smallest relative difference that spans an axis of losses
_SHORT = 9  # characters that fit in a cell
_CLOSE = 0.1  # range of fractions below which a heat map shows a third decimal
_LOSSES = ('final_loss', 'final_perplexity')  # unbounded above, and seldom near 0
_OFF_SCALE = 1000  # ratio to the median from which a loss would flatten all other lines


def plotted_values(g: Group, criterion: Criterion) -> dict[int, float]:
    """Return a group's values by seed, without the seeds that diverged or missed the target."""
    failed = {run.seed for run in g.runs if criterion.failed(run)}
    values = criterion.values(g).items()
    return {seed: value for seed, value in values if np.isfinite(value) and seed not in failed}


def dots(
    ax: Axes, groups: Sequence[Group], criterion: Criterion, *, from_zero: bool = True
) -> Axes:
    """Draw a dot plot of the metric, with one row per group and one marker per seed.

    Without *from_zero*, a linear axis covers only the range of the values.
    """
    kind = criterion.measure.kind
    finite = [v for g in groups for v in plotted_values(g, criterion).values()]
    finite += [end for g in groups for end in expected_range(criterion, g) or ()]
    log = spans_decades(finite)
    low, high = min(finite, default=0.0), max(finite, default=1.0) or 1.0
    # leave room on the right for the value labels
    if log:
        start, end = low / 1.3, high * (high / low) ** 0.45
    elif from_zero or low == high:
        start, end = min(0.0, low), 1.45 * high
    else:
        start, end = low - 0.06 * (high - low), high + 0.5 * (high - low)
    for row, g in enumerate(groups):
        colour, _, marker = look(g.index)
        values = plotted_values(g, criterion)
        for seed, value in values.items():
            [dot] = ax.plot(value, row, marker, color=colour, markersize=6, alpha=0.7)
            mark(dot, variant=g.index, tip=f'{g.label}, seed {seed}: {quantity(value, kind)}')
        if values:
            mean = float(np.mean(list(values.values())))
            [stroke] = ax.plot([mean] * 2, [row - 0.28, row + 0.28], color=colour, linewidth=2)
            mark(stroke, variant=g.index)
        bounds = expected_range(criterion, g) or ()
        if bounds:
            band = ax.fill_between(
                bounds, row - 0.2, row + 0.2, color=colour, alpha=_BAND_ALPHA, linewidth=0
            )
            mark(band, variant=g.index)
        label = criterion.format.mean(g)
        # the label follows the largest value, for which it could be taken
        if len(values) == len(g.runs) and len({quantity(v, kind) for v in values.values()}) > 1:
            label = f'mean {label}'
        beside(ax, max([*values.values(), *bounds], default=start), row, label)
    name_rows(ax, [g.label for g in groups])
    ax.set_xlim(start, end)
    measure(ax, 'x', kind, criterion.names.axis_label, log=log)
    if kind == 'share' and not (log or from_zero):  # the room for the labels may extend beyond 1
        ticks = [
            (x, text)
            for x, text in zip(ax.get_xticks(), ax.get_xticklabels(), strict=True)
            if x <= 1 + 1e-9
        ]
        ax.set_xticks([x for x, _ in ticks], [text.get_text() for _, text in ticks])
    return ax


def along(ax: Axes, design: Design, criterion: Criterion, shared: Sequence[Group] = ()) -> Axes:
    """Plot the metric against the swept parameter, with one line per variant.

    Vertical lines mark the points at which one variant overtakes another, and shading marks a range
    in which the lead changes. Where runs diverged or missed the target, a cross outside the plot
    replaces the mean. An arrow replaces a loss that would flatten all other lines. If a crossing is
    marked, the lines follow the interpolation that estimated it, so that they cross at the mark.

    The vertical axis also covers the *shared* groups, which are those of neighboring panels.
    """
    drawn = [mean for g in shared if not np.isnan(mean := plotted_mean(criterion, g))]
    for g in shared:
        covered = [*plotted_values(g, criterion).values(), *(expected_range(criterion, g) or ())]
        ax.update_datalim([(0.0, value) for value in covered], updatex=False)
    outliers = off_scale(design, criterion)
    names = {c.value: c.label for c in design.conditions}
    located = [c for c in select_crossovers(criterion, design) if not np.isnan(c.at)]
    join = partial(_join_points, criterion, design, _STEPS if located else 1)
    for variant, name in enumerate(design.variants):
        colour, dash, marker = look(variant)
        if not (line := design.along(variant)):
            continue
        means = [np.nan if g in outliers else plotted_mean(criterion, g) for _, g in line]
        places = [x for x, _ in line]
        xs, ys = join(places, means)
        labels = [names[x] if x in places else '' for x in xs]
        [drawing] = ax.plot(xs, ys, color=colour, linestyle=dash, label=literal(name))
        drawing.set(marker=marker, markevery=[x in places for x in xs])
        trace(drawing, variant=variant, name=name, at=labels)
        _shade_range(ax, criterion, line, variant, join)
        for x, g in line:
            values = [] if g in outliers else [*plotted_values(g, criterion).values()]
            if values and (min(values) < max(values) or len(values) < len(g.runs)):
                ends = '_' if len(values) < len(g.runs) else ''
                span = [min(values), max(values)]
                [bar] = ax.plot([x, x], span, color=colour, alpha=0.45, marker=ends)
                mark(bar, variant=variant)
        drawn += [mean for mean in means if not np.isnan(mean)]
    log = criterion.measure.kind != 'share' and spans_decades(drawn, 1.0)
    log_x = spans_decades([*names], 1.0)
    if log and is_cost(criterion):
        # Over a linear axis, a logarithmic one would make linear growth look saturating.
        log = log_x = min(names) > 0
    _axis(ax, design, log=log_x)
    if outliers:
        ax.margins(y=0.3)  # room for the arrows
    if not log:
        _set_linear_limits(ax, criterion, drawn)
    measure(ax, 'y', criterion.measure.kind, criterion.names.axis_label, log=log)
    _mark_off_scale(ax, design, criterion, outliers)
    _mark_failures(ax, design, criterion)
    for crossing in (*located, *lead_changes(design, criterion)):
        _mark_crossing(ax, design, crossing)
    return ax


def _join_points(
    criterion: Criterion, design: Design, steps: int, places: Sequence[float], values: ArrayLike
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the corners of a line through *values*, with *steps* pieces between two *places*."""
    if len(places) == 1:
        return np.array(places), np.array(values)
    space: Any = np.geomspace if places[0] > 0 else np.linspace
    at = np.unique([space(low, high, steps + 1) for low, high in pairwise(places)])
    return at, interpolate(criterion, design, places, values, at)


def _set_linear_limits(ax: Axes, criterion: Criterion, means: Sequence[float]) -> None:
    """Fit the vertical axis to final scores. Other values, read as ratios, start at zero."""
    low, high = ax.get_ylim()
    if criterion.by in _LOSSES:  # a small difference must not fill the plot
        padding = max(0.0, _MIN_RANGE * abs(high) - (high - low)) / 2
        ax.set_ylim(low - padding, high + padding)
    elif not is_final_value(criterion) and min(means, default=0.0) >= 0:
        ax.set_ylim(bottom=0)


def _shade_range(
    ax: Axes,
    criterion: Criterion,
    line: Sequence[tuple[float, Group]],
    variant: int,
    join: Callable[..., tuple[NDArray[np.float64], NDArray[np.float64]]],
) -> None:
    """Shade the range in which real runs are expected along the *line* of a variant."""
    ranges = {g: expected_range(criterion, g) for _, g in line}
    if not any(ranges.values()):
        return
    ends = np.array([ranges[g] or [plotted_mean(criterion, g)] * 2 for _, g in line]).T
    (places, low), (_, high) = (join([x for x, _ in line], values) for values in ends)
    colour = look(variant).colour
    band = ax.fill_between(places, low, high, color=colour, alpha=_BAND_ALPHA, linewidth=0)
    mark(band, variant=variant)


def lead_changes(design: Design, criterion: Criterion) -> list[Crossing]:
    """Return the crossings without a position in which the best variant is overtaken.

    Their ranges do not overlap, because repeated shading would add up to a dark area.
    """
    places = {condition.value: place for place, condition in enumerate(design.conditions)}
    changes: list[Crossing] = []
    for crossing in sorted(select_crossovers(criterion, design), key=lambda c: (c.high, -c.low)):
        if not np.isnan(crossing.at) or (changes and crossing.low < changes[-1].high):
            continue
        means = {g.index: criterion.mean(g) for g in design.under(places[crossing.low])}
        if not any(criterion.better(mean, means[crossing.before]) for mean in means.values()):
            changes.append(crossing)
    return changes


def off_scale(design: Design, criterion: Criterion) -> list[Group]:
    """Return the groups whose final loss is finite, but orders of magnitude above the others."""
    means = {g: mean for g in design.groups if np.isfinite(mean := plotted_mean(criterion, g))}
    if criterion.by not in _LOSSES or not means:
        return []
    # losses near 0 are decades apart without any of them having exploded
    typical = max(1.0, median_low(means.values()))
    return [g for g, mean in means.items() if mean > _OFF_SCALE * typical]


def _mark_off_scale(
    ax: Axes, design: Design, criterion: Criterion, outliers: Sequence[Group]
) -> None:
    """Write the means of *outliers* at the top of the plot, each after an arrow."""
    for place, condition in enumerate(design.conditions):
        for row, g in enumerate(g for g in design.under(place) if g in outliers):
            text = ax.annotate(
                f'↑ {criterion.mean(g):.0e}', (condition.value, 1), (0, -2 - 11 * row),
                xycoords=ax.get_xaxis_transform(), textcoords='offset points', ha='center',
                va='top', fontsize=9, color=look(g.index).colour,
            )  # fmt: skip
            mark(text, variant=g.index, tip=f'{g.label}: {criterion.format.mean(g)}')


def _mark_failures(ax: Axes, design: Design, criterion: Criterion) -> None:
    """Draw a row of crosses on the worse side for the runs that diverged or missed the target."""
    below = criterion.measure.best == 'highest'
    marked = False
    for place, condition in enumerate(design.conditions):
        tips = {
            g.index: f'{g.label}: {criterion.names.failure} in {failed} of {len(g.runs)} runs'
            for g in design.under(place)
            if (failed := sum(map(criterion.failed, g.runs)))
        }
        cross_row(ax, condition.value, tips, below=below)
        marked |= bool(tips)
    if marked:
        label_crosses(ax, criterion.names.failure, below=below)


def _mark_crossing(ax: Axes, design: Design, crossing: Crossing) -> None:
    claim = f'{design.variants[crossing.after]} overtakes {design.variants[crossing.before]}'
    claim += f' {grammar.between(design, crossing.low, crossing.high)}'
    if np.isnan(crossing.at):
        shading = ax.axvspan(crossing.low, crossing.high, color=MUTED, alpha=0.2, linewidth=0)
        mark(shading, tip=claim)
    else:
        line = ax.axvline(crossing.at, color=MUTED, linewidth=1.1, linestyle=(0, (1, 2)), zorder=1)
        mark(line, tip=f'{claim} (estimate: {design.written(crossing.at)})')


def heat_map(
    ax: Axes,
    values: pd.DataFrame | ArrayLike,
    rows: Sequence[str] = (),
    columns: Sequence[str] = (),
    *,
    kind: Kind = 'share',
    best: str = 'highest',
    worst: bool = False,
    by_column: bool = False,
    instead: Mapping[tuple[int, int], str] | None = None,
    limits: tuple[float, float] | None = None,
) -> Axes:
    """Plot a table of values as a heat map in which a stronger color is worse.

    Colors show how far a value is behind the best one. A failed cell is also outlined.

    Parameters
    ----------
    ax : Axes
    values : DataFrame or array, shape (rows, columns)
        NaN marks a missing value. A DataFrame also supplies the row and column names.
    rows, columns : sequence of str, optional
    kind : str
        How the values are formatted.
    best : {'highest', 'lowest'}
    worst : bool
        Whether to add a column with each row's worst value.
    by_column : bool
        Whether to compare each value with the best of its column, instead of the best overall.
    instead : mapping of (int, int) to str, optional
        Text to show instead of a cell's value, by row and column, such as `3 of 5 seeds`.
    limits : (float, float), optional
        The lowest and the highest value of a linear scale that is shared between heat maps.
        Without them, a legend below the table explains the colors.

    Examples
    --------
    In a notebook, to plot aggregation rules against attacks::

        results = totals(load(Path('runs')).runs)
        heat_map(
            plt.gca(), results.pivot_table('test_accuracy', 'variant', 'adversary.workers.attack')
        )
    """
    if isinstance(values, pd.DataFrame):
        rows, columns = list(map(str, values.index)), list(map(str, values.columns))
    table = np.array(values, float)
    names = list(columns)
    if worst:
        table, names = _with_worst_column(table, best), [*columns, 'worst case']
        instead = dict(instead or {})
        instead |= {
            (row, table.shape[1] - 1): text
            for (row, place), text in instead.items()
            if table[row, place] == table[row, -1]
        }
    if limits is None:
        scale = shades(table, kind, best, by_column=by_column)
        strengths = scale.strengths
        _add_shade_legend(ax, scale)
    else:
        fractions = np.nan_to_num((table - limits[0]) / (limits[1] - limits[0]))
        strengths = (1 - fractions if best == 'highest' else fractions).clip(0, 1)
    finite = table[np.isfinite(table)]
    is_close = limits is None and len(finite) > 1 and np.ptp(finite) < _CLOSE
    digits = 2 if kind == 'share' and not is_close else 3
    for (row, column), value in np.ndenumerate(table):
        replacement = (instead or {}).get((row, column))
        text = replacement or quantity(value, kind, digits)
        strength = float(strengths[row, column]) if np.isfinite(value) else None
        _cell(ax, row, column, strength, text)
    room = max(11, min(24, 58 // len(names)))  # characters, at the smallest figure size
    room = room if limits is None else 11  # heat maps with a shared scale are drawn smaller
    _label_cells(ax, rows, names, room)
    return ax


def winner_map(
    ax: Axes,
    cells: Mapping[tuple[int, int], tuple[int | None, str, str]],
    rows: Sequence[str],
    columns: Sequence[str],
) -> Axes:
    """Plot a grid whose *cells* have the index of their winner or None, a name and a value."""
    room = max(13, min(24, 58 // len(columns)))
    for (row, column), (variant, name, value) in cells.items():
        color = MUTED if variant is None else look(variant).colour
        box = Rectangle((column - 0.48, row - 0.46), 0.96, 0.92, color=color, linewidth=0)
        box.set_alpha(0.1 if variant is None else 0.35)
        ax.add_patch(box)
        text = f'{_tick_label(name, room, 2)}\n{literal(value)}'.strip()
        ax.text(column, row, text, ha='center', va='center', color=INK, size='small')
    _label_cells(ax, rows, columns, room)
    return ax


def _label_cells(ax: Axes, rows: Sequence[str], columns: Sequence[str], room: int) -> None:
    """Name the rows and columns of a grid, with *room* characters per line above a column."""
    ax.set_xticks(range(len(columns)), [_tick_label(name, room, 4) for name in columns])
    ax.set_yticks(range(len(rows)), [_tick_label(name, 24, 2) for name in rows])
    ax.set_xlim(-0.5, len(columns) - 0.5)
    ax.set_ylim(len(rows) - 0.5, -0.5)
    ax.tick_params(top=True, bottom=False, labeltop=True, labelbottom=False, length=0)
    ax.grid(visible=False)
    ax.spines[:].set_visible(False)


def _with_worst_column(table: NDArray[np.float64], best: str) -> NDArray[np.float64]:
    """Append a column with the worst value of each row, ignoring NaN."""
    pick = np.fmin if best == 'highest' else np.fmax
    return np.column_stack([table, pick.reduce(table, axis=1)])


def _add_shade_legend(ax: Axes, scale: Shades) -> None:
    ax.legend(
        [Patch(facecolor=_shade(strength), linewidth=0) for strength in scale.legend],
        [*scale.legend.values()],
        title=scale.meaning, loc='upper left', bbox_to_anchor=(0, 0), alignment='left', ncols=4,
        frameon=False, fontsize=9, title_fontsize=9, borderaxespad=0, borderpad=0.3,
        labelspacing=0.3, handlelength=1.4, handletextpad=0.4, columnspacing=1,
    )  # fmt: skip


def _tick_label(name: str, width: int, lines: int) -> str:
    """Wrap a name, breaking a word that is too long for one line after an underscore."""
    words = [word.replace('_', '_ ') if len(word) > width else word for word in name.split(' ')]
    return literal(wrap_label(' '.join(words), width, lines).replace('_ ', '_'))


def heat_map_size(rows: int, columns: int) -> tuple[float, float]:
    """Return the size, in points, at which a heat map is legible."""
    return max(130.0 + 58.0 * columns, 440.0), 102.0 + max(27.0 * rows, min(48.0 * rows, 150.0))


def _axis(ax: Axes, design: Design, *, log: bool) -> None:
    places = [c.value for c in design.conditions]
    # include the values at which no variant has a point
    ax.update_datalim([(place, 0.0) for place in places], updatey=False)
    ax.autoscale_view()
    measure(ax, 'x', design.kind, design.axis, log=log, integer=design.discrete)
    if len(places) <= _TICKS or design.kind != 'number':  # in the units of the scenario
        shown = _fitting_ticks(ax, design.conditions)
        ax.set_xticks([c.value for c in shown], [literal(c.label) for c in shown])
        ax.set_xticks([], minor=True)
        ax.set_xlabel(literal(design.axis))


def _fitting_ticks(ax: Axes, conditions: Sequence[Condition]) -> list[Condition]:
    """Select the conditions whose x-axis tick labels can be drawn without overlapping.

    If two labels overlap, the one on the right is kept.
    """
    inches = ax.transData.transform([(c.value, 0.0) for c in conditions])[:, 0] / ax.figure.dpi
    shown: list[Condition] = []
    end = np.inf
    for condition, middle in reversed([*zip(conditions, inches.tolist(), strict=True)]):
        half = _CHARACTER_WIDTH * (len(condition.label) + 1) / 2
        if middle + half <= end:
            shown.insert(0, condition)
            end = middle - half
    return shown


def _shade(strength: float) -> tuple[str, float]:
    """Return a translucent color, which suits a light and a dark page."""
    return _BEHIND, round(float(np.interp(strength, (0, 1), _OPACITIES)), 3)


def _cell(ax: Axes, row: int, column: int, strength: float | None, text: str) -> None:
    """Draw a cell. One without a *strength* has failed, or has no value."""
    box = Rectangle((column - 0.48, row - 0.46), 0.96, 0.92, linewidth=0)
    color = INK
    if strength is not None:
        box.set_facecolor(_shade(strength))
    elif text == '–':  # nothing was measured
        box.set_fill(False)
        color = MUTED
    else:
        box.set(facecolor=_shade(1), edgecolor=INK, linewidth=1.2)
    ax.add_patch(box)
    size = 'small' if len(text) > _SHORT else 'medium'
    ax.text(column, row, literal(text), ha='center', va='center', color=color, size=size)
