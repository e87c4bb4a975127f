"""Attach metadata to matplotlib artists for tooltips and interactive legends.

It is stored in the artists' group ids (`gid`), so figures stay plain matplotlib in a notebook;
`bosphorus.analysis.figures.svg.inline` turns it into attributes that a page's script can read.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final, TypeVar
from urllib.parse import quote, unquote

import numpy as np
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.figure import Figure

PREFIX: Final = 'mark:'

A = TypeVar('A', bound=Artist)

_DIGITS = 5  # significant digits of the values in tooltips
_MAX_TOOLTIPS = 120  # points per line that get a tooltip


def mark(artist: A, *, variant: int | None = None, tip: str = '', kind: str = '') -> A:
    """Attach a variant index and a tooltip to *artist*.

    Parameters
    ----------
    artist : Artist
    variant : int, optional
        `Group.index`: the page hides the artist when that variant is hidden.
    tip : str
        The tooltip.
    kind : str
        For an axis, the kind of its values (`bosphorus.analysis.text.Kind`).

    Returns
    -------
    Artist
        *artist*.

    Examples
    --------
    >>> from matplotlib.lines import Line2D
    >>> metadata(mark(Line2D([], []), variant=3, tip='ring: 1.2 s'))
    {'v': 3, 'tip': 'ring: 1.2 s'}
    """
    return _attach(artist, _without_none(v=variant, tip=tip or None, kind=kind or None))


def trace(artist: A, *, variant: int, name: str, at: Sequence[str] = ()) -> A:
    """Enable tooltips for the points on a variant's plotted line.

    *at* optionally gives a label for each x position. A point with an empty one has no tooltip.
    """
    return _attach(artist, _without_none(v=variant, name=name, at=list(at) or None))


def metadata(artist: Artist) -> dict[str, Any]:
    """Return the metadata attached to *artist*, or {} if it has none."""
    gid = artist.get_gid() or ''
    if not gid.startswith(PREFIX):
        return {}
    return read(gid.removeprefix(PREFIX))


def read(text: str) -> dict[str, Any]:
    """Decode the percent-encoded JSON metadata stored in an artist's `gid`.

    *text* is the part of the `gid` that follows `PREFIX`.
    """
    content: dict[str, Any] = json.loads(unquote(text))
    return content


def serialize_lines(figure: Figure) -> str:
    """Serialize a figure's line data and axis scales as JSON, for use in tooltips.

    The result is '' if no line was tagged with `trace`. Positions are in points from the upper left
    corner, as in the SVG. Values are in SI base units.
    """
    for ax in figure.axes:
        lines = [_points(line, metadata(line)) for line in ax.lines if 'name' in metadata(line)]
        if lines := [line for line in lines if line['x']]:
            box = ax.get_window_extent()
            height = figure.bbox.height
            places = [box.x0, height - box.y0, box.x1, height - box.y1]
            content = {'box': [round(float(p), 1) for p in places], 'lines': lines}
            content |= {'x': _scale(ax, 'x'), 'y': _scale(ax, 'y')}
            return json.dumps(content, separators=(',', ':'))
    return ''


def _attach(artist: A, content: dict[str, Any]) -> A:
    # percent-encoded, because the SVG backend alters quotes and brackets
    artist.set_gid(PREFIX + quote(json.dumps(content)))
    return artist


def _points(line: Any, content: dict[str, Any]) -> dict[str, Any]:
    x, y = (np.asarray(values, dtype=float) for values in line.get_data())
    chosen = np.flatnonzero(np.isfinite(x) & np.isfinite(y) & (x <= max(line.axes.get_xlim())))
    if 'at' in content:
        chosen = chosen[[bool(content['at'][k]) for k in chosen]]
    if len(chosen) > _MAX_TOOLTIPS:
        chosen = chosen[
            np.unique(np.linspace(0, len(chosen) - 1, _MAX_TOOLTIPS).round().astype(int))
        ]
    if 'at' in content:
        content = {**content, 'at': [content['at'][k] for k in chosen]}
    return {**content, 'x': _short(x[chosen]), 'y': _short(y[chosen])}


def _scale(ax: Axes, which: str) -> dict[str, Any]:
    axis, (low, high) = (ax.xaxis, ax.get_xlim()) if which == 'x' else (ax.yaxis, ax.get_ylim())
    log = (ax.get_xscale() if which == 'x' else ax.get_yscale()) == 'log'
    ends = _short(np.array([low, high]))
    return {'kind': metadata(axis).get('kind', 'number'), 'log': int(log), 'ends': ends}


def _short(values: Any) -> list[float]:
    numbers = [float(f'{value:.{_DIGITS}g}') for value in values]
    return [int(n) if n == int(n) and abs(n) < 1e15 else n for n in numbers]


def _without_none(**content: Any) -> dict[str, Any]:
    return {key: value for key, value in content.items() if value is not None}
