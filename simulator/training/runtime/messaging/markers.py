"""`exact` and `compressed`: a program marks how one vector of a message travels.

Both return a placeholder, which the channel resolves when the vector is first sent, before any
attack. The sender and the receivers then read the same vector.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, NoReturn

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.lazy.origins import NO_PACKETS, PUBLIC, Origin, PacketStream, Span
from bosphorus.simulator.training.lazy.vectors import Vector, check_vector, reject_work, unchanged
from bosphorus.simulator.training.nodes.state import NodeState


class Marker(NamedTuple):
    """The `marker` of a vector that has not been sent yet.

    Attributes
    ----------
    uncompressed : Vector
        The result if the sender does not compress.
    increment : Vector, optional
        The vector to compress. It is None for `exact`.
    """

    uncompressed: Vector
    increment: Vector | None = None
    base: Vector | None = None
    is_contractive: bool = False


def exact(vector: Vector) -> Vector:
    """Mark a vector to be sent whole, whatever the scenario's compression.

    Pass the result to `Node.send`, `Node.reply` or `Node.all_gather`. Once it has been sent, it
    can be used like any vector, also as the *base* of `compressed`.
    """
    check_vector('exact', vector, owner='')
    return _placeholder(Marker(vector), vector.bytes)


def compressed(increment: Vector, *, base: Vector | int = 0, contractive: bool = False) -> Vector:
    """Return ``base + Q(increment)``, of which only ``Q(increment)`` is sent.

    Q is the sender's compressor without error feedback, or the identity if it has none. Pass the
    result to `Node.send`, `Node.reply` or `Node.all_gather`. Once it has been sent, the sender and
    the receivers read the same vector. An attack replaces the vector that the receivers read.

    Parameters
    ----------
    base : Vector or 0
        A vector that the receivers can compute: from `Node.initial`, from vectors that this node
        has received, and from results of `compressed` or `exact` that it has sent. A receiver that
        lacks packets behind it is also sent those, or the whole base if that is smaller.
    contractive : bool
        Divide an unbiased Q with a variance of omega >= 1 by 1 + omega, as methods in the style of
        EF21 require.
    """
    check_vector('compressed', increment, owner='')
    if not isinstance(base, Vector) and not (np.isscalar(base) and base == 0):
        reject_work(base)
        raise AlgorithmError(
            f'compressed: Expected a Vector or 0 as `base`, found {described_value(base)}.'
        )
    known = base if isinstance(base, Vector) else None
    return _placeholder(Marker(base + increment, increment, known, contractive), increment.bytes)


def _placeholder(marker: Marker, declared_bytes: float | None) -> Vector:
    vector = marker.uncompressed.graph.later(_reject_unsent, marker.uncompressed)
    vector.marker = marker
    vector.bytes = declared_bytes
    return vector


def _reject_unsent() -> NoReturn:
    raise AlgorithmError(
        'The result of `compressed` or `exact` has no value until it is sent. Pass it unchanged to '
        '`node.send`, `node.reply` or `node.all_gather` first. For g + Q(m), write '
        '`compressed(m, base=g)`.'
    )


def without_marker(method: str, vector: Vector) -> Vector:
    """Return *vector* as the input of a collective that has its own encoding."""
    if vector.marker is None:
        return vector
    if isinstance(vector.marker, Marker):
        raise AlgorithmError(
            f'node.{method} does not support `compressed` or `exact`. Use `node.all_gather` and '
            '`node.aggregate`, or pass the vector itself.'
        )
    return vector.graph.derive(unchanged, vector, like=vector, pure=False)


@dataclass(eq=False)
class MarkedPacket:
    """The `marker` of a vector that has been sent: its size, and the packets that it builds on.

    Attributes
    ----------
    size : float
        Its bytes for a receiver that has the base.
    whole_size : float
        The bytes of the vector without compression.
    is_compressed : bool
        Whether it has passed through the sender's compressor.
    base, result : Origin
        The packets behind the base, and those behind the vector itself.
    """

    sender: int
    size: float
    whole_size: float
    is_compressed: bool
    base: Origin
    result: Origin = PUBLIC
    _held_before: dict[Hashable, dict[PacketStream, Span]] = field(default_factory=dict)

    def deliver(self, target: NodeState) -> float:
        """Record that the vector is sent to *target*, and return the bytes that its base adds."""
        receiver = target.id, target.life  # a crash erases the packets that it held
        streams = self.result.packets
        held = {stream: stream.held.get(receiver, NO_PACKETS) for stream in streams}
        self._held_before[receiver] = held
        for stream, span in streams.items():
            stream.deliver(receiver, span)
        lacking = sum(
            span.bytes_outside(held[stream])
            for stream, span in self.base.packets.items()
            if stream.sender != target.id
        )
        return min(lacking, self.whole_size)

    def missed(self, target: NodeState) -> None:
        """Undo `deliver` for a message that was lost."""
        receiver = target.id, target.life
        for stream, before in self._held_before.pop(receiver, {}).items():
            # An earlier loss may have been reported in the meantime.
            if before.end < stream.held[receiver].end:
                stream.held[receiver] = before


def own_packet(node: NodeState, value: Any) -> MarkedPacket | None:
    """Return the packet of a vector that *node* has marked. Other nodes forward it unmarked."""
    packet = value.marker if type(value) is Vector else None
    return packet if type(packet) is MarkedPacket and packet.sender == node.id else None


def base_origin(name: str, base: Vector | None) -> Origin:
    """Return the origin of the base of the vector *name*, or raise an error if it is private."""
    if base is None or base.common:
        return PUBLIC
    if base.origin is None:
        raise AlgorithmError(
            f'compressed: The receivers of `{name}` cannot know its `base`. Compute the base only '
            'from `node.initial`, received vectors, and sent results of `compressed` or `exact`. '
            'If it combines vectors from several workers, those must be such results too.'
        )
    return base.origin


def append_packet(node: NodeState, packet: MarkedPacket, route: Hashable) -> None:
    """Add a packet to one of the sender's streams, and set its `result`.

    It continues the stream that ends with its base. Otherwise it joins the packets that have taken
    the same *route*, so that the origin of a sum of many packets stays small.
    """
    spans = packet.base.packets
    ending = (stream for stream, span in spans.items() if span.end == stream.end)
    stream = next((stream for stream in ending if stream.sender == node.id), None)
    if stream is None:
        stream = node.outgoing.setdefault(('stream', route), PacketStream(node.id))
    span = stream.append(packet.size)
    span = span.hull(spans.get(stream, span))
    packet.result = packet.base._replace(packets={**spans, stream: span})
