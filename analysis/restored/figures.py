"""Bar and line charts of collectives, traffic, predictions and time to target."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
from matplotlib.colors import LinearSegmentedColormap

from analysis.figures.cells import cells
from analysis.figures.classes import MAX_NAMED
from analysis.figures.marks import trace
from analysis.figures.paths import row_names, stacked_bars
from analysis.figures.style import (
    PAPER,
    USE_COLOURS,
    add_legend,
    beside,
    literal,
    look,
    measure,
    name_rows,
    spans_decades,
)
from analysis.figures.traffic import plot_descending
from analysis.metrics import (
    AXES,
    ON_PATH,
    bus_bandwidth,
    by_link,
    by_node,
    call_seconds,
    critical_shares,
    matrix,
    predictions,
)
from analysis.metrics.clients import label_counts
from analysis.metrics.critical import mean_round_seconds
from analysis.reading.load import Run
from analysis.restored.targets import Target, reach
from analysis.restored.utilization import use_over_time
from analysis.wording.text import Kind, quantity

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from analysis.arrangement.groups import Group
    from analysis.metrics.curves import Axis
    from analysis.restored.series import Series


_CALL_METRICS: dict[str, tuple[Any, Kind, str]] = {
    'seconds': (call_seconds, 'seconds', 'time per call'),
    'bus_bandwidth': (bus_bandwidth, 'bytes_per_second', 'bus bandwidth'),
}
_AXIS_KINDS: dict[str, Kind] = {'seconds': 'seconds', 'rounds': 'number', 'bytes': 'bytes'}


def against(ax: Axes, series: Sequence[Series], *, y: str = 'seconds', legend: bool = True) -> Axes:
    """Plot a collective's time per call or bus bandwidth against the swept parameter."""
    metric, kind, label = _CALL_METRICS[y]
    plotted: list[float] = []
    for line in series:
        means = [float(np.mean([metric(run) for run in group.runs])) for group in line.groups]
        color, dash, marker = look(line.index)
        ax.plot(line.values, means, color=color, linestyle=dash, marker=marker, label=line.label)
        plotted += means
    varied = [value for line in series for value in line.values]
    measure(ax, 'x', series[0].kind, series[0].axis, log=spans_decades(varied, 1.0))
    measure(ax, 'y', kind, label, log=spans_decades(plotted, 1.0))
    if legend:
        ax.legend(loc='best')
    return ax


def call_bars(ax: Axes, groups: Sequence[Group], *, y: str = 'seconds') -> Axes:
    """Plot the mean time per collective call, or its bus bandwidth, as one bar per variant."""
    metric, kind, label = _CALL_METRICS[y]
    for row, group in enumerate(groups):
        mean = float(np.mean([metric(run) for run in group.runs]))
        ax.barh(row, mean, 0.6, color=look(group.index)[0])
        beside(ax, mean, row, quantity(mean, kind))
    name_rows(ax, [group.label for group in groups])
    ax.set_xlim(0, 1.25 * ax.get_xlim()[1])
    measure(ax, 'x', kind, label)
    return ax


def target_dots(ax: Axes, groups: Sequence[Group], target: Target, *, x: Axis = 'seconds') -> Axes:
    """Plot the time, rounds or bytes that each seed needed to reach *target*."""
    names = []
    for row, group in enumerate(groups):
        costs = np.array([getattr(reach(run, target), x) for run in group.runs])
        reached = costs[~np.isnan(costs)]
        ax.plot(reached, np.full(len(reached), row), 'o', color=look(group.index)[0])
        count = f' ({len(reached)} of {len(costs)} seeds)' if len(reached) < len(costs) else ''
        names.append(group.label + count)
    name_rows(ax, names)
    ax.set_xlim(left=0)
    measure(ax, 'x', _AXIS_KINDS[x], AXES[x])
    return ax


def node_traffic(ax: Axes, g: Group, *, most: float | None = None) -> Axes:
    """Plot the bytes that each host sent (upward bars) and received (downward bars).

    *most* sets the limit of the y axis.
    """
    hosts = by_node(g.first)
    color = look(g.index)[0]
    ax.bar(hosts.index, hosts['sent'], color=color)
    ax.bar(hosts.index, -hosts['received'], color=color, alpha=0.45)
    limit = most or float(hosts[['sent', 'received']].to_numpy().max(initial=1.0))
    ax.set_ylim(-1.08 * limit, 1.08 * limit)
    ax.set_xlabel('host')
    measure(ax, 'y', 'bytes', 'received (down) and sent (up)')
    return ax


def link_traffic(ax: Axes, g: Group, *, most: int = 10) -> Axes:
    """Plot the bytes carried by the busiest links in a group's first run.

    *most* is the maximum number of links to show.
    """
    links = by_link(g.first).head(most)
    ax.barh(range(len(links)), links['bytes'], 0.68, color=look(g.index)[0])
    name_rows(ax, list(links['name']))
    measure(ax, 'x', 'bytes', 'bytes carried')
    return ax


