"""Send messages between devices over a cluster's network."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.engine.clock import Completion
from bosphorus.simulator.cluster.engine.cuts import Uncarried
from bosphorus.simulator.cluster.engine.tasks import (
    DEPARTURES,
    MESSAGE,
    RELIABLE,
    RENDEZVOUS,
    TRANSFER,
    WATCH,
    WATCH_DEPARTURE,
)

RELIABLY = WATCH | RELIABLE


@dataclass(eq=False, repr=False, slots=True)
class Envelope:
    """A message in transit between two devices.

    The network uses only its *size* and never inspects *payload*. The clock treats the envelope as
    the SimPy event for the message's arrival.

    Attributes
    ----------
    source, target : int
        Devices.
    size : float
        Bytes on the wire.
    payload : object
    sent : float
        The time at which it was sent, in seconds.
    box : object, optional
        The mailbox whose `put` method receives it.
    callbacks : tuple of callable, or None
        Called on arrival; None after it has arrived.
    task : int
        Its ID in the fabric, or -1 if it does not use the network.
    departure : Completion, optional
        Fires when its last byte has left the source, if the transport `watches_departures`.
    """

    source: int
    target: int
    size: float
    payload: Any
    sent: float
    box: Any = None
    callbacks: Any = None
    task: int = -1
    departure: Any = None

    _ok, _value = True, None  # attributes that SimPy expects of an event


def uploaded_bytes(cluster: Cluster) -> float:
    """Return the bytes that workers have sent, without retransmissions and messages in flight."""
    return _bytes_of_workers(cluster, cluster.message_bytes, attrgetter('source'))


def downloaded_bytes(cluster: Cluster) -> float:
    """Return the bytes sent to workers, without retransmissions and messages in flight."""
    return _bytes_of_workers(cluster, cluster.addressed_bytes, attrgetter('target'))


def uncarried_bytes(cluster: Cluster) -> dict[int, Uncarried]:
    """Return the messages in flight, and the parts of cut messages that were never sent, by ID."""
    return cluster.cuts.uncarried() | {
        task: Uncarried(event.source, event.target, event.size)
        for task, event in cluster.clock.completions.items()
        if isinstance(event, Envelope)
    }


def _bytes_of_workers(
    cluster: Cluster, by_device: Sequence[float], device_of: Callable[[Uncarried], int]
) -> float:
    sizes = list(by_device)
    for message in uncarried_bytes(cluster).values():
        sizes[device_of(message)] -= message.size
    of_workers = sum([sizes[worker] for worker in cluster.workers])
    fabric = cluster.fabric
    if not fabric.has_launched:
        return float(of_workers)
    # The traffic of collectives and task graphs is known only from the total.
    return float(fabric.totals['bytes'] - fabric.resent_bytes - (sum(sizes) - of_workers))


class Transport:
    """A transport layer that sends messages between the devices of a cluster.

    Parameters
    ----------
    cluster : Cluster

    Attributes
    ----------
    watches_departures : bool
        Whether messages have a `departure`, and can be withdrawn. They are then transmitted before
        their latency instead of after it, so set this before the first message.
    """

    def __init__(self, cluster: Cluster):
        self.clock, self._fabric, self._tags = cluster.clock, cluster.fabric, cluster.tags.numbers
        self._born, self._crashable = cluster.born, cluster.crashable
        self._message_bytes = cluster.message_bytes
        self._addressed_bytes = cluster.addressed_bytes
        self.watches_departures = False

    def send(
        self,
        source: int,
        target: int,
        size: float,
        payload: Any = None,
        kind: str = 'message',
        step: int = -1,
        reliable: bool = True,
        box: Any = None,
        awaits_notice: bool = False,
        in_order: bool = True,
    ) -> Envelope:
        """Send a message and return an event that fires when it arrives.

        A message from a device to itself is put into *box* immediately.

        Parameters
        ----------
        source, target : int
        size : float
            Bytes on the wire.
        payload : object
            Passed to the receiver without copying, so mutable data must be frozen first.
        kind : str
            The message kind, for the traces.
        step : int
            The round it belongs to, for the traces.
        reliable : bool
            Whether to retransmit it after a loss. Otherwise, the event of a lost message never
            fires.
        box : object, optional
            A mailbox whose `put` method receives the `Envelope`, unless the target has crashed in
            the meantime.
        awaits_notice : bool
            Whether it first waits for a ready notice from *target*, as under `rendezvous`.
        in_order : bool
            Whether it leaves after the earlier messages to *target*. Otherwise it passes them.
        """
        if source == target and box is not None:
            return self.hand_over(source, payload, box=box, size=size)
        self._message_bytes[source] += size
        self._addressed_bytes[target] += size
        clock, fabric = self.clock, self._fabric
        submit, route_to, now = fabric.submit, fabric.route, clock.now
        route, tag = route_to(source, target), self._tags[kind, '']
        flags = RELIABLY if reliable else WATCH
        if self.watches_departures and in_order:
            flags |= WATCH_DEPARTURE
        transfer = RENDEZVOUS if awaits_notice else MESSAGE if in_order else TRANSFER
        task = submit(now, transfer, route, size, tag, step, 0, flags)
        if task < 0:
            task = fabric.number(now, transfer, route, size, tag, step, 0, flags)
        callbacks = (self.deliver if box is None or target in self._crashable else box.put,)
        envelope = clock.completions[task] = Envelope(
            source, target, size, payload, now, box, callbacks, task
        )
        if flags > RELIABLY:
            envelope.departure = clock.completion(DEPARTURES + task)
        return envelope

    def withdraw(self, envelope: Envelope) -> float | None:
        """Cancel a message, and return the bytes that it has not carried; None if it has left."""
        if not self.is_in_transit(envelope):
            return None
        if (unsent := self._fabric.withdraw(self.clock.now, envelope.task)) is not None:
            self.clock.completions[envelope.task] = Completion(self.clock)  # reported as gone
            self._message_bytes[envelope.source] -= unsent
            self._addressed_bytes[envelope.target] -= unsent
        return unsent

    def is_in_transit(self, envelope: Envelope) -> bool:
        """Return whether a message has neither arrived nor been lost."""
        return self.clock.completions.get(envelope.task) is envelope

    def hand_over(self, device: int, payload: Any, *, box: Any, size: float = 0.0) -> Envelope:
        """Deliver a message that *device* sends to itself, without using the network."""
        envelope = Envelope(device, device, size, payload, self.clock.now, box)
        box.put(envelope)
        return envelope

    def expect(self, devices: Sequence[int], others: Sequence[int]) -> None:
        """Precompute the network routes between two groups of devices, in both directions."""
        here, there = np.repeat(devices, len(others)), np.tile(others, len(devices))
        routes = self._fabric.table
        routes.expect(np.concatenate([here, there]), np.concatenate([there, here]))

    def deliver(self, envelope: Any) -> None:
        """Put an envelope that has arrived into its mailbox, or report it as lost."""
        if envelope.sent < self._born[envelope.target]:  # the target crashed after it was sent
            self.clock.on_loss(envelope)
        elif envelope.box is not None:
            envelope.box.put(envelope)
