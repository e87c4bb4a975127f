"""Plot learning curves."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import pandas as pd
from matplotlib.axes import Axes

from analysis.figures.marks import mark, trace
from analysis.figures.style import MUTED, add_legend, literal, look, measure, spans_decades
from analysis.groups import Group
from analysis.metrics import AXES, band, curve
from analysis.metrics.curves import Axis
from analysis.text import Kind

__all__ = ['learning']

_KINDS: Final[dict[Axis, Kind]] = {'seconds': 'seconds', 'rounds': 'number', 'bytes': 'bytes'}
_LABELS: Final = {
    'test_perplexity': 'test perplexity',
    'test_accuracy': 'test accuracy',
    'lowest_accuracy': 'test accuracy',
    'average_model_accuracy': 'test accuracy',
    'test_loss': 'test loss',
    'train_loss': 'training loss',
    'consensus': 'mean L2 distance',
    'server_distance': 'maximum L2 distance',
    'aggregate_distance': 'L2 distance',
    'byzantine_share': 'fraction of selected updates',
    'attack_success_rate': 'attack success rate',
    'variance_to_norm': 'ratio',
    'dead_units': 'fraction of hidden units',
}


def learning(
    ax: Axes,
    groups: Sequence[Group],
    *,
    x: Axis = 'seconds',
    y: str = 'test_accuracy',
    target: float | None = None,
    legend: bool = True,
) -> Axes:
    """Plot a metric against time, rounds or bytes, with its mean and range over seeds.

    Parameters
    ----------
    ax : Axes
    groups : sequence of Group
        One line per group, in the group's color and line style.
    x : str
        A key of `analysis.metrics.AXES`.
    y : str
        A metric, such as `test_accuracy`, `test_loss`.
    target : float, optional
        Drawn as a horizontal line.
    legend : bool
        Whether to add a legend.

    Examples
    --------
    In a notebook, with `runs` from `analysis.load.load(...)`::

        learning(plt.gca(), group(runs.runs), x='bytes')
    """
    bands = {g: band([curve(run) for run in g.runs], x, y) for g in groups}
    # use a log axis if one slow variant would squeeze the others into a corner
    log = spans_decades([float(b[x].iloc[-1]) for b in bands.values() if len(b)], 1.3)
    for g, mean in bands.items():
        _line(ax, g, mean[mean[x] > 0] if log else mean, x)
    if target is not None:
        ax.axhline(target, color=MUTED, linewidth=1.0, dashes=(2, 2), zorder=1)
    shown = [b for b in bands.values() if len(b)]
    _scales(ax, shown, x, y, log=log)
    if legend:
        add_legend(ax)
    return ax


def _line(ax: Axes, g: Group, mean: pd.DataFrame, x: str) -> None:
    colour, dash, marker = look(g.index)
    if len(g.runs) > 1:
        ends = (mean['low'], mean['high'])
        band_ = ax.fill_between(mean[x], *ends, color=colour, alpha=0.18, linewidth=0)
        mark(band_, variant=g.index)
    [line] = ax.plot(
        mean[x],
        mean['mean'],
        color=colour,
        linestyle=dash,
        marker=marker,
        # offset the markers per line so that they stay visible on identical curves
        markevery=(g.index % 3, max(1, len(mean) // 7)),
        label=literal(g.label),
    )
    trace(line, variant=g.index, name=g.label)


def _scales(ax: Axes, shown: Sequence[pd.DataFrame], x: Axis, y: str, *, log: bool) -> None:
    end = max((float(b[x].iloc[-1]) for b in shown), default=0.0)
    if end and not log:
        ax.set_xlim(0, 1.02 * end)
    measure(ax, 'x', _KINDS[x], AXES[x], log=log)
    share = y.endswith(('accuracy', 'success_rate')) or y in ('byzantine_share', 'dead_units')
    steep = not share and any(spans_decades(b['mean'], 1.2) for b in shown)
    if share:  # fractions cannot be negative
        low, high = ax.get_ylim()
        ax.set_ylim(bottom=max(low, -0.04 * high))
    label = _LABELS.get(y, y.replace('_', ' '))
    measure(ax, 'y', 'share' if share else 'number', label, log=steep)
