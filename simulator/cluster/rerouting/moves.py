"""The changes of routes during a run."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:  # it imports Numba, which a command without new runs does not need
    from bosphorus.simulator.cluster.engine.clock import Clock


class Moves:
    """Moves the transfers of routes to other links, and records when.

    A *detour* is a copy of a route with other links. It has its own TCP connection.
    """

    def __init__(self, clock: Clock):
        self._clock = clock
        self._fabric = clock.fabric
        self._detours: dict[tuple[int, bytes, float], int] = {}  # by route, links and latency
        self._moves = defaultdict[int, list[tuple[float, int]]](list)  # time and detour, by route

    def detour(self, route: int, links: NDArray[np.int32]) -> int:
        """Return the ID of *route* when it takes *links*, at their current latencies."""
        table = self._fabric.table
        latency = sum(self._fabric.links['latency'][links].tolist())
        if latency == table.routes['latency'][route] and np.array_equal(
            links, table.links_of(route)
        ):
            return route
        key = route, links.tobytes(), latency
        if key not in self._detours:
            self._detours[key] = table.add_detour(route, links, latency)
        return self._detours[key]

    def move(
        self, routes: NDArray[np.int64], chosen: NDArray[np.int64], now: float, time: float
    ) -> None:
        """Let the transfers of *routes* take *chosen* from *time* on."""
        changes = chosen != self._fabric.settled_routes[routes]
        routes, chosen = routes[changes], chosen[changes]
        for route, detour in zip(routes.tolist(), chosen.tolist(), strict=True):
            moves = self._moves[route]
            if moves and (moves[-1][0] > now or moves[-1][0] == time):  # it never took effect
                moves.pop()
            if detour != (moves[-1][1] if moves else route):
                moves.append((time, detour))
        if len(routes):
            self._fabric.reroute(now, routes, chosen, time)

    def rows(self) -> dict[str, NDArray[Any]]:
        """Return the columns of the table `reroutes`."""
        table = self._fabric.table
        moves = sorted(
            (time, *table.routes[['source', 'target']][route].item(), detour)
            for route in self._moves.keys() - table.unrequested
            for time, detour in self._moves[route]
            if time <= self._clock.now
        )
        rows = [
            (time, source, target, hop, link)
            for time, source, target, detour in moves
            for hop, link in enumerate(table.links_of(detour).tolist())
        ]
        times, *others = np.array(rows).reshape(-1, 5).T
        names = 'source', 'target', 'hop', 'link'
        return {'time': times} | dict(zip(names, np.array(others, np.int32), strict=True))
