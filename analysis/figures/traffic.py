"""Plot network traffic per host."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from matplotlib.axes import Axes

from analysis.figures.marks import trace
from analysis.figures.style import literal, look, measure, spans_decades
from analysis.groups import Group
from analysis.metrics import by_node

__all__ = ['HOSTS', 'host_traffic']

HOSTS: Final = 64
"""Maximum number of individual hosts; more are averaged into this many bins."""


def host_traffic(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the total traffic per host, sorted in descending order.

    Traffic is the sum of bytes sent and received in each group's first run. A flat line indicates a
    balanced load. A peak on the left indicates that one host handles most of the traffic.
    """
    drawn: list[float] = []
    for g in groups:
        nodes = by_node(g.first)
        loads = np.sort((nodes['sent'] + nodes['received']).to_numpy(float))[::-1]
        bins = np.array_split(loads[loads > 0], min(HOSTS, int((loads > 0).sum()) or 1))
        heights = [float(part.mean()) if len(part) else 0.0 for part in bins]
        ends = np.r_[0, np.cumsum([len(part) for part in bins])].astype(float)
        colour, dash, _ = look(g.index)
        style = {
            'color': colour,
            'linestyle': dash,
            'drawstyle': 'steps-pre',
            'label': literal(g.label),
        }
        [line] = ax.plot(ends, [heights[0], *heights], **style)
        trace(line, variant=g.index, name=g.label)
        drawn += heights
    log = spans_decades(drawn, 1.3)
    if not log:
        ax.set_ylim(bottom=0)
    ax.set_xlim(left=0)
    measure(ax, 'x', 'number', 'hosts (busiest first)', integer=True)
    measure(ax, 'y', 'bytes', 'sent and received', log=log)
    return ax
