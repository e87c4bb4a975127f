"""How far the predicted memory and step time of a parallel plan can be trusted."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal, NamedTuple

import numpy as np

from bosphorus.simulator.cluster.devices.presets import GPUS, preset_name, stack_profile
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.results.measures import PLAN_ERROR
from bosphorus.simulator.training.basics.footprint.memory import LOW_PRECISION_SAVINGS
from bosphorus.simulator.training.basics.gpus.deployment import Deployment
from bosphorus.simulator.training.basics.gpus.gpu_memory import (
    avoidable_bytes,
    peak_memory,
    stage_memory,
)
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

MemoryVerdict = Literal['fits', 'marginal', 'does not fit']

MARGINAL_FRACTION = 0.7
"""Fraction of the memory above which a plan is marginal. docs/validation.md gives the evidence."""

OTHER_SOFTWARE = (
    f'On most other software, median errors were {PLAN_ERROR}, and single runs were off by up to '
    '46 %.'
)


class FittedRuns(NamedTuple):
    """The minimum and maximum of each setting among the runs that a preset was fitted on."""

    layers: tuple[int, int]
    hidden_size: tuple[int, int]
    seq_length: tuple[int, int]
    gpus: tuple[int, int]
    network_gbps: tuple[int, int]
    has_experts: bool = False


_A100 = FittedRuns((12, 96), (768, 12_288), (512, 65_536), (2, 512), (100, 200))
_H100 = FittedRuns((16, 80), (1536, 8192), (512, 32_768), (8, 512), (400, 400))
_BLACKWELL = FittedRuns((36, 126), (2048, 16_384), (4096, 8192), (8, 512), (400, 800), True)

FITTED_RUNS: dict[tuple[str, str], FittedRuns] = {
    **{
        (gpu, stack): _A100
        for gpu in ('a100_40gb', 'a100_80gb')
        for stack in ('megatron', 'fsdp', 'mixed')
    },
    # The few runs with longer sequences have step times that rest on assumptions.
    ('h100_80gb', 'megatron'): FittedRuns(
        (8, 126), (2048, 16_384), (4096, 131_072), (4, 2304), (400, 400), True
    ),
    ('h100_80gb', 'fsdp'): _H100._replace(layers=(24, 80), gpus=(8, 2048), has_experts=True),
    ('h100_80gb', 'nanotron'): FittedRuns(
        (16, 32), (2048, 4096), (4096, 4096), (8, 128), (400, 400)
    ),
    ('h100_80gb', 'mixed'): _H100,
    **{(gpu, 'megatron'): _BLACKWELL for gpu in ('b200', 'b300', 'gb200', 'gb300')},
}
"""By preset and software stack. The other presets are uncalibrated."""


def memory_verdict(needed: float, capacity: float) -> MemoryVerdict:
    """Judge an estimated peak memory against the capacity of a GPU.

    Examples
    --------
    >>> [memory_verdict(needed, 100.0) for needed in (70.0, 100.0, 101.0)]
    ['fits', 'marginal', 'does not fit']
    """
    if needed > capacity:
        return 'does not fit'
    return 'marginal' if needed > MARGINAL_FRACTION * capacity else 'fits'


def plan_verdict(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, needed: float, capacity: float
) -> MemoryVerdict:
    """Judge the *needed* bytes of a plan. It is marginal if a recipe can avoid the excess."""
    if needed > capacity and plan.precision != 'bf16':
        remaining = (
            stage_memory(model, plan, profile, stage).total
            - avoidable_bytes(model, plan, profile, stage)
            for stage in range(plan.pipeline)
        )
        algorithm_state = needed - peak_memory(model, plan, profile).total
        if all(size + algorithm_state <= capacity for size in remaining):
            return 'marginal'
    return memory_verdict(needed, capacity)


def margin_notes(
    deployment: Deployment, plan: ParallelPlan, needed: float, capacity: float
) -> list[str]:
    """Return sentences on the expected error, and on memory if the *needed* bytes may not fit."""
    profile = deployment.profile
    notes = calibration_notes(profile)
    if settings := outside_fit(deployment, plan):
        notes.append(
            'The error may be larger, because these settings lie outside the runs that the preset '
            f'was fitted on: {"; ".join(settings)}.'
        )
    verdict = plan_verdict(deployment.model, plan, profile, needed, capacity)
    return notes + memory_notes(verdict, needed, capacity, 'plan')


def calibration_notes(profile: DeviceProfile) -> list[str]:
    """Return sentences on the expected error of the cost model of plans on a GPU."""
    return [
        f'Expected error for {profile.name} with {profile.stack}: {profile.calibration}.',
        OTHER_SOFTWARE,
    ]


def memory_notes(verdict: MemoryVerdict, needed: float, capacity: float, subject: str) -> list[str]:
    """Return a sentence on the memory of *subject*, such as 'plan', unless it fits."""
    estimate = f'the estimate is {100 * needed / capacity:.0f} % of the capacity'
    if verdict == 'fits':
        return []
    if verdict == 'does not fit':
        return [f'The {subject} does not fit in memory: {estimate}.']
    if needed > capacity:
        condition = f'The {subject} fits only if {LOW_PRECISION_SAVINGS}'
        return [f'Memory is marginal: {estimate}. {condition}.']
    risk = f'real runs above {100 * MARGINAL_FRACTION:.0f} % often run out of memory'
    return [f'Memory is marginal: {estimate}, and {risk}.']


def outside_fit(deployment: Deployment, plan: ParallelPlan) -> list[str]:
    """Describe each setting that lies outside the runs that the GPU's preset was fitted on."""
    fitted = _fitted_runs(deployment.profile)
    if fitted is None:
        return []
    model = deployment.model
    settings = [
        ('{} layers', model.num_layers, fitted.layers),
        ('a hidden size of {}', model.hidden_size, fitted.hidden_size),
        ('{} tokens per sequence', model.seq_length, fitted.seq_length),
        ('a GPU count of {}', plan.gpus, fitted.gpus),
        *(
            ('{} Gb/s per GPU between nodes', rate, fitted.network_gbps)
            for rate in _network_gbps(deployment, plan)
        ),
    ]
    outside = []
    for name, value, (low, high) in settings:
        if not low <= value <= high:
            span = f'{low:,}' if low == high else f'{low:,} to {high:,}'
            outside.append(f'{name.format(f"{value:,.10g}")} (fitted on {span})')
    if model.experts and not fitted.has_experts:
        outside.append('experts (fitted on dense models)')
    return outside


