"""Route messages over the links of a contact plan.

A route is chosen when a message is about to start, and holds until any link changes. If there is
none, the message waits, and its route is searched again only when a contact joins two parts of the
network. A change of a link therefore costs nothing for the routes that no message needs.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.engine.tasks import WAIT_AFTER_FAILURE, WAIT_ALWAYS, WAIT_NEVER
from bosphorus.simulator.cluster.rerouting.moves import Moves

if TYPE_CHECKING:  # they import Numba, which a command without new runs does not need
    from bosphorus.simulator.cluster.engine.clock import Clock
    from bosphorus.simulator.cluster.networking.search import RouteSearch


class ContactRoutes:
    """Gives each message the best route that is up, through switches and hosts.

    Parameters
    ----------
    clock : Clock
    moves : Moves
    defer : callable
        Calls its argument after all changes of this instant.
    """

    def __init__(self, clock: Clock, moves: Moves, defer: Callable[[Callable[[], None]], None]):
        self._clock = clock
        self._fabric = fabric = clock.fabric
        self._moves = moves
        self._defer = defer
        self._network = network = fabric.network
        self._open = fabric.table.new_search()  # over the links that the plan has open
        self._up = fabric.table.new_search()  # over those of them that have not failed
        self._failed: set[int] = set()
        self._has_lost_links = False
        self._neighbors: list[dict[int, int]] = [{} for _ in range(network.nodes)]  # the open links
        for link, (source, target) in enumerate(np.c_[network.source, network.target].tolist()):
            self._neighbors[source][target] = link
        self._waiting_at = defaultdict[int, set[int]](set)  # the routes without a contact, by host
        self._faulty: set[int] = set()  # the routes that only a fault blocks
        self._due: set[int] = set()  # the routes to search at the end of this instant's changes
        fabric.on_link_change.append(self._link_changed)
        fabric.route_on_demand(self._route)

    @cached_property
    def _lasting(self) -> RouteSearch:
        """The search over all links that are not down forever."""
        return self._fabric.table.new_search()

    def close(self, links: list[int]) -> None:
        """End the contacts of *links*. The transfers on them continue on their next route."""
        for search in self._open, self._up:
            search.set_open(links, is_open=False)
        self._fabric.expire_routes()
        for link in links:
            del self._neighbors[self._network.source[link]][self._network.target[link]]
            self._fabric.close(self._clock.now, link)

    def open(self, links: list[int], latencies: list[float]) -> None:
        """Start the contacts of *links*, or change their *latencies*."""
        self._fabric.set_latencies(links, latencies)
        self._fabric.expire_routes()
        for search in self._open, self._up:
            search.set_latencies(links, latencies)
        self._open.set_open(links, is_open=True)
        self._up.set_open(links, is_open=[link not in self._failed for link in links])
        due = set(self._faulty)
        for link in links:
            source, target = self._network.source.item(link), self._network.target.item(link)
            if source not in self._neighbors[target]:  # the opposite link has not joined them yet
                due.update(self._routes_joined(source, target))
            self._neighbors[source][target] = link
            self._neighbors[target][source] = link ^ 1
        self._search_soon(due)

    def links_lost(self, links: set[int]) -> None:
        """Stop waiting for routes that need one of the failed *links*, which never return."""
        self._has_lost_links = True
        self._lasting.set_open([*links], is_open=False)
        self._fabric.expire_routes()
        self._search_soon(self._faulty.union(*self._waiting_at.values()))

    def _link_changed(self, link: int) -> None:
        is_down = bool(self._fabric.links['down'][link])
        if is_down == (link in self._failed):
            return
        self._failed ^= {link}
        self._up.set_open([link], is_open=not is_down and self._open.is_open[link])
        self._fabric.expire_routes()
        if not is_down:
            self._search_soon(self._faulty)

    def _routes_joined(self, one: int, other: int) -> set[int]:
        """Return the waiting routes that a link between two nodes may complete.

        Both parts of the network are explored in turns, so only the smaller one is visited in full.
        """
        if not self._waiting_at:
            return set()
        parts, frontiers = ({one}, {other}), ([one], [other])
        work = [0, 0]
        while all(frontiers):
            after = [
                done + self._size(nodes[-1]) for done, nodes in zip(work, frontiers, strict=True)
            ]
            side = int(after[1] < after[0])
            work[side] = after[side]
            for neighbor in self._neighbors[frontiers[side].pop()].keys() - parts[side]:
                if neighbor in parts[1 - side]:  # they were connected already
                    return set()
                parts[side].add(neighbor)
                frontiers[side].append(neighbor)
        smaller = parts[bool(frontiers[0])]
        return {route for node in smaller for route in self._waiting_at.get(node, ())}

    def _size(self, node: int) -> int:
        return 1 + len(self._neighbors[node]) + len(self._waiting_at.get(node, ()))

    def _search_soon(self, routes: set[int]) -> None:
        is_first = not self._due
        self._due |= routes
        if routes and is_first:
            self._defer(self._search_due)

    def _search_due(self) -> None:
        due, self._due = self._due, set()
        self._route(self._clock.now, sorted(due))

    def _route(self, now: float, routes: Iterable[int]) -> None:
        """Choose the links of *routes*, and start the messages that have waited for them."""
        for route in routes:
            source, target = self._fabric.table.routes[['source', 'target']].item(route)
            chosen, final, wait = self._choose(route, source, target)
            if chosen is not None:
                self._moves.move(np.array([route]), np.array([chosen]), now, now)
            self._fabric.set_routed(route, final, wait)
            (self._faulty.add if wait == WAIT_AFTER_FAILURE else self._faulty.discard)(route)
            for host in source, target:
                (self._waiting_at[host].add if chosen is None else self._waiting_at[host].discard)(
                    route
                )
                if not self._waiting_at[host]:
                    del self._waiting_at[host]
        self._fabric.start_routed(now)

    def _choose(self, route: int, source: int, target: int) -> tuple[int | None, int, int]:
        """Return the route to take now, one that no permanent outage cuts, and when to wait.

        A sender knows the plan but not the faults, so it tries a route that only a fault blocks.
        """
        final = route
        if self._has_lost_links:
            if (links := self._lasting.between(source, target)) is None:
                return route, route, WAIT_NEVER  # its messages use up their attempts
            final = self._moves.detour(route, links)
        if (links := self._best(self._up, source, target)) is not None:
            return self._moves.detour(route, links), final, WAIT_NEVER
        if self._failed and (links := self._best(self._open, source, target)) is not None:
            return self._moves.detour(route, links), final, WAIT_AFTER_FAILURE
        return None, final, WAIT_ALWAYS

    def _best(self, search: RouteSearch, source: int, target: int) -> NDArray[np.int32] | None:
        """Return the shortest route, or the direct link if that would pass through a third host."""
        links, direct = search.between(source, target), self._neighbors[source].get(target)
        if links is None or direct is None or not search.is_open[direct]:
            return links
        is_relayed = (self._network.target[links[:-1]] < self._network.hosts).any()
        return np.array([direct], np.int32) if is_relayed else links
