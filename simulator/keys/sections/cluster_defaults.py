"""Defaults of the `cluster` section that follow from its topology and its device."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bosphorus.simulator.cluster.devices.link_rates import (
    measured_tcp_bandwidth,
    measured_tcp_latency,
    pcie_bandwidth,
)
from bosphorus.simulator.cluster.devices.presets import (
    GPUS,
    NVLINK_DOMAIN,
    PCIE_PRESETS,
    domain_gpus,
    preset_name,
)
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.keys.sections.devices import Device
from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.simulator.units import BytesPerSecond, Seconds, format_quantity
from bosphorus.topologies.boxes import PCIE_EFFICIENCY, TCP_BANDWIDTH


def with_hardware_defaults(cluster: Any) -> Any:
    """Fill in the link latency, transport and NVLink that a `cluster` section leaves open.

    Resolved scenarios hold the results, so a later change of a default does not affect them.
    """
    if not isinstance(cluster, Mapping):
        return cluster
    chosen = cluster.get('topology')
    name = str(next(iter(chosen), '') if isinstance(chosen, Mapping) else chosen)
    if name not in TOPOLOGIES:
        return cluster
    properties, filled = TOPOLOGIES.entry(name).properties, dict(cluster)
    link = cluster.get('link', {})
    # Only a wide-area topology keeps RDMA between its nodes under `tcp`.
    leaves_rdma = properties.has_nvlink and properties.transport is None and _is_tcp(cluster)
    latency = properties.link_latency
    if leaves_rdma:
        measured = measured_tcp_latency(_read_device(cluster)[1])
        latency = format_quantity(measured, Seconds) if measured else None
    if latency is not None and isinstance(link, Mapping):
        filled['link'] = {'latency': latency, **link}
    if properties.transport is not None and cluster.get('transport') is None:
        filled['transport'] = properties.transport
    topology = chosen if isinstance(chosen, Mapping) else {name: None}
    options = {} if topology[name] is None else topology[name]
    if properties.has_nvlink and isinstance(options, Mapping):
        filled['topology'] = {**topology, name: _with_device_links(name, options, cluster)}
    return filled


def assumed_pcie_rate(device: Device) -> float | None:
    """Return the bytes per second that a GPU without NVLink is assumed to achieve in its node.

    Return None for other devices, and for a profile file with its own rate or efficiency.
    """
    profile = device.device_profile()
    if profile is None or (name := preset_name(profile.name) or '') not in PCIE_PRESETS:
        return None
    preset = GPUS[name]
    is_assumed = (
        profile.intra_node_bandwidth == preset.intra_node_bandwidth
        and profile.intra_node_efficiency == preset.intra_node_efficiency
    )
    rate = profile.achieved_pcie_bandwidth or PCIE_EFFICIENCY * profile.intra_node_bandwidth
    return rate if is_assumed else None


def _read_device(cluster: Mapping[str, Any]) -> tuple[Device | None, DeviceProfile | None]:
    try:
        section = Device.model_validate(cluster.get('device'))
        return section, section.device_profile()
    except (ValueError, BosphorusError):  # reported when `cluster.device` is validated
        return None, None


def _is_tcp(cluster: Mapping[str, Any]) -> bool:
    transport = cluster.get('transport')
    return transport == 'tcp' or (isinstance(transport, Mapping) and 'tcp' in transport)


def _with_device_links(
    topology: str, written: Mapping[str, Any], cluster: Mapping[str, Any]
) -> dict[str, Any]:
    """Return a topology's options, with the GPU's links and NVLink domain as defaults."""
    parameters = TOPOLOGIES.entry(topology).parameters
    options = dict(written)
    section, profile = _read_device(cluster)
    preset = (preset_name(profile.name) if profile else None) or ''
    bandwidth = profile.intra_node_bandwidth if profile else None
    if section and (pcie_rate := assumed_pcie_rate(section)):
        if 'intra_node_link' not in parameters:
            bandwidth = pcie_rate
        elif options.get('intra_node_link') is None:
            options['intra_node_link'] = 'pcie'
    if options.get('intra_node_link') == 'pcie':
        bandwidth = pcie_bandwidth(profile)
        if profile and profile.achieved_pcie_bandwidth and 'pcie_efficiency' in parameters:
            options.setdefault('pcie_efficiency', profile.achieved_pcie_bandwidth / bandwidth)
    tcp_bandwidth = measured_tcp_bandwidth(profile, TCP_BANDWIDTH)
    if tcp_bandwidth and _is_tcp(cluster) and 'tcp_bandwidth' in parameters:
        options.setdefault('tcp_bandwidth', format_quantity(tcp_bandwidth, BytesPerSecond))
    if bandwidth and 'intra_node_bandwidth' not in options:
        options['intra_node_bandwidth'] = format_quantity(bandwidth, BytesPerSecond)
    domain = NVLINK_DOMAIN.get(preset)
    if domain and 'gpus_per_node' not in options:
        gpus = options.get('gpus_per_site', options.get('workers'))
        options['gpus_per_node'] = domain_gpus(domain, gpus) if isinstance(gpus, int) else domain
    return _with_workers(topology, options)


def _with_workers(topology: str, options: dict[str, Any]) -> dict[str, Any]:
    """Convert a number of `nodes` to `workers`. An invalid one is left for validation to report."""
    entry, nodes = TOPOLOGIES.entry(topology), options.get('nodes')
    if 'nodes' not in entry.spellings.alternatives or type(nodes) is not int or nodes < 1:
        return options
    default = entry.parameters['gpus_per_node'].default
    converted = entry.spellings.rename(options)
    per_node = converted.get('gpus_per_node', default)
    workers = converted.pop('nodes') * (max(per_node, 1) if type(per_node) is int else default)
    return converted if converted.setdefault('workers', workers) == workers else options
