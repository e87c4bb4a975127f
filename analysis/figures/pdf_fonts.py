"""Embed TrueType fonts in saved figures. Publishers reject Matplotlib's default, Type 3."""

from __future__ import annotations

from typing import Any

import matplotlib as mpl
from matplotlib.figure import Figure


def save_with_truetype(figure: Figure, *args: Any, **options: Any) -> None:
    """Call `Figure.savefig` with TrueType fonts, without changing the user's settings."""
    with mpl.rc_context({'pdf.fonttype': 42, 'ps.fonttype': 42}):
        Figure.savefig(figure, *args, **options)


class TrueTypeFigure(Figure):
    """A figure that the user saves. Matplotlib reads the font type only then."""

    def savefig(self, *args: Any, **options: Any) -> None:
        """Save the figure with TrueType fonts."""
        save_with_truetype(self, *args, **options)
