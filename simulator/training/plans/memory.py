"""Peak memory of one GPU under a parallel plan, with mixed-precision Adam."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from simulator.cluster.device_profile import DeviceProfile
from simulator.learning.profiles.architecture import Architecture
from simulator.training.plans.costs import stage_parameters
from simulator.training.plans.plan import ParallelPlan
from simulator.training.plans.schedules import stage_order

__all__ = ['GpuMemory', 'peak_memory', 'stage_memory']


class GpuMemory(NamedTuple):
    """GPU memory usage in bytes, by component."""

    parameters: float
    gradients: float
    optimizer: float
    activations: float
    logits: float
    reserve: float

    @property
    def total(self) -> float:
        """The total memory usage in bytes."""
        return float(sum(self))


def peak_memory(model: Architecture, plan: ParallelPlan, profile: DeviceProfile) -> GpuMemory:
    """Return the memory breakdown of the GPU with the highest peak usage."""
    stages = (stage_memory(model, plan, profile, stage) for stage in range(plan.pipeline))
    return max(stages, key=lambda memory: memory.total)


def stage_memory(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> GpuMemory:
    """Return the peak memory usage of a GPU in the given pipeline stage."""
    parameters = stage_parameters(model, plan, stage)
    element = model.element_bytes

    def shards(level: int) -> int:
        return plan.data if plan.zero >= level else 1

    gathered = 2 * model.layer_parameters / plan.tensor if shards(3) > 1 else 0.0
    tokens = plan.micro_batch_size * model.seq_length
    logits = 0.0
    if stage == plan.pipeline - 1:  # in the model's precision, and as float32 for the loss
        logits = (element + 4) * tokens * plan.padded_vocabulary(model.vocab_size) / plan.tensor
    return GpuMemory(
        parameters=profile.state_factor * element * (parameters / shards(3) + gathered),
        gradients=profile.gradient_factor * element * parameters / shards(2),
        optimizer=profile.state_factor * (12 if element < 4 else 8) * parameters / shards(1),
        activations=_activation_bytes(model, plan, profile, stage),
        logits=profile.logits_factor * logits,
        reserve=profile.reserved_bytes,
    )


def _activation_bytes(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> float:
    """Return the peak bytes of stored activations, following Korthikanti et al. (2022)."""
    backward, chunk, _ = stage_order(plan, stage)
    layers = np.array(plan.chunk_layers(model.num_layers))[chunk]
    layers_in_flight = int(np.cumsum(np.where(backward, -layers, layers)).max())

    hidden = model.hidden_size
    token_bytes = model.element_bytes * plan.micro_batch_size * model.seq_length
    counted = profile.activation_factor * token_bytes
    residual = counted * hidden / (plan.tensor if plan.sequence_parallel else 1)
    inner = 2 * hidden + 2 * model.kv_size + (2 + model.gated) * model.ffn_size
    copies = profile.gated_copies * model.gated * model.ffn_size / plan.tensor
    copies += profile.gathered_copies * hidden * (plan.sequence_parallel and plan.tensor > 1)
    layer = 5 * residual + counted * inner / plan.tensor + token_bytes * copies
    scores = 0.0
    if not plan.flash_attention:
        scores = 2.5 * counted * model.num_heads * model.seq_length / plan.tensor
    if plan.recompute == 'full':
        return layers_in_flight * residual + layer + scores
    if plan.recompute == 'selective':
        return layers_in_flight * layer + scores
    return layers_in_flight * (layer + scores)
