"""Plot whose updates a run used in each round."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray

from bosphorus.analysis.figures.cells import bare_axes, tint
from bosphorus.analysis.figures.events import ATTACK_COLOR, ATTACK_OPACITY
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    INK,
    MUTED,
    RULE,
    USE_COLOURS,
    measure,
)
from bosphorus.analysis.metrics.curves import curve_before_divergence, curve_points, has_diverged
from bosphorus.analysis.metrics.events import attack_spans
from bosphorus.analysis.metrics.robustness import has_robust_rule
from bosphorus.analysis.metrics.usage import Floats, Usage, reports_selection, usage
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import number, share

COLORS: Final = {
    'used': USE_COLOURS[2],
    'rejected': RULE,
    'attack used': ATTACK_COLOR,
    'attack rejected': MUTED,
    'received': ACTIVITY_COLOURS['transfer'],
    'attack received': ACTIVITY_COLOURS['latency'],
}
"""The color of each outcome of an update."""

# Heights in points.
_ROW: Final = 9.0
_MIN_GRID: Final = 72.0
_CURVE: Final = 46.0
_GAP: Final = 12.0
_MARGINS: Final = 52.0

_FONT_SIZE: Final = 8.0
_SHADES: Final = 4


def usage_height(run: Run, *, has_curve: bool) -> float:
    """Return the height of a panel in points."""
    return _grid_height(len(usage(run).rows())) + _MARGINS + (_GAP + _CURVE) * has_curve


def _grid_height(rows: int) -> float:
    return max(_MIN_GRID, _ROW * rows)


def has_unknown_weights(run: Run) -> bool:
    """Return whether a run's rule neither averages nor selects, as the median does."""
    return has_robust_rule(run) and not reports_selection(run)


def outcomes(run: Run) -> dict[str, Floats]:
    """Return the opacity of each cell for the keys of `COLORS` that occur. Cells do not overlap."""
    counts = usage(run)
    rows = counts.rows()
    received, used, attacking, attacking_used = (
        np.array([values[row].mean(axis=0) for row in rows]) / np.diff(counts.edges)
        for values in (counts.received, counts.used, counts.attacking, counts.attacking_used)
    )
    # Not the maximum, because one burst in an asynchronous run would make all other cells pale.
    full = np.quantile(received[received > 0], 0.9)
    honest, corrupted = (
        np.ceil(np.minimum(values / full, 1).round(6) * _SHADES) / _SHADES
        for values in (used * (attacking == 0), attacking_used)
    )
    verb = 'received' if has_unknown_weights(run) else 'used'
    layers = {
        verb: honest,
        'rejected': 1.0 * ((received > 0) & (honest == 0) & (attacking == 0)),
        f'attack {verb}': np.sqrt(corrupted),  # a rare success must still stand out
        'attack rejected': 1.0 * ((attacking > 0) & (corrupted == 0)),
    }
    return {outcome: layer for outcome, layer in layers.items() if layer.any()}


def updates_used(ax: Axes, run: Run, metric: str = '') -> Axes:
    """Plot workers by rounds with each worker's total, above the learning curve *metric*."""
    counts = usage(run)
    rows = counts.rows()
    for outcome, opacities in outcomes(run).items():
        tint(ax, opacities, COLORS[outcome], edges=counts.edges).set_label(outcome)
    bare_axes(ax)
    # The summary is inside the axes, because notebooks and exports put a title above them.
    top = -0.5 - _GAP * len(rows) / _grid_height(len(rows))
    ax.set(xlim=(0, counts.edges[-1]), ylim=(len(rows) - 0.5, top))
    measure(ax, 'x', 'number', 'round', integer=True)
    names = [f'{len(row):,} ×' if counts.is_pooled else str(counts.nodes[row[0]]) for row in rows]
    name_workers(ax, range(len(rows)), names, counts.is_attacker[[row[0] for row in rows]])
    totals = counts.totals
    for place, row in enumerate(rows):
        _write_beside(ax, 1, place, _format_count(totals[row].mean()))
    ax.annotate(_summarize(run, counts), (0, -0.5), (0, 4), textcoords='offset points', fontsize=9)
    if metric:
        _draw_curve(ax, run, metric, len(rows))
    return ax


