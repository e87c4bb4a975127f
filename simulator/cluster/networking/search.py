"""Search for shortest routes, over all links of a network or only over those that are open."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.simulator.cluster.kernel import paths
from bosphorus.simulator.cluster.kernel.constants import NONE
from bosphorus.simulator.cluster.kernel.state import ARC, ROUTE, SEARCH, TREE
from bosphorus.simulator.cluster.networking.network import Integers, Network, Routing

_HOPS = 1024  # number of hops that cost as much as one unit of latency
_BATCH_LINKS = 4096  # that `find` collects per compiled call


class RouteSearch:
    """The adjacency list and the scratch space of the compiled search.

    Lengths are integers, so that ties do not depend on the order of summation. A length is the
    latency, in picoseconds unless the total would overflow, plus a small cost per hop that breaks
    ties. With `routes_by_hops`, all links count as equally long.

    Attributes
    ----------
    root : int array, shape (nodes,)
        The node at which the search for each source starts. Sources with equal roots share it.
    is_open : bool array, shape (links,)
        Change it with `set_open`.

    Examples
    --------
    >>> import networkx as nx
    >>> ring = Network.of(nx.cycle_graph(4), hosts=4, bandwidth=1e9, latency=1e-3)
    >>> search = RouteSearch(ring, 'shortest')
    >>> search.set_open([0], is_open=False)
    >>> ring.target[search.between(0, 1)].tolist()
    [3, 2, 1]
    """

    def __init__(self, network: Network, routing: Routing):
        self._network = network
        self._spreads = routing == 'ecmp'
        links = network.links_by_source
        costs = np.ones(len(links)) if network.routes_by_hops else network.latency
        self._unit = 10 ** np.ceil(np.log10(max(costs.sum(), 1e3))) / 1e15
        self._lengths = self._length_of(costs)
        self.is_open = np.ones(len(links), np.bool_)
        self._arc_of_link = np.empty_like(links)
        self._arc_of_link[links] = np.arange(len(links))
        self._arcs = arcs = np.empty(len(links), ARC)
        arcs['node'], arcs['link'] = network.target[links], links
        arcs['back'] = self._arc_of_link[links ^ 1]
        arcs['length'], arcs['length_back'] = self._lengths[links], self._lengths[links ^ 1]
        self._trees, self._searches = np.zeros((2, network.nodes), TREE), np.zeros(2, SEARCH)
        self._trees['distance'], self._trees['place'] = paths.FAR, NONE
        leaves = np.flatnonzero(np.diff(network.first) == 1)
        self.root = np.arange(network.nodes)
        self.root[leaves] = arcs['node'][network.first[leaves]]

    @property
    def links_followed(self) -> int:
        """The number of links that the search from the last root has followed."""
        return int(self._searches['work'].sum())

    def set_open(self, links: ArrayLike, *, is_open: ArrayLike) -> None:
        """Set whether routes may take each of the *links*."""
        links = np.asarray(links, np.int64)
        self.is_open[links] = is_open
        lengths = np.where(is_open, self._lengths[links], paths.FAR)
        self._arcs['length'][self._arc_of_link[links]] = lengths
        self._arcs['length_back'][self._arc_of_link[links ^ 1]] = lengths

    def set_latencies(self, links: list[int], latencies: list[float]) -> None:
        """Change the latencies of *links*."""
        self._lengths[links] = self._length_of(np.array(latencies))
        self.set_open(links, is_open=self.is_open[links])

    def trace(
        self,
        pairs: Integers,
        order: Integers,
        path: NDArray[np.int32],
        used: int,
        routes: NDArray[Any],
    ) -> tuple[int, int]:
        """Do the work of `paths.trace_pairs`, and return the pairs done and the *path* used."""
        network = self._network
        done, used = paths.trace_pairs(
            pairs, order, self._spreads, self.root, network.first, self._arcs, network.latency,
            self._trees, self._searches, path, used, routes,
        )  # fmt: skip
        return done, used

    def between(self, source: int, target: int) -> NDArray[np.int32] | None:
        """Return the links of the best open route between two nodes, or None if there is none."""
        return next((links for _, links in self.find(np.array([source]), np.array([target]))), None)

    def find(
        self, source: NDArray[Any], target: NDArray[Any]
    ) -> Iterator[tuple[int, NDArray[np.int32]]]:
        """Yield the index and the links of the best open route of each pair that has one."""
        nodes = self._network.nodes
        pairs = source.astype(np.int64) * nodes + target
        order = np.argsort(self.root[source], kind='stable')
        routes = np.empty(len(pairs), ROUTE)
        while len(order):
            path = np.empty(nodes + _BATCH_LINKS, np.int32)
            done, _ = self.trace(pairs, order, path, 0, routes)
            for index in order[:done].tolist():
                _, first, hops, *_ = routes.item(index)
                links = path[first : first + hops]
                if self.is_open[links].all():  # the search starts behind a source's only link
                    yield index, links
            order = order[max(done, 1) :]  # it stops at once only at a pair without a route

    def _length_of(self, costs: NDArray[np.float64]) -> Integers:
        units: Integers = np.rint(costs / self._unit).astype(np.int64)
        return units * _HOPS + 1
