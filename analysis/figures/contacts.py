"""A timeline of the contacts of a plan."""

from __future__ import annotations

from typing import Final

import numpy as np
from matplotlib.axes import Axes

from bosphorus.analysis.figures.style import ACTIVITY_COLOURS
from bosphorus.analysis.metrics.contacts import contacts
from bosphorus.analysis.metrics.curves import round_ends, simulated_seconds
from bosphorus.analysis.metrics.node_names import node_names
from bosphorus.analysis.reading.load import Run

MAX_ROWS: Final = 24
MAX_ROUND_LINES: Final = 40  # more would hide the contacts

_UNITS: Final = {'h': 3600.0, 'min': 60.0, 's': 1.0}
_MIN_WIDTH: Final = 0.002  # fraction of the axis; a contact of seconds must be visible among days


def nodes_with_contacts(run: Run) -> list[int]:
    """Return the nodes that had a contact, in order."""
    return sorted(set(contacts(run)['source']))


def contact_timeline(ax: Axes, run: Run) -> Axes:
    """Draw a bar per contact for the first `MAX_ROWS` nodes, and a line at each round's end."""
    duration = simulated_seconds(run) or 1.0
    unit = next((name for name, seconds in _UNITS.items() if duration >= 3 * seconds), 's')
    nodes, names = nodes_with_contacts(run)[:MAX_ROWS], node_names(run)
    by_node = contacts(run).groupby('source')
    for row, node in enumerate(nodes):
        starts, ends = by_node.get_group(node)[['start_ns', 'end_ns']].to_numpy().T / 1e9
        bars = np.c_[starts, np.maximum(ends - starts, _MIN_WIDTH * duration)] / _UNITS[unit]
        ax.broken_barh(bars.tolist(), (row - 0.35, 0.7), color=ACTIVITY_COLOURS['compute'], lw=0)
    if len(rounds := round_ends(run)) <= MAX_ROUND_LINES:
        color = ACTIVITY_COLOURS['wait']
        ax.vlines(rounds / _UNITS[unit], -0.5, len(nodes) - 0.5, color, lw=0.8, zorder=0)
    ax.set_yticks(range(len(nodes)), [names.get(node, f'node {node}') for node in nodes])
    ax.set(xlim=(0, duration / _UNITS[unit]), ylim=(len(nodes) - 0.5, -0.5))
    ax.set_xlabel(f'simulated time ({unit})')
    ax.grid(visible=False)
    return ax
