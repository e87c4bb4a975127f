"""The steps of a GPU node that acts as one worker."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.devices.stragglers import split_step
from bosphorus.simulator.collectives import Ranks
from bosphorus.simulator.collectives.auto import auto
from bosphorus.simulator.collectives.timed import Group
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.basics.gpus.grouping import crash_together

Callback = Callable[[], None]


class Machine:
    """The GPUs of one node, which compute a gradient together and all-reduce it among themselves.

    Every GPU computes on its own device and sends on its own link, so the stragglers and faults of
    any of them delay the worker. If one crashes, the worker crashes.

    Parameters
    ----------
    cluster : Cluster
    gpus : sequence of int
        The devices, starting with the one that runs the worker's programs.
    speeds : array, shape (hosts,)
        The speed of each GPU by itself, in FLOP/s.
    """

    def __init__(self, cluster: Cluster, gpus: Sequence[int], speeds: Floats):
        self._cluster = cluster
        self.gpus = list(gpus)
        self._speeds: list[float] = speeds[self.gpus].tolist()
        self._group = Group(cluster, self.gpus, auto(Ranks(len(gpus))), name='node_all_reduce')
        self._sums: deque[tuple[float, Callback]] = deque()  # the first one is in progress
        self._cancellations = 0
        crash_together(cluster, gpus)
        cluster.on_crash.append(self._crashed)

    def sample_seconds(self, flops: float, stages: Sequence[float] = (1.0,)) -> list[list[float]]:
        """Return the time of each stage of a step on each GPU, including stragglers.

        The GPUs share *flops* equally. *stages* are fractions of the step.
        """
        durations: list[list[float]] = [[] for _ in stages]
        for gpu, speed in zip(self.gpus, self._speeds, strict=True):
            delay, straggler = split_step(self._cluster.straggler, gpu)
            nominal = flops / len(self.gpus) / speed
            seconds = straggler(gpu, self._cluster.clock.now + delay, nominal)
            self._cluster.step_samples.add(gpu, nominal, delay + seconds)
            for stage, fraction in enumerate(stages):
                durations[stage].append(fraction * seconds + (delay if stage == 0 else 0.0))
        return durations

    def compute(self, seconds: Sequence[float], round_: int, then: Callback) -> None:
        """Keep each GPU busy for its entry of *seconds*, and call *then* after the slowest."""
        events = [
            self._cluster.work(gpu, duration, 'gradient', 'compute', round_)
            for gpu, duration in zip(self.gpus, seconds, strict=True)
        ]
        self._after_all(events, then)

    def all_reduce(self, size: float, then: Callback) -> None:
        """All-reduce *size* bytes after any earlier calls, as on NCCL's stream, and call *then*."""
        self._sums.append((size, then))
        if len(self._sums) == 1:
            self._start_sum()

    def cancel(self) -> None:
        """Discard the computations of the other GPUs and the sums, along with the leader's work."""
        self._cancellations += 1
        self._sums.clear()
        self._group.abandon()
        for gpu in self.gpus[1:]:
            self._cluster.fabric.wipe(self._cluster.clock.now, gpu, messages=False)

    def _crashed(self, device: int) -> None:
        if device == self.gpus[0]:
            self.cancel()

    def _start_sum(self) -> None:
        size, _ = self._sums[0]
        sizes = np.array([size])
        exits = [self._group.enter(rank, sizes)[1] for rank in range(len(self.gpus))]
        self._after_all(exits, self._end_sum)

    def _end_sum(self) -> None:
        _, then = self._sums.popleft()
        if self._sums:
            self._start_sum()
        then()

    def _after_all(self, events: Sequence[Any], then: Callback) -> None:
        pending = len(events)

        def ended(cancellations: int, _: Any) -> None:
            nonlocal pending
            pending -= 1
            if not pending and cancellations == self._cancellations:
                then()

        for event in events:
            event.callbacks.append(partial(ended, self._cancellations))
