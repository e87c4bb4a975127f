"""The layers and parameters that one GPU holds under a parallel plan."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan


class Chunk(NamedTuple):
    """The contents of a model chunk.

    Attributes
    ----------
    dense_layers, expert_layers : int
    tables : int
        Number of embedding tables: the input embedding and the output layer.
    outputs : int
        Number of times that the chunk computes logits.
    """

    dense_layers: int
    expert_layers: int
    tables: int
    outputs: int

    @property
    def layers(self) -> int:
        """The number of transformer layers."""
        return self.dense_layers + self.expert_layers


class Parameters(NamedTuple):
    """The parameter counts of one GPU before ZeRO sharding: routed experts, and all the rest."""

    dense: float
    experts: float


def model_chunks(model: Architecture, plan: ParallelPlan) -> tuple[Chunk, ...]:
    """Return the contents of each chunk, in model order."""
    return _chunks(
        plan.chunk_layers(model.num_layers),
        model.dense_layers if model.experts else model.num_layers + model.mtp_layers,
        model.mtp_layers,
        shares_table=model.tied_embeddings and plan.pipeline == 1,
    )


@lru_cache(maxsize=1024)  # a search tries many plans with the same chunks
def _chunks(
    layers: tuple[int, ...], dense_layers: int, mtp_layers: int, *, shares_table: bool
) -> tuple[Chunk, ...]:
    chunks = []
    for number, count in enumerate(layers):
        is_last = number == len(layers) - 1
        total = count + is_last * mtp_layers
        dense = min(dense_layers, total)
        dense_layers -= dense
        tables = (number == 0) + (is_last and not shares_table)
        chunks.append(Chunk(dense, total - dense, tables, is_last * (1 + mtp_layers)))
    return tuple(chunks)


def parameters_of(model: Architecture, plan: ParallelPlan, chunk: Chunk) -> Parameters:
    """Return the parameters of a chunk on one GPU."""
    dense = chunk.tables * plan.padded_vocabulary(model.vocab_size) * model.hidden_size
    dense += chunk.dense_layers * model.layer_parameters
    dense += chunk.expert_layers * model.unrouted_parameters
    experts = chunk.expert_layers * model.experts * model.expert_parameters
    return Parameters(dense / plan.tensor, experts / plan.expert_gpus)


def stage_weights(model: Architecture, plan: ParallelPlan, stage: int) -> Parameters:
    """Return the parameters of all chunks of a pipeline stage on one GPU."""
    chunks = model_chunks(model, plan)[stage :: plan.pipeline]
    return parameters_of(model, plan, Chunk(*map(sum, zip(*chunks, strict=True))))
