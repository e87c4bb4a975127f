"""Neighbor graphs for gossip, derived from the network's links or from an overlay."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import ceil, log2
from typing import Annotated, Any

import networkx as nx
import numpy as np
from annotated_types import Ge

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import TOPOLOGIES, OverlayProperties
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.overlays.rounding import SUM_TOLERANCE
from bosphorus.simulator.training.basics.overlays.weights import (
    AnyWeighting,
    as_mixing_matrix,
    graph_of,
    load_matrix,
)
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.topologies.graphs import check_size
from bosphorus.topologies.mixing import Matrix, host_graph, spectral_gap
from bosphorus.topologies.numbering import PEER_NAMES, match_hosts, shuffle_peers

Graph = Any  # networkx.Graph or DiGraph over 0..peers-1; generic only in the type stubs
MAX_PEERS_FOR_GAP = 1000  # peers; the dense eigendecomposition takes cubic time


@dataclass(frozen=True)
class Neighborhood:
    """The graph that determines which gossip peers are neighbors.

    Peers are numbered from 0. The graph is valid until the overlay is next resampled. If *complete*
    is true, all peers are neighbors, and the edges are not stored. *own_matrix* is the user's
    mixing matrix, and *samples* has each peer's sample count for `weights: samples`.
    *is_matrix_overlay* is true if the overlay has returned that matrix in place of a graph.

    Examples
    --------
    >>> near = Neighborhood(nx.empty_graph(4), complete=True)
    >>> near.targets(1), near.degrees, near.weights(3, 'metropolis')
    ([0, 2, 3], [3, 3, 3, 3], {0: 0.25, 1: 0.25, 2: 0.25})
    """

    graph: Graph
    complete: bool = False
    own_matrix: Matrix | None = None
    samples: Sequence[int] = ()
    is_redrawn: bool = False
    is_matrix_overlay: bool = False

    def targets(self, peer: int) -> list[int]:
        """Return the sorted out-neighbors of a peer."""
        if self.complete:
            others = self._peers.copy()
            del others[peer]
            return others
        return self._near[0][peer]

    def sources(self, peer: int) -> list[int]:
        """Return the sorted in-neighbors of a peer."""
        return self.targets(peer) if self.complete else self._near[1][peer]

    @cached_property
    def _peers(self) -> list[int]:
        return [*range(len(self.graph))]

    @cached_property
    def _near(self) -> tuple[list[list[int]], list[list[int]]]:
        targets = [sorted(self.graph[peer]) for peer in range(len(self.graph))]
        if not self.graph.is_directed():
            return targets, targets
        return targets, [sorted(self.graph.predecessors(peer)) for peer in range(len(targets))]

    @cached_property
    def degrees(self) -> list[int]:
        """The out-degree of each peer."""
        peers = len(self.graph)
        return [peers - 1 if self.complete else len(self.graph[peer]) for peer in range(peers)]

    @cached_property
    def in_degrees(self) -> list[int]:
        """The in-degree of each peer."""
        return [*map(len, self._near[1])] if self.graph.is_directed() else self.degrees

    @cached_property
    def has_one_way_edges(self) -> bool:
        """Whether some peer sends to a peer that does not send to it."""
        return bool(self.graph.is_directed()) and self._near[0] != self._near[1]

    @property
    def connected(self) -> bool:
        """Whether the graph is connected, or strongly connected if it is directed."""
        reach = nx.is_strongly_connected if self.graph.is_directed() else nx.is_connected
        return self.complete or bool(reach(self.graph))

    def weights(self, peer: int, weighting: AnyWeighting) -> dict[int, float]:
        """Return the mixing weight that a peer assigns to each of its in-neighbors.

        The peer's own model gets the remaining weight. This is one row of `matrix`, computed
        without building the others.
        """
        if self.own_matrix is not None:
            sources = self.sources(peer)
            return dict(zip(sources, self.own_matrix[peer, sources].tolist(), strict=True))
        if self.complete:  # a cache would take quadratic memory
            return self._row(peer, weighting)
        if (peer, weighting) not in self._rows:
            self._rows[peer, weighting] = self._row(peer, weighting)
        return self._rows[peer, weighting].copy()

    def _row(self, peer: int, weighting: AnyWeighting) -> dict[int, float]:
        sources = self.sources(peer)
        degrees = self.degrees
        if isinstance(weighting, int | float):
            if weighting * len(sources) > 1 + SUM_TOLERANCE:
                raise TopologyError(
                    f'weights: Peer {peer} has {len(sources):,} neighbors, so {weighting:g} per '
                    'edge leaves a negative weight for its own model. Use at most '
                    f'{1 / len(sources):g}.'
                )
            return dict.fromkeys(sources, weighting)
        if weighting == 'samples':
            total = sum(self.samples[other] for other in (peer, *sources))
            return {other: self.samples[other] / max(1, total) for other in sources}
        if weighting == 'max_degree' or self.complete:
            return dict.fromkeys(sources, 1 / (1 + self._max_in_degree))
        if weighting == 'shares':
            return {other: 1 / (1 + degrees[other]) for other in sources}
        if self.has_one_way_edges:
            return dict.fromkeys(sources, 1 / (1 + len(sources)))
        return {other: 1 / (1 + max(degrees[peer], degrees[other])) for other in sources}

    @cached_property
    def _rows(self) -> dict[tuple[int, AnyWeighting], dict[int, float]]:
        return {}

    @cached_property
    def _max_in_degree(self) -> int:
        return max(self.in_degrees)

    def matrix(self, weighting: AnyWeighting) -> Matrix:
        """Return the dense mixing matrix, in which W[i, j] is the weight of peer j at peer i."""
        matrix = np.zeros((len(self.graph), len(self.graph)))
        for peer in self._peers:
            row = self.weights(peer, weighting)
            matrix[peer, list(row)] = list(row.values())
        np.fill_diagonal(matrix, 1 - matrix.sum(axis=0 if weighting == 'shares' else 1))
        return matrix

    def unbalanced_column(self, weighting: AnyWeighting) -> tuple[int, float] | None:
        """Return the column whose sum is farthest from 1 and that sum, or None if all sum to 1."""
        excess = np.zeros(len(self.graph))
        for peer in self._peers:
            row = self.weights(peer, weighting)
            excess[list(row)] += list(row.values())
            excess[peer] -= sum(row.values())
        column = int(np.abs(excess).argmax())
        return (column, 1 + excess[column]) if abs(excess[column]) > SUM_TOLERANCE else None

    def gap(
        self,
        weighting: AnyWeighting = 'metropolis',
        own_gap: Callable[[Neighborhood], float | None] | None = None,
    ) -> dict[str, float]:
        """Return the spectral gap of the mixing matrix.

        The gap is 1 minus the second-largest absolute eigenvalue. The result is empty if there are
        too many peers, if the sample counts are not known yet, or if a directed graph or a matrix
        is redrawn, because one of those says little about their product. For that reason,
        the gap of any other redrawn graph is NaN, which keeps its column in the results.
        *own_gap* computes the gap of a protocol that does not use this matrix.
        """
        if own_gap is not None:
            return {} if (gap := own_gap(self)) is None else {'spectral_gap': gap}
        is_sequence = self.is_redrawn and (self.graph.is_directed() or self.is_matrix_overlay)
        if len(self.graph) > MAX_PEERS_FOR_GAP or is_sequence:
            return {}
        if self.complete and isinstance(weighting, str):
            return {'spectral_gap': 1.0}
        if weighting == 'samples' and not self.samples:
            return {}
        return {'spectral_gap': np.nan if self.is_redrawn else spectral_gap(self.matrix(weighting))}


def no_spectral_gap(_: Neighborhood) -> None:
    """Report no gap, for a protocol whose peers choose their partners at random."""


def first_round(
    info: RunInfo, overlay: Choice | None, weights: AnyWeighting = 'metropolis'
) -> Neighborhood:
    """Return the neighbor graph that is used in the first round."""
    return neighborhood(info, overlay, Seeds(info.seed), 0, weights)


def neighborhood(
    info: RunInfo,
    overlay: Choice | None,
    seeds: Seeds,
    period: int,
    weights: AnyWeighting = 'metropolis',
) -> Neighborhood:
    """Build the neighbor graph of the gossip peers.

    *period* is the number of times that the overlay has been resampled. Without an overlay, the
    graph is derived from *weights* if that is a matrix, and otherwise from the physical topology.
    """
    graph, hosts = info.graph, info.hosts
    labels = [] if graph is None else [graph.nodes[host].get('label', '') for host in hosts]
    if overlay is not None and not isinstance(weights, str):
        near = neighborhood(info, overlay, seeds, period)
        names = near.graph.graph.get(PEER_NAMES, ())
        matrix = load_matrix(weights, len(hosts), names, labels)
        return near if near.is_matrix_overlay else replace(near, own_matrix=matrix)
    if (matrix := load_matrix(weights, len(hosts), labels)) is not None:
        return Neighborhood(graph_of(matrix), own_matrix=matrix)
    if overlay is not None and not overlay.properties.is_complete:
        peers = overlay(len(hosts), seeds.stream('overlay', period=period), period)
        if not isinstance(peers, nx.Graph):
            return _matrix_neighborhood(f'{overlay.name}, period {period}', peers, len(hosts))
        return Neighborhood(peers if graph is None else match_hosts(peers, graph, hosts))
    if overlay is not None or graph is None or _behind_one_switch(graph, hosts):
        return Neighborhood(nx.empty_graph(len(hosts)), complete=True)
    indices = {host: number for number, host in enumerate(hosts)}
    return Neighborhood(nx.relabel_nodes(host_graph(graph, hosts), indices))


def _matrix_neighborhood(source: str, result: Any, peers: int) -> Neighborhood:
    """Return the graph and the weights of the mixing matrix that an overlay has returned."""
    try:
        rows = np.asarray(result.toarray() if hasattr(result, 'toarray') else result, float)
    except (TypeError, ValueError):
        rows = np.empty(0)
    if rows.ndim != 2:
        raise TopologyError(
            f'{source}: Expected a NetworkX graph or a {peers} x {peers} mixing matrix, found '
            f'{described_value(result)}. Return one of them.'
        )
    matrix = as_mixing_matrix(source, rows, peers)
    return Neighborhood(graph_of(matrix), own_matrix=matrix, is_matrix_overlay=True)


def _behind_one_switch(graph: nx.Graph[int], hosts: Sequence[int]) -> bool:
    """Return whether all *hosts* are attached to one connected set of switches."""
    switches = graph.subgraph(n for n in graph if graph.nodes[n].get('kind') == 'switch')
    parts = nx.connected_components(switches)
    return any(all(not part.isdisjoint(graph[host]) for host in hosts) for part in parts)


def __getattr__(name: str) -> Callable[..., Graph]:
    """Expose the topology generator *name* as a gossip overlay."""
    if f'builtin:{name}' not in TOPOLOGIES:
        raise AttributeError(f'module {__name__!r} has no attribute {name!r}')
    entry = TOPOLOGIES.choice(name).entry

    def overlay(peers: int, rng: np.random.Generator, period: int, **options: Any) -> Graph:
        if entry.context:
            return entry.function(rng, workers=peers, **options)
        return shuffle_peers(entry.function(workers=peers, **options), rng, period)

    implicit = {'workers', 'servers'}
    options = [option for option in entry.parameters.values() if option.name not in implicit]
    overlay.__signature__ = inspect.Signature(options)  # type: ignore[attr-defined]
    overlay.__doc__, overlay.__module__ = entry.function.__doc__, entry.function.__module__
    return OverlayProperties(counted=name != 'erdos_renyi', is_complete=name == 'complete')(overlay)


@OverlayProperties(directed=True, counted=True)
def directed_ring(peers: int, rng: np.random.Generator, period: int) -> Graph:
    """Connect the peers in a directed ring, in which each peer sends to its successor.

    Examples
    --------
    >>> sorted(directed_ring(3, np.random.default_rng(0), 0).edges)
    [(0, 1), (1, 2), (2, 0)]
    """
    order = rng.permutation(peers) if period else np.arange(peers)
    return _build_digraph(peers, zip(order.tolist(), np.roll(order, -1).tolist(), strict=True))


@OverlayProperties(directed=True, counted=True)
def exponential(
    peers: int, rng: np.random.Generator, period: int, *, one_peer: bool = False
) -> Graph:
    """Build an exponential graph: each peer sends to the peers 1, 2, 4, 8, ... positions ahead.

    Parameters
    ----------
    one_peer : bool
        Send to only one of these peers, moving to the next whenever the overlay is rebuilt. With
        ``redraw_every: 1`` and n a power of 2, peers reach exact consensus after log2(n) rounds.

    References
    ----------
    .. [1] Assran et al., "Stochastic Gradient Push for Distributed Deep Learning", ICML 2019,
       arXiv:1811.10792.
    .. [2] Ying et al., "Exponential Graph is Provably Efficient for Decentralized Deep Training",
       NeurIPS 2021, arXiv:2110.13363.

    Examples
    --------
    >>> rng = np.random.default_rng(0)
    >>> sorted(exponential(5, rng, 0).successors(1)), exponential(5, rng, 2, one_peer=True)[0]
    ([0, 2, 3], AtlasView({4: {}}))
    """
    strides = [2**k for k in range(ceil(log2(peers)))] if peers > 1 else []
    if one_peer and strides:
        strides = [strides[period % len(strides)]]
    check_size('exponential', nodes=peers, edges=peers * len(strides))
    return _build_digraph(peers, ((n, (n + s) % peers) for n in range(peers) for s in strides))


DEFAULT_OUT_DEGREE = 2


@OverlayProperties(directed=True, counted=True)
def random_out(
    peers: int,
    rng: np.random.Generator,
    period: int,
    *,
    degree: Annotated[int, Ge(1)] = DEFAULT_OUT_DEGREE,
) -> Graph:
    """Build a directed ring in which each peer also sends to *degree* random other peers.

    The ring guarantees that the graph is strongly connected.

    Parameters
    ----------
    degree : int
        Number of random out-neighbors per peer besides its successor, capped at all other peers.

    Examples
    --------
    >>> graph = random_out(6, np.random.default_rng(0), 0)
    >>> sorted(degree for _, degree in graph.out_degree()), nx.is_strongly_connected(graph)
    ([3, 3, 3, 3, 3, 3], True)
    """
    check_size('random_out', nodes=peers, edges=peers * (degree + 1))
    if degree >= max(peers, DEFAULT_OUT_DEGREE + 1):
        warn(
            f'random_out: `degree: {degree}` exceeds the number of other peers, so each peer sends '
            f'to all {peers - 1:,}. Reduce `degree`.',
            kind='limit_reached',
        )
    graph = directed_ring(peers, rng, 0)
    for peer in range(peers):
        # Exclude the peer itself and its successor.
        others = rng.permutation(max(0, peers - 2))[:degree]
        graph.add_edges_from((peer, (peer + 2 + int(k)) % peers) for k in others)
    return graph


def _build_digraph(peers: int, edges: Iterable[tuple[int, int]]) -> Graph:
    graph: Graph = nx.empty_graph(peers, nx.DiGraph)
    graph.add_edges_from((one, two) for one, two in edges if one != two)
    return graph
