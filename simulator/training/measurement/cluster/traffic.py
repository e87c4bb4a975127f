"""Record the tables `traffic`, `traffic_detail` and `hosts`, and measure traffic and latency."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.measurement.cluster.readings import (
    TIE,
    Reading,
    Readings,
    name_place,
)

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.engine.metering import Series

MAX_LINKS = 16  # the fullest links have their own rows
OTHER_LINKS = -1
ZOOM_FACTOR = 16  # a close-up starts after round 16, 256, 4,096, ...
ZOOM_ROUNDS = 4  # and covers this many average rounds, or up to twice as many


class TrafficLog:
    """Moves the meter's close-up as a run gets longer, and reads the meter at its end.

    Attributes
    ----------
    fullest_link : dict, optional
        After `finish`: the ID of the link with the highest utilization, and its bytes.
    """

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._meter = cluster.meter
        self._next_zoom = ZOOM_FACTOR
        self._earlier_close_up: Series | None = None
        self._skipped: list[tuple[float, float, Floats]] = []  # start, end and bytes per link
        self.fullest_link: dict[str, float] | None = None

    def end_round(self, rounds: int) -> None:
        """End a round, and start a later close-up if it is due. Keep the earlier one meanwhile."""
        self._meter.end_round()
        if rounds < self._next_zoom:
            return
        now = self._cluster.clock.now
        if self._meter.close_up_end:
            self._earlier_close_up = self._meter.peek(now, close_up=True)
        self._meter.zoom(now, ZOOM_ROUNDS * now / rounds)
        self._next_zoom = ZOOM_FACTOR * rounds

    def next_close_up(self, rounds: float) -> int:
        """Return the round after which a close-up starts. Omit all but the last two of *rounds*."""
        while self._next_zoom * ZOOM_FACTOR**2 <= rounds:
            self._next_zoom *= ZOOM_FACTOR
        return self._next_zoom

    def add_skipped(self, seconds: float, sizes: Floats) -> None:
        """Record that the links carry *sizes* bytes at an even rate during the next *seconds*."""
        now = self._cluster.clock.now
        self._skipped.append((now, now + seconds, sizes))

    def finish(self, rounds: int) -> Readings:
        """Write the tables, and return the metrics of a run that has completed *rounds* rounds."""
        readings = self._finish_hosts(rounds) | self._finish_links()
        if latency := self._meter.latency(99):
            place = name_place(self._cluster.graph, latency.source, latency.target)
            readings['p99_message_latency'] = Reading(latency.seconds, place)
        return readings

    def _finish_hosts(self, rounds: int) -> Readings:
        hosts = self._meter.hosts
        columns = {'bytes_sent': hosts['sent'], 'bytes_received': hosts['received']}
        self._cluster.recorder.extend('hosts', {'node': np.arange(len(hosts)), **columns})
        sizes = self._meter.bytes_in_rounds()
        if not sizes.any():
            return {}
        first, *others = _find_maxima(sizes).tolist()
        place = name_place(self._cluster.graph, first, ties=len(others))
        return {'node_bytes_per_round': Reading(sizes.max() / rounds, place)}

    def _finish_links(self) -> Readings:
        now = self._cluster.clock.now
        self._meter.close(now)
        series = self._meter.series(now)
        for start, end, sizes in self._skipped if len(series.bytes) else ():
            series.bytes[:] += np.outer(
                np.diff(series.edges.clip(start, end)), sizes / (end - start)
            )
        if not series.bytes.any():
            return {}
        own = series.bytes.sum(axis=0)
        carried = own + series.other_bytes.sum(axis=0) * (own > 0)
        utilization = carried / self._meter.capacity.total(now)
        tied = _find_maxima(utilization)
        finished = self._cluster.fabric.links['bytes']
        fullest = int(tied[_find_maxima(finished[tied])[0]])
        self.fullest_link = {'link': fullest, 'bytes': float(finished[fullest])}
        if self._cluster.recorder.wants('traffic'):
            links = _select_links(utilization, fullest)
            self._record('traffic', series, links)
            if self._earlier_close_up and now < self._meter.close_up_end:
                self._record('traffic_detail', self._earlier_close_up, links)
            elif self._meter.close_up_end:
                self._record('traffic_detail', self._meter.series(now, close_up=True), links)
        return {'link_utilization': Reading(utilization.max(), self._name_link(fullest, tied))}

    def _name_link(self, link: int, tied: Integers) -> str:
        """Name *link*, and count the other *tied* links apart from its own reverse."""
        network = self._cluster.network
        ends = int(network.source[link]), int(network.target[link])
        return name_place(self._cluster.graph, *ends, ties=len(np.unique(tied // 2)) - 1)

    def _record(self, table: str, series: Series, links: Integers) -> None:
        """Write every bin of the other links' sum, and the bins in which *links* carried bytes."""
        is_other = np.ones(series.bytes.shape[1], bool)
        is_other[links] = False
        sizes, foreign = (
            np.vstack([layer.sum(axis=1, where=is_other), layer[:, links].T])
            for layer in (series.bytes, series.other_bytes)
        )
        is_kept = sizes + foreign > 0
        is_kept[0] = True
        rows, bins = is_kept.nonzero()
        self._cluster.recorder.extend(
            table,
            {
                'link': np.append(OTHER_LINKS, links)[rows],
                'start': series.edges[bins],
                'end': series.edges[bins + 1],
                'bytes': sizes[is_kept],
                'other_bytes': foreign[is_kept],
            },
        )


def _find_maxima(values: Floats) -> Integers:
    return np.flatnonzero(values >= TIE * values.max())


def _select_links(utilization: Floats, fullest: int) -> Integers:
    """Return both directions of the *fullest* link, and the next fullest links."""
    priority = utilization.astype(np.float32)  # so that rounding errors do not break ties
    priority[[fullest, fullest ^ 1]] = np.inf
    return np.sort(np.argsort(-priority, kind='stable')[:MAX_LINKS])
