"""The neighbors of a topology's hosts, and the spectral gap of a mixing matrix."""

from __future__ import annotations

from collections.abc import Sequence

import networkx as nx
import numpy as np
from numpy.typing import NDArray

from bosphorus.topologies.graphs import Graph, check_size, hosts_of

Matrix = NDArray[np.float64]


def host_graph(graph: Graph, hosts: Sequence[int] | None = None) -> Graph:
    """Return a host-only graph in which hosts are adjacent if linked directly or via switches.

    Parameters
    ----------
    graph : networkx.Graph
        A topology.
    hosts : sequence of int, optional
        The participating hosts; all by default. Other hosts do not forward.

    Returns
    -------
    networkx.Graph
        A graph of the hosts only.

    Examples
    --------
    >>> from bosphorus.topologies.switched import star
    >>> host_graph(star(workers=4)).number_of_edges()
    6
    """
    participants = set(hosts_of(graph) if hosts is None else hosts)
    direct = graph.subgraph(participants)
    near: Graph = nx.Graph()
    near.add_nodes_from(sorted(participants))
    near.add_edges_from(direct.edges)
    switches = graph.subgraph(n for n in graph if graph.nodes[n]['kind'] == 'switch')
    for component in nx.connected_components(switches):
        attached = sorted({host for switch in component for host in graph[switch]} & participants)
        check_size('host_graph', nodes=len(near), edges=len(attached) * (len(attached) - 1) // 2)
        near.add_edges_from((u, v) for k, u in enumerate(attached) for v in attached[k + 1 :])
    return near


def spectral_gap(weights: Matrix) -> float:
    """Return the spectral gap of a mixing matrix.

    The gap is 1 minus the second largest absolute eigenvalue. It determines how fast gossip
    converges.

    Parameters
    ----------
    weights : array, shape (n, n)
        Its rows or its columns sum to 1.

    Returns
    -------
    float
        1 for a single host or the complete graph, and 0 if the hosts never reach consensus.

    Notes
    -----
    O(n^3).

    Examples
    --------
    >>> round(spectral_gap(np.full((5, 5), 1 / 5)), 9)
    1.0
    >>> ring = nx.to_numpy_array(nx.cycle_graph(10)) + np.eye(10)
    >>> round(spectral_gap(ring / 3), 4)
    0.1273
    """
    if len(weights) == 1:
        return 1.0
    eigenvalues = np.linalg.eigvalsh if (weights == weights.T).all() else np.linalg.eigvals
    values = np.abs(eigenvalues(weights))
    return max(0.0, float(1 - np.sort(values)[-2]))
