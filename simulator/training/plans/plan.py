"""Parallel plans: the tensor, pipeline and data parallelism configuration of a training run."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

import numpy as np

from simulator.learning.arrays import Integers

__all__ = ['Algorithm', 'ParallelPlan', 'RankOrder', 'Recompute', 'ScheduleName']

Algorithm = Literal['auto', 'ring', 'tree']
RankOrder = Literal['tp-dp-pp', 'tp-pp-dp']
Recompute = Literal['none', 'selective', 'full']
ScheduleName = Literal['1f1b', 'gpipe']


@dataclass(frozen=True)
class ParallelPlan:
    """The tensor, pipeline and data parallelism settings of one worker.

    The fields are the keys of the scenario section `parallelism`. A *chunk* is a run of
    consecutive layers; chunk ``c`` is on stage ``c % pipeline``.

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
    schedule: ScheduleName = '1f1b'
    virtual_stages: int = 1
    zero: int = 0
    recompute: Recompute = 'none'
    sequence_parallel: bool = False
    flash_attention: bool = True
    algorithm: Algorithm = 'auto'
    order: RankOrder = 'tp-dp-pp'
    layers: tuple[int, ...] = ()

    @property
    def gpus(self) -> int:
        """The number of GPUs per worker."""
        return self.tensor * self.pipeline * self.data

    @property
    def chunks(self) -> int:
        """The number of model chunks, which is `pipeline` times `virtual_stages`."""
        return self.pipeline * self.virtual_stages

    @property
    def micro_batches(self) -> int:
        """The number of micro-batches that each pipeline processes per step."""
        return self.global_batch_size // (self.data * self.micro_batch_size)

    def ranks(self) -> Integers:
        """Return the global GPU ranks as an array of shape (data, pipeline, tensor)."""
        ranks = np.arange(self.gpus)
        if self.order == 'tp-pp-dp':
            return ranks.reshape(self.data, self.pipeline, self.tensor)
        return ranks.reshape(self.pipeline, self.data, self.tensor).swapaxes(0, 1)

    def chunk_layers(self, num_layers: int) -> tuple[int, ...]:
        """Return the number of layers in each chunk.

        Unless `layers` is given, leftover layers go to the chunks before the last one, which
        also computes the logits.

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
