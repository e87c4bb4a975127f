"""Find the node that probably delayed a round."""

from __future__ import annotations

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.training.measurement.cluster.readings import TIE

NO_NODE = -1
FAILURE_ROUNDS = 3  # the last messages of a failed node can still complete two rounds


class SlowNodeFinder:
    """Attributes each round to the node that computed longest, or else to one that has failed."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._down_since: dict[int, float] = {}
        # The latest round in which outages began or ended, and those as {start: first device}.
        self._outage_round = 0
        self._outages: dict[float, int] = {}
        for device in cluster.down:
            self._rate_changed(device, 0.0)
        cluster.fabric.on_device_rate.append(self._rate_changed)

    def _rate_changed(self, device: int, rate: float) -> None:
        if rate == 0:
            start = self._down_since.setdefault(device, self._cluster.clock.now)
        elif device in self._down_since:
            start = self._down_since.pop(device)
        else:
            return
        if self._outage_round != self._cluster.meter.round:
            self._outage_round = self._cluster.meter.round
            self._outages.clear()
        self._outages.setdefault(start, device)

    def find(self, seconds: float, *, is_long: bool) -> int:
        """Return the slow node of the round that ends now, or `NO_NODE`."""
        node = self._longest_computing(seconds, is_long=is_long)
        if node == NO_NODE and is_long:
            node = self._recently_failed()
        return node

    def _longest_computing(self, seconds: float, *, is_long: bool) -> int:
        node, longest, runner_up = self._cluster.meter.computing()
        may_be_unawaited = TIE * longest > seconds  # it began before the round did
        if longest < seconds / 2 or (may_be_unawaited and not is_long):
            return NO_NODE
        return node if 0 < runner_up < TIE * longest else NO_NODE

    def _recently_failed(self) -> int:
        """Return the device of the latest outage, unless its round had several, as under churn."""
        is_recent = self._cluster.meter.round - self._outage_round < FAILURE_ROUNDS
        devices = {*self._outages.values()}
        return devices.pop() if is_recent and len(devices) == 1 else NO_NODE
