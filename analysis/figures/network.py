"""Plot the cluster topology, with links colored by utilization."""

from __future__ import annotations

from typing import Final

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection

from bosphorus.analysis.figures.bends import route_links
from bosphorus.analysis.figures.style import INK, MUTED, PAPER, USE_COLOURS, literal
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics import by_link
from bosphorus.analysis.metrics.node_names import given_names
from bosphorus.analysis.metrics.rates import TIE, fullest_link
from bosphorus.analysis.reading.load import Run
from bosphorus.simulator.results.metric_names import builtin_results

EDGES: Final = 1200
"""Maximum number of links to draw; a larger network shows its fullest links."""

_NAMED = 40  # maximum number of labeled nodes
_NAME_SIZE = 0.22, 0.06  # width and height of a typical name, relative to the map
_LAID_OUT = 300  # maximum number of nodes for the spring layout
_NODES = {'switch': ('s', 0.9, MUTED), 'server': ('D', 0.9, INK), 'worker': ('o', 1.0, PAPER)}


def topology(ax: Axes, g: Group, *, most: float | None = None) -> Axes:
    """Draw the hosts, switches and links of a group's first run.

    Parameters
    ----------
    ax : Axes
    g : Group
    most : float, optional
        The utilization that gets the darkest color; pass the same value to figures that will be
        compared. The default is that of the fullest link. A link is colored by its busier
        direction.
    """
    edges = _edges(g.first)
    places = _places(g.first, edges)
    top = most or busiest(g.first) or 1.0
    level = np.ceil(edges['utilisation'].fillna(0.0) / top * (len(USE_COLOURS) - 1) - 1e-9)
    # a hierarchy may fill the width, any other shape keeps its proportions
    layers, columns = (len({round(p[axis], 6) for p in places.values()}) for axis in (1, 0))
    is_stretched = 1 < layers < columns / 3
    width, height = np.ptp([*places.values()], axis=0)
    edges = edges.assign(level=level.clip(0, len(USE_COLOURS) - 1).astype(int))
    _draw_edges(ax, edges, places, width / height if is_stretched else 1.0)
    _draw_nodes(ax, g.first, places)
    if len(places) > _NAMED:
        _name_bottlenecks(ax, g.first, places)
    else:
        _write_names(ax, g.first, places)
    ax.set_aspect('auto' if is_stretched else 'equal', adjustable='datalim')
    ax.margins(0.08)
    ax.set_axis_off()
    return ax


def busiest(run: Run) -> float:
    """Return the utilization of the most used link of a run."""
    # unlike the table `links`, the summary includes unfinished transfers
    if fullest_link(run) and (measured := builtin_results(run.summary).get('link_utilization')):
        return float(measured)
    used = by_link(run)['utilisation']
    return float(np.nanmax(used)) if used.notna().any() else 0.0


def _edges(run: Run) -> pd.DataFrame:
    """Return the undirected links with the utilization of their busier direction."""
    links = by_link(run)
    ends = np.sort(links[['source', 'target']].to_numpy(), axis=1)
    links = links.assign(a=ends[:, 0], b=ends[:, 1])
    edges = links.groupby(['a', 'b'])['utilisation'].max().reset_index()
    edges = edges.sort_values(['utilisation', 'a', 'b'], ascending=[False, True, True])
    return edges.head(EDGES)[::-1]  # draw the fullest links on top


def _places(run: Run, edges: pd.DataFrame) -> dict[int, tuple[float, float]]:
    nodes = run.table('nodes', ['node', 'x', 'y'])
    has_positions = bool(np.isfinite(nodes[['x', 'y']].to_numpy()).all())
    if has_positions and len(nodes.drop_duplicates(['x', 'y'])) > 1:
        rows = zip(nodes['node'], nodes['x'], nodes['y'], strict=True)
        return {int(node): (float(x), float(y)) for node, x, y in rows}
    import networkx as nx

    graph: nx.Graph[int] = nx.Graph()
    graph.add_nodes_from(int(node) for node in nodes['node'])
    graph.add_edges_from((int(a), int(b)) for a, b in zip(edges['a'], edges['b'], strict=True))
    circle = nx.circular_layout(graph)
    layout = nx.spring_layout(graph, pos=circle, seed=0) if len(graph) <= _LAID_OUT else circle
    return {node: (float(x), float(y)) for node, (x, y) in layout.items()}


