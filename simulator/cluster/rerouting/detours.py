"""Move routes from failed links to the best routes that are up, and back after the repair."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.networking.network import Integers, Network
from bosphorus.simulator.cluster.rerouting.moves import Moves

if TYPE_CHECKING:  # it imports Numba, which a command without new runs does not need
    from bosphorus.simulator.cluster.engine.clock import Clock

REROUTE_DELAY = 0.15
"""Seconds until switches notice a change of a link: three missed BFD packets at 50 ms."""


class Detours:
    """Keeps each route on links that are up, if its switches offer such a route.

    Parameters
    ----------
    clock : Clock
    moves : Moves
    defer : callable
        Calls its argument after all faults of this instant have begun or ended.
    """

    def __init__(self, clock: Clock, moves: Moves, defer: Callable[[Callable[[], None]], None]):
        self._clock = clock
        self._fabric = clock.fabric
        self._moves = moves
        self._defer = defer
        self._is_avoidable = _avoidable_links(self._fabric.network)
        self._failed_at = np.full(len(self._is_avoidable), np.inf)  # infinite while a link is up
        self._changed: set[int] = set()  # the links that have failed or returned in this instant
        self._lost: set[int] = set()  # the avoidable links that never return
        self._is_watching = False
        self._crossing = defaultdict[int, list[Integers]](list)  # the movable routes, by link
        self._blocked: set[int] = set()  # those that have a failed link
        self._blocked_at = defaultdict[int, set[int]](set)  # the same, by each of their hosts
        self._fabric.on_link_change.append(self._link_changed)

    @cached_property
    def _current(self) -> _SwitchedRoutes:
        return _SwitchedRoutes(self._clock, self._moves)

    @cached_property
    def _final(self) -> _SwitchedRoutes:
        """The routes once all temporary outages have ended."""
        return _SwitchedRoutes(self._clock, self._moves)

    def links_lost(self, links: set[int]) -> None:
        """Plan routes around the failed *links*, which never return."""
        if lost := [link for link in links if self._is_avoidable[link]]:
            self._take_routes()
            self._lost.update(lost)
            for link in lost:
                self._final.set_down(link, is_down=True)
            self._set_final(self._routes_over(self._lost))

    def _link_changed(self, link: int) -> None:
        if not self._is_avoidable[link]:
            return
        is_down = bool(self._fabric.links['down'][link])
        if is_down != (self._failed_at[link] < np.inf):
            self._failed_at[link] = self._clock.now if is_down else np.inf
            self._current.set_down(link, is_down=is_down)
            is_first = not self._changed
            self._changed.add(link)
            if is_first:
                self._defer(self._update)

    def _update(self) -> None:
        """Choose the routes again that the changes of this instant can affect."""
        self._take_routes()
        now = self._clock.now
        changed, self._changed = self._changed, set()
        failed = [link for link in changed if self._failed_at[link] < np.inf]
        routes = np.union1d(self._routes_over(failed), self._blocked_near(failed))
        settled = self._fabric.settled_routes[routes]
        cut = routes[self._fabric.table.count_links(settled, self._current.is_down) > 0]
        routes = np.union1d(cut, self._blocked_near(changed.difference(failed)))
        self._moves.move(routes, self._choose(routes), now, now + REROUTE_DELAY)
        self._fabric.resume(now)

    def _take_routes(self) -> None:
        """Add the routes that have been computed since the last call. Later ones add themselves."""
        self._fabric.take_routes()
        if not self._is_watching:
            self._is_watching = True
            table = self._fabric.table
            self._add_routes(np.arange(table.count))
            self._fabric.watch_routes(self._add_routes)

    def _add_routes(self, routes: Integers) -> None:
        """Index the new *routes*, and move them at the time at which existing ones have moved."""
        table = self._fabric.table
        routes = table.movable(routes)
        if not len(routes):
            return
        links, hops = table.links_of_all(routes), table.routes['hops'][routes]
        order = np.argsort(links, kind='stable')
        distinct, firsts = np.unique(links[order], return_index=True)
        by_link = np.split(np.repeat(routes, hops)[order], firsts[1:])
        for link, crossing in zip(distinct.tolist(), by_link, strict=True):
            self._crossing[link].append(crossing)
        self._set_final(routes)
        failed_at = np.minimum.reduceat(self._failed_at[links], np.cumsum(hops) - hops)
        for time in np.unique(failed_at[failed_at < np.inf]).tolist():
            blocked = routes[failed_at == time]
            self._moves.move(blocked, self._choose(blocked), self._clock.now, time + REROUTE_DELAY)

    def _routes_over(self, links: Iterable[int]) -> Integers:
        """Return the movable routes that have one of *links* while nothing is down."""
        parts = [part for link in links for part in self._crossing.get(link, ())]
        return np.unique(np.concatenate([np.zeros(0, np.int64), *parts]))

    def _blocked_near(self, links: Iterable[int]) -> Integers:
        """Return the blocked routes whose detours can have one of *links*. No host forwards."""
        network, routes = self._fabric.network, set[int]()
        for link in links:
            node = int(min(network.source[link], network.target[link]))
            if node >= network.hosts:
                return np.fromiter(self._blocked, np.int64)
            routes |= self._blocked_at[node]
        return np.fromiter(routes, np.int64)

    def _choose(self, routes: Integers) -> Integers:
        """Return the current route of each of *routes*, and record which are blocked."""
        table = self._fabric.table
        is_blocked = table.count_links(routes, self._current.is_down) > 0
        ends = table.routes[['source', 'target']][routes].tolist()
        for route, hosts, is_added in zip(routes.tolist(), ends, is_blocked.tolist(), strict=True):
            for blocked in (self._blocked, *(self._blocked_at[host] for host in hosts)):
                (blocked.add if is_added else blocked.discard)(route)
        return self._current.choose(routes)

    def _set_final(self, routes: Integers) -> None:
        if self._lost:
            self._fabric.set_final_routes(routes, self._final.choose(routes))


class _SwitchedRoutes:
    """The best routes that avoid some links, and that pass through no host."""

    def __init__(self, clock: Clock, moves: Moves):
        self._table = table = clock.fabric.table
        self._network = network = table.network
        self._moves = moves
        self.is_down = np.zeros(len(network.source), np.bool_)
        # The links from a host that could forward are open only during its own searches.
        self._forwards = np.diff(network.first) > 1
        self._forwards[network.hosts :] = False
        self._search = table.new_search()
        self._search.set_open(np.flatnonzero(self._forwards[network.source]), is_open=False)

    def set_down(self, link: int, *, is_down: bool) -> None:
        """Set whether routes must avoid *link*."""
        self.is_down[link] = is_down
        if not self._forwards[self._network.source[link]]:
            self._search.set_open([link], is_open=not is_down)

    def choose(self, routes: Integers) -> Integers:
        """Return, for each of *routes*, a detour if it needs and has one, or else itself."""
        chosen = routes.copy()
        blocked = np.flatnonzero(self._table.count_links(routes, self.is_down) > 0)
        records = self._table.routes[routes[blocked]]
        senders = np.where(self._forwards[records['source']], records['source'], -1)
        for sender in np.unique(senders).tolist():
            rows = np.flatnonzero(senders == sender)
            links = self._network.links_from(sender) if sender >= 0 else blocked[:0]
            leads_to_switch = self._network.target[links] >= self._network.hosts
            self._search.set_open(links, is_open=leads_to_switch & ~self.is_down[links])
            for k, path in self._search.find(records['source'][rows], records['target'][rows]):
                index = blocked[rows[k]]
                chosen[index] = self._moves.detour(int(routes[index]), path)
            self._search.set_open(links, is_open=False)
        return chosen


def _avoidable_links(network: Network) -> NDArray[np.bool_]:
    """Return which links join two switches, or a switch and a host that has a second such link."""
    if network.is_tree:
        return np.zeros(len(network.source), bool)
    is_uplink = (network.source < network.hosts) & (network.target >= network.hosts)
    is_uplink[network.machine_links] = False
    has_choice = np.bincount(network.source[is_uplink], minlength=network.nodes) > 1
    has_choice[network.hosts :] = True
    has_switch = np.maximum(network.source, network.target) >= network.hosts
    return np.asarray(has_switch & has_choice[network.source] & has_choice[network.target])
