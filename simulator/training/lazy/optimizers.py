"""Optimizer wrappers for lazy evaluation."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, lru_cache
from typing import Any, NamedTuple, Self

import numpy as np

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.requests import GRADIENT
from bosphorus.simulator.learning.optimizers import State
from bosphorus.simulator.learning.optimizers.optimizer import (
    Position,
    has_device_version,
    learning_rate,
    with_rule,
)
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.journal.marks import Skippable, marked, pure

_OPTIMIZER_STEP = Skippable()
_OPTIMIZER_STEP.user_code = 'optimizer'


class Stepped(NamedTuple):
    """The parameters and the optimizer state after one or more optimizer steps."""

    parameters: Floats
    state: State


@takes_device_arrays
@pure
def parameters_of(stepped: Stepped) -> Floats:
    """Return the parameters after an optimizer step."""
    return stepped.parameters


@takes_device_arrays
@pure
def state_part(stepped: Stepped, index: int) -> Floats:
    """Return one array of the state after an optimizer step."""
    return stepped.state[index]  # type: ignore[no-any-return]


def checked_optimizer(optimizer: Any) -> Optimizer:
    """Check that the argument is an `Optimizer`, and return it."""
    if not isinstance(optimizer, Optimizer):
        raise AlgorithmError(
            'Expected an optimizer, such as `bosphorus.plugin.sgd(lr=0.7)`, found '
            f'{described_value(optimizer)}.'
        )
    return optimizer


@cache
def has_state(optimizer: Optimizer) -> bool:
    """Return whether an optimizer keeps state between steps."""
    return optimizer is not GRADIENT and bool(optimizer.init(np.zeros(3, np.float32)))


@lru_cache(maxsize=256)
def stepping(optimizer: Optimizer, factor: float) -> tuple[Callable[..., Any], bool]:
    """Return an optimizer's step function and a flag that is True if the optimizer is stateful.

    The function is ``(parameters, gradient) -> parameters`` for a stateless optimizer, and
    ``(parameters, gradient, previous=None, position=None) -> Stepped`` otherwise. A position
    replaces the first part of the state.
    """

    def step(
        start: Floats,
        gradient: Floats,
        previous: Stepped | None = None,
        position: Position | None = None,
    ) -> Stepped:
        state = optimizer.init(start) if previous is None else previous.state
        if position is not None:
            state = type(state)(np.array(position), *state[1:])
        return Stepped(*optimizer.update(gradient, state, start, factor))

    stays_on_device = has_device_version(optimizer.update)
    if has_state(optimizer):
        return takes_device_arrays(marked(step, _OPTIMIZER_STEP), stays_on_device), True
    update = optimizer.update
    no_state = optimizer.init(np.empty(0, np.float32))

    def stateless_step(start: Floats, gradient: Floats) -> Floats:
        return update(gradient, no_state, start, factor)[0]

    return takes_device_arrays(marked(stateless_step, _OPTIMIZER_STEP), stays_on_device), False


class ExtendedState(tuple[Any, ...]):
    """The state of an optimizer wrapped by `wrap_optimizer`.

    It holds the extra inputs, followed by the state of the wrapped optimizer.
    """

    __slots__ = ()

    def __new__(cls, *parts: Any) -> Self:
        """Create the tuple from positional arguments, to match the constructor of a named tuple."""
        return super().__new__(cls, parts)


class ExtendedTorchState(ExtendedState):
    """An `ExtendedState` that ends in the parts of a `TorchState`, and compares like it."""

    __slots__ = ()

    def for_comparison(self) -> tuple[Any, ...]:
        """Return parts that are equal for equal states."""
        from bosphorus.simulator.learning.torch_backend.optimizers.session import TorchState

        count = len(self) - len(TorchState._fields)
        return *self[:count], TorchState(*self[count:])


@cache
def wrap_optimizer(
    optimizer: Optimizer,
    *,
    correction: bool,
    proximal: bool,
    frozen_parts: tuple[tuple[int, int], ...],
    drift: bool = False,
    gradient_factor: float = 1.0,
    sums_gradients: bool = False,
) -> Optimizer:
    """Wrap an optimizer to support gradient corrections, a proximal term and frozen parameters.

    The extra inputs are prepended to the state, so that workers with different inputs can share one
    batch. Where present, they are the correction, the drift, the sum of the gradients so far, and
    the anchor and the coefficient (an array of shape (1,)) of the proximal term. *gradient_factor*
    multiplies the gradient of the loss.
    """
    count = correction + drift + sums_gradients + 2 * proximal
    sums = slice(correction + drift, correction + drift + sums_gradients)  # one extra or none
    inner_type = type(optimizer.init(np.zeros(3, np.float32)))
    state_type = ExtendedTorchState if hasattr(inner_type, 'for_comparison') else ExtendedState

    def init(start: Floats) -> ExtendedState:
        return state_type(*[start] * count, *optimizer.init(start))  # the caller fills them in

    def update(
        gradient: Floats, state: Any, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, Any]:
        if gradient_factor != 1.0:
            gradient = gradient * gradient_factor
        if correction:
            gradient = gradient + state[0]
        if proximal:
            anchor, coefficient = state[count - 2 : count]
            gradient = gradient + coefficient * (parameters - anchor)
        if frozen_parts:
            gradient = gradient.copy()
            for start, stop in frozen_parts:
                gradient[..., start:stop] = 0.0
        moved, inner = optimizer.update(gradient, inner_type(*state[count:]), parameters, factor)
        if drift:
            moved = moved + state[int(correction)] * learning_rate(1.0, factor, parameters)
        for start, stop in frozen_parts:  # weight decay moves them even without a gradient
            moved[..., start:stop] = parameters[..., start:stop]
        extras = list(state[:count])
        extras[sums] = [total + gradient for total in extras[sums]]
        return moved, state_type(*extras, *inner)

    with_rule(
        update,
        'extended',
        inner=optimizer.update,
        inner_type=inner_type,
        correction=correction,
        drift=drift,
        gradient_factor=gradient_factor,
        sums_gradients=sums_gradients,
        proximal=proximal,
        frozen_parts=frozen_parts,
    )
    return Optimizer(init, update)
