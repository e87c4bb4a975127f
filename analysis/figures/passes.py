"""Label the passes of a pipeline in a Gantt chart with their kind and micro-batch."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from matplotlib.axes import Axes

from bosphorus.analysis.figures.style import PASS_COLOURS, label_color
from bosphorus.analysis.metrics.passes import labeled_passes
from bosphorus.analysis.reading.load import Run

KINDS: Final = {
    'F': ('forward pass', PASS_COLOURS['forward']),
    'B': ('backward pass', PASS_COLOURS['backward']),
    'I': ('backward pass for the input', PASS_COLOURS['backward-input']),
    'W': ('backward pass for the weights', PASS_COLOURS['backward-weight']),
}
"""The name and color of each kind of pass, by its letter."""

LANE_HEIGHT: Final = 28.0
"""Height in points of a lane whose boxes have room for a label of two lines."""

_FONT_SIZE: Final = 9.0
_DIGIT_WIDTH: Final = 0.64 * _FONT_SIZE  # in points
_LETTER_WIDTHS: Final = {'F': 5.3, 'B': 6.3, 'I': 2.8, 'W': 9.0}
_NARROWEST: Final = 1.5  # in points; narrower passes would be hidden by their outlines
_LANE_NAMES: Final = 0.1  # fraction of the width that the axes may still lose to their labels


class Box(NamedTuple):
    """The visible part of a pass, with times in seconds. Its `text` is '' if no label fits."""

    lane: int
    kind: str
    start: float
    end: float
    text: str


def pass_boxes(
    run: Run, shown: list[int], since: float, until: float, width: float
) -> Iterator[Box]:
    """Yield the passes on the *shown* devices that are visible in a chart of *width* points."""
    points_per_second = (1 - _LANE_NAMES) * width / (until - since)
    passes = labeled_passes(run, shown, round(since * 1e9), round(until * 1e9))
    for device, label, start_ns, end_ns in passes:
        start, end = max(start_ns / 1e9, since), min(end_ns / 1e9, until)
        room = (end - start) * points_per_second
        kind, micro_batch = label[0], label[1:]
        parts = _LETTER_WIDTHS[kind], _DIGIT_WIDTH * len(micro_batch)
        forms = {label: sum(parts) + 2, f'{kind}\n{micro_batch}': max(parts), '': _NARROWEST}
        if fitting := [text for text, needed in forms.items() if needed <= room]:
            yield Box(shown.index(device), kind, start, end, fitting[0])


def draw_passes(ax: Axes, run: Run, shown: list[int], since: float, until: float) -> None:
    """Draw each pass on the *shown* devices as a box, with a label if that fits."""
    width = 72 * ax.bbox.width / ax.figure.dpi
    for lane, kind, start, end, text in pass_boxes(run, shown, since, until, width):
        color = KINDS[kind][1]
        ax.barh(lane, end - start, 0.8, start, color=color, ec='white', lw=0.4, zorder=3.5)
        if text:
            style = {'color': label_color(color), 'fontsize': _FONT_SIZE, 'linespacing': 1.0}
            ax.text((start + end) / 2, lane, text, style, ha='center', va='center', zorder=4)