def _draw_edges(
    ax: Axes, edges: pd.DataFrame, places: dict[int, tuple[float, float]], stretch: float
) -> None:
    """Draw the links on a map whose y unit is *stretch* times as long as its x unit."""
    thin = 1.0 if len(edges) <= 300 else 0.6
    ends = np.column_stack([pd.Index([*places]).get_indexer(pd.Index(edges[end])) for end in 'ab'])
    routes = route_links(np.array([complex(x, y * stretch) for x, y in places.values()]), ends)
    levels = edges['level'].to_numpy()
    for number in np.unique(levels).tolist():
        selected = [routes[row] for row in np.flatnonzero(levels == number)]
        segments = [np.column_stack([route.real, route.imag / stretch]) for route in selected]
        width = (0.8 + 0.55 * number) * thin
        lines = LineCollection(
            segments, colors=USE_COLOURS[number], linewidths=width, zorder=1 + number
        )
        ax.add_collection(lines)


def _draw_nodes(ax: Axes, run: Run, places: dict[int, tuple[float, float]]) -> None:
    nodes = run.arrays('nodes', ['node', 'kind', 'role'])
    named = len(nodes['node']) <= _NAMED
    size = 150.0 if named else max(6.0, 6000.0 / len(nodes['node']))
    kinds = np.where(nodes['kind'] == 'switch', 'switch', nodes['role'])
    for name in sorted(set(kinds)):
        members = [int(node) for node in nodes['node'][kinds == name]]
        marker, scale, fill = _NODES.get(name, _NODES['worker'])
        x, y = np.array([places[node] for node in members]).T
        ax.scatter(x, y, s=size * scale, c=fill, marker=marker, edgecolors=INK, zorder=10)
        if named:
            _number(ax, {node: places[node] for node in members}, INK if fill == PAPER else PAPER)


def _number(ax: Axes, places: dict[int, tuple[float, float]], colour: str) -> None:
    for node, (x, y) in places.items():
        ax.text(
            x,
            y,
            str(node),
            ha='center',
            va='center',
            fontsize=7.5,
            color=colour,
            zorder=11,
            in_layout=False,
        )


def _write_names(ax: Axes, run: Run, places: dict[int, tuple[float, float]]) -> None:
    """Write names above the nodes, starting at the fullest links, unless they would overlap."""
    names = given_names(run)
    if not names:
        return
    extent = np.ptp([*places.values()], axis=0).max() or 1.0
    written: list[int] = []
    for node in dict.fromkeys(_edges(run)[::-1][['a', 'b']].to_numpy().ravel().tolist()):
        gaps = (np.abs(np.subtract(places[node], places[other])) / extent for other in written)
        if node in names and all((gap > _NAME_SIZE).any() for gap in gaps):
            written.append(node)
            ax.annotate(
                literal(names[node]), places[node], (0, 9), textcoords='offset points',
                ha='center', size=8, color=INK, zorder=12,
            )  # fmt: skip


def _name_bottlenecks(ax: Axes, run: Run, places: dict[int, tuple[float, float]]) -> None:
    """Label the ends of the links that a report names: the fullest, and that with most bytes."""
    links = by_link(run).sort_values('link')
    loads = (links[column].fillna(0.0).to_numpy() for column in ('utilisation', 'bytes'))
    rows = [int(np.argmax(load >= TIE * load.max())) for load in loads]
    if fullest := fullest_link(run):
        rows[0] = links['link'].tolist().index(fullest[0].id)
    box = {'boxstyle': 'round,pad=0.2', 'facecolor': PAPER, 'edgecolor': INK, 'linewidth': 0.8}
    for node in np.unique(links.iloc[rows][['source', 'target']]).tolist():
        name = literal(given_names(run).get(node, str(node)))
        ax.text(*places[node], name, ha='center', va='center', size=8, bbox=box, zorder=12)
