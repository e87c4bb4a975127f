"""Plot the result of one variant under each what-if change."""

from __future__ import annotations

from collections.abc import Sequence
from math import isfinite
from typing import NamedTuple

from matplotlib.axes import Axes

from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import MUTED, beside, look, measure, name_rows
from bosphorus.analysis.text import Kind


class Bar(NamedTuple):
    """One row of `change_bars`. A value that is not finite gets only its text."""

    name: str
    value: float
    text: str
    is_pale: bool = False


def change_bars(ax: Axes, bars: Sequence[Bar], *, variant: int, kind: Kind, label: str) -> Axes:
    """Draw horizontal bars, with a dashed line at the first one, which is the baseline."""
    lengths = [bar.value if isfinite(bar.value) else 0.0 for bar in bars]
    for row, (bar, length) in enumerate(zip(bars, lengths, strict=True)):
        color = look(variant).colour if row else MUTED
        [patch] = ax.barh(row, length, 0.62, color=color, alpha=0.35 if bar.is_pale else 1.0)
        mark(patch, variant=variant, tip=f'{bar.name}: {bar.text}')
        beside(ax, max(length, lengths[0], 0.0), row, bar.text)
    ax.axvline(lengths[0], color=MUTED, linewidth=1.0, dashes=(2, 2))
    name_rows(ax, [bar.name for bar in bars])
    low, high = min(0.0, *lengths), max(0.0, *lengths)
    ax.set_xlim(low, high + 0.4 * (high - low or 1.0))  # with room for the texts
    measure(ax, 'x', kind, label)
    return ax
