"""The `cluster.transport` key, and its overrides for single hosts."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

from annotated_types import Ge, Le

from bosphorus.simulator.cluster.networking.tcp import LINUX_WINDOW, TcpSettings
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.signatures import Catalogue
from bosphorus.simulator.units import Bytes, Seconds

Congestion: TypeAlias = Literal['cubic', 'bbr']
Window: TypeAlias = Annotated[Bytes, Ge(1448), Le(1e15)]
Streams: TypeAlias = Annotated[int, Ge(1), Le(4096)]
Overhead: TypeAlias = Annotated[Seconds, Ge(0)]


def ideal() -> None:
    """Every message gets its share of the link rate, at any distance."""


def tcp(
    *,
    congestion: Congestion = 'cubic',
    window: Window = LINUX_WINDOW,
    streams: Streams = 1,
    restart_after_idle: bool = True,
    sample_losses: bool = False,
    overhead: Overhead = 0.0,
    overhead_per_byte: Overhead = 0.0,
) -> TcpSettings:
    """TCP connections, which are limited by their window, slow start and packet loss.

    Parameters
    ----------
    congestion : {'cubic', 'bbr'}
        Congestion control algorithm.
    window : size
        Maximum bytes in flight per stream. The default is what Linux's default buffers hold.
    streams : int
        Number of parallel streams between two hosts.
    restart_after_idle : bool
        Whether CUBIC returns to slow start after a pause, as it does in Linux by default.
    sample_losses : bool
        Sample each CUBIC connection's first packet loss from the seed, instead of using its mean.
    overhead : time
        Software delay per message.
    overhead_per_byte : time
        Software delay per byte of a message, such as for serialization.
    """
    return TcpSettings(
        congestion, window, streams, restart_after_idle, sample_losses, overhead, overhead_per_byte
    )


TRANSPORTS = Catalogue('transport', {'ideal': ideal, 'tcp': tcp}, closed=True)


class TcpOverride(Section):
    """Settings that override `cluster.transport.tcp` for selected hosts."""

    congestion: Congestion | None = None
    """Congestion control algorithm of the connections that the host sends on."""
    window: Window | None = None
    """Maximum bytes in flight per stream. A connection uses the smaller window of its two hosts."""
    streams: Streams | None = None
    """Number of parallel streams that the host sends on."""
    restart_after_idle: bool | None = None
    """Whether CUBIC returns to slow start after a pause."""
    sample_losses: bool | None = None
    """Sample each CUBIC connection's first packet loss from the seed, instead of using its mean."""
    overhead: Overhead | None = None
    """Software delay per message that the host sends."""
    overhead_per_byte: Overhead | None = None
    """Software delay per byte that the host sends."""


class TransportOverride(Section):
    """Transport settings of selected hosts."""

    tcp: TcpOverride
    """TCP settings that differ from those in `cluster.transport.tcp`."""
