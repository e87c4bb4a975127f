"""Move one slice of a vector between a server and the GPUs of one machine, bucket by bucket."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import networkx as nx

from bosphorus.simulator.cluster.transport import Envelope, Transport
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node


class Flow(NamedTuple):
    """The fraction of each bucket that one device sends to another."""

    source: int
    target: int
    fraction: float


def workers_by_machine(graph: nx.Graph[int]) -> list[list[int]]:
    """Return the workers of each machine that has several."""
    machines = (
        [gpu for gpu in gpus if graph.nodes[gpu]['role'] == 'worker']
        for gpus in gpus_by_node(graph)
    )
    return [workers for workers in machines if len(workers) > 1]


def stripes(gpus: int, shard: int, shards: int) -> Iterator[tuple[int, float]]:
    """Yield the index of each GPU that holds a part of a server's slice, and that part's fraction.

    As after a reduce-scatter, GPU i holds the i-th of *gpus* equal stripes of the whole vector.

    Examples
    --------
    >>> list(stripes(4, 1, 2)), list(stripes(2, 1, 4))
    ([(2, 0.5), (3, 0.5)], [(0, 1.0)])
    """
    start, stop = shard * gpus, (shard + 1) * gpus
    for gpu in range(start // shards, (stop - 1) // shards + 1):
        overlap = min(stop, (gpu + 1) * shards) - max(start, gpu * shards)
        yield gpu, overlap / gpus


def push_stages(gpus: Sequence[int], server: int, shard: int, shards: int) -> list[list[Flow]]:
    """Return the flows of a reduce-scatter among *gpus*, and those that send its sums to *server*.

    A single GPU needs only the second stage.
    """
    owners = [(gpus[index], fraction) for index, fraction in stripes(len(gpus), shard, shards)]
    within_machine = [
        Flow(gpu, owner, fraction) for owner, fraction in owners for gpu in gpus if gpu != owner
    ]
    to_server = [Flow(owner, server, fraction) for owner, fraction in owners]
    return [within_machine, to_server] if within_machine else [to_server]


def pull_stages(gpus: Sequence[int], server: int, shard: int, shards: int) -> list[list[Flow]]:
    """Return the reverse of `push_stages`: a scatter from the server, and then an all-gather."""
    return [
        [Flow(flow.target, flow.source, flow.fraction) for flow in flows]
        for flows in reversed(push_stages(gpus, server, shard, shards))
    ]


@dataclass(eq=False, slots=True)
class _Stage:
    """Flows that carry one bucket at a time."""

    flows: Sequence[Flow]
    on_bucket: Callable[[_Stage], None]
    finished: int = 0  # buckets
    in_flight: int = 0  # flows

    def put(self, _: Envelope) -> None:
        """Record the arrival of one flow. The transport calls this."""
        self.in_flight -= 1
        if not self.in_flight:
            self.finished += 1
            self.on_bucket(self)


class Pipeline:
    """Sends buckets in order through stages of flows, which work on different buckets at once.

    Parameters
    ----------
    fractions : sequence of float
        The fraction of the vector in each bucket.
    label : (str, int)
        The message kind and the round, for the traces.
    on_arrival : callable
        Called with the number of buckets that have passed the last stage, after each one.
    on_loss : callable, optional
        Called when the network gives up a flow, which blocks the pipeline.
    """

    def __init__(
        self,
        transport: Transport,
        stages: Sequence[Sequence[Flow]],
        fractions: Sequence[float],
        label: tuple[str, int],
        on_arrival: Callable[[int], None],
        on_loss: Callable[[], None] | None = None,
    ):
        self._transport = transport
        self._stages = [_Stage(flows, self._passed) for flows in stages]
        self._fractions = fractions
        self._label = label
        self._on_arrival: Callable[[int], None] | None = on_arrival
        self._on_loss = on_loss
        self._sizes: list[float] = []  # the bytes of each released bucket

    def release(self, count: int, size: float) -> None:
        """Let the first *count* buckets of a vector of *size* bytes leave.

        The size may be an estimate until the last bucket, which takes the remaining bytes.
        """
        for bucket in range(len(self._sizes), count):
            if bucket < len(self._fractions) - 1:
                self._sizes.append(size * self._fractions[bucket])
            else:
                self._sizes.append(max(0.0, size - sum(self._sizes)))
        self._advance()

    def cancel(self) -> None:
        """Start no further flows, and ignore the arrival of those in flight."""
        # Without reference cycles, the messages are freed at once and not by the garbage collector.
        self._stages = []
        self._on_arrival = self._on_loss = None

    def _advance(self) -> None:
        available = len(self._sizes)
        for stage in self._stages:
            if not stage.in_flight and stage.finished < available:
                size = self._sizes[stage.finished]
                stage.in_flight = len(stage.flows)
                for source, target, fraction in stage.flows:
                    self._transport.send(
                        source, target, size * fraction, self._lost, *self._label, box=stage
                    )
            available = stage.finished

    def _lost(self) -> None:
        if self._on_loss is not None:
            self._on_loss()

    def _passed(self, stage: _Stage) -> None:
        self._advance()
        if self._on_arrival is not None and stage is self._stages[-1]:
            self._on_arrival(stage.finished)
