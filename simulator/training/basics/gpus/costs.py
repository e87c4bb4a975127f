"""Compute times and message sizes of one GPU under a parallel plan.

The step graph takes all its durations and sizes from these functions. Calibration passes a profile
whose constants are arrays, so the code must not branch on them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, NamedTuple

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.chunks import (
    Chunk,
    Parameters,
    model_chunks,
    parameters_of,
    stage_weights,
)
from bosphorus.simulator.training.basics.gpus.kernels import Kernels
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

Group = Literal['tensor', 'context', 'expert', 'data', 'expert_data']
Kind = Literal['all_reduce', 'all_gather', 'reduce_scatter', 'all_to_all']


class Call(NamedTuple):
    """A collective operation with its message size, its repeat count and the GPUs that take part.

    *size* is the size in bytes of the whole vector in one call. For an all-to-all, it is that of
    one GPU's tokens, before they are copied for each expert.
    """

    kind: Kind
    size: float
    repeats: float = 1
    group: Group = 'data'


class PassCost(NamedTuple):
    """The cost of one forward or backward pass of a micro-batch through a model chunk.

    Attributes
    ----------
    seconds : float
        Compute time, including recomputation.
    tensor : tuple of Call
        Collectives of the tensor-parallel group. The fraction `tensor_exposed` blocks computation.
    data : tuple of Call
        Collectives of the data-parallel groups (ZeRO 2 and 3). They partly overlap the pass.
    context : tuple of Call
        The exchange of keys and values, which partly overlaps attention.
    expert : tuple of Call
        The all-to-all exchanges of tokens. They block computation.
    attention_seconds : float
        The part of *seconds* that *context* can overlap; 0 without context parallelism.
    """

    seconds: float
    tensor: tuple[Call, ...]
    data: tuple[Call, ...]
    context: tuple[Call, ...] = ()
    expert: tuple[Call, ...] = ()
    attention_seconds: float = 0.0


class UpdateCost(NamedTuple):
    """The cost of gradient synchronization, the optimizer step and the parameter all-gather."""

    gradients: tuple[Call, ...]
    seconds: float
    parameters: tuple[Call, ...]


def chunk_parameters(model: Architecture, plan: ParallelPlan, chunk: int) -> float:
    """Return a model chunk's parameter count per GPU, before ZeRO sharding."""
    return sum(parameters_of(model, plan, model_chunks(model, plan)[chunk]))


def stage_parameters(model: Architecture, plan: ParallelPlan, stage: int) -> float:
    """Return a stage's parameter count per GPU, before ZeRO sharding."""
    return sum(stage_weights(model, plan, stage))


def activation_bytes(model: Architecture, plan: ParallelPlan) -> float:
    """Return the activation bytes that one GPU sends to the next pipeline stage per micro-batch."""
    return model.element_bytes * plan.tokens(model.seq_length) * model.hidden_size / plan.tensor


def overlaps_tensor(plan: ParallelPlan, profile: DeviceProfile) -> bool:
    """Return whether tensor-parallel collectives overlap the matrix products."""
    if plan.tensor_overlap is None:
        return profile.tensor_overlap and plan.sequence_parallel
    return plan.tensor_overlap


def tensor_exposed(plan: ParallelPlan, profile: DeviceProfile) -> float:
    """Return the fraction of the tensor-parallel traffic that cannot overlap computation."""
    return profile.tensor_exposed if overlaps_tensor(plan, profile) else 1.0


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
    contents, kernels = model_chunks(model, plan)[chunk], Kernels(model, plan, profile)
    # Work in multiples of a forward pass. LoRA computes no gradients of the frozen weights.
    repeats = backward and plan.recompute == 'full'
    passes = 1 + backward + repeats
    products = passes - (backward and plan.lora)
    attention = (1 + backward + (backward and plan.recompute != 'none')) * kernels.attention()
    common = attention + products * kernels.projections() + passes * kernels.elementwise()
    exchanges = 1 + repeats  # how often the traffic of a forward pass is sent
    size = activation_bytes(model, plan)

    def layer_seconds(work: float, all_reduces: int) -> float:
        waiting = 0.0
        if plan.tensor > 1:
            call = Call('all_reduce', size * plan.tensor, exchanges * all_reduces, 'tensor')
            waiting = tensor_exposed(plan, profile) * tensor_seconds(call)
        return _soft_max(common + work + waiting, passes * profile.launch_seconds) - waiting

    seconds = contents.dense_layers * layer_seconds(products * kernels.feed_forward(), 2)
    all_reduces = 2 * contents.dense_layers
    if contents.expert_layers:
        per_layer = 1 + bool(model.shared_experts)  # routed experts use the all-to-all instead
        work = products * kernels.experts()
        work += passes * (kernels.permutation() + profile.routing_seconds)
        seconds += contents.expert_layers * layer_seconds(work, per_layer)
        all_reduces += per_layer * contents.expert_layers
    seconds += contents.outputs * (1 + (backward and not plan.lora)) * kernels.logits()

    cost = PassCost(seconds, (), _sharded_calls(model, plan, contents, backward))
    if plan.tensor > 1:
        call = Call('all_reduce', size * plan.tensor, exchanges * all_reduces, 'tensor')
        cost = cost._replace(tensor=(call,))
    if plan.context > 1:
        calls = _context_calls(model, plan, contents.layers, backward)
        cost = cost._replace(context=calls, attention_seconds=contents.layers * attention)
    if plan.expert_gpus > 1 and contents.expert_layers:
        call = Call('all_to_all', size, 2 * exchanges * contents.expert_layers, 'expert')
        cost = cost._replace(expert=(call,))
    return cost


