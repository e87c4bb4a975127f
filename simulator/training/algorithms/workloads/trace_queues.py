"""Device queues and point-to-point messaging for execution traces."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeAlias

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.devices.stragglers import Straggler
from bosphorus.simulator.cluster.transport import Envelope
from bosphorus.simulator.placement.chakra.ranks import Transfer

Callback: TypeAlias = Callable[[], None]

_INSTANT = 1e-15


@dataclass
class _RunningOperation:
    """An operation in progress on a device queue.

    `work` is the number of seconds of work that remained at time `since`.
    """

    work: float
    since: float
    done: Callback
    timer: Any = None


class DeviceQueues:
    """A device's host queue and GPU streams, each of which runs one operation at a time.

    The fabric gives a device a single compute queue. The *main* queue runs there, so it appears in
    the traces. The other queues run on timers that follow the device's rate, so faults affect them
    too. A queue runs operations in the order in which they become ready, with ties in trace order.
    """

    def __init__(
        self,
        cluster: Cluster,
        device: int,
        main: str,
        step: int,
        straggler: Straggler | None = None,
    ):
        self.closed = False
        self._cluster = cluster
        self._device = device
        self._main = main
        self._step = step
        self._straggler = straggler or cluster.straggler
        self._ready = defaultdict[str, list[tuple[float, int, str, float, Callback]]](list)
        self._busy: set[str] = set()
        self._timed: dict[str, _RunningOperation] = {}
        self._rate = float(cluster.fabric.devices['rate'][device])
        cluster.fabric.on_device_rate.append(self._rate_changed)

    def add(self, queue: str, index: int, name: str, seconds: float, done: Callback) -> None:
        """Enqueue an operation that is ready to run, to be started by `dispatch`."""
        heapq.heappush(self._ready[queue], (self._cluster.clock.now, index, name, seconds, done))

    def dispatch(self) -> None:
        """Start the next operation on each idle queue."""
        cluster = self._cluster
        for queue, ready in self._ready.items():
            if not ready or queue in self._busy:
                continue
            _, _, name, nominal, done = heapq.heappop(ready)
            self._busy.add(queue)
            seconds = self._straggler(self._device, cluster.clock.now, nominal)
            if queue == self._main:
                ended = cluster.work(self._device, seconds, name, 'compute', self._step)
                ended.callbacks.append(partial(self._finish, queue, done))
            else:
                self._timed[queue] = _RunningOperation(seconds, cluster.clock.now, done)
                self._set_timer(queue)

    def close(self) -> None:
        """Close the queues, ignoring any operations that are still running."""
        self.closed = True
        self._cluster.fabric.on_device_rate.remove(self._rate_changed)

    def _finish(self, queue: str, done: Callback, _: object = None) -> None:
        self._busy.discard(queue)
        done()

    def _set_timer(self, queue: str) -> None:
        operation = self._timed[queue]
        if self._rate:
            operation.timer = self._cluster.clock.timeout(max(operation.work, 0.0) / self._rate)
            operation.timer.callbacks.append(partial(self._expired, queue))
        else:
            operation.timer = None
            # a paused fabric task signals to the clock that work resumes when the fault ends
            self._cluster.work(self._device, _INSTANT, queue, 'compute', self._step)

    def _expired(self, queue: str, timer: object) -> None:
        if queue in self._timed and self._timed[queue].timer is timer:
            self._finish(queue, self._timed.pop(queue).done)

    def _rate_changed(self, device: int, rate: float) -> None:
        if device != self._device:
            return
        now = self._cluster.clock.now
        previous, self._rate = self._rate, rate
        for queue, operation in self._timed.items():
            operation.work -= (now - operation.since) * previous
            operation.since = now
            self._set_timer(queue)


class Mailbox:
    """A tracker for point-to-point messages in a trace.

    The send and the receive operation both finish when the message arrives.
    """

    def __init__(self) -> None:
        self._arrived: set[Transfer] = set()
        self._waiting = defaultdict[Transfer, dict[int, Callback]](dict)

    def wait(self, rank: int, transfer: Transfer, done: Callback) -> bool:
        """Register a callback for the arrival of a message.

        Return True if *done* was registered. If the message has already arrived, return False
        without calling *done*.
        """
        if transfer in self._arrived:
            return False
        self._waiting[transfer][rank] = done
        return True

    def put(self, envelope: Envelope) -> None:
        """Deliver a message, and run the callbacks of the operations that wait for it."""
        self._arrived.add(envelope.payload)
        for done in self._waiting.pop(envelope.payload, {}).values():
            done()

    def diagnosis(self) -> Iterator[str]:
        """Describe each pending receive operation for a deadlock report."""
        for (source, target, tag, number), ranks in self._waiting.items():
            if target in ranks:
                yield f'rank {target} waits for message {number + 1} (tag {tag}) from rank {source}'
