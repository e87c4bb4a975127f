"""Give devices the speed at which they train the model of a run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import numpy as np

from simulator.cluster.cluster import Devices
from simulator.cluster.selectors import nodes_named
from simulator.learning import Model
from simulator.learning.arrays import Floats
from simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from simulator.learning.torch_backend.modules.detection import is_torch_model
from simulator.scenario.build.cluster import ClusterSetup
from simulator.scenario.schema import Cluster, Learning
from simulator.scenario.sections.devices import WithPreset


def measured_sections(cluster: Cluster) -> Iterator[tuple[tuple[str, ...], WithPreset]]:
    """Yield each section that states a measured step, with the path of the key that does."""
    sections: dict[tuple[str, ...], WithPreset] = {('cluster', 'device'): cluster.device}
    for name, override in cluster.overrides.devices.items():
        sections['cluster', 'overrides', 'devices', name] = override
    for place, section in sections.items():
        if section.is_measured:
            key = 'samples_per_second' if section.step_time is None else 'step_time'
            yield (*place, key), section


def with_measured_speeds(
    hardware: ClusterSetup, cluster: Cluster, learning: Learning, model: Model
) -> Devices:
    """Return the devices, with each measured step converted to the FLOP/s that reproduce it.

    Compression and aggregation keep the stated speed, because a step does not measure them.
    """
    devices = hardware.devices
    throughputs = _measured_throughputs(hardware, cluster, learning)
    is_measured = ~np.isnan(throughputs)
    speed = np.where(is_measured, throughputs * sample_flops(learning, model), devices.speed)
    return replace(devices, speed=speed, vector_speed=devices.speed, measured=is_measured)


def sample_flops(learning: Learning, model: Model) -> float:
    """Return the FLOP count of the forward and backward pass of one simulated sample."""
    if learning.simulate_as is not None:
        large = learning.simulate_as()
        return float(large.gradient_passes * (large.flops or model.forward_flops))
    passes = model.gradient_passes if is_torch_model(model) else PASSES_PER_GRADIENT
    return passes * model.forward_flops


def _measured_throughputs(hardware: ClusterSetup, cluster: Cluster, learning: Learning) -> Floats:
    """Return the samples per second of each host, or NaN if it has no measured step.

    A speed from the topology or from an override replaces the general measurement.
    """
    hosts = hardware.network.hosts
    throughputs = np.full(hosts, _throughput(cluster.device, learning))
    for host in range(hosts):
        attributes = hardware.graph.nodes[host]
        if 'speed' in attributes or attributes.get('role') == 'server':
            throughputs[host] = np.nan
    for name, override in cluster.overrides.devices.items():
        if override.is_measured or override.speed is not None:
            throughputs[nodes_named(name, hosts, 'device')] = _throughput(override, learning)
    return throughputs


def _throughput(section: WithPreset, learning: Learning) -> float:
    if section.step_time is not None:
        return float(learning.batch_size / section.step_time)
    return section.samples_per_second or np.nan
