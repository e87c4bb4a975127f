"""Plot results relative to those of a baseline with the same seed."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np
from matplotlib.axes import Axes

from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import MUTED, beside, look, measure, name_rows, spans_decades
from bosphorus.analysis.groups import Group


def ratio_dots(ax: Axes, ratios: Mapping[Group, Mapping[int, float]], label: str) -> Axes:
    """Draw a dot plot of positive *ratios* by group and seed, with a line at 1 and the medians."""
    values = [1.0, *(ratio for by_seed in ratios.values() for ratio in by_seed.values())]
    low, high = min(values), max(values)
    ax.axvline(1, color=MUTED, linewidth=1.0, dashes=(2, 2), zorder=1)
    for row, (g, by_seed) in enumerate(ratios.items()):
        color, _, marker = look(g.index)
        for seed, ratio in by_seed.items():
            [dot] = ax.plot(ratio, row, marker, color=color, markersize=6, alpha=0.6)
            mark(dot, variant=g.index, tip=f'{g.label}, seed {seed}: {ratio:.2f}')
        median = float(np.median([*by_seed.values()]))
        [stroke] = ax.plot([median] * 2, [row - 0.28, row + 0.28], color=color, linewidth=2)
        mark(stroke, variant=g.index)
        beside(ax, max(by_seed.values()), row, f'median {median:.2f}')
    name_rows(ax, [g.label for g in ratios])
    # leave room on the right for the labels
    if log := spans_decades(values, 0.7):
        ax.set_xlim(low / 1.1, high * (high / low) ** 0.5)
    else:
        width = max(high - low, 0.1)
        ax.set_xlim(low - 0.06 * width, high + 0.5 * width)
    measure(ax, 'x', 'number', label, log=log)
    return ax
