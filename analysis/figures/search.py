"""Plot the progress of search-based device placement algorithms."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from matplotlib.axes import Axes

from bosphorus.analysis.figures.marks import mark, trace
from bosphorus.analysis.figures.style import line_style, literal, look, measure, spans_decades
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import band
from bosphorus.analysis.metrics.search import search


def search_curves(ax: Axes, groups: Sequence[Group], *, y: str = 'best_seconds') -> Axes:
    """Plot the makespan against the number of simulated graph executions during a search.

    Lines show the mean over seeds, and shaded bands show the range.

    Parameters
    ----------
    ax : Axes
    groups : sequence of Group
        Search-based placements, one line per group.
    y : str
        `best_seconds` (the best placement so far) or `trial_seconds` (the placements tried).
    """
    heights: list[float] = []
    for g in groups:
        mean = band([search(run) for run in g.runs], 'executions', y)
        if len(g.runs) > 1:
            ends = (mean['low'], mean['high'])
            shade: Any = {'color': look(g.index).colour, 'alpha': 0.18, 'linewidth': 0}
            mark(ax.fill_between(mean['executions'], *ends, **shade), variant=g.index)
        style = line_style(g.index) | {'label': literal(g.label)}
        [line] = ax.plot(mean['executions'], mean['mean'], **style)
        trace(line, variant=g.index, name=g.label)
        heights += [*mean['low'], *mean['high']]
    ax.set_xlim(left=0)
    measure(ax, 'x', 'number', 'executions', integer=True)
    measure(ax, 'y', 'seconds', 'makespan', log=spans_decades(heights, 0.7))
    return ax
