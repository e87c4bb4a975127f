"""Requests for gradients and local steps, and their results."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.optimizers import Optimizer, State
from bosphorus.simulator.learning.optimizers.optimizer import Position
from bosphorus.simulator.learning.samples.batches import Indices

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.arguments import UserFunction

LoadBatches: TypeAlias = Callable[[Indices], tuple[NDArray[Any], NDArray[Any]]]
"""Returns the inputs and targets of the samples with the given indices."""

GRADIENT = Optimizer(lambda _: (), lambda gradient, state, _, __=1.0: (gradient, state))
"""A pseudo-optimizer whose step returns the gradient in place of the parameters."""


class RequestKind(NamedTuple):
    """The batching key. Requests of one kind can be computed together."""

    optimizer: Optimizer
    steps: int
    batch_size: int
    has_noise: bool
    has_factors: bool
    pass_size: int | None = None

    def __hash__(self) -> int:
        """Identify an optimizer by its address if it is unhashable, as a mutable dataclass is."""
        try:
            return tuple.__hash__(self)
        except TypeError:
            return hash((id(self.optimizer), *self[1:]))


@dataclass(slots=True)
class Turn:
    """A worker's own PyTorch module before a task, which the task advances.

    Attributes
    ----------
    worker : int
    position : Position
    state : ModuleState, optional
        None before the first task.
    has_loss : bool
        Whether a batch of the task has given a loss, and was not skipped.
    """

    worker: int = 0
    position: Position = Position(steps=0)  # noqa: RUF009 - immutable
    state: Any = None
    has_loss: bool = False

    def position_after(self, steps: int) -> Position:
        """Return the position after this many more steps."""
        return self.position._replace(steps=self.position.steps + steps)


@dataclass(eq=False, slots=True)
class GradientRequest:
    """One worker's request for a gradient or for local optimizer steps.

    Attributes
    ----------
    parameters : array, shape (d,)
        The starting point.
    batches : array of int, shape (H, B)
        Sample indices, one batch per step.
    noise : array, shape (H, B, model.noise), or None
        The worker's random numbers, uniform on [0, 1).
    optimizer : Optimizer
        `GRADIENT` to request a gradient.
    state : State
        The initial optimizer state.
    factors : array, shape (H,), or None
        The factor on the learning rate at each step; None for a constant 1.
    pass_size : int, optional
        The samples per forward and backward pass, if a step accumulates gradients.
    statistics : array, shape (s,), optional
        The running statistics at the start, for a model whose training reads them.
    round : int, optional
        The worker's round, which a PyTorch module can read.
    turn : Turn, optional
    function : UserFunction, optional
        The step that replaces the loss of a PyTorch module. It requires a *turn*.
    meter : Meter, optional
        Measures the FLOPs of each step of a PyTorch module.
    """

    parameters: Floats
    batches: Indices
    noise: Floats | None
    optimizer: Optimizer
    state: State
    factors: Floats | None
    pass_size: int | None = field(default=None, kw_only=True)
    statistics: Floats | None = field(default=None, kw_only=True)
    round: int | None = field(default=None, kw_only=True)
    turn: Turn | None = field(default=None, kw_only=True)
    function: UserFunction | None = field(default=None, kw_only=True)
    meter: Any = field(default=None, kw_only=True)

    @property
    def kind(self) -> RequestKind:
        """The batching key."""
        steps, batch_size = self.batches.shape
        has_noise, has_factors = self.noise is not None, self.factors is not None
        return RequestKind(
            self.optimizer, steps, batch_size, has_noise, has_factors, self.pass_size
        )

    @property
    def passes(self) -> list[slice]:
        """The part of a step's batch that each pass computes. The last one may be smaller."""
        batch_size = self.batches.shape[1]
        size = self.pass_size or batch_size
        return [slice(start, start + size) for start in range(0, batch_size, size)]


class Result(NamedTuple):
    """The result of a `GradientRequest`: a gradient or the updated parameters.

    Attributes
    ----------
    value : array, shape (d,)
        Gradient, or parameters after the last step.
    loss : float
        Mean over samples and steps.
    state : State
        The optimizer state after the last step.
    statistics : array, shape (s,)
        The term that these batches add to the running statistics.
    remains : float
        The factor by which these batches decay the previous running statistics.
    """

    value: Floats
    loss: float
    state: State
    statistics: Floats
    remains: float


ResultTuple: TypeAlias = tuple[Floats, float, State, Floats, float]  # the parts of a `Result`


def decay_statistics(statistics: Floats, remains: float) -> Floats:
    """Multiply running statistics by the factor *remains*. A factor of 0 also clears infinities.

    Examples
    --------
    >>> decay_statistics(np.array([-np.inf]), 0.0).tolist()
    [0.0]
    """
    return remains * statistics if remains else np.zeros_like(statistics)


def load_batches(samples: Samples, batches: Indices) -> tuple[NDArray[Any], NDArray[Any]]:
    """Return the inputs and targets of the samples with the indices in *batches*."""
    return samples.inputs.take(batches, axis=0), samples.targets[batches]
