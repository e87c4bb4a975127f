"""Feasibility and memory checks for parallel plans, with suggested fixes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import prod
from typing import Any

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.gpu_memory import peak_memory
from bosphorus.simulator.training.basics.gpus.passes import (
    WEIGHT,
    interleaving_error,
    pipeline_passes,
    schedule_of,
)
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.units import format_bytes

MAX_PASSES = 2_000_000  # per pipeline and step


def divisors(number: int) -> list[int]:
    """Return the divisors of a number in ascending order.

    Examples
    --------
    >>> divisors(12)
    [1, 2, 3, 4, 6, 12]
    """
    small = [factor for factor in range(1, int(number**0.5) + 1) if number % factor == 0]
    return sorted({*small, *(number // factor for factor in small)})


def plan_errors(
    model: Architecture, plan: ParallelPlan, workers: int = 1
) -> Iterator[tuple[str, str]]:
    """Yield a (key, error message) pair for each invalid setting of the plan of *workers*."""
    degrees = [degree for degree in divisors(model.num_heads) if _splits_kv(model, degree)]
    if plan.tensor not in degrees:
        heads = f'{model.num_heads} attention heads ({model.num_kv_heads} key-value heads)'
        valid = ', '.join(map(str, degrees))
        yield (
            'tensor',
            (
                f"The model's {heads} cannot be split evenly across {plan.tensor} GPUs. Use one "
                f'of {valid}.'
            ),
        )
    yield from _layer_errors(model, plan)
    yield from _context_errors(model, plan)
    yield from _expert_errors(model, plan)
    if plan.tensor_overlap and plan.tensor > 1 and not plan.sequence_parallel:
        yield 'tensor_overlap', 'Overlap requires `sequence_parallel: true`. Set it as well.'
    if message := batch_error(workers * plan.global_batch_size, plan, workers):
        yield 'global_batch_size', message
    else:
        yield from _schedule_errors(plan, workers)


def batch_error(batch: int, plan: ParallelPlan, workers: int) -> str:
    """Return an error if the *batch* of all *workers* is not whole micro-batches, or else ''."""
    factors = {'the workers': workers} if workers > 1 else {}
    factors |= {'`data`': plan.data, '`micro_batch_size`': plan.micro_batch_size}
    unit = prod(factors.values())
    if not batch % unit:
        return ''
    return (
        f'The batch size must be a multiple of {" x ".join(factors)} = '
        f'{" x ".join(map(str, factors.values()))} = {unit}, found {batch}. Use '
        f'{-(-batch // unit) * unit}, or change `data` or `micro_batch_size`.'
    )


def precision_errors(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile
) -> Iterator[tuple[str, str]]:
    """Yield a (key, error message) pair if the GPU or the model rules out the plan's precision."""
    speeds = {'bf16': 1.0, 'fp8': profile.fp8_speed, 'fp4': profile.fp4_speed}
    if not speeds[plan.precision]:
        supported = ' or '.join(name for name, speed in speeds.items() if speed)
        yield 'precision', f'{profile.name} does not support {plan.precision}. Use {supported}.'
    elif plan.precision != 'bf16' and model.element_bytes == 4:
        message = (
            f'{plan.precision} requires a half-precision model, found float32. Set `precision: '
            'bfloat16` in `learning.simulate_as`.'
        )
        yield 'precision', message


def _context_errors(model: Architecture, plan: ParallelPlan) -> Iterator[tuple[str, str]]:
    if plan.context == 1:
        return
    if model.seq_length % (2 * plan.context):
        message = (
            f'The sequence length ({model.seq_length}) must be a multiple of 2 x `context` = '
            f'{2 * plan.context}, so that all GPUs get equal work. Change one of them.'
        )
        yield 'context', message
    if not plan.flash_attention:
        yield 'context', 'Context parallelism requires `flash_attention: true`. Set it as well.'


def _expert_errors(model: Architecture, plan: ParallelPlan) -> Iterator[tuple[str, str]]:
    if not model.experts:
        for key in ('expert', 'expert_tensor', 'expert_imbalance'):
            if getattr(plan, key) != 1:
                yield key, f'`{key}` requires a mixture of experts, found a dense model. Remove it.'
        return
    stage_gpus = plan.tensor * plan.replicas
    if model.experts % plan.expert:
        message = (
            f"The model's {model.experts} experts cannot be split evenly across {plan.expert} "
            f'GPUs. Use one of {", ".join(map(str, divisors(model.experts)))}.'
        )
        yield 'expert', message
    elif stage_gpus % plan.expert_gpus:
        message = (
            f'`expert` x `expert_tensor` = {plan.expert_gpus} must divide the GPUs of a stage, '
            f'`tensor` x `context` x `data` = {stage_gpus}. Change the degrees.'
        )
        yield 'expert', message
    if model.expert_size % plan.expert_tensor:
        message = (
            f'The width of an expert ({model.expert_size}) must be a multiple of `expert_tensor`, '
            f'found {plan.expert_tensor}.'
        )
        yield 'expert_tensor', message
    if plan.expert_imbalance > plan.expert:
        message = (
            f'A GPU can receive at most `expert` = {plan.expert} times the mean load, found '
            f'{plan.expert_imbalance:g}. Use a smaller value.'
        )
        yield 'expert_imbalance', message


