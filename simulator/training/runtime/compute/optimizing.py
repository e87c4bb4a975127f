"""Take optimizer steps whose state a program holds, as described in `Node.optimize`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, NamedTuple, NoReturn

import numpy as np

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers import State
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.function_checks import UnsuitableLearningError
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.lazy.optimizers import (
    Stepped,
    parameters_of,
    state_part,
    stepping,
)
from bosphorus.simulator.training.lazy.vectors import Vector, check_vector, operand

_PROBE_LENGTH = 7  # no other part of a state is likely to have this shape


class Rest(NamedTuple):
    """The part of an optimizer's state that has no value per parameter, such as a step count."""

    vector: Vector
    length: int  # of the model or slice that it belongs to


class OptimizerState(dict[str, Any]):
    """The state that `Node.optimize` returns, which explains a name that it lacks."""

    def __missing__(self, name: str) -> NoReturn:
        names = ', '.join(repr(own) for own in self if own != 'rest') or 'none'
        raise UnsuitableLearningError(
            f'node.optimize: The state of `learning.optimizer` has no vector {name!r}. Its '
            f"vectors: {names}. Use the built-in `adam` or `adamw` for 'mean' and 'squares', or "
            "the built-in `sgd` with momentum for 'velocity'."
        )


def optimizer_step(
    optimizer: Optimizer, factor: float, model: Vector, gradient: Vector, state: Any
) -> tuple[Vector, OptimizerState]:
    """Return the model and the state after one step from *state*, which is None at first."""
    derive = model.graph.derive
    step, is_stateful = stepping(optimizer, factor)
    if not is_stateful:
        return derive(step, model, gradient, like=model), OptimizerState()
    names = _vector_names(optimizer)
    indices = tuple(names.values())
    previous = []
    if state is not None and state != {}:
        _check_state(state, names, model)
        vectors = [operand(model, check_vector('optimize', state[name])) for name in names]
        previous.append(derive(_as_stepped, state['rest'].vector, indices, *vectors))
    stepped = derive(step, model, gradient, *previous, like=model)
    new_state = OptimizerState()
    for name, index in names.items():
        new_state[name] = derive(state_part, stepped, index, length=model.length)
        new_state[name].start = model.start
    new_state['rest'] = Rest(derive(_rest_of, stepped, indices), model.length)
    return derive(parameters_of, stepped, like=model), new_state


def _check_state(state: Any, names: Mapping[str, int], model: Vector) -> None:
    if not isinstance(state, Mapping) or not isinstance(state.get('rest'), Rest):
        raise AlgorithmError(
            'node.optimize: Expected None or the state of an earlier call, found '
            f"{described_value(state)}. To replace a vector, pass `state | {{'mean': vector}}`."
        )
    if state.keys() != {*names, 'rest'}:
        raise AlgorithmError(
            f'node.optimize: Expected a state with the keys {[*names, "rest"]}, found {[*state]}.'
        )
    if state['rest'].length != model.length:
        raise AlgorithmError(
            f'node.optimize: The state belongs to {state["rest"].length} parameters, but the model '
            f'has {model.length}. Keep one state per slice.'
        )


@lru_cache(maxsize=64)
def _vector_names(optimizer: Optimizer) -> dict[str, int]:
    """Return the index in the optimizer's state of each array with one value per parameter."""
    state = optimizer.init(np.zeros(_PROBE_LENGTH, np.float32))
    fields = enumerate(getattr(state, '_fields', ()))
    return {name: index for index, name in fields if np.shape(state[index]) == (_PROBE_LENGTH,)}


def _with_arrays(state: State, indices: tuple[int, ...], arrays: Any) -> State:
    parts = dict(enumerate(state)) | dict(zip(indices, arrays, strict=True))
    return type(state)(*parts.values()) if indices else state


@takes_device_arrays
@pure
def _rest_of(stepped: Stepped, indices: tuple[int, ...]) -> Stepped:
    state = _with_arrays(stepped.state, indices, [None] * len(indices))
    return Stepped(np.empty(0, np.float32), state)


@takes_device_arrays
@pure
def _as_stepped(rest: Stepped, indices: tuple[int, ...], *arrays: Floats) -> Stepped:
    return rest._replace(state=_with_arrays(rest.state, indices, arrays))
