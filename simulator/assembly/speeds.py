"""Give devices the speed at which they train the model of a run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import isclose

import numpy as np

from bosphorus.simulator.assembly.cluster import ClusterSetup
from bosphorus.simulator.cluster.cluster import Devices
from bosphorus.simulator.cluster.devices.presets import DEFAULT_STACK, stack_profile
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.selectors import nodes_named
from bosphorus.simulator.keys.schema import Cluster, Learning, Scenario
from bosphorus.simulator.keys.sections.batches import FULL, written_sizes
from bosphorus.simulator.keys.sections.devices import Device, WithPreset
from bosphorus.simulator.keys.sections.overrides import DeviceOverride
from bosphorus.simulator.learning import Model
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training.basics.gpus.single_gpu import step_seconds

FULL_BATCH_SIZE = 1024  # stands for a whole shard, for which fixed costs are negligible
MULTI_GPU_SLOWDOWN = 1.04
"""A GPU's step among others over its step alone: the median of 17 runs in one NVLink node."""


def preset_speed(scenario: Scenario, section: WithPreset) -> float | None:
    """Return the FLOP/s at which the preset of *section* trains the model of `simulate_as`.

    The result is None without a preset or a model with layers, and if a plan or a measured step
    sets the step time. Of several batch sizes, the largest counts. A pipeline runs at the mean
    speed of its micro-batches, whose sizes may differ by one sample.
    """
    learning = scenario.learning
    if learning is None or learning.simulate_as is None or scenario.parallelism is not None:
        return None
    if section.preset is None or section.is_measured:
        return None
    model = learning.simulate_as()
    if not model.layers or not model.flops:
        return None
    micro_batches = scenario.training.properties.micro_batches(**scenario.training.options)
    batch_size = max(_largest_batch_size(learning), micro_batches)
    size, remainder = divmod(batch_size, micro_batches)
    gpu = _gpu_profile(scenario, section.preset)
    passes = learning.passes_per_step * micro_batches
    flops = model.gradient_passes * model.flops * batch_size * learning.passes_per_step
    seconds = step_seconds(model, gpu, size, passes)
    if remainder:
        larger_seconds = step_seconds(model, gpu, size + 1, passes)
        seconds += (larger_seconds - seconds) * remainder / micro_batches
    return float(f'{flops / seconds:.4g}')


def has_preset_speed(scenario: Scenario, section: WithPreset) -> bool:
    """Return whether the speed of *section* is its `preset_speed`, and not one that was stated."""
    speed, predicted = getattr(section, 'speed', None), preset_speed(scenario, section)
    return predicted is not None and isinstance(speed, float) and isclose(speed, predicted)


def predicted_presets(scenario: Scenario) -> list[str]:
    """Return the presets whose speed follows from the model, in `device` and in its overrides."""
    sections = [scenario.cluster.device, *scenario.cluster.overrides.devices.values()]
    presets = [section.preset for section in sections if has_preset_speed(scenario, section)]
    return list(dict.fromkeys(filter(None, presets)))


def predicted_gpu(scenario: Scenario) -> DeviceProfile | None:
    """Return the profile of the first of the `predicted_presets`, or None if there is none."""
    presets = predicted_presets(scenario)
    return _gpu_profile(scenario, presets[0]) if presets else None


def _gpu_profile(scenario: Scenario, preset: str) -> DeviceProfile:
    return stack_profile(preset, scenario.cluster.device.stack or DEFAULT_STACK)


def simulates_decoder(scenario: Scenario) -> bool:
    """Return whether `simulate_as` is a decoder-only transformer."""
    learning = scenario.learning
    return bool(learning and learning.simulate_as and learning.simulate_as().architecture)


def presets_of_decoder(scenario: Scenario) -> list[str]:
    """Return the presets that the cost model of plans times in a run without `parallelism`."""
    return predicted_presets(scenario) if simulates_decoder(scenario) else []


def _largest_batch_size(learning: Learning) -> int:
    sizes = written_sizes(learning.batch_size)
    return max(FULL_BATCH_SIZE if size == FULL else size for size in sizes)


def measured_sections(cluster: Cluster) -> Iterator[tuple[tuple[str, ...], WithPreset]]:
    """Yield each section that states a measured step, with the path of the key that does."""
    sections: dict[tuple[str, ...], WithPreset] = {('cluster', 'device'): cluster.device}
    for name, override in cluster.overrides.devices.items():
        sections['cluster', 'overrides', 'devices', name] = override
    for place, section in sections.items():
        if section.is_measured:
            key = 'samples_per_second' if section.step_time is None else 'step_time'
            yield (*place, key), section


def with_vector_speeds(devices: Devices, scenario: Scenario) -> Devices:
    """Return the devices, with the sustained speed of their presets for work on vectors.

    A `preset_speed` applies only to the model and the batch size for which it was predicted.
    """
    cluster, learning = scenario.cluster, scenario.learning
    if learning is None or learning.simulate_as is None or not predicted_presets(scenario):
        return devices
    is_float32 = learning.simulate_as().precision == 'float32'
    speeds = devices.speed.copy()
    sections: list[Device | DeviceOverride] = [cluster.device, *cluster.overrides.devices.values()]
    for section in sections:
        if has_preset_speed(scenario, section) and (gpu := section.device_profile()):
            sustained = section.float32_speed() if is_float32 else gpu.sustained_flops
            speeds[devices.speed == section.speed] = sustained
    return replace(devices, vector_speed=speeds)


def with_measured_speeds(
    hardware: ClusterSetup, cluster: Cluster, learning: Learning, model: Model
) -> Devices:
    """Return the devices, with each measured step converted to the FLOP/s that reproduce it.

    Compression and aggregation keep the stated speed, because a step does not measure them. On
    GPU nodes, several GPUs are each slower than one alone.
    """
    devices = hardware.devices
    throughputs = _measured_throughputs(hardware, cluster, learning)
    if cluster.topology.properties.has_nvlink and hardware.workers > 1:
        throughputs /= MULTI_GPU_SLOWDOWN
    is_measured = ~np.isnan(throughputs)
    speed = np.where(is_measured, throughputs * sample_flops(learning, model), devices.speed)
    vector_speed = devices.speed if devices.vector_speed is None else devices.vector_speed
    return replace(devices, speed=speed, vector_speed=vector_speed, measured=is_measured)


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
