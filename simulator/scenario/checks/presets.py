"""Warn about the assumptions that a run takes from a device preset or profile."""

from __future__ import annotations

from collections.abc import Iterator

from simulator._diagnostics import Diagnostic
from simulator.cluster.device_presets import DEFAULT_STACK, GPUS, depends_on_stack
from simulator.cluster.device_profile import DeviceProfile
from simulator.scenario.schema import Cluster, Scenario
from simulator.training import RunInfo
from simulator.training.scale import ELEMENT
from simulator.units import FlopsPerSecond, format_quantity

__all__ = ['preset_assumptions']

NEGLIGIBLE_FLOPS = 1e6
"""Forward FLOPs per sample below which a GPU computes a sample's gradient within nanoseconds."""


def preset_assumptions(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    """Yield a warning if the run's compute times rest on an assumption that the user can remove."""
    if info.devices is None or scenario.training.properties.timeless:
        return
    device = scenario.cluster.device
    if scenario.parallelism is None:
        yield from _float32_speed(scenario.cluster, info)
    elif device.preset and device.stack is None and depends_on_stack(device.preset):
        yield Diagnostic(
            f'The software stack {DEFAULT_STACK} is assumed, and others can be much slower. Name '
            f'yours, as in `device: {{preset: {device.preset}, stack: {DEFAULT_STACK}}}`.',
            'assumed_value',
        )


def _float32_speed(cluster: Cluster, info: RunInfo) -> Iterator[str]:
    """Yield a warning if a float32 model computes at the half-precision speed of a preset."""
    large = info.scale.large
    if large is not None and large.element < ELEMENT:
        return
    if (info.profile.flops or 0) < NEGLIGIBLE_FLOPS:
        return
    if (found := next(_supplied_speeds(cluster), None)) is None:
        return
    key, profile = found
    speed = format_quantity(profile.sustained_flops * profile.float32_speed, FlopsPerSecond, 3)
    alternative = ', or `precision: bfloat16` in `learning.simulate_as`' if large else ''
    yield Diagnostic(
        f'The model is float32, but computes at the half-precision speed of {profile.name}, which '
        f'is about {1 / profile.float32_speed:.2g} times too fast. Set `{key}.speed: {speed}`'
        f'{alternative}.',
        'approximate_costs',
    )


def _supplied_speeds(cluster: Cluster) -> Iterator[tuple[str, DeviceProfile]]:
    """Yield the key and the profile of each device section that keeps its profile's speed."""
    if (profile := cluster.device.device_profile()) and cluster.device.is_supplied('speed'):
        yield 'cluster.device', profile
    for name, override in cluster.overrides.devices.items():
        profile = GPUS.get(override.preset or '')
        if profile and override.speed == profile.sustained_flops:
            yield f'cluster.overrides.devices.{name}', profile
