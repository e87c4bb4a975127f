"""Track which packets a receiver needs in order to compute a vector by itself.

`compressed` sends only an increment, so its base must follow from what has been sent before. A
vector that does has an `Origin`, which arithmetic passes on. Any other vector is private.

The result of `compressed` or `exact` is a placeholder until `Channel.resolve_marker` encodes it,
before any attack. A receiver that lacks packets, such as a new neighbor, is charged the bytes to
catch up.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple


class Span(NamedTuple):
    """Consecutive packets of a `PacketStream`, as offsets in bytes."""

    start: float
    end: float

    def hull(self, other: Span) -> Span:
        """Return the shortest span that contains both spans."""
        return Span(min(self.start, other.start), max(self.end, other.end))

    def bytes_outside(self, other: Span) -> float:
        """Return the number of bytes of this span that *other* does not contain.

        Examples
        --------
        >>> Span(10, 50).bytes_outside(Span(0, 30))
        20
        """
        shared = min(self.end, other.end) - max(self.start, other.start)
        return self.end - self.start - max(0, shared)


NO_PACKETS = Span(0.0, 0.0)


@dataclass(eq=False)
class PacketStream:
    """Packets of one sender that can build on each other, and those that each receiver holds."""

    sender: int
    end: float = 0.0
    held: dict[Hashable, Span] = field(default_factory=dict)

    def append(self, size: float) -> Span:
        """Add a packet of *size* bytes, and return its span."""
        start = self.end
        self.end += size
        return Span(start, self.end)

    def deliver(self, receiver: Hashable, span: Span) -> None:
        """Record that *receiver* gets *span*. Packets that a gap separates from it are dropped."""
        held = self.held.get(receiver, span)
        is_adjacent = span.start <= held.end and held.start <= span.end
        self.held[receiver] = held.hull(span) if is_adjacent else span


class Origin(NamedTuple):
    """The messages from which a vector follows.

    Attributes
    ----------
    packets : mapping
        The results of `compressed` and `exact`.
    worker : int, optional
        The worker whose unmarked vectors it depends on. Their deliveries are not tracked.
    """

    packets: Mapping[PacketStream, Span]
    worker: int | None = None


PUBLIC = Origin({})
"""The origin of a vector that every receiver is assumed to have, such as the initial model."""


def joint_origin(origins: Sequence[Origin]) -> Origin | None:
    """Return the origin of a function of several vectors, or None if the result is private.

    A combination of several workers' unmarked vectors is private. Otherwise a server's exact model
    would count as known to its workers.
    """
    first = origins[0]
    if all(origin is first for origin in origins):
        return first
    workers = {origin.worker for origin in origins} - {None}
    if len(workers) > 1:
        return None
    packets: dict[PacketStream, Span] = {}
    for origin in origins:
        for stream, span in origin.packets.items():
            packets[stream] = packets[stream].hull(span) if stream in packets else span
    return Origin(packets, next(iter(workers), None))