def weight_pass_seconds(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, chunk: int, forward: PassCost
) -> float:
    """Return the time of the half of a backward pass that computes the gradient of the weights.

    It is that of the *forward* pass without attention, which has no weights (Qi et al., "Zero
    Bubble Pipeline Parallelism", Table 1).
    """
    attention = model_chunks(model, plan)[chunk].layers * Kernels(model, plan, profile).attention()
    return 0.0 if plan.lora else forward.seconds - attention


def split_backward(backward: PassCost, weights_seconds: float) -> list[PassCost]:
    """Return the costs of a backward pass's halves: for the input, and for the weights.

    The only communication of the second is the reduction of the gradients.
    """
    reductions = tuple(call for call in backward.data if call.kind == 'reduce_scatter')
    weights = PassCost(weights_seconds, (), reductions)
    seconds = backward.seconds - weights.seconds
    inputs = backward._replace(
        seconds=seconds,
        data=tuple(call for call in backward.data if call not in reductions),
        attention_seconds=min(backward.attention_seconds, seconds),
    )
    return [inputs, weights]


def update_cost(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, stage: int
) -> UpdateCost:
    """Return a pipeline stage's optimizer step cost, including data-parallel collectives."""
    if plan.lora:  # the adapters are negligible
        return UpdateCost((), 0.0, ())
    weights = stage_weights(model, plan, stage)
    updated = sum(weights)
    if plan.zero:
        updated = weights.dense / plan.replicas + weights.experts / plan.expert_replicas
    seconds = profile.optimizer_bytes * updated / profile.memory_bandwidth
    if plan.zero == 0:
        return UpdateCost(_data_calls('all_reduce', model, plan, weights), seconds, ())
    gradients = _data_calls('reduce_scatter', model, plan, weights) if plan.zero == 1 else ()
    parameters = _data_calls('all_gather', model, plan, weights) if plan.zero < 3 else ()
    return UpdateCost(gradients, seconds, parameters)


def _sharded_calls(
    model: Architecture, plan: ParallelPlan, chunk: Chunk, backward: bool
) -> tuple[Call, ...]:
    """Return the collectives of ZeRO 2 and 3 during one pass, which are issued layer by layer."""
    if plan.zero < 2:
        return ()
    weights, units = parameters_of(model, plan, chunk), max(chunk.layers, 1)
    calls = _data_calls('all_gather', model, plan, weights, units) if plan.zero == 3 else ()
    if backward and not plan.lora:
        calls += _data_calls('reduce_scatter', model, plan, weights, units)
    return calls


def _data_calls(
    kind: Kind, model: Architecture, plan: ParallelPlan, weights: Parameters, parts: int = 1
) -> tuple[Call, ...]:
    """Return a collective over the replicas of the dense weights, and one for the experts."""
    groups: tuple[tuple[Group, int, float], ...] = (
        ('data', plan.replicas, weights.dense),
        ('expert_data', plan.expert_replicas, weights.experts),
    )
    return tuple(
        Call(kind, model.element_bytes * count / parts, parts, group)
        for group, members, count in groups
        if members > 1 and count
    )


def _context_calls(
    model: Architecture, plan: ParallelPlan, layers: int, backward: bool
) -> tuple[Call, ...]:
    """Return the collectives that pass keys and values, and their gradients, around the ring."""
    width = sum(kind.layers * kind.kv_size for kind in model.attentions) / model.num_layers
    size = model.element_bytes * plan.micro_batch_size * model.seq_length * width / plan.tensor
    gathers = 1 + (backward and plan.recompute != 'none')
    gather = Call('all_gather', size, gathers * layers, 'context')
    return (gather, Call('reduce_scatter', size, layers, 'context')) if backward else (gather,)


def _soft_max(first: float, second: float) -> float:
    result: float = (first**4 + second**4) ** 0.25
    return result
