"""GPU presets, either calibrated against measurements or derived from data sheets."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from simulator.cluster.device_profile import DeviceProfile
from simulator.units import Bytes, FlopsPerSecond, format_quantity

__all__ = ['GPUS', 'INTRA_NODE_BANDWIDTH', 'PRESETS', 'DevicePreset', 'preset_name', 'settings_of']

GIB = 2.0**30


class DevicePreset(NamedTuple):
    """The description, settings and performance profile of a named device.

    Attributes
    ----------
    description : str
        Where the values come from. `bosphorus check` prints it.
    settings : mapping
        Keys of `cluster.device`, written as in a scenario.
    profile : DeviceProfile, optional
        The constants that `parallelism` and `algorithm: auto` use.
    """

    description: str
    settings: Mapping[str, Any]
    profile: DeviceProfile | None = None


# Each preset is one fit to two software stacks. docs/guides/calibration.md lists the sources.
_A100 = DeviceProfile(
    calibration='fitted to Megatron-DeepSpeed and FSDP runs; expect about 10 % error in step time',
    gemm_efficiency=0.827,
    gemm_knee=450.0,
    attention_efficiency=0.275,
    softmax_efficiency=0.478,
    elementwise_bytes=16.4,
    launch_seconds=0.000866,
    optimizer_bytes=19.3,
    intra_node_efficiency=0.731,
    switch_reduction_gain=1.11,
    call_seconds=8.02e-6,
    intra_node_hop_seconds=9.37e-7,
    intra_node_fill_seconds=8.06e-6,
    sharded_exposed=0.4,
    activation_factor=0.933,
    gated_copies=1.0,
)

_H100 = DeviceProfile(
    name='h100_80gb',
    calibration='fitted to nanotron and FSDP runs; expect about 10 % error in step time',
    sustained_flops=400e12,
    peak_flops=989e12,
    memory_bandwidth=3.35e12,
    gemm_efficiency=0.694,
    gemm_knee=644.0,
    attention_efficiency=0.153,
    elementwise_bytes=15.3,
    launch_seconds=0.0014,
    optimizer_bytes=152.0,
    intra_node_efficiency=0.789,
    network_efficiency=0.975,
    switch_reduction_gain=1.27,
    call_seconds=4.5e-6,
    intra_node_hop_seconds=8.12e-7,
    intra_node_fill_seconds=3.9e-6,
    ring_step_seconds=7.67e-6,
    tree_fill_seconds=5.44e-5,
    sharded_exposed=0.4,
    reserved_bytes=6.62e8,
    state_factor=1.08,
    gradient_factor=2.17,
    activation_factor=1.05,
    gated_copies=4.71,
    gathered_copies=0.777,
)


def _from_data_sheet(
    base: DeviceProfile, name: str, peak_flops: float, memory: float, memory_bandwidth: float
) -> DeviceProfile:
    return replace(
        base,
        name=name,
        calibration=f'uncalibrated: data-sheet values with the efficiencies of {base.name}',
        sustained_flops=round(peak_flops * base.sustained_flops / base.peak_flops, -12),
        peak_flops=peak_flops,
        memory=memory,
        memory_bandwidth=memory_bandwidth,
    )


GPUS = {
    profile.name: profile
    for profile in (
        replace(_A100, name='a100_40gb', memory=40 * GIB, memory_bandwidth=1.555e12),
        _A100,
        _H100,
        _from_data_sheet(_A100, 'v100', 125e12, 32 * GIB, 0.9e12),
        _from_data_sheet(_H100, 'h200', 989e12, 140 * GIB, 4.8e12),
        _from_data_sheet(_A100, 'l40s', 362e12, 45 * GIB, 0.864e12),
        _from_data_sheet(_A100, 'rtx_4090', 165e12, 24 * GIB, 1.008e12),
    )
}
"""The profile of each GPU preset."""

INTRA_NODE_BANDWIDTH = {
    'a100_40gb': 300e9,
    'a100_80gb': 300e9,
    'h100_80gb': 450e9,
    'v100': 150e9,
    'h200': 450e9,
    'l40s': 32e9,
    'rtx_4090': 32e9,
}
"""The NVLink (or else PCIe) bandwidth of each GPU, in bytes per second per direction."""


def settings_of(profile: DeviceProfile) -> dict[str, Any]:
    """Return the `cluster.device` settings (speed and memory) defined by a device profile."""
    return {
        'speed': format_quantity(profile.sustained_flops, FlopsPerSecond),
        'memory': format_quantity(profile.memory, Bytes),
    }


PRESETS: dict[str, DevicePreset] = {
    name: DevicePreset(profile.calibration, settings_of(profile), profile)
    for name, profile in GPUS.items()
}

_ALIASES = {
    'a100': 'a100_80gb',
    'h100': 'h100_80gb',
    'h10080gbhbm3': 'h100_80gb',
    'v10032gb': 'v100',
    'h200141gb': 'h200',
    '4090': 'rtx_4090',
}


def preset_name(written: str) -> str | None:
    """Return the name of the preset that matches a GPU name, or None if there is none.

    Case, punctuation and the vendor name are ignored.

    Examples
    --------
    >>> preset_name('A100'), preset_name('NVIDIA A100-SXM4-40GB'), preset_name('TPU')
    ('a100_80gb', 'a100_40gb', None)
    """
    key = re.sub(r'nvidia|tesla|geforce|sxm\d?(?![\dg])|[\W_]', '', written.lower())
    return ({name.replace('_', ''): name for name in PRESETS} | _ALIASES).get(key)
