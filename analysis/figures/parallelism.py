"""Plot breakdowns of step time and GPU memory for runs that use `parallelism`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from matplotlib.axes import Axes

from bosphorus.analysis.figures.marks import mark
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    INK,
    VARIANT_COLOURS,
    measure,
    name_rows,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.breakdowns import STEP_LABELS, mean_parts
from bosphorus.analysis.text import Kind, quantity, share

Parts = Mapping[str, tuple[str, str]]
"""The label and color of each component."""

_BLUE, _RED, _GREEN, _PINK, _ORANGE, _SKY, _BROWN = VARIANT_COLOURS
_GRAY = ACTIVITY_COLOURS['wait']

_STEP_COLORS = {
    'compute': _BLUE,
    'slow_gpus': ACTIVITY_COLOURS['straggler'],
    'optimizer': _SKY,
    'bubble': _GRAY,
    'imbalance': ACTIVITY_COLOURS['imbalance'],
    'tensor': _ORANGE,
    'pipeline': _GREEN,
    'data': _RED,
    'context': INK,
    'expert': _BROWN,
    'left_out': ACTIVITY_COLOURS['latency'],
    'outside': _PINK,
}
STEP_PARTS: Final[Parts] = {name: (STEP_LABELS[name], c) for name, c in _STEP_COLORS.items()}
TRAFFIC_PARTS: Final[Parts] = {
    name: STEP_PARTS[name] for name in ('tensor', 'pipeline', 'data', 'context', 'expert')
}
RUN_PARTS: Final[Parts] = {
    'kept': ('useful steps (goodput)', _BLUE),
    'saving': ('saving checkpoints', _ORANGE),
    'lost': ('lost work', _RED),
    'down': ('downtime and restart', _GRAY),
}
MEMORY_PARTS: Final[Parts] = {
    'parameters': ('parameters', _BLUE),
    'gradients': ('gradients', _SKY),
    'optimizer': ('optimizer state', _GREEN),
    'activations': ('activations', _ORANGE),
    'logits': ('logits', _RED),
    'algorithm state': ('state of the training algorithm', _PINK),
    'reserve': ('reserve', _GRAY),
}


def step_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot a breakdown of the step time, with one stacked bar per group."""
    _stacks(ax, groups, 'step', STEP_PARTS, 'seconds')
    measure(ax, 'x', 'seconds', 'time per step')
    return ax


def traffic_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the traffic among the GPUs of one worker, with one stacked bar per group."""
    _stacks(ax, groups, 'step_bytes', TRAFFIC_PARTS, 'bytes')
    measure(ax, 'x', 'bytes', 'traffic per step')
    return ax


def run_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot a breakdown of the total time of runs with failures or checkpoints."""
    _stacks(ax, groups, 'seconds', RUN_PARTS, 'seconds')
    measure(ax, 'x', 'seconds', 'simulated time')
    return ax


def memory_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot a breakdown of peak GPU memory, with one stacked bar per group.

    Each bar shows the GPU with the highest memory usage. A tick marks its capacity.
    """
    _stacks(ax, groups, 'memory', MEMORY_PARTS, 'bytes')
    for row, group in enumerate(groups):
        capacity = group.first.summary['parallelism']['capacity']
        [tick] = ax.plot([capacity] * 2, [row - 0.42, row + 0.42], color=INK, linewidth=1.2)
        mark(tick, variant=group.index, tip=f'capacity: {quantity(capacity, "bytes")}')
    measure(ax, 'x', 'bytes', 'peak memory per GPU')
    return ax


def _stacks(ax: Axes, groups: Sequence[Group], key: str, parts: Parts, kind: Kind) -> None:
    for row, group in enumerate(groups):
        values = mean_parts(group, key)
        left, total = 0.0, sum(values.values())
        for name, (label, color) in parts.items():
            if width := values.get(name, 0.0):
                [bar] = ax.barh(row, width, 0.62, left, color=color, linewidth=0)
                tip = f'{group.label}: {label} {quantity(width, kind)} ({share(width / total)})'
                mark(bar, variant=group.index, tip=tip)
                left += width
    name_rows(ax, [group.label for group in groups])
