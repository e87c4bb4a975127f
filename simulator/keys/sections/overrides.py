"""Per-link and per-device overrides of the cluster settings."""

from __future__ import annotations

from pydantic import Field

from bosphorus.simulator.cluster.distributions import (
    ChanceOrLaw,
    KindOrLaw,
    RateOrLaw,
    SizeOrLaw,
    SpeedOrLaw,
    TimeOrLaw,
)
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.keys.sections.devices import WithPreset
from bosphorus.simulator.keys.sections.transport import TransportOverride


class LinkOverride(Section):
    """Settings that override `cluster.link` for selected links."""

    bandwidth: RateOrLaw | None = None
    """Link bandwidth."""
    latency: TimeOrLaw | None = None
    """One-way link latency."""
    message_loss: ChanceOrLaw | None = None
    """Probability that a whole message is lost on the link."""
    packet_loss: ChanceOrLaw | None = None
    """Fraction of packets that the link loses. Requires `cluster.transport: tcp`."""


class DeviceOverride(WithPreset):
    """Settings that override `cluster.device` for selected devices."""

    speed: SpeedOrLaw | None = None
    """Sustained compute speed."""
    reduce: RateOrLaw | None = None
    """Rate at which a collective sums received bytes."""
    memory: SizeOrLaw | None = None
    """Memory capacity."""
    kind: KindOrLaw | None = None
    """Device type, for operations that require one."""
    transport: TransportOverride | None = None
    """TCP settings of the host, as in `{tcp: {streams: 8}}`."""


class Overrides(Section):
    """Settings for individual links and devices. Later entries override earlier ones.

    A device is a node number, a range `0..7`, or `*`. A link joins two of these: `0-16` is both
    directions, `0>16` is the direction from 0 to 16, and `0..7-16` is all links between the two
    sides.
    """

    links: dict[str, LinkOverride] = Field(default={})
    """Settings per link, such as "0-16" for both directions or "0>16" for one direction.

    Later entries take precedence.
    """
    devices: dict[str, DeviceOverride] = Field(default={})
    """Settings per device, such as 3, 0..7 or "*". Later entries take precedence."""