def prediction_bars(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the ratio of each measured value to its closed-form prediction."""
    names: list[str] = []
    for group in groups:
        for name, ratio in predictions(group)['ratio'].items():
            ax.barh(len(names), ratio, 0.4, color=look(group.index)[0])
            names.append(f'{group.label}\n{str(name).replace("_", " ")}')
    ax.axvline(1.0, color='gray', linewidth=1.0)
    name_rows(ax, names)
    measure(ax, 'x', 'number', 'simulated / predicted')
    return ax


def host_traffic(ax: Axes, groups: Sequence[Group]) -> Axes:
    """Plot the total traffic per host, sorted in descending order.

    Traffic is the sum of bytes sent and received in each group's first run. A flat line indicates a
    balanced load. A peak on the left indicates that one host handles most of the traffic.
    """
    loads = {g: by_node(g.first)[['sent', 'received']].to_numpy(float).sum(axis=1) for g in groups}
    return plot_descending(ax, loads, 'hosts', 'bytes', 'sent and received')


def path_bars(ax: Axes, groups: Sequence[Group], *, in_seconds: bool = False) -> Axes:
    """Plot the composition of a round's critical path, one bar per group.

    With *in_seconds*, a bar is as long as the round. Otherwise all bars have the length 1.
    """
    parts = {g: {str(name): part for name, part in critical_shares(g).items()} for g in groups}
    durations = [mean_round_seconds(g.first) for g in groups]
    stacked_bars(ax, parts, ON_PATH, durations, durations if in_seconds else [1.0] * len(groups))
    name_rows(ax, row_names(groups))
    if in_seconds:
        measure(ax, 'x', 'seconds', 'time per round')
    else:
        ax.set_xticks(np.linspace(0, 1, 5), ['0 %', '25 %', '50 %', '75 %', '100 %'])
        ax.set_xlabel('fraction of the critical path')
    return ax


def use_curves(ax: Axes, groups: Sequence[Group], *, of: str, legend: bool = True) -> Axes:
    """Plot device or link utilization over time for the first run of each group.

    Parameters
    ----------
    ax : Axes
    groups : sequence of Group
    of : {'devices', 'links'}
    legend : bool
        Whether to add a legend.
    """
    for g in groups:
        use = use_over_time(g.first, of)
        colour, dash, _ = look(g.index)
        [line] = ax.plot(
            use['seconds'], use['share'], color=colour, linestyle=dash, label=literal(g.label)
        )
        trace(line, variant=g.index, name=g.label)
    ax.set_xlim(left=0)
    ax.set_ylim(bottom=0)
    measure(ax, 'x', 'seconds', 'simulated time')
    measure(ax, 'y', 'share', 'device utilization' if of == 'devices' else 'link utilization')
    if legend:
        add_legend(ax)
    return ax


def traffic_matrix(ax: Axes, run: Run, *, most: float | None = None) -> Axes:
    """Plot a heat map of the bytes sent between nodes, by sender (row) and receiver (column).

    Parameters
    ----------
    ax : Axes
    run : Run
    most : float, optional
        The bytes that get the darkest color; pass the same value to figures that will be compared.
    """
    table = matrix(run)
    used = np.flatnonzero(table.sum(axis=0) + table.sum(axis=1))
    table = table[np.ix_(used, used)]
    top = most or float(table.max(initial=0.0)) or 1.0
    level = np.ceil(table / top * (len(USE_COLOURS) - 1) - 1e-9).clip(0, len(USE_COLOURS) - 1)
    cells(ax, level)
    step = 1 + (len(used) - 1) // 16
    ticks = range(0, len(used), step)
    ax.set_xticks(ticks, [str(node) for node in used[::step]])
    ax.set_yticks(ticks, [str(node) for node in used[::step]])
    ax.set_xlim(-0.5, len(used) - 0.5)
    ax.set_ylim(len(used) - 0.5, -0.5)
    ax.set_aspect('equal')
    ax.set_xlabel('to host')
    ax.set_ylabel('from host')
    ax.grid(visible=False)
    return ax


def labels_by_client(ax: Axes, group: Group) -> Axes:
    """Plot a heat map of training sample counts by class (row) and client (column)."""
    counts = label_counts(group.first)
    colors = LinearSegmentedColormap.from_list('samples', [PAPER, *USE_COLOURS[1:]])
    for label, row in enumerate(counts.to_numpy().T):
        held = np.flatnonzero(row)
        ax.bar(
            held, 0.9, 0.9, label - 0.45, color=colors(0.15 + 0.85 * row[held] / counts.max().max())
        )
    clients, classes = counts.shape
    columns = np.unique(np.linspace(0, clients - 1, 6).round().astype(int))
    ax.set_xticks(columns, [f'{client:,}' for client in counts.index[columns]])
    ax.set_yticks(range(0, classes, -(-classes // MAX_NAMED)))
    ax.set(xlim=(-0.5, clients - 0.5), ylim=(classes - 0.5, -0.5), ylabel='class')
    ax.set_xlabel(f'client (darkest: {counts.max().max():,} samples)')
    ax.grid(visible=False)
    return ax
