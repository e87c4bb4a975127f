"""Plot the distribution of message latency."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pandas as pd
from matplotlib.axes import Axes

from analysis.arrangement.groups import Group
from analysis.figures.marks import trace
from analysis.figures.style import add_legend, line_style, literal, measure, spans_decades
from analysis.metrics import PARTS, latency


def latencies(
    ax: Axes, groups: Sequence[Group], *, part: str = 'total', legend: bool = True
) -> Axes:
    """Plot the cumulative distribution of message latency over all seeds.

    Parameters
    ----------
    ax : Axes
    groups : sequence of Group
        One line per group. Groups without a recorded message of nonzero latency are omitted.
    part : str
        A key of `analysis.metrics.PARTS`: `total`, `queueing`, `serialization` or `flight`.
    legend : bool
        Whether to add a legend.
    """
    distributions = {g: latency(g.runs)[part].steps() for g in groups}
    samples = [steps['seconds'] for steps in distributions.values() if len(steps)]
    seconds = np.concatenate(samples) if samples else np.array([1.0])
    log = spans_decades(seconds, 0.9)
    left, right = (seconds.min() / 1.3, seconds.max() * 1.3) if log else (0.0, seconds.max() * 1.1)
    for g, steps in distributions.items():
        if len(steps):
            _steps(ax, g, steps, left, right)
    ax.set_ylim(0, 1.03)
    ax.set_yticks([0, 0.25, 0.5, 0.75, 1], ['0 %', '25 %', '50 %', '75 %', '100 %'])
    ax.set_ylabel('fraction of messages')
    ax.set_xlim(left, right)
    measure(ax, 'x', 'seconds', PARTS[part], log=log)
    if legend:
        add_legend(ax)
    return ax


def _steps(ax: Axes, g: Group, steps: pd.DataFrame, left: float, right: float) -> None:
    """Draw one cumulative distribution as a step line across the full plot."""
    # messages with zero latency come before the first step
    first = float(steps['share'].iloc[0]) if len(steps) > 1 else 0.0
    at_zero = max(0.0, first - float(np.diff(steps['share'], prepend=0.0)[0]))
    x = [left, *steps['seconds'], right]
    y = [at_zero, *steps['share'], 1.0]
    [line] = ax.plot(x, y, drawstyle='steps-post', label=literal(g.label), **line_style(g.index))
    trace(line, variant=g.index, name=g.label)
