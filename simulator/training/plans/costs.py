"""Compute times and message sizes of one GPU under a parallel plan.

The step graph takes all its durations and sizes from these functions. Calibration passes a profile
whose constants are arrays, so the code must not branch on them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, NamedTuple

from simulator.cluster.device_profile import DeviceProfile
from simulator.learning.profiles.architecture import Architecture
from simulator.training.plans.plan import ParallelPlan

__all__ = [
    'Call',
    'PassCost',
    'UpdateCost',
    'activation_bytes',
    'chunk_parameters',
    'pass_cost',
    'stage_parameters',
    'update_cost',
]


class Call(NamedTuple):
    """A collective operation with its message size and repeat count.

    *size* is the size in bytes of the whole vector in one call.
    """

    kind: Literal['all_reduce', 'all_gather', 'reduce_scatter']
    size: float
    repeats: float = 1


class PassCost(NamedTuple):
    """The cost of one forward or backward pass of a micro-batch through a model chunk.

    Attributes
    ----------
    seconds : float
        Compute time, including recomputation.
    tensor : tuple of Call
        Collectives of the tensor-parallel group. They block computation.
    data : tuple of Call
        Collectives of the data-parallel group (ZeRO 2 and 3). They partly overlap the pass.
    """

    seconds: float
    tensor: tuple[Call, ...]
    data: tuple[Call, ...]


class UpdateCost(NamedTuple):
    """The cost of gradient synchronization, the optimizer step and the parameter all-gather."""

    gradients: tuple[Call, ...]
    seconds: float
    parameters: tuple[Call, ...]


def chunk_parameters(model: Architecture, plan: ParallelPlan, chunk: int) -> float:
    """Return a model chunk's parameter count per tensor-parallel rank, before ZeRO sharding."""
    has_output = chunk == plan.chunks - 1 and not (model.tied_embeddings and plan.pipeline == 1)
    tables = (chunk == 0) + has_output
    embeddings = tables * plan.padded_vocabulary(model.vocab_size) * model.hidden_size
    layers = plan.chunk_layers(model.num_layers)[chunk]
    return (layers * model.layer_parameters + embeddings) / plan.tensor


def stage_parameters(model: Architecture, plan: ParallelPlan, stage: int) -> float:
    """Return a stage's parameter count per tensor-parallel rank, before ZeRO sharding."""
    chunks = range(stage, plan.chunks, plan.pipeline)
    return sum(chunk_parameters(model, plan, chunk) for chunk in chunks)


def activation_bytes(model: Architecture, plan: ParallelPlan) -> float:
    """Return the activation bytes that one GPU sends to the next pipeline stage per micro-batch."""
    return model.element_bytes * _tokens(model, plan) * model.hidden_size / plan.tensor


def pass_cost(
    model: Architecture,
    plan: ParallelPlan,
    profile: DeviceProfile,
    chunk: int,
    backward: bool,
    tensor_seconds: Callable[[Call], float],
) -> PassCost:
    """Return the cost of one forward or backward pass through a model chunk.

    *tensor_seconds* gives the time of tensor-parallel calls on an idle network. Kernel launches
    continue during that time, so it counts toward the minimum time of a layer.
    """
    layers = plan.chunk_layers(model.num_layers)[chunk]
    passes = 2 + (plan.recompute == 'full') if backward else 1
    attention_passes = 2 + (plan.recompute != 'none') if backward else 1
    work = passes * _dense_seconds(model, plan, profile)
    work += attention_passes * _attention_seconds(model, plan, profile)

    tensor: tuple[Call, ...] = ()
    waiting = 0.0
    if plan.tensor > 1:
        per_layer = 4 if backward and plan.recompute == 'full' else 2
        call = Call('all_reduce', activation_bytes(model, plan) * plan.tensor, per_layer)
        waiting = tensor_seconds(call)
        tensor = (call._replace(repeats=per_layer * layers),)
    seconds = layers * (_soft_max(work + waiting, passes * profile.launch_seconds) - waiting)
    if chunk == plan.chunks - 1:
        seconds += (1 + backward) * _logits_seconds(model, plan, profile)

    data = []
    if plan.data > 1 and plan.zero >= 2:
        units = max(layers, 1)
        size = model.element_bytes * chunk_parameters(model, plan, chunk) / units
        if plan.zero == 3 or not backward:
            data.append(Call('all_gather', size, units))
        if backward:
            data.append(Call('reduce_scatter', size, units))
    return PassCost(seconds, tensor, tuple(data))


def update_cost(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> UpdateCost:
    """Return a pipeline stage's optimizer step cost, including data-parallel collectives."""
    parameters = stage_parameters(model, plan, stage)
    size = model.element_bytes * parameters
    updated = parameters / plan.data if plan.zero else parameters
    seconds = profile.optimizer_bytes * updated / profile.memory_bandwidth
    if plan.data == 1 or plan.zero >= 2:
        return UpdateCost((), seconds, ())
    if plan.zero == 1:
        return UpdateCost((Call('reduce_scatter', size),), seconds, (Call('all_gather', size),))
    return UpdateCost((Call('all_reduce', size),), seconds, ())


def _tokens(model: Architecture, plan: ParallelPlan) -> int:
    return plan.micro_batch_size * model.seq_length


def _soft_max(first: float, second: float) -> float:
    result: float = (first**4 + second**4) ** 0.25
    return result


def _gemm_seconds(profile: DeviceProfile, tokens: int, inputs: float, outputs: float) -> float:
    ideal = 2 * tokens * inputs * outputs / (profile.peak_flops * profile.gemm_efficiency)
    return ideal * (1 + profile.gemm_knee * (1 / tokens + 1 / inputs + 1 / outputs))


def _dense_seconds(model: Architecture, plan: ParallelPlan, profile: DeviceProfile) -> float:
    """Return the forward time of a layer's matrix products and elementwise operations."""
    tokens, hidden, tensor = _tokens(model, plan), model.hidden_size, plan.tensor
    shapes = (
        (hidden, (hidden + 2 * model.kv_size) / tensor),
        (hidden / tensor, hidden),
        (hidden, (1 + model.gated) * model.ffn_size / tensor),
        (model.ffn_size / tensor, hidden),
    )
    fraction = 0.5 / tensor + 0.5 / (tensor if plan.sequence_parallel else 1)
    elementwise = profile.elementwise_bytes * tokens * hidden * fraction / profile.memory_bandwidth
    return elementwise + sum(_gemm_seconds(profile, tokens, *shape) for shape in shapes)


def _attention_seconds(model: Architecture, plan: ParallelPlan, profile: DeviceProfile) -> float:
    """Return the forward-pass time of one layer's scaled dot-product attention."""
    pairs = _tokens(model, plan) * model.seq_length / plan.tensor
    flops = 4 * pairs * model.hidden_size
    if plan.flash_attention:  # a causal kernel skips half of the scores
        return flops / 2 / (profile.peak_flops * profile.attention_efficiency)
    softmax = 6 * pairs * model.num_heads / profile.memory_bandwidth / profile.softmax_efficiency
    return flops / (profile.peak_flops * profile.gemm_efficiency) + softmax


def _logits_seconds(model: Architecture, plan: ParallelPlan, profile: DeviceProfile) -> float:
    """Return the forward time of the output layer and the loss."""
    tokens = _tokens(model, plan)
    columns = plan.padded_vocabulary(model.vocab_size) / plan.tensor
    loss = 8 * tokens * columns / profile.memory_bandwidth
    return _gemm_seconds(profile, tokens, model.hidden_size, columns) + loss
