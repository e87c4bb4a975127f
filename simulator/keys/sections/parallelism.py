"""The `parallelism` section of a scenario."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, ClassVar

from annotated_types import Ge, Le, MaxLen
from pydantic import Field

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.registry import PIPELINE_SCHEDULES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.gpus.plan import (
    Algorithm,
    MatrixPrecision,
    RankOrder,
    Recompute,
)

Degree = Annotated[int, Ge(1), Le(100_000)]
Batch = Annotated[int, Ge(1), Le(100_000_000)]


class Parallelism(Section):
    """How the model in `learning.simulate_as` is split across the GPUs of a worker."""

    without: ClassVar[Mapping[str, str]] = {
        'fsdp': 'For FSDP, set `zero: 3`.',
        **dict.fromkeys(
            ('micro_batches', 'gradient_accumulation_steps'),
            'The number of micro-batches is derived as global_batch_size / (workers x data x '
            'micro_batch_size).',
        ),
    }

    tensor: Annotated[Degree, Alias('tp')] = 1
    """Tensor-parallel degree: the number of GPUs that each layer is split across."""
    pipeline: Annotated[Degree, Alias('pp')] = 1
    """Pipeline-parallel degree: the number of stages."""
    data: Annotated[Degree, Alias('dp')] | None = None
    """Data-parallel degree within a worker. By default a worker fills one site or the cluster."""
    global_batch_size: Batch
    """Sequences per step of the whole job. They are divided equally among the workers."""
    micro_batch_size: Batch = 1
    """Sequences per forward pass. Gradients accumulate over the micro-batches of a step."""
    schedule: Annotated[Choice, PIPELINE_SCHEDULES] = PIPELINE_SCHEDULES.choice('1f1b')
    """Order of the forward and backward passes on each stage."""
    virtual_stages: Annotated[int, Ge(1), Le(1000)] = 1
    """Model chunks per stage. More than 1 interleaves them."""
    layers: Annotated[list[Annotated[int, Ge(0)]], MaxLen(100_000)] = Field(default=[])
    """Number of transformer layers per chunk, in model order. By default, an even split."""
    zero: Annotated[int, Ge(0), Le(3)] = 0
    """ZeRO stage over `data`: 1 shards the optimizer, 2 also gradients, 3 (FSDP) also weights."""
    recompute: Recompute = 'none'
    """Activation recomputation: none, the attention scores (selective), or whole layers (full)."""
    sequence_parallel: bool = False
    """Shard normalization and dropout over the tensor-parallel group too."""
    flash_attention: bool = True
    """Use fused attention kernels, which do not store the attention scores."""
    algorithm: Algorithm = 'auto'
    """All-reduce algorithm within a worker. `auto` selects the faster algorithm per call."""
    order: RankOrder = 'tp-dp-pp'
    """Rank order, innermost dimension first. The last dimension spans the slowest links."""
    context: Annotated[Degree, Alias('cp')] = 1
    """Context-parallel degree: the number of GPUs that each sequence is split across."""
    expert: Annotated[Degree, Alias('ep')] = 1
    """Expert-parallel degree: the GPUs of a stage that a layer's experts are divided among."""
    expert_tensor: Degree = 1
    """Number of GPUs that each expert is split across."""
    expert_imbalance: Annotated[float, Ge(1), Le(100_000)] = 1.0
    """Tokens that the busiest GPU's experts compute, relative to the mean. 1 is balanced."""
    precision: MatrixPrecision = 'bf16'
    """Precision of the blocks' matrix products. `bf16` keeps the model's own precision."""
    tensor_overlap: bool | None = None
    """Overlap tensor-parallel traffic with computation. By default, as the software stack does."""
    lora: bool = False
    """Freeze the weights, as in LoRA fine-tuning. Adapters cost nothing within a worker."""
    ddp_buckets: bool | None = None
    """Overlap data-parallel traffic as far as the buckets of `training: ddp` allow.

    By default, purely data-parallel plans without ZeRO do, unless a calibration measured them. The
    others overlap the fraction that was fitted to the device, but never more than the buckets
    allow. `false` uses only that fraction.
    """
    check_memory: bool = True
    """Reject a plan whose memory estimate exceeds the GPU's capacity, instead of warning."""
