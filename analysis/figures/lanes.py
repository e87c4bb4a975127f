"""Stack one small chart per variant in a single Axes, whose y unit is about one point."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import numpy as np
from matplotlib.axes import Axes
from matplotlib.patches import PathPatch
from matplotlib.path import Path as Outline
from numpy.typing import ArrayLike

from bosphorus.analysis.figures.labels import write_labels
from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import MUTED
from bosphorus.analysis.groups import Group

AXIS_HEIGHT: Final = 42.0
"""Height of the x axis below the lanes, in points."""

_LINE: Final = 66  # characters of a heading


def set_up_lanes(ax: Axes, height: float) -> None:
    """Let y run from 0 at the top to *height* at the bottom, without an axis."""
    ax.set_ylim(height, 0)
    ax.yaxis.set_visible(False)
    ax.spines[['left', 'top', 'right']].set_visible(False)
    ax.xaxis.grid(visible=False)


def write_heading(ax: Axes, top: float, group: Group, remark: str) -> None:
    """Write the name of a lane's group on the left, and a *remark* on the right."""
    name = ' '.join(group.label.split())
    half = max(8, (_LINE - len(remark)) * 2 // 5)  # bold characters are wider
    if len(name) > 2 * half + 1:
        name = f'{name[:half]}…{name[-half:]}'
    style: Any = {'across': True, 'variant': group.index}
    write_labels(ax, [(0, top + 7, name)], ha='left', size=9.5, weight='bold', **style)
    write_labels(ax, [(1, top + 7, remark)], ha='right', color=MUTED, **style)


def draw_shapes(ax: Axes, shapes: Iterable[ArrayLike], variant: int | None, **style: Any) -> None:
    """Draw polygons as one path, or lines if *style* has a `linewidth`."""
    if outlines := [Outline(np.asarray(points, float)) for points in shapes]:
        defaults: Any = {'linewidth': 0, 'fill': 'linewidth' not in style, 'in_layout': False}
        patch = PathPatch(Outline.make_compound_path(*outlines), **defaults | style)
        ax.add_artist(mark(patch, variant=variant))


def rectangle(left: float, right: float, low: float, high: float) -> list[tuple[float, float]]:
    """Return the corners of a rectangle."""
    return [(left, low), (left, high), (right, high), (right, low)]
