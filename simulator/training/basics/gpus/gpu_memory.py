"""Peak memory of one GPU under a parallel plan."""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.gpus.chunks import (
    Chunk,
    model_chunks,
    parameters_of,
    stage_weights,
)
from bosphorus.simulator.training.basics.gpus.passes import STORED, schedule_of, stage_order
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

LOW_PRECISION_BYTES = {'fp8': 1.0, 'fp4': 0.5625}  # FP4 has one scale byte per 16 values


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
    chunks = model_chunks(model, plan)
    stages = [*range(plan.pipeline)]
    if not schedule_of(plan).is_custom:
        # Of the stages with equal contents, the first has the most micro-batches in flight.
        first = {chunks[stage :: plan.pipeline]: stage for stage in reversed(stages)}
        stages = sorted(first.values())
    memories = (stage_memory(model, plan, profile, stage) for stage in stages)
    return max(memories, key=lambda memory: memory.total)


def stage_memory(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> GpuMemory:
    """Return the peak memory usage of a GPU in the given pipeline stage."""
    weights, element = stage_weights(model, plan, stage), model.element_bytes

    def held(level: int) -> float:
        """Return the parameters for which a GPU holds the state that ZeRO *level* shards."""
        if plan.zero < level:
            return sum(weights)
        return weights.dense / plan.replicas + weights.experts / plan.expert_replicas

    gathered = 0.0
    if plan.zero == 3:  # the current layer and the next
        layer = parameters_of(model, plan, Chunk(not model.experts, bool(model.experts), 0, 0))
        gathered = 2 * (plan.replicas > 1) * layer.dense
        gathered += 2 * (plan.expert_replicas > 1) * layer.experts
    copies = _weight_copy_bytes(model, plan, stage)
    logits = 0.0
    if stage == plan.pipeline - 1:  # in the model's precision, and as float32 for the loss
        columns = plan.padded_vocabulary(model.vocab_size) / plan.tensor
        outputs = ((0, 0),) * (plan.virtual_stages - 1) + ((1, 0),)
        in_flight, _ = _in_flight(
            schedule_of(plan), plan.pipeline, plan.micro_batches, stage, outputs
        )
        logits = (element + 4 * in_flight) * plan.tokens(model.seq_length) * columns
    trained = not plan.lora
    state_bytes = 4 * (model.moments + (element < 4))  # half precision needs a float32 master copy
    return GpuMemory(
        parameters=profile.state_factor * (element * (held(3) + gathered) + copies),
        gradients=profile.gradient_factor * element * held(2) * trained,
        optimizer=profile.state_factor * state_bytes * held(1) * trained,
        activations=_activation_bytes(model, plan, profile, stage),
        logits=profile.logits_factor * logits,
        reserve=profile.reserved_bytes,
    )


def _weight_copy_bytes(model: Architecture, plan: ParallelPlan, stage: int) -> float:
    """Return the bytes of the quantized weights and their transposes, which both passes need.

    Embedding tables are not quantized. ZeRO 3 keeps copies of the two gathered layers only.
    """
    if not (element := LOW_PRECISION_BYTES.get(plan.precision)):
        return 0.0
    chunks = model_chunks(model, plan)[stage :: plan.pipeline]
    weights = sum(sum(parameters_of(model, plan, chunk._replace(tables=0))) for chunk in chunks)
    if plan.zero == 3 and plan.replicas > 1:
        weights *= 2 / max(sum(chunk.layers for chunk in chunks), 2)
    return 2 * element * weights


def _activation_bytes(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> float:
    """Return the peak bytes of stored activations, following Korthikanti et al. (2022)."""
    chunks = model_chunks(model, plan)[stage :: plan.pipeline]
    counts = tuple((chunk.dense_layers, chunk.expert_layers) for chunk in chunks)
    dense_layers, expert_layers = _in_flight(
        schedule_of(plan), plan.pipeline, plan.micro_batches, stage, counts
    )
    hidden, tensor = model.hidden_size, plan.tensor
    token_bytes = model.element_bytes * plan.tokens(model.seq_length)
    saved = 0.0  # the fraction by which the input of a matrix product shrinks
    if quantized := LOW_PRECISION_BYTES.get(plan.precision):
        saved = 1 - quantized / model.element_bytes
    counted = profile.activation_factor * token_bytes
    residual = counted * hidden / (tensor if plan.sequence_parallel else 1)
    heads = sum(
        kind.layers * (kind.query_size + kind.kv_size + kind.output_size)
        for kind in model.attentions
    )
    gathered = profile.gathered_copies * hidden * (plan.sequence_parallel and tensor > 1)
    # The inputs of the first projection and of the feed-forward layer shrink. That of the output
    # projection does not, because attention keeps its result in half precision.
    attention = (5 - 2 * saved) * residual + counted * heads / model.num_layers / tensor
    attention += token_bytes * gathered
    per_unit = (
        counted * (2 + model.gated - saved) + token_bytes * profile.gated_copies * model.gated
    )
    dense_layer = attention + per_unit * model.ffn_size / tensor
    # Each routed copy of a token stores the expert's input and its inner activations.
    routed = model.top_k * plan.expert_imbalance
    experts = (routed + model.shared_experts) * per_unit * model.expert_size
    experts += routed * plan.expert_tensor * counted * hidden * (1 - saved)
    expert_layer = attention + profile.expert_activations * experts / tensor
    scores = 0.0
    if not plan.flash_attention:
        scores = 2.5 * counted * model.num_heads * model.seq_length / tensor
    layers = dense_layers + expert_layers
    if plan.recompute == 'full':
        return layers * residual + (expert_layer if expert_layers else dense_layer) + scores
    stored = dense_layers * dense_layer + expert_layers * expert_layer
    if plan.recompute == 'selective':
        return profile.selective_activations * stored + scores
    return stored + layers * scores


@lru_cache(maxsize=65_536)  # a search tries many plans with the same schedule
def _in_flight(
    schedule: Choice,
    stages: int,
    micro_batches: int,
    stage: int,
    counts: tuple[tuple[int, int], ...],
) -> tuple[int, int]:
    """Return the dense and the expert layers whose activations a stage stores at its peak.

    *counts* has both numbers of layers for each of its chunks.
    """
    has_larger_groups = len(counts) > 1 and micro_batches % stages
    if schedule.properties.is_periodic and not has_larger_groups:
        micro_batches = min(micro_batches, 4 * stages)
    plan = ParallelPlan(
        pipeline=stages,
        global_batch_size=micro_batches,
        schedule=schedule,
        virtual_stages=len(counts),
    )
    kind, chunk, _ = stage_order(plan, stage)
    stored = np.cumsum(STORED[kind, None] * np.array(counts)[chunk // stages], axis=0)
    dense_layers, expert_layers = stored[stored.sum(axis=1).argmax()].tolist()
    return dense_layers, expert_layers


def avoidable_bytes(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> float:
    """Return how much of a stage's estimated memory an FP8 or FP4 recipe can do without.

    A recipe can keep only the quantized weights, and then needs no more memory than with BF16. On
    some GPUs, it can offload activations to the host instead.
    """
    if not LOW_PRECISION_BYTES.get(plan.precision):
        return 0.0
    memory = stage_memory(model, plan, profile, stage)
    half_precision = stage_memory(model, replace(plan, precision='bf16'), profile, stage)
    offloaded = profile.offloaded_activations * memory.activations
    return max(memory.total - half_precision.total, offloaded)
