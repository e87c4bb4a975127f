"""Overlays that no topology generates: the user's own graph, a star, a tree and a dumbbell."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import networkx as nx
import numpy as np
from annotated_types import Ge

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import plural, preview, warn
from bosphorus.simulator.registry import OverlayProperties
from bosphorus.simulator.units import InputFile
from bosphorus.topologies import switched
from bosphorus.topologies.graphs import Edges, Graph
from bosphorus.topologies.numbering import (
    PEER_NAMES,
    describe_miscount,
    shuffle_peers,
    stated_numbers,
)
from bosphorus.topologies.raw import RawEdge, RawGraph
from bosphorus.topologies.readers import from_pairs, read


@OverlayProperties(counted=True)
def star(peers: int, rng: np.random.Generator, period: int) -> Graph:
    """Connect every peer to peer 0, the hub.

    Examples
    --------
    >>> list(star(4, np.random.default_rng(0), 0).edges)
    [(0, 1), (0, 2), (0, 3)]
    """
    return shuffle_peers(nx.star_graph(peers - 1), rng, period)


@OverlayProperties(counted=True)
def tree(
    peers: int, rng: np.random.Generator, period: int, *, arity: Annotated[int, Ge(1)] = 2
) -> Graph:
    """Connect the peers in a balanced tree, in which the parent of peer i is (i - 1) // arity.

    Parameters
    ----------
    arity : int
        Maximum number of children per peer.

    Examples
    --------
    >>> list(tree(5, np.random.default_rng(0), 0).edges)
    [(0, 1), (0, 2), (1, 3), (1, 4)]
    """
    return shuffle_peers(nx.full_rary_tree(arity, peers), rng, period)


@OverlayProperties(counted=True)
def dumbbell(peers: int, rng: np.random.Generator, period: int) -> Graph:
    """Connect the peers in two cliques that are joined by one edge.

    The first clique has half of the peers, rounded up. Its last peer is linked to the next peer.

    Examples
    --------
    >>> list(nx.bridges(dumbbell(6, np.random.default_rng(0), 0)))
    [(2, 3)]
    """
    return shuffle_peers(switched.dumbbell(workers=peers, ends='hosts'), rng, period)


@OverlayProperties(counted=True, example={'edges': [[0, 1], [1, 2]]})
def graph(
    peers: int, rng: np.random.Generator, period: int, *, edges: Edges, directed: bool = False
) -> Graph:
    """Connect the peers by a list of edges.

    The graph must be connected, with one node per peer. Nodes named 0 to n - 1 keep their numbers,
    and nodes named after the workers are those workers. Others are numbered by first appearance.

    Parameters
    ----------
    edges : list of pairs
        The two nodes of each edge, as in ``[[0, 1], [1, 2]]``.
    directed : bool
        Send only from the first node of an edge to the second.

    Examples
    --------
    >>> sorted(graph(3, np.random.default_rng(0), 0, edges=[[2, 0], [1, 2]])[2])
    [0, 1]
    """
    overlay = _build_overlay('graph', from_pairs(edges), peers, directed=directed)
    return shuffle_peers(overlay, rng, period)


@OverlayProperties(counted=True)
def file(
    peers: int,
    rng: np.random.Generator,
    period: int,
    *,
    path: InputFile,
    directed: bool | None = None,
) -> Graph:
    """Load the graph of neighbors from an edge list, GraphML, GML or node-link JSON file.

    The graph must be connected, with one node per peer. Nodes named 0 to n - 1 keep their numbers,
    and nodes named after the workers are those workers. Others are numbered in file order.
    Attributes are ignored, including ``weight``.

    Parameters
    ----------
    path : str
        Path of the graph file.
    directed : bool, optional
        Send only from the source of an edge to its target. By default, an edge list is undirected,
        and the other formats specify it themselves.
    """
    raw = read(path, is_overlay=True)
    if directed and not raw.directed:
        raise TopologyError(
            f'{path}: `directed` is set, but the file declares an undirected graph. Remove '
            '`directed`, or save a directed graph.'
        )
    if directed is None:
        directed = raw.directed and not raw.is_edge_list
        if raw.is_edge_list and 0 < len(raw.one_way_pairs()) < len(raw.pairs()):
            warn(
                f'{Path(path).name}: Only some edges are listed in both directions, but all are '
                "used in both. Set the overlay's `directed` to true or false.",
                kind='assumed_format',
            )
    return shuffle_peers(_build_overlay(path, raw, peers, directed=directed), rng, period)


def _build_overlay(source: str, raw: RawGraph, peers: int, *, directed: bool) -> Graph:
    """Assign the peers to the nodes of a user's graph, and check that it connects them."""
    names = list(raw.nodes)
    if len(names) != peers:
        raise TopologyError(
            f'{source}: Expected {plural(peers, "node")}, one per worker, found {len(names):,}. '
            f"{describe_miscount(raw, peers)}Change the graph or the topology's `workers`."
        )
    numbers = stated_numbers(raw, names) or {name: number for number, name in enumerate(names)}
    overlay: Graph = nx.empty_graph(peers, nx.DiGraph if directed else nx.Graph)
    by_name = raw.labels()
    labels = [by_name[name] for name in sorted(names, key=numbers.__getitem__)]
    overlay.graph[PEER_NAMES] = labels
    overlay.add_edges_from(sorted((numbers[one], numbers[other]) for one, other in raw.pairs()))
    for edge in raw.edges:
        if edge.source != edge.target and (weight := _stated_weight(edge)) is not None:
            overlay.edges[numbers[edge.source], numbers[edge.target]]['weight'] = weight
    _check_connected(source, overlay, labels)
    return overlay


def _stated_weight(edge: RawEdge) -> float | None:
    """Return an edge's `weight`, or its third column, which only a warning reads."""
    try:
        return float(edge.attributes.get('weight', edge.attributes.get('column 3', '')))
    except (TypeError, ValueError):
        return None


def _check_connected(source: str, overlay: Graph, labels: list[str]) -> None:
    if isinstance(overlay, nx.DiGraph):
        components, expected = [*nx.strongly_connected_components(overlay)], 'strongly connected'
    else:
        components, expected = [*nx.connected_components(overlay)], 'connected'
    if len(components) > 1:
        largest = max(components, key=len)
        strays = [labels[peer] for peer in overlay if peer not in largest]
        raise TopologyError(
            f'{source}: The graph is not {expected}. The largest of its {len(components):,} '
            f'components does not include {preview(strays, 10)}. Add edges so that every peer can '
            'reach all others.'
        )
