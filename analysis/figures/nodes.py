"""Plot the bytes of each node, and of each pair of nodes."""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import Final

import numpy as np
from matplotlib.axes import Axes
from matplotlib.ticker import MaxNLocator
from numpy.typing import NDArray

from bosphorus.analysis.figures.cells import cells
from bosphorus.analysis.figures.labels import Label, write_labels
from bosphorus.analysis.figures.lanes import draw_shapes, rectangle, set_up_lanes, write_heading
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    INK,
    MUTED,
    PAPER,
    RULE,
    USE_COLOURS,
    look,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import by_node, by_pair, hosts
from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.metrics.node_names import node_names
from bosphorus.analysis.metrics.rates import TIE
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import number, quantity, unit_of
from bosphorus.simulator.diagnostics.notices import plural

MAX_COLUMNS: Final = 66
"""Number of nodes above which neighbors share a bar or cell; 64 workers and two servers fit."""

LABELED_CELLS: Final = 10
"""Number of nodes up to which the cells of a matrix have room for their values."""

_LABELED_BARS: Final = 13
_SECOND_LINE: Final = 10.0  # points for the number of the other direction
_AROUND_BARS: Final = 39.0  # points for a lane's heading, its numbers and the gap below it


def block_size(nodes: int) -> int:
    """Return how many neighboring nodes share a bar or a cell."""
    return max(1, ceil(nodes / MAX_COLUMNS))


def node_ticks(count: int, room: int = 17) -> list[int]:
    """Return the numbers to write on an axis of *count* nodes, which has *room* labels."""
    if count <= room:
        return [*range(count)]
    ticks = MaxNLocator(8, integer=True, steps=[1, 2, 4, 5, 10]).tick_values(0, count - 1)
    return [int(tick) for tick in ticks if 0 <= tick < count]


def _divisor(run: Run, per_round: bool) -> int:
    return int(run.summary['rounds']) if per_round else 1


@once
def node_loads(run: Run, per_round: bool) -> NDArray[np.float64]:
    """Return the bytes that each host sent and received, with shape (hosts, 2)."""
    nodes = by_node(run)
    return np.column_stack([nodes['sent'], nodes['received']]) / _divisor(run, per_round)


