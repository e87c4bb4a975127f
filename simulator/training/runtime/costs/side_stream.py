"""A second stream per device, on which compression and aggregation overtake a running step."""

from __future__ import annotations

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.training.basics.work import Work


class SideStream:
    """Decides when the results of a device's compression and aggregation are available.

    These kernels run one after another, but do not wait for a training step. They also stay in the
    device's queue, which charges their time after that step.
    """

    def __init__(self, cluster: Cluster, device: int):
        self._cluster = cluster
        self._device = device
        self._free_at = 0.0
        self._pending: set[Work] = set()

    def run(self, queued: Work, seconds: float, *, is_device_busy: bool) -> Work:
        """Return a `Work` for the result of a kernel that has just been *queued* on the device."""
        clock = self._cluster.clock
        self._free_at = max(self._free_at, clock.now) + seconds
        if not is_device_busy:
            return queued
        work = Work(queued.name, queued.result)

        def ended(_: object = None) -> None:
            if work in self._pending and (queued.done or self._device not in self._cluster.down):
                self._pending.remove(work)
                work.end()

        self._pending.add(work)
        queued.then(ended)
        clock.timeout(self._free_at - clock.now).callbacks.append(ended)
        return work

    def cancel(self) -> None:
        """Discard the unfinished kernels."""
        self._free_at = 0.0
        self._pending.clear()