def _fitted_runs(profile: DeviceProfile) -> FittedRuns | None:
    """Return the runs behind a profile's compute constants, if these are a preset's."""
    name = preset_name(profile.name)
    if name not in GPUS:
        return None
    preset = stack_profile(name, profile.stack)
    if (preset.gemm_efficiency, preset.gemm_knee) != (profile.gemm_efficiency, profile.gemm_knee):
        return None
    return FITTED_RUNS.get((name, preset.stack))


def _network_gbps(deployment: Deployment, plan: ParallelPlan) -> Iterator[float]:
    """Yield the lowest nominal Gb/s per GPU out of the first worker's nodes, if it has several.

    If the worker spans sites, half of its GPUs are taken to share a link between two sites.
    """
    network = deployment.network
    inside, between_sites = (
        2 * np.array([edge for edge, data in network.attributes.items() if data.get(kind)], int)
        for kind in ('intra_node', 'wide_area')
    )
    node = np.arange(network.nodes)
    node[network.source[inside]] = network.target[inside]
    used = np.unique(node[: plan.gpus])
    if len(used) < 2:
        return
    leaves = node[network.source] != node[network.target]
    nominal = network.bandwidth[leaves] / (network.measured_efficiency or 1.0)
    rates = np.bincount(node[network.source[leaves]], nominal, network.nodes)
    slowest = (rates[used] / np.bincount(node[: network.hosts])[used]).min()
    if len(between_sites):
        from bosphorus.simulator.cluster.networking.routes import RouteTable  # it imports Numba

        ends = np.array([0]), np.array([plan.gpus - 1])
        route = RouteTable(network, deployment.settings.routing).links_between(*ends)
        crossed = route[np.isin(route // 2, between_sites // 2)]
        slowest = (network.bandwidth[crossed] / (plan.gpus / 2)).min(initial=slowest)
    yield float(f'{8e-9 * slowest:.3g}')
