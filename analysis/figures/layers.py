"""Plot per-layer gradient norms."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import MaxNLocator

from bosphorus.analysis.figures.marks import trace
from bosphorus.analysis.figures.style import literal, look, measure
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.layers import Moment, layer_norms


def gradients_by_layer(ax: Axes, groups: Sequence[Group], *, moment: Moment = 'first') -> Axes:
    """Plot the gradient norm of each layer: one line per group, averaged over seeds.

    Parameters
    ----------
    ax : Axes
    groups : sequence of Group
    moment : {'first', 'last'}
        The evaluation to show.
    """
    positive: list[float] = []
    for g in groups:
        norms = [
            run_norms
            for run_norms in (layer_norms(run, moment) for run in g.runs)
            if len(run_norms)
        ]
        if not norms:
            continue
        colour, dash, marker = look(g.index)
        # norms differ by orders of magnitude, so their mean is geometric
        with np.errstate(divide='ignore'):
            mean = np.exp(np.mean(np.log(norms), axis=0))
        places = np.arange(1, len(mean) + 1)
        [line] = ax.plot(
            places, mean, color=colour, linestyle=dash, marker=marker, label=literal(g.label)
        )
        trace(line, variant=g.index, name=g.label)
        positive += [value for value in mean.tolist() if value > 0]
    ax.xaxis.set_major_locator(MaxNLocator(integer=True))
    ax.set_xlabel('layer (input to output)')
    measure(ax, 'y', 'number', 'gradient norm', log=bool(positive))
    return ax