@once
def pair_loads(run: Run, per_round: bool) -> NDArray[np.float64]:
    """Return the bytes by sender and receiver, or the maximum in each block of many hosts."""
    pairs, count = by_pair(run), len(hosts(run))
    block = block_size(count)
    source, target = (pairs.index.get_level_values(end).to_numpy() for end in (0, 1))
    sizes = np.where(source != target, pairs['bytes'], 0.0) / _divisor(run, per_round)
    loads = np.zeros((ceil(count / block),) * 2)
    np.maximum.at(loads, (source // block, target // block), sizes)
    return loads


def _format_load(sent: float, received: float) -> list[str]:
    """Format a node's bytes, with one text per direction if they differ."""
    up, down = quantity(sent, 'bytes'), quantity(received, 'bytes')
    return [up] if up == down else [f'↑{up}', f'↓{down}']


def is_one_sided(load: NDArray[np.float64]) -> bool:
    """Return whether some node sent visibly more or less than it received."""
    return any(len(_format_load(*sizes)) > 1 for sizes in np.unique(load, axis=0))


def _lane_margins(loads: Sequence[NDArray[np.float64]]) -> NDArray[np.float64]:
    return _AROUND_BARS + _SECOND_LINE * np.array([*map(is_one_sided, loads)], float)


def node_lane_heights(groups: Sequence[Group], per_round: bool) -> NDArray[np.float64]:
    """Return the height of each group's lane in points, which follows its highest bar."""
    loads = [node_loads(group.first, per_round) for group in groups]
    peaks = np.array([load.max() for load in loads])
    room = max(230 - _AROUND_BARS * len(groups), 24.0 * len(groups))
    return np.asarray(_lane_margins(loads) + peaks * min(room / peaks.sum(), 120 / peaks.max()))


def node_bars(ax: Axes, groups: Sequence[Group], *, per_round: bool) -> Axes:
    """Plot the bytes that each host sent and received, with one lane per group on one scale."""
    loads = [node_loads(group.first, per_round) for group in groups]
    count, most = max(map(len, loads)), max(load.max() for load in loads)
    heights, block = node_lane_heights(groups, per_round), block_size(count)
    bottom = float(heights.sum())
    set_up_lanes(ax, bottom + 22)
    ax.set_axis_off()
    ax.set_xlim(-0.5, block * ceil(count / block) - 0.5)
    scale = (heights - _lane_margins(loads)).max() / most
    for group, load, height, end in zip(groups, loads, heights, heights.cumsum(), strict=True):
        base, variant = end - 11, group.index
        write_heading(ax, end - height, group, _describe_busiest(group.first, load))
        starts = np.arange(0, len(load), block)
        bars, centers = np.maximum.reduceat(load, starts), starts + (block - 1) / 2
        for side, sizes in enumerate(bars.T):
            boxes = [
                rectangle(x, x + (side - 0.5) * 0.8 * block, base, base - max(0.6, size * scale))
                for x, size in zip(centers, sizes, strict=True)
                if size
            ]
            draw_shapes(ax, boxes, variant, color=look(variant).colour, alpha=1 - 0.55 * side)
        if count <= _LABELED_BARS:
            labels = [
                (node, base - max(sizes) * scale - 6 - line * _SECOND_LINE, text)
                for node, sizes in enumerate(load.tolist())
                for line, text in enumerate(reversed(_format_load(*sizes)))
            ]
            write_labels(ax, labels, variant=variant, size=min(8.5, 80 / count))
        draw_shapes(
            ax, [[(x, base) for x in ax.get_xlim()]], variant, color=RULE, linewidth=0.8, zorder=0
        )
    ticks: list[Label] = [(node, bottom - 2, f'{node:,}') for node in node_ticks(count)]
    title = 'node (left bar: sent; right bar: received)'
    write_labels(ax, [*ticks, ((count - 1) / 2, bottom + 14, title)], color=MUTED, size=9.5)
    return ax


def _describe_busiest(run: Run, load: NDArray[np.float64]) -> str:
    sizes = load.max(axis=1)
    first, *others = np.flatnonzero(sizes >= TIE * sizes.max())
    ties = [node for node in others if _format_load(*load[node]) == _format_load(*load[first])]
    most, used = ' '.join(_format_load(*load[first])), load[sizes > 0]
    if len(used) == 1 + len(ties):
        return f'{most} at each of {len(used):,} nodes'
    name = node_names(run)[int(first)]
    more = f', tied with {plural(len(ties), "other")}' if ties else ''
    median = ' '.join(_format_load(*np.median(used, axis=0)))
    return f'{name}{more}: {most}; median {median}'


def pair_matrix(ax: Axes, group: Group, *, per_round: bool, most: float) -> Axes:
    """Plot the bytes from each sender (row) to each receiver; *most* gets the darkest color."""
    loads, count = pair_loads(group.first, per_round), len(hosts(group.first))
    size, block = len(loads), block_size(count)
    levels = np.ceil(loads / most * (len(USE_COLOURS) - 1) * (1 - 1e-9))
    end = size - 0.5
    draw_shapes(ax, [rectangle(-0.5, end, -0.5, end)], None, color=ACTIVITY_COLOURS['other'])
    cells(ax, np.where(loads > 0, levels, np.nan), size=0.94 if size <= 33 else 1.0)
    if count <= LABELED_CELLS:
        unit = unit_of('bytes', loads.max())[0]
        for color, selected in (INK, (loads > 0) & (levels <= 2)), (PAPER, levels > 2):
            values = [(x, y, _format_cell(loads[y, x] / unit)) for y, x in np.argwhere(selected)]
            write_labels(ax, values, color=color, size=8)
    ticks = {(node + 0.5) / block - 0.5: f'{node:,}' for node in node_ticks(count, 13)}
    columns = [(place, end + 0.045 * size, name) for place, name in ticks.items()]
    write_labels(ax, [*columns, (size / 2 - 0.5, end + 0.12 * size, 'receiver')], color=MUTED)
    rows = [(-0.015, place, name) for place, name in ticks.items()]
    write_labels(ax, rows, across=True, ha='right', color=MUTED)
    left = -0.06 - 0.022 * len(f'{count - 1:,}')
    ax.text(
        left, 0.57, 'sender', transform=ax.transAxes, rotation=90, ha='center', va='center',
        size=8.5, color=MUTED,
    )  # fmt: skip
    ax.set_xlim(-0.5, end)
    ax.set_ylim(end + 0.15 * size, -0.5)
    ax.set_axis_off()
    return ax


def _format_cell(value: float) -> str:
    return number(round(value, 2)) if value >= 0.005 else '≈0'
