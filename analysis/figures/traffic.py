"""Plot the load of each link."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray

from bosphorus.analysis.figures.marks import trace
from bosphorus.analysis.figures.style import literal, look, measure, spans_decades
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import by_link, simulated_seconds
from bosphorus.analysis.text import Kind

HOSTS: Final = 64
"""Maximum number of individual hosts or links; more are averaged into this many bins."""


def link_load(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the time that each directed link needs to carry its bytes, in descending order.

    A peak on the left is a bottleneck: a slow link, or one that many messages share.
    """
    loads = {
        g: by_link(g.first)['utilisation'].to_numpy() * simulated_seconds(g.first) for g in groups
    }
    return plot_descending(ax, loads, 'links', 'seconds', 'bytes / bandwidth')


def plot_descending(
    ax: Axes, loads: Mapping[Group, NDArray[np.float64]], things: str, kind: Kind, label: str
) -> Axes:
    """Plot each group's *loads* of hosts or links as a falling step line."""
    drawn: list[float] = []
    for g, values in loads.items():
        ordered = np.sort(values[values > 0])[::-1]
        # the busiest one is the bottleneck, so it is not averaged
        bins = [ordered[:1], *filter(len, np.array_split(ordered[1:], HOSTS - 1))]
        heights = [float(part.mean()) if len(part) else 0.0 for part in bins]
        ends = np.r_[0, np.cumsum([len(part) for part in bins])].astype(float)
        colour, dash, marker = look(g.index)
        [line] = ax.plot(
            ends,
            [heights[0], *heights],
            color=colour,
            linestyle=dash,
            marker=marker,
            markevery=[0],
            clip_on=False,
            drawstyle='steps-pre',
            label=literal(g.label),
        )
        trace(line, variant=g.index, name=g.label)
        drawn += heights
    log = spans_decades(drawn, 1.3)
    if not log:
        ax.set_ylim(0, 1.05 * max(drawn, default=0.0) or 1.0)
    ax.set_xlim(left=0)
    measure(ax, 'x', 'number', f'{things} (busiest first)', integer=True)
    measure(ax, 'y', kind, label, log=log)
    return ax
