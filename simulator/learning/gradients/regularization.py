"""Regularization for any model: weight penalties, gradient clipping and max-norm."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any, NamedTuple

import numpy as np
from annotated_types import Ge, Gt
from numpy.typing import NDArray

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.models import Gradients, Model
from bosphorus.simulator.learning.models.model import Array, is_module_model
from bosphorus.simulator.learning.optimizers import Optimizer, State
from bosphorus.simulator.learning.optimizers.optimizer import with_rule
from bosphorus.simulator.results.measures import PENALTIES

Penalty = Annotated[float, Ge(0)]
Limit = Annotated[float, Gt(0)]
_CLIP_NORM = Alias('clip_norm')


class Regularization(NamedTuple):
    """Settings for weight penalties and gradient clipping, created by `regularization`."""

    l1: float
    l2: float
    max_norm: float | None
    clip_value: float | None
    max_grad_norm: Annotated[float | None, _CLIP_NORM]
    nonconvex: float = 0.0

    @property
    def penalties(self) -> dict[str, float]:
        """The factors of the penalties that are not 0, by the names of their options."""
        return {name: factor for name in PENALTIES if (factor := getattr(self, name))}

    def model(self, model: Model) -> Model:
        """Wrap *model* to apply the penalties and gradient clipping."""
        active = self.penalties or self.clip_value or self.max_grad_norm
        return Regularized(model, self) if active else model

    def optimizer(self, optimizer: Optimizer, model: Model) -> Optimizer:
        """Wrap *optimizer* to enforce the max-norm constraint after each step.

        This needs whole parameter vectors, so it does not work on a server's shard.
        """
        if self.max_norm is None:
            return optimizer
        return _bound_norms(optimizer, model, self.max_norm)


def regularization(
    *,
    l1: Penalty = 0.0,
    l2: Penalty = 0.0,
    nonconvex: Penalty = 0.0,
    max_norm: Limit | None = None,
    clip_value: Limit | None = None,
    max_grad_norm: Annotated[Limit, _CLIP_NORM] | None = None,
) -> Regularization:
    """Penalize or constrain the weights, and clip the gradients.

    Penalties and max-norm apply to weight matrices, not to one-dimensional arrays such as biases.

    Parameters
    ----------
    l1 : float
        Add l1 |w| to the loss for each weight, which encourages sparsity.
    l2 : float
        Add l2 w^2 / 2 to the loss for each weight.
    nonconvex : float
        Add nonconvex w^2 / (1 + w^2) to the loss for each weight.
    max_norm : float
        Maximum L2 norm of a unit's incoming weights, enforced by rescaling after each step.
    clip_value : float
        Clip each element of a worker's gradient to this magnitude.
    max_grad_norm : float
        Clip each worker's gradient to this L2 norm, after `clip_value`.

    Returns
    -------
    Regularization

    References
    ----------
    .. [1] Pascanu, Mikolov & Bengio, "On the difficulty of training recurrent neural networks",
       ICML 2013 (clipping).
    .. [2] Srebro & Shraibman, "Rank, Trace-Norm and Max-Norm", COLT 2005.

    Examples
    --------
    >>> regularization(l2=0.01).max_grad_norm is None
    True
    """
    return Regularization(l1, l2, max_norm, clip_value, max_grad_norm, nonconvex)


class Regularized:
    """A model wrapper that adds weight penalties to the loss and clips the gradients.

    Evaluation uses the loss without penalties.
    """

    def __init__(self, model: Model, rules: Regularization):
        self.dimension = model.dimension
        self.layers = model.layers
        self.forward_flops = model.forward_flops
        self.bytes = model.bytes
        self.noise = model.noise
        self.concurrent = getattr(model, 'concurrent', False)
        self.statistics = model.statistics
        self.init = model.init
        self.outputs = model.outputs
        self.signals = model.signals
        self.evaluate = model.evaluate
        self.footprint = model.footprint
        if is_module_model(model):
            self.statistics_momentum = model.statistics_momentum
        self.inner = model
        self.rules = rules
        self._is_weight = np.zeros(model.dimension, bool)
        self._is_weight_on_device: DeviceArray | None = None
        for place, _ in _matrices(model):
            self._is_weight[place] = True

    @DIVERGENCE
    def losses_and_gradients(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        targets: NDArray[Any],
        noise: Floats | None = None,
    ) -> Gradients:
        """Return the penalized losses and the penalized, clipped gradients."""
        result = self.inner.losses_and_gradients(parameters, inputs, targets, noise)
        self.regularize(parameters, result.losses, result.gradients)
        return result

    @DIVERGENCE
    def regularize(self, parameters: Floats, losses: Floats, gradients: Floats) -> None:
        """Add the penalties to *losses* and *gradients*, and clip the gradients, all in place."""
        if self.rules.penalties:
            costs, slopes = self.penalty(parameters)
            losses += costs
            gradients += slopes
        _clip(gradients, self.rules)

    def penalty(self, parameters: Floats) -> tuple[Floats, Floats]:
        """Return the sum of the penalties on *parameters*, of shape (..., d), and its gradient."""
        l1, l2, *_ = self.rules
        if type(parameters) is DeviceArray:
            if self._is_weight_on_device is None:
                mask = DeviceArray.from_host(self._is_weight, parameters.memory)
                self._is_weight_on_device = mask
            weights = parameters * self._is_weight_on_device
        else:
            weights = parameters * self._is_weight
        costs = l1 * np.abs(weights) + l2 / 2 * weights * weights
        slopes = l1 * np.sign(weights) + l2 * weights
        if self.rules.nonconvex:
            cost, slope = nonconvex_penalty(weights, self.rules.nonconvex)
            costs += cost
            slopes += slope
        return costs.sum(axis=-1), slopes


def unwrapped(model: Model) -> Model:
    """Return the model without its regularization."""
    return model.inner if isinstance(model, Regularized) else model


def nonconvex_penalty(weights: Any, factor: float) -> tuple[Any, Any]:
    """Return factor w^2 / (1 + w^2) and its derivative for each weight of an array or a tensor."""
    denominator = 1 + weights * weights
    damped = factor * weights / denominator  # stays finite if the square overflows
    return damped * weights, 2 * damped / denominator


def _clip(gradients: Floats, rules: Regularization) -> None:
    if rules.clip_value is not None:
        np.clip(gradients, -rules.clip_value, rules.clip_value, out=gradients)
    if rules.max_grad_norm is not None:
        squares = np.matmul(gradients[:, None], gradients[..., None])[..., 0]
        gradients *= np.minimum(1, rules.max_grad_norm / np.sqrt(squares))


def _bound_norms(optimizer: Optimizer, model: Model, limit: float) -> Optimizer:
    matrices = list(_matrices(model))
    is_module = is_module_model(model)  # PyTorch stores the units on the first axis

    @DIVERGENCE
    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        moved, state = optimizer.update(gradient, state, parameters, factor)
        for place, shape in matrices:
            sides, axis = ((shape[0], -1), -1) if is_module else ((-1, shape[-1]), -2)
            incoming = moved[..., place].reshape(*moved.shape[:-1], *sides)
            lengths = np.sqrt((incoming * incoming).sum(axis=axis, keepdims=True))
            incoming *= np.minimum(1, limit / lengths)
        return moved, state

    if is_module:
        with_rule(update, 'max_norm', inner=optimizer.update, limit=limit, matrices=matrices)
    return Optimizer(optimizer.init, update)


def _matrices(model: Model) -> Iterator[Array]:
    for layer in model.layers:
        yield from (array for array in layer.arrays.values() if len(array.shape) > 1)
