"""The step time and the memory of a whole model on one GPU.

A decoder is a parallel plan of one GPU. Other models use a formula whose four constants were fitted
to tests/validation/single_gpu.csv.
"""

from __future__ import annotations

from dataclasses import replace

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.learning.profiles import Profile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.costs import (
    pass_cost,
    update_cost,
    weight_pass_seconds,
)
from bosphorus.simulator.training.basics.gpus.gpu_memory import GpuMemory, peak_memory
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

EFFICIENCY = 0.82
"""Fraction of the peak FLOP/s that matrix products and convolutions reach."""

FLOAT32_CONVOLUTION_EFFICIENCY = 1.5
"""The same for convolutions without tensor cores, whose algorithms save FLOPs (Winograd, FFT)."""

ACTIVATION_PASSES = 17.0
"""Number of times that a step reads or writes each stored activation."""

OPERATOR_SECONDS = 5.3e-4
"""Minimum time per operator and step, set by kernel launches."""

TF32_SPEED = 0.5  # relative to half precision; a slower GPU computes float32 without tensor cores


def step_seconds(model: Profile, gpu: DeviceProfile, batch_size: int, passes: int = 1) -> float:
    """Return the time of one training step of a *model* with layers, over *passes* batches.

    Examples
    --------
    >>> from bosphorus.simulator.cluster.devices.presets import GPUS
    >>> from bosphorus.simulator.learning.profiles.images import resnet50
    >>> round(128 / step_seconds(resnet50(), GPUS['v100'], 128), -1)
    370.0
    """
    if model.architecture is not None:
        return _decoder_seconds(model.architecture, _plan_of(model, batch_size), gpu, passes)
    peak = gpu.peak_flops
    convolution_efficiency = EFFICIENCY
    if model.precision == 'float32':
        peak *= gpu.float32_speed
        if gpu.float32_speed < TF32_SPEED:
            convolution_efficiency = FLOAT32_CONVOLUTION_EFFICIENCY
    operators = list(model.operators)
    forward_seconds = sum(
        op.flops / peak / (convolution_efficiency if op.kind == 'indivisible' else EFFICIENCY)
        for op in operators
    )
    # Attention that is not fused also stores its scores, before and after the softmax.
    activations = sum(op.kept + op.scratch + 2 * op.scores for op in operators)
    memory_seconds = ACTIVATION_PASSES * model.element * activations / gpu.memory_bandwidth
    busy_seconds = batch_size * (model.gradient_passes * forward_seconds + memory_seconds)
    return passes * max(busy_seconds, OPERATOR_SECONDS * len(operators))


def layer_work(model: Profile, gpu: DeviceProfile | None, batch_size: int) -> list[float]:
    """Divide the FLOPs of a *model* among its layers, in proportion to their time on *gpu*.

    A decoder's blocks launch many small kernels, so they run at fewer FLOP/s than its output layer.
    The layers of other models, and on devices without a preset, all run at the same speed.
    """
    flops = [layer.flops for layer in model.layers]
    if gpu is None or model.architecture is None:
        return flops
    layers = model.architecture.num_layers, 0
    plan = replace(_plan_of(model, batch_size), pipeline=2, layers=layers)
    blocks, output = (_pass_seconds(model.architecture, plan, gpu, chunk) for chunk in (0, 1))
    speed = sum(flops) / (blocks + output)
    return [*(speed * blocks * own / sum(flops[:-1]) for own in flops[:-1]), speed * output]


def attention_fractions(model: Profile, gpu: DeviceProfile | None, batch_size: int) -> list[float]:
    """Return the fraction of each layer's forward pass on *gpu* that attention takes."""
    if gpu is None or model.architecture is None:
        return [
            sum(operator.attention_flops for operator in layer.operators) / (layer.flops or 1.0)
            for layer in model.layers
        ]
    layers = model.architecture.num_layers, 0
    plan = replace(_plan_of(model, batch_size), pipeline=2, layers=layers, lora=False)
    forward = pass_cost(model.architecture, plan, gpu, 0, False, lambda _: 0.0)
    weights = weight_pass_seconds(model.architecture, plan, gpu, 0, forward)
    return [1 - weights / forward.seconds] * (len(model.layers) - 1) + [0.0]


def decoder_memory(
    model: Profile, gpu: DeviceProfile, batch_size: int, moments: int
) -> GpuMemory | None:
    """Return the peak memory of a decoder, or None for another *model*.

    *moments* is the number of optimizer state values per parameter.
    """
    if model.architecture is None:
        return None
    architecture = replace(model.architecture, moments=moments)
    return peak_memory(architecture, _plan_of(model, batch_size), gpu)


def _plan_of(model: Profile, batch_size: int) -> ParallelPlan:
    return ParallelPlan(
        global_batch_size=batch_size, micro_batch_size=batch_size, lora=bool(model.frozen)
    )


def _decoder_seconds(
    model: Architecture, plan: ParallelPlan, gpu: DeviceProfile, passes: int
) -> float:
    return passes * _pass_seconds(model, plan, gpu, 0) + update_cost(model, plan, gpu, 0).seconds


def _pass_seconds(model: Architecture, plan: ParallelPlan, gpu: DeviceProfile, chunk: int) -> float:
    """Return the time of a forward and a backward pass through a model chunk."""
    return sum(
        pass_cost(model, plan, gpu, chunk, is_backward, lambda _: 0.0).seconds
        for is_backward in (False, True)
    )
