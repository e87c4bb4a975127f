"""The functional optimizer interface, in which the caller holds the state."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Annotated, Any, NamedTuple, Protocol

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.fused_step import FusedStep
from bosphorus.simulator.registry.validators import not_finite
from bosphorus.simulator.signatures.calls import defined_at, warn_of_result

State = tuple[Any, ...]
LearningRate = Annotated[float, Ge(0), Alias('learning_rate')]


class Update(Protocol):
    """The function that applies one optimizer step.

    Its signature is ``(gradient, state, parameters, factor) -> (parameters, state)``. The learning
    rate is multiplied by *factor*, which comes from a schedule or from the gradient's staleness; it
    is a scalar, or has shape (W, 1) with one value per worker. The inputs are not modified, and the
    results have the parameters' dtype. A diverging run may produce inf and nan.
    """

    def __call__(
        self, gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        """Apply one optimizer step and return the new parameters and state."""
        ...

    def __hash__(self) -> int:
        """Hash by identity, like a function."""
        ...


class Optimizer(NamedTuple):
    """An optimizer, defined by the pure functions `init` and `update`.

    Both take arrays of shape (d,), or (W, d) for a stack of workers. Updates are element-wise. A
    stack gives bitwise the same results as its rows alone, and a server's shard the same as that
    slice of the whole model.

    Attributes
    ----------
    init : callable
        ``parameters -> state``, a NamedTuple of arrays whose leading axes are those of the
        parameters, so that states of workers can be stacked and averaged as parameters can.
    update : Update
    """

    init: Callable[[Floats], State]
    update: Update


NEXT_STEP = -1


class Position(NamedTuple):
    """The progress of a run before an optimizer step, which PyTorch's schedulers follow.

    Attributes
    ----------
    rounds : int
        The completed rounds.
    steps_per_epoch : int
    steps : int
        The completed steps of one worker, or `NEXT_STEP` to continue the optimizer's own count.
    """

    rounds: int = 0
    steps_per_epoch: int = 1
    steps: int = NEXT_STEP


Fuse = Callable[[State, float], tuple[FusedStep, State]]
"""Maps a state and a factor on the learning rate to the next step and the state after it."""


class UpdateRule(NamedTuple):
    """The formula of a built-in update function, from which another backend can rebuild it.

    *fuse* is None unless a kernel can apply the update.
    """

    update: Update
    formula: str
    options: dict[str, Any]
    fuse: Fuse | None = None


def with_rule(update: Update, formula: str, fuse: Fuse | None = None, **options: Any) -> Update:
    """Attach an `UpdateRule` to an update function as its attribute `rule`."""
    update.rule = UpdateRule(update, formula, options, fuse)  # type: ignore[attr-defined]
    return update


def rule_of(update: Update) -> UpdateRule | None:
    """Return the formula of a built-in update function, or None for a plug-in's."""
    rule = getattr(update, 'rule', None)
    # `functools.wraps` copies the attribute to a function that does something else
    return rule if isinstance(rule, UpdateRule) and rule.update is update else None


def module_update(update: Update) -> Any:
    """Return the `TorchUpdate` that an update is or wraps, or None."""
    rule = rule_of(update)
    if rule is not None and 'inner' in rule.options:
        return module_update(rule.options['inner'])
    return update if getattr(update, 'needs_module', False) else None


def needs_module(update: Update) -> bool:
    """Return whether an update is, or wraps, a PyTorch optimizer. It takes one whole vector."""
    return module_update(update) is not None


def is_builtin_update(update: Update) -> bool:
    """Return whether an update is known to take a stack of workers. A user's may take only one."""
    rule = rule_of(update)
    if rule is None or needs_module(update):
        return False
    return 'inner' not in rule.options or is_builtin_update(rule.options['inner'])


def has_device_version(update: Update) -> bool:
    """Return whether an update computes with a `DeviceArray`. A plug-in's gets NumPy arrays."""
    return is_builtin_update(update) or needs_module(update)


def watch_optimizer(call: Callable[[], Any]) -> Any:
    """Wrap a plug-in optimizer so that it warns the first time it produces NaN or infinity.

    Steps whose gradient or parameters are already non-finite do not trigger the warning.
    """
    optimizer = call()
    if not isinstance(optimizer, Optimizer):
        return optimizer  # the caller reports the wrong type
    if needs_module(optimizer.update):
        return optimizer
    step = optimizer.update
    name = getattr(step, '__qualname__', 'update').partition('.')[0]

    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        result = step(gradient, state, parameters, factor)
        if isinstance(result, tuple) and (
            non_finite := not_finite(result[0], gradient, parameters)
        ):
            warn_of_result(
                f'{defined_at(step)}{name} (optimizer)', f'parameters of which {non_finite}'
            )
        return result

    return Optimizer(optimizer.init, update)


def learning_rate(rate: float, factor: float | Floats, parameters: Floats) -> Floats:
    """Return the learning rate times the schedule's *factor*, in the parameters' dtype."""
    if isinstance(factor, float):  # the common case
        return _constant(rate * factor, parameters.dtype)
    return np.asarray(np.multiply(rate, factor, dtype=np.float64), parameters.dtype)


@lru_cache(maxsize=64)
def _constant(value: float, dtype: np.dtype[Any]) -> Floats:
    """Return a cached zero-dimensional array for a scalar."""
    return np.array(value, dtype)  # multiplying by a Python float takes 50% longer
