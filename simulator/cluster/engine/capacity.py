"""The bytes that links could have carried, given their changes of bandwidth."""

from __future__ import annotations

from array import array
from collections import defaultdict

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.engine.store import Records

Floats = NDArray[np.float64]


class Capacity:
    """The integral of each link's bandwidth.

    *links* are the kernel's records. Only with *keeps_history* is `per_bin` available.
    """

    def __init__(self, links: Records, *, keeps_history: bool):
        self._links = links
        self._bandwidth: Floats = links['bandwidth'].copy()
        self._since = np.zeros(len(links))
        self._earlier = np.zeros(len(links))
        self._lowest: Floats = np.full(len(links), np.inf)
        self._keeps_history = keeps_history
        self._initial_rate = _payload_rate(links)
        self._history: dict[int, array[float]] = defaultdict(lambda: array('d'))  # time, rate

    def link_changed(self, now: float, link: int) -> None:
        """Read the new state of *link*."""
        self._earlier[link] += self._bandwidth[link] * (now - self._since[link])
        if now > self._since[link]:
            self._lowest[link] = min(self._lowest[link], self._bandwidth[link])
        self._since[link] = now
        self._bandwidth[link] = self._links['bandwidth'][link]
        if self._keeps_history:
            self._history[link].extend((now, float(_payload_rate(self._links[link]))))

    def total(self, now: float) -> Floats:
        """Return the bytes per link until *now*.

        An outage counts as idle time. Otherwise, the link of a crashed host could be the fullest.
        """
        return self._earlier + self._bandwidth * (now - self._since)

    def lowest(self) -> Floats:
        """Return the lowest bandwidth that each link has had."""
        return self._lowest.clip(max=self._bandwidth)

    def per_bin(self, link: int, edges: Floats) -> Floats:
        """Return the payload that *link* could carry between the times *edges*, while it was up."""
        changes = np.append([0.0, self._initial_rate[link]], self._history[link])
        times, rates = changes.reshape(-1, 2).T
        times = np.append(times, max(times[-1], edges[-1]))
        totals = np.append(0.0, np.cumsum(rates * np.diff(times)))
        return np.diff(np.interp(edges, times, totals))


def _payload_rate(links: Records) -> Floats:
    return np.where(links['down'], 0.0, links['bandwidth'] * links['efficiency'])
