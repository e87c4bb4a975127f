"""Messages between devices, over the fabric of a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np

from simulator.cluster.cluster import Cluster
from simulator.cluster.tasks import RELIABLE, TRANSFER, WATCH

__all__ = ['Envelope', 'Transport']

RELIABLY = WATCH | RELIABLE


@dataclass(eq=False, repr=False, slots=True)
class Envelope:
    """What travels: the world times *size*, and never looks into *payload*.

    The clock treats it as an event of simpy, that of its own arrival.

    Attributes
    ----------
    source, target : int
        Devices.
    size : float
        Bytes on the wire.
    payload : object
    sent : float
        Seconds: when it was handed over.
    box : object, optional
        Is handed it by `put`.
    callbacks : tuple of callable, or None
        Told of its arrival; None when it has arrived.
    """

    source: int
    target: int
    size: float
    payload: Any
    sent: float
    box: Any = None
    callbacks: Any = None

    _ok, _value = True, None  # as events of simpy have them


class Transport:
    """Sends messages between the devices of a cluster.

    Parameters
    ----------
    cluster : Cluster
    """

    def __init__(self, cluster: Cluster):
        self.clock, self._fabric, self._tags = cluster.clock, cluster.fabric, cluster.tags.numbers
        self._born, self._mortal = cluster.born, cluster.mortal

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
    ) -> Envelope:
        """Send a message from one device to another; return the event of its arrival.

        What a device sends itself is put into the *box* at once.

        Parameters
        ----------
        source, target : int
        size : float
            Bytes on the wire.
        payload : object
            Handed to the receiver as it is: freeze what may change.
        kind : str
            What it is, in the traces.
        step : int
            The round it belongs to, for the traces.
        reliable : bool
            Whether it is sent again when it is lost; if not, the event of a lost one never fires.
        box : object, optional
            Is handed the `Envelope` by `put`, unless its device has crashed meanwhile.
        """
        if source == target and box is not None:
            return self.hand_over(source, payload, box=box, size=size)
        clock, fabric = self.clock, self._fabric
        submit, route_to, now = fabric.submit, fabric.route, clock.now
        route, tag = route_to(source, target), self._tags[kind, '']
        flags = RELIABLY if reliable else WATCH
        task = submit(now, TRANSFER, route, size, tag, step, 0, flags)
        if task < 0:
            task = fabric.number(now, TRANSFER, route, size, tag, step, 0, flags)
        tell = (self._deliver if box is None or target in self._mortal else box.put,)
        envelope = clock.completions[task] = Envelope(source, target, size, payload, now, box, tell)
        return envelope

    def hand_over(self, device: int, payload: Any, *, box: Any, size: float = 0.0) -> Envelope:
        """Put into a *box* what a device sends itself, at once."""
        envelope = Envelope(device, device, size, payload, self.clock.now, box)
        box.put(envelope)
        return envelope

    def expect(self, devices: Sequence[int], others: Sequence[int]) -> None:
        """Prepare for messages between any of *devices* and any of *others*, both ways."""
        here, there = np.repeat(devices, len(others)), np.tile(others, len(devices))
        routes = self._fabric.table
        routes.expect(np.concatenate([here, there]), np.concatenate([there, here]))

    def _deliver(self, envelope: Any) -> None:
        if envelope.sent < self._born[envelope.target]:  # it was for one who crashed since
            self.clock.on_loss(envelope)
        elif envelope.box is not None:
            envelope.box.put(envelope)
