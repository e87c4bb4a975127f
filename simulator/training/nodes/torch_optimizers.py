"""What a PyTorch optimizer needs from a run: its progress, and a call of `eval` before scoring."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, lru_cache
from math import ceil
from typing import Any

import numpy as np

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.learning import Learning, Optimizer, freeze_array
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers.optimizer import Position, module_update
from bosphorus.simulator.training.basics.journal.marks import Skippable, marked
from bosphorus.simulator.training.lazy.optimizers import Stepped
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import NodeState

_EVAL = Skippable()
_EVAL.user_code = "optimizer's `eval`"


@cache
def is_scheduled(optimizer: Optimizer) -> bool:
    """Return whether an optimizer has PyTorch schedulers, which need a `Position`."""
    update = module_update(optimizer.update)
    return update is not None and bool(update.traits.is_scheduled)


@cache
def has_eval(optimizer: Optimizer) -> bool:
    """Return whether an optimizer has other weights for evaluation than for training."""
    update = module_update(optimizer.update)
    return update is not None and bool(update.traits.has_eval)


def common_steps_per_epoch(learning: Learning) -> int:
    """Return the steps in which all workers together process as many samples as they hold."""
    batches = sum(map(learning.batch, range(len(learning.shards))))
    return ceil(sum(map(len, learning.shards)) / batches)


def local_position(node: NodeState, steps_per_epoch: int, round_steps: int, first: int) -> Position:
    """Return the position of local step *first* of a round, if all rounds have *round_steps*."""
    number, parts = node.subround
    earlier = ((node.round - 1) * parts + number) * round_steps
    return Position(node.round - 1, steps_per_epoch, earlier + first)


def with_position(optimizer: Optimizer, extras: Any, position: Position) -> Any:
    """Add *position* to the *extras* of `Graph.local_steps`, if the optimizer needs it."""
    return [*extras, np.array(position)] if is_scheduled(optimizer) else extras


def evaluation_model(optimizer: Optimizer, model: Vector, stepped: Vector) -> Vector:
    """Return *model* after the `eval` of an optimizer whose state is in *stepped*."""
    return model.graph.derive(_evaluating(optimizer), model, stepped, like=model)


class EvaluationModels:
    """Gives the model that each node would test and export, which its optimizer may decide."""

    def __init__(self) -> None:
        self._latest: dict[NodeState, tuple[Vector, Vector, Vector]] = {}

    def of(self, node: NodeState) -> Vector:
        """Return the node's model, after the `eval` of its optimizer if that has one."""
        model: Vector = node.model
        for states in (node.memory, node.optimizer_states):
            for key, stepped in states.items():
                if type(key) is Optimizer and has_eval(key):
                    latest = self._latest.get(node)
                    if latest is None or latest[0] is not model or latest[1] is not stepped:
                        latest = model, stepped, evaluation_model(key, model, stepped)
                        self._latest[node] = latest
                    return latest[2]
        return model


@lru_cache(maxsize=16)
def _evaluating(optimizer: Optimizer) -> Callable[[Floats, Stepped], Floats]:
    update = module_update(optimizer.update)

    @takes_device_arrays
    def weights(parameters: Floats, stepped: Stepped) -> Floats:
        result: Floats = update.evaluation_weights(parameters, stepped.state)
        return freeze_array(result)

    return marked(weights, _EVAL)