def _splits_kv(model: Architecture, degree: int) -> bool:
    """Return whether the key-value heads can be evenly split or replicated across *degree* GPUs."""
    return model.num_kv_heads % degree == 0 or degree % model.num_kv_heads == 0


def _layer_errors(model: Architecture, plan: ParallelPlan) -> Iterator[tuple[str, str]]:
    chunks = (
        f'`pipeline` x `virtual_stages` = {plan.pipeline} x {plan.virtual_stages} = {plan.chunks}'
    )
    if not plan.layers:
        if plan.chunks > model.num_layers + 2:
            message = (
                f"{chunks} exceeds the model's {model.num_layers} layers, its embedding and its "
                'output layer. Use fewer stages.'
            )
            yield 'pipeline', message
    elif len(plan.layers) != plan.chunks:
        yield 'layers', f'Expected one layer count per chunk ({chunks}), found {len(plan.layers)}.'
    elif sum(plan.layers) != model.num_layers:
        total = sum(plan.layers)
        yield (
            'layers',
            (
                f"The per-chunk layer counts must sum to the model's {model.num_layers} layers, "
                f'found {total}.'
            ),
        )


def _schedule_errors(plan: ParallelPlan, workers: int) -> Iterator[tuple[str, str]]:
    if (passes := 2 * plan.chunks * plan.micro_batches) > MAX_PASSES:
        message = (
            f'{plan.micro_batches:,} micro-batches require {passes:,} passes per step, but at '
            f'most {MAX_PASSES:,} can be simulated. Increase `micro_batch_size` or reduce '
            '`global_batch_size`.'
        )
        yield 'global_batch_size', message
        return
    unit = workers * plan.data * plan.micro_batch_size * plan.pipeline
    if message := interleaving_error(plan, f'Set `global_batch_size` to a multiple of {unit}'):
        yield 'virtual_stages', message
    elif schedule_of(plan).is_custom and (message := _custom_schedule_error(plan)):
        yield 'schedule', message


def _custom_schedule_error(plan: ParallelPlan) -> str:
    try:
        passes = pipeline_passes(plan)
    except PlacementError as error:
        return str(error)
    if plan.recompute == 'full' and not plan.lora and WEIGHT in passes.kind:
        return (
            f'The schedule `{schedule_of(plan).name}` splits the backward pass. With `recompute: '
            "full`, a postponed 'W' would have to keep or repeat the recomputation, which is not "
            "simulated. Set `recompute: selective`, or use 'B' passes."
        )
    if (passes.chunk % plan.pipeline == passes.stage).all():
        return ''
    return (
        f'A plan has stage k on device k % {plan.pipeline}, but the schedule '
        f'`{schedule_of(plan).name}` assigns the stages differently. Use it in `training.pipeline`.'
    )


def memory_remedy(
    model: Architecture, plan: ParallelPlan, profile: DeviceProfile, capacity: float
) -> str:
    """Return advice on how to make a plan fit in *capacity* bytes per GPU.

    The advice lists each change of a single setting that is sufficient.
    """
    options: dict[str, tuple[Any, ...]] = {
        'micro_batch_size': (1,),
        'schedule': ('1f1b',),
        'flash_attention': (True,),
        'sequence_parallel': (True,),
        'zero': (1, 2, 3),
        'recompute': ('selective', 'full'),
    }
    changes = []
    for key, values in options.items():
        for value in values:
            changed = replace(plan, **{key: value})
            needed = peak_memory(model, changed, profile).total
            if changed != plan and needed <= capacity:
                changes.append(f'`{key}: {str(value).lower()}` ({format_bytes(needed)})')
                break
    remedy = f'Increase `{"expert" if model.experts else "tensor"}` or `pipeline`'
    if changes:
        remedy = f'The model fits with {" or ".join(changes)}'
    return (
        f'{remedy}. Run `bosphorus plan` to search for the best values of the settings that '
        'you leave unset, or set `parallelism.check_memory: false` to run the plan anyway.'
    )
