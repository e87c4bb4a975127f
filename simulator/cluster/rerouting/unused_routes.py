"""Warn if a message waits for a failed link, although its hosts are still connected."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn

if TYPE_CHECKING:  # it imports Numba, which a command without new runs does not need
    from bosphorus.simulator.cluster.engine.clock import Clock


class UnusedRoutes:
    """Checks the waiting messages at the end of each period in which no link failed or returned.

    Create it before `Detours`, whose routes must still be those of that period.

    Attributes
    ----------
    warning : str
        The warning, once it has been given.
    """

    def __init__(self, clock: Clock):
        self.warning = ''
        self._clock = clock
        self._fabric = clock.fabric
        network = self._fabric.network
        self._is_down = np.zeros(len(network.source), np.bool_)
        self._links_up = np.diff(network.first)  # by the node that they leave
        self._checked_at = 0.0
        # Otherwise, messages take any route that is up.
        has_fixed_routes = network.fixed is not None or (self._links_up[: network.hosts] > 1).any()
        if has_fixed_routes and not network.is_tree and network.contacts is None:
            self._fabric.on_link_change.append(self._link_changed)

    def check(self) -> None:
        """Warn of a message that is waiting now, or that was dropped since the last check."""
        since, self._checked_at = self._checked_at, self._clock.now
        if self.warning or since == self._clock.now or not self._is_down.any():
            return
        table, (_, dropped) = self._fabric.table, self._fabric.dropped
        lost = dropped['route'][dropped['delivered'] >= since]
        routes = np.union1d(self._fabric.retransmitting_routes(), lost)
        ends = table.routes[routes]
        # Most messages wait for a host that is cut off, which needs no search.
        routes = routes[(self._links_up[ends['source']] > 0) & (self._links_up[ends['target']] > 0)]
        routes = self._fabric.settled_routes[routes]
        routes = routes[table.count_links(routes, self._is_down) > 0]
        if not len(routes):
            return
        search, ends = table.new_search(), table.routes[routes]
        search.set_open(np.flatnonzero(self._is_down), is_open=False)
        for index, links in search.find(ends['source'], ends['target']):
            self._warn(int(routes[index]), table.network.target[links].tolist(), since)
            return

    def _link_changed(self, link: int) -> None:
        is_down = bool(self._fabric.links['down'][link])
        if not self.warning and is_down != self._is_down[link]:
            self.check()
            self._is_down[link] = is_down
            self._links_up[self._fabric.network.source[link]] += -1 if is_down else 1

    def _warn(self, route: int, nodes: list[int], since: float) -> None:
        network, links = self._fabric.network, self._fabric.table.links_of(route)
        failed, source = links[self._is_down[links]][0], network.source[links[0]]
        self.warning = (
            f'After {since:.6g} s, a message from device {source} to device {nodes[-1]} waited for '
            f'the failed link {network.source[failed]}-{network.target[failed]}, although the '
            f'route {">".join(map(str, [source, *nodes]))} was up. Routes through hosts, and those '
            'that a topology supplies, never change. To reroute, make the forwarding nodes '
            '`switches` of a topology `file`, or write the outages as a contact plan.'
        )
        warn(self.warning, kind='assumption_violated')
