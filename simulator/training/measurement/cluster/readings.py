"""The value of a metric with the node or link behind it, and the names of such places."""

from __future__ import annotations

from collections.abc import Container
from typing import Any, NamedTuple

import networkx as nx

from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.results.node_names import display_name, name_in_topology

TIE = 0.999  # fraction of a maximum from which a value is printed with the same digits


class Reading(NamedTuple):
    """The value of a metric, and its place, such as 'worker 3; 2 such rounds', if it has one."""

    value: float
    place: str = ''


Readings = dict[str, Reading]


def name_place(graph: nx.Graph[int], *nodes: int, ties: int = 0) -> str:
    """Name a node, or the two ends of a link or a message. The node -1 has no name.

    Examples
    --------
    >>> graph = nx.Graph()
    >>> graph.add_nodes_from([(0, {'role': 'worker'}), (1, {'kind': 'switch'})])
    >>> name_place(graph, 0, 1, ties=3), name_place(graph, -1)
    ('worker 0 → switch 1, tied with 3 others', '')
    """
    names = []
    for node in nodes:
        if node >= 0:
            attributes = graph.nodes[node]
            role = attributes.get('role') or attributes.get('kind', 'host')
            names.append(display_name(node, role, name_in_topology(attributes)))
    return ' → '.join(names) + (f', tied with {plural(ties, "other")}' if ties else '')


def summarize_readings(readings: Readings, custom: Container[str]) -> dict[str, Any]:
    """Return the entries of a run's summary, without the names that *custom* metrics have."""
    kept = {name: reading for name, reading in readings.items() if name not in custom}
    values = {name: float(value) for name, (value, _) in kept.items()}
    return values | {'places': {name: place for name, (_, place) in kept.items() if place}}
