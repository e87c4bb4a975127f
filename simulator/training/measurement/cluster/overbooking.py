"""Warn if `fair` sharing has let a link carry more than its capacity, or mistimed fan-in."""

from __future__ import annotations

from typing import NamedTuple

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.results.node_names import display_name, name_in_topology
from bosphorus.simulator.training.measurement.monitors import Monitor

MAX_GAIN = 0.1  # fraction of a round, or of the whole run
MIN_AFFECTED = 0.1  # fraction of the rounds


class _Gain(NamedTuple):
    """The link that gained the most time in a period, and that time as a fraction of the period."""

    fraction: float
    link: int


class Overbooking(Monitor):
    """Tracks how much time each round gains by overbooking a link.

    The totals of a run would hide rounds that overbook different links, or that pauses separate.
    """

    guarded_task = 'diagnosis of overbooked links'

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._gained = cluster.fabric.overbooked_seconds.copy()
        self._since = 0.0
        self._rounds = 0
        self._affected_rounds = 0
        self._worst_round = _Gain(0.0, 0)

    def round_counted(self) -> None:
        """Record the gain of the round that has just ended."""
        now = self._cluster.clock.now
        if not len(self._gained) or now <= self._since:
            return
        gained = self._cluster.fabric.overbooked_seconds.copy()
        gain = _largest(gained - self._gained, now - self._since)
        self._gained, self._since = gained, now
        self._rounds += 1
        if gain.fraction > MAX_GAIN:
            self._affected_rounds += 1
            self._worst_round = max(self._worst_round, gain)

    def warn(self) -> None:
        """Warn if the run, or a tenth of its rounds, would really take over 10 % longer."""
        cluster = self._cluster
        if not len(self._gained) or not cluster.clock.now:
            return
        self._warn_of_fan_in()
        gain, period = _largest(cluster.fabric.overbooked_seconds, cluster.clock.now), 'this run'
        if gain.fraction <= MAX_GAIN:
            if self._affected_rounds < max(1, MIN_AFFECTED * self._rounds):
                return
            gain, period = self._worst_round, 'a round'
        source, target = (
            display_name(node, 'node', name_in_topology(cluster.graph.nodes[node]))
            for node in (cluster.network.source[gain.link], cluster.network.target[gain.link])
        )
        warn(
            f'The link from {source} to {target} carried more than its capacity, because '
            '`sharing: fair` times each flow for its busiest link only, so flows over short and '
            f'long routes missed each other here. On a real link, {period} would take up to '
            f'{100 * gain.fraction:.0f} % longer. Set {cluster.link_settings.fifo_advice}, which '
            'never overbooks a link.',
            kind='overbooked_link',
        )

    def _warn_of_fan_in(self) -> None:
        cluster = self._cluster
        error = _largest(cluster.fabric.mistimed_seconds, cluster.clock.now)
        if error.fraction <= MAX_GAIN:
            return
        source, target = cluster.network.source[error.link], cluster.network.target[error.link]
        cause = f'`messaging: {cluster.link_settings.messaging}`'
        if cluster.link_settings.messaging == 'lockstep':  # no collective is transmitted first
            cause = 'a program that waits for its sends'
        warn(
            f'Flows from near and far senders competed for the link from node {source} to node '
            f'{target} at the wrong times, because {cause} starts each flow before its latency. '
            'The time of this run can be off by '
            f'{100 * error.fraction:.0f} %. To time such fan-in, set '
            f'{cluster.link_settings.fifo_advice}.',
            kind='overbooked_link',
        )


def _largest(gained: Floats, seconds: float) -> _Gain:
    link = int(gained.argmax())
    return _Gain(float(gained[link]) / seconds, link)
