"""Plot quorum membership and the effect of Byzantine attacks on aggregated vectors."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from numpy.typing import NDArray

from bosphorus.analysis.figures.cells import bare_axes, cells
from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import INK, MUTED, USE_COLOURS, look
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.quorums import Membership, Spread
from bosphorus.analysis.metrics.robustness import resilience
from bosphorus.analysis.text import number

_MAX_ARROW_LENGTH = 1.5  # maximum arrow length, relative to the gradient norm

_SIDE = 15.0  # maximum cell size in points
_LABELS = 24  # maximum number of labels per axis
SOUND = 1e-3
"""Relative errors up to this size are rounding errors."""


def quorum_picture(ax: Axes, found: Membership) -> Axes:
    """Plot a heat map of how often each sender was in each receiver's quorum.

    Parameters
    ----------
    ax : Axes
    found : Membership
        Receivers are rows, and senders are columns. Darker cells indicate higher frequencies.
    """
    cells(ax, _levels(found.shares), size=0.9)
    names = [
        _node_label(node, byzantine)
        for node, byzantine in zip(found.nodes, found.byzantine, strict=True)
    ]
    return _label_axes(ax, names, names, 'sender', 'receiver')


def lie_picture(ax: Axes, found: Spread) -> Axes:
    """Plot a heat map of the error that an attack causes in each vector chunk at each rank.

    Parameters
    ----------
    ax : Axes
    found : Spread
        Ranks are rows, and chunks are columns. Darker cells indicate larger errors.
    """
    intensity = (3 + np.log10(np.clip(found.errors, SOUND, 1e3))) / 6
    cells(ax, _levels(intensity), size=0.9)
    names = [
        _node_label(node, byzantine)
        for node, byzantine in zip(found.devices, found.byzantine, strict=True)
    ]
    pieces = [str(piece) for piece in range(found.errors.shape[1])]
    return _label_axes(ax, names, pieces, 'chunk', 'rank')


def directions(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot each group's expected aggregated gradient as an arrow next to the true gradient.

    An arrow shows the angle and the relative norm of the expected aggregate E[F]. The true gradient
    points right and has norm 1. Long arrows are clipped. Values are means over seeds.
    """
    ax.axvline(0, color=MUTED, linewidth=0.8)
    ax.plot([0, 1], [0, 0], color=INK, linewidth=4, solid_capstyle='butt')
    ax.annotate('gradient', (1, 0), (0, -5), textcoords='offset points', ha='right', va='top')
    top = 0.4
    for g in groups:
        degrees, length = (
            float(np.mean([resilience(run, key) for run in g.runs])) for key in ('degrees', 'share')
        )
        shown = min(length, _MAX_ARROW_LENGTH)
        ends = [0, shown * np.cos(np.radians(degrees))], [0, shown * np.sin(np.radians(degrees))]
        colour, dash, marker = look(g.index)
        top = max(top, ends[1][1])
        [arrow] = ax.plot(*ends, color=colour, linestyle=dash, marker=marker, markevery=[1])
        tip = f'{g.label}: {number(degrees)} degrees, {number(length)} times the norm'
        mark(arrow, variant=g.index, tip=tip)
    ax.set(
        xlim=(-_MAX_ARROW_LENGTH - 0.1, _MAX_ARROW_LENGTH + 0.1),
        ylim=(-0.25, top + 0.15),
        aspect='equal',
    )
    ax.set_xlabel('ascent  ←  →  descent')
    ax.set(xticks=[], yticks=[])
    ax.spines['left'].set_visible(False)
    return ax


def cells_size(values: NDArray[np.float64]) -> tuple[float, float]:
    """Return the width and height, in points, of a heat map of *values*."""
    rows, columns = values.shape
    return max(200.0, 56.0 + _SIDE * columns), max(150.0, 48.0 + _SIDE * rows)


def _levels(shares: NDArray[np.float64]) -> NDArray[np.float64]:
    """Map fractions between 0 and 1 to indices into the color scale, preserving NaNs."""
    return np.asarray(np.minimum(np.floor(shares * len(USE_COLOURS)), len(USE_COLOURS) - 1))


def _node_label(node: int, byzantine: bool) -> str:
    return f'{node}*' if byzantine else str(node)


def _label_axes(
    ax: Axes, rows: Sequence[str], columns: Sequence[str], x_label: str, y_label: str
) -> Axes:
    for axis, names, label in ((ax.xaxis, columns, x_label), (ax.yaxis, rows, y_label)):
        every = -(-len(names) // _LABELS)
        shown = [k for k, name in enumerate(names) if k % every == 0 or name.endswith('*')]
        axis.set_ticks(shown, [names[k] for k in shown])
        axis.set_label_text(label)
    ax.set_xlim(-0.6, len(columns) - 0.4)
    ax.set_ylim(len(rows) - 0.4, -0.6)
    ax.tick_params(length=0, labelsize=7.5, labelcolor=MUTED)
    bare_axes(ax)
    return ax
