"""Parallel plans: how a training run is split across the GPUs of a worker."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal

import numpy as np

from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.signatures import Choice

Algorithm = Literal['auto', 'ring', 'tree']
MatrixPrecision = Literal['bf16', 'fp8', 'fp4']
RankOrder = Literal['tp-dp-pp', 'tp-pp-dp']
Recompute = Literal['none', 'selective', 'full']


@dataclass(frozen=True)
class ParallelPlan:
    """The parallelism settings of one worker.

    The fields are the keys of the scenario section `parallelism`. A *chunk* is a run of
    consecutive layers; chunk ``c`` is on stage ``c % pipeline``. A *replica* is one pipeline
    of tensor-parallel groups, with a copy of the dense weights.

    Examples
    --------
    >>> plan = ParallelPlan(tensor=2, pipeline=2, data=2, global_batch_size=16)
    >>> plan.gpus, plan.micro_batches, plan.ranks()[0].tolist()
    (8, 8, [[0, 1], [4, 5]])
    """

    tensor: int = 1
    pipeline: int = 1
    data: int = 1
    global_batch_size: int = 1
    micro_batch_size: int = 1
    schedule: Choice | str = '1f1b'
    virtual_stages: int = 1
    zero: int = 0
    recompute: Recompute = 'none'
    sequence_parallel: bool = False
    flash_attention: bool = True
    algorithm: Algorithm = 'auto'
    order: RankOrder = 'tp-dp-pp'
    layers: tuple[int, ...] = ()
    context: int = 1
    expert: int = 1
    expert_tensor: int = 1
    expert_imbalance: float = 1.0
    precision: MatrixPrecision = 'bf16'
    tensor_overlap: bool | None = None
    lora: bool = False
    ddp_buckets: bool | None = None

    @property
    def gpus(self) -> int:
        """The number of GPUs per worker."""
        return self.tensor * self.pipeline * self.replicas

    @property
    def replicas(self) -> int:
        """The number of copies of the dense weights, which is `data` times `context`."""
        return self.data * self.context

    @property
    def expert_gpus(self) -> int:
        """The number of GPUs that together hold one copy of a layer's experts."""
        return self.expert * self.expert_tensor

    @property
    def expert_replicas(self) -> int:
        """The number of copies of each expert."""
        return self.tensor * self.replicas // self.expert_gpus

    @property
    def is_ddp(self) -> bool:
        """Whether every GPU holds the whole model and optimizer, as in PyTorch's DDP."""
        return self.zero == 0 and self.gpus == self.data and self.expert_gpus == 1

    @property
    def chunks(self) -> int:
        """The number of model chunks, which is `pipeline` times `virtual_stages`."""
        return self.pipeline * self.virtual_stages

    @property
    def micro_batches(self) -> int:
        """The number of micro-batches that each pipeline processes per step."""
        return self.global_batch_size // (self.data * self.micro_batch_size)

    def settings(self, workers: int = 1) -> dict[str, Any]:
        """Return the keys of `parallelism` for a job in which all *workers* have this plan."""
        schedule = self.schedule if isinstance(self.schedule, str) else self.schedule.plain()
        batch = workers * self.global_batch_size
        return {**vars(self), 'schedule': schedule, 'global_batch_size': batch}

    def tokens(self, seq_length: int) -> float:
        """Return the number of tokens that one replica processes per pass."""
        return self.micro_batch_size * seq_length / self.context

    def ranks(self) -> Integers:
        """Return the global GPU ranks as an array of shape (replicas, pipeline, tensor).

        The replicas that share a sequence are consecutive.
        """
        ranks = np.arange(self.gpus)
        if self.order == 'tp-pp-dp':
            grid = ranks.reshape(self.data, self.pipeline, self.context, self.tensor)
            return grid.swapaxes(1, 2).reshape(self.replicas, self.pipeline, self.tensor)
        return ranks.reshape(self.pipeline, self.replicas, self.tensor).swapaxes(0, 1)

    def chunk_layers(self, num_layers: int) -> tuple[int, ...]:
        """Return the number of layers in each chunk.

        Unless `layers` is given, leftover layers go to the chunks before the last one, which
        also computes the logits. With more chunks than layers, the last chunk and then the first
        have no layer.

        Examples
        --------
        >>> ParallelPlan(pipeline=4).chunk_layers(30)
        (7, 8, 8, 7)
        """
        if self.layers:
            return self.layers
        base, leftover = divmod(num_layers, self.chunks)
        return (base,) * (self.chunks - 1 - leftover) + (base + 1,) * leftover + (base,)

    def padded_vocabulary(self, vocab_size: int) -> int:
        """Round the vocabulary size up to a multiple of 128 times the tensor-parallel degree."""
        multiple = 128 * self.tensor
        return -(-vocab_size // multiple) * multiple