def name_workers(
    ax: Axes, places: Sequence[int], names: Sequence[str], is_attacker: NDArray[np.bool_]
) -> None:
    """Label rows of workers, with a star and a color for the attackers."""
    for place, name, is_marked in zip(places, names, is_attacker.tolist(), strict=True):
        _write_beside(ax, 0, place, '*' * is_marked + name, ATTACK_COLOR if is_marked else MUTED)
    ax.set_yticks([])
    ax.set_ylabel('worker', labelpad=10 + 5 * max(map(len, names)))


def _write_beside(ax: Axes, side: int, y: float, text: str, color: str = MUTED) -> None:
    """Write *text* to the left (0) or the right (1) of the axes. Ticks would be much slower."""
    ax.annotate(
        text, (side, y), (3 if side else -3, 0), xycoords=ax.get_yaxis_transform(),
        textcoords='offset points', ha='left' if side else 'right', va='center_baseline',
        fontsize=_FONT_SIZE, color=color,
    )  # fmt: skip


def _summarize(run: Run, counts: Usage) -> str:
    attacks, received = counts.attacking.sum(), counts.received.sum()
    if attacks and has_unknown_weights(run):
        if attack_spans(run, 'rounds'):  # the other rounds would dilute a fraction
            return f'{_format_count(attacks)} attacks received'
        return f'{share(attacks / received)} of inputs are attacks'
    if attacks:
        used = counts.attacking_used.sum()
        return f'{_format_count(used)} of {_format_count(attacks)} attacks used'
    if unused := int((counts.totals == 0).sum()):
        return f'{unused:,} of {len(counts.nodes):,} workers never used'
    ends = dict.fromkeys(map(_format_count, (counts.totals.min(), counts.totals.max())))
    return f'updates per worker: {" to ".join(ends)}'


def _format_count(count: float) -> str:
    return f'{count:,.0f}' if count >= 10 else f'{round(count, 2):.2g}'


def _draw_curve(ax: Axes, run: Run, metric: str, rows: int) -> None:
    """Draw a learning curve below the rows. It shares their axes, since a panel has only one."""
    records = curve_before_divergence(run, metric)
    if metric not in records or not len(points := curve_points(records, 'rounds', metric)):
        return
    rounds, values = points.T
    low, high = min(0.0, values.min()), 1.0 if metric.endswith('accuracy') else values.max()
    per_point = rows / _grid_height(rows)
    top = rows - 0.5 + _GAP * per_point
    bottom = top + _CURVE * per_point
    heights = np.interp(values, (low, high), (bottom, top))
    ax.hlines([top, bottom], *ax.get_xlim(), color=RULE, linewidth=0.7)
    for span in attack_spans(run, 'rounds'):
        ax.fill_between(span, top, bottom, color=ATTACK_COLOR, alpha=ATTACK_OPACITY, linewidth=0)
    style = '-' if len(rounds) > 2 else '.'  # a line between the ends would suggest steady progress
    ax.plot(rounds, heights, style, color=INK, linewidth=1.4, label=metric)
    ax.set_ylim(bottom=bottom + 2 * per_point)
    _write_beside(ax, 0, top, f'{high:.2g}')
    _write_beside(ax, 0, bottom, f'{low:.2g}')
    if has_diverged(run):
        ax.plot(rounds[-1], heights[-1], 'x', color=INK, clip_on=False)
    else:
        final = f'{values[-1]:.2f}' if high == 1 else number(values[-1], 2)
        _write_beside(ax, 1, heights[-1], final, INK)
    label = ax.yaxis.label
    label.set_y(ax.transLimits.transform((0, (rows - 1) / 2))[1])
    ax.annotate(
        metric.rpartition('_')[2], (0, (top + bottom) / 2), (-ax.yaxis.labelpad, 0),
        xycoords=ax.get_yaxis_transform(), textcoords='offset points', rotation=90, ha='right',
        va='center', fontsize=label.get_fontsize(), color=MUTED,
    )  # fmt: skip
