"""Plot the distribution of gradient staleness."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import Final

import numpy as np
from matplotlib.axes import Axes

from bosphorus.analysis.figures.lanes import draw_shapes
from bosphorus.analysis.figures.marks import trace
from bosphorus.analysis.figures.nodes import node_ticks
from bosphorus.analysis.figures.style import PAPER, line_style, literal, look, measure
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import staleness
from bosphorus.analysis.metrics.spread import staleness_by_worker

_MAX_RANGES: Final = 80  # side by side, of all variants together


def staleness_shares(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the cumulative distribution of gradient staleness."""
    for g in groups:
        counts = staleness(g.runs)
        x = np.r_[-0.5, counts.index.to_numpy(float)]
        y = np.r_[0.0, counts.cumsum() / counts.sum()]
        style = line_style(g.index) | {'label': literal(g.label)}
        [line] = ax.plot(x, y, drawstyle='steps-post', **style)
        trace(line, variant=g.index, name=g.label)
    ax.set_ylim(0, 1.03)
    ax.set_xlim(left=-0.5)
    measure(ax, 'x', 'number', 'staleness (updates)', integer=True)
    measure(ax, 'y', 'share', 'fraction of gradients')
    return ax


def staleness_block(groups: Sequence[Group]) -> int:
    """Return how many neighboring workers share a range in `worker_staleness`."""
    return ceil(_count_workers(groups) / max(8, _MAX_RANGES // len(groups)))


def _count_workers(groups: Sequence[Group]) -> int:
    return 1 + max(int(staleness_by_worker(group.first)[0].max()) for group in groups)


def worker_staleness(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the mean, quartiles and range of each worker's staleness in the groups' first runs."""
    count, block, highest = _count_workers(groups), staleness_block(groups), 1.0
    width = min(6.0, 200 * block / count / len(groups))
    for position, group in enumerate(groups):
        workers, values = staleness_by_worker(group.first)
        blocks = np.unique(workers // block)
        samples = [values[workers // block == number] for number in blocks]
        x = (blocks + 0.15 + 0.7 * (position + 0.5) / len(groups)) * block - 0.5
        quantiles = np.array([np.quantile(sample, [0, 1, 0.25, 0.75]) for sample in samples])
        color, _, marker = look(group.index)
        for ranges, thickness in (quantiles[:, :2], 1.0), (quantiles[:, 2:], width):
            lines = [[(at, low), (at, high)] for at, (low, high) in zip(x, ranges, strict=True)]
            draw_shapes(ax, lines, group.index, color=color, linewidth=thickness, zorder=2)
        [means] = ax.plot(
            x, [sample.mean() for sample in samples], marker, color=color, markerfacecolor=PAPER,
            markersize=max(3.5, width), clip_on=False, label=literal(group.label),
        )  # fmt: skip
        names = [f'worker{"s from" * (block > 1)} {number * block}' for number in blocks]
        trace(means, variant=group.index, name=group.label, at=names)
        highest = max(highest, values.max())
    ax.set_xlim(-0.5, block * ceil(count / block) - 0.5)
    ax.set_ylim(0, 1.06 * highest)
    ax.set_xticks(node_ticks(count))
    ax.set_xlabel('worker')
    ax.xaxis.grid(visible=False)
    measure(ax, 'y', 'number', 'staleness (updates)', integer=True)
    return ax
