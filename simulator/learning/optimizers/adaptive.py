"""Adaptive optimizers, which derive per-parameter learning rates from past gradients."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, NamedTuple

import numpy as np
from annotated_types import Ge, Gt, Lt
from pydantic import Strict

from bosphorus.simulator.aliases import Alias, accepts_aliases
from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.models.fused_step import FusedStep
from bosphorus.simulator.learning.optimizers.optimizer import (
    LearningRate,
    Optimizer,
    State,
    learning_rate,
    with_rule,
)
from bosphorus.simulator.registry.learning import OptimizerProperties

Decay = Annotated[float, Ge(0), Lt(1)]
Epsilon = Annotated[float, Gt(0), Alias('epsilon')]
Betas = Annotated[tuple[Decay, Decay], Strict(strict=False), Alias(parts=('beta1', 'beta2'))]


class SquaresState(NamedTuple):
    """Optimizer state with the sum or moving average of the squared gradients."""

    squares: Floats


@accepts_aliases
def adagrad(*, lr: LearningRate = 0.01, eps: Epsilon = 1e-10) -> Optimizer:
    """AdaGrad: divide each step by the square root of the sum of past squared gradients.

    s <- s + g^2, then w <- w - lr g / (sqrt(s) + eps).

    Parameters
    ----------
    lr : float
        Learning rate.
    eps : float
        Added to the denominator for numerical stability.

    Returns
    -------
    Optimizer

    References
    ----------
    .. [1] Duchi, Hazan & Singer, "Adaptive Subgradient Methods for Online Learning and
       Stochastic Optimization", JMLR 12, 2011.

    Checked against
    ---------------
    third party
        `torch.optim.Adagrad`, also run. Neither the paper's full text nor its authors' code was
        found.

    Examples
    --------
    >>> init, update = adagrad(lr=0.5)
    >>> w = np.array([1.0, 1.0])
    >>> update(np.array([3.0, -0.1]), init(w), w)[0].round(6)
    array([0.5, 1.5])
    """

    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        squares = state[0] + gradient * gradient
        step = gradient / (np.sqrt(squares) + eps)
        return parameters - learning_rate(lr, factor, parameters) * step, SquaresState(squares)

    return Optimizer(_zero_squares, with_rule(update, 'rmsprop', lr=lr, eps=eps, decay=1, weight=1))


@accepts_aliases
def rmsprop(
    *,
    lr: LearningRate = 0.001,
    alpha: Annotated[Decay, Alias('decay')] = 0.9,
    eps: Epsilon = 1e-8,
) -> Optimizer:
    """RMSProp: divide each step by the square root of a moving average of squared gradients.

    s <- alpha s + (1 - alpha) g^2, then w <- w - lr g / (sqrt(s) + eps).

    The average starts at 0 without bias correction, so the first steps are up to
    1/sqrt(1 - alpha) times as large as later ones.

    Parameters
    ----------
    lr : float
        Learning rate.
    alpha : float
        Decay factor of the moving average of squared gradients.
    eps : float
        Added to the denominator for numerical stability.

    Returns
    -------
    Optimizer

    References
    ----------
    .. [1] Tieleman & Hinton, "Lecture 6.5: RMSProp", Coursera: Neural Networks for Machine
       Learning, 2012.

    Checked against
    ---------------
    third party
        `torch.optim.RMSprop`, also run, and a quotation of the lecture's formula. The slides
        themselves were not found.

    Examples
    --------
    >>> init, update = rmsprop(lr=0.1, alpha=0.75)
    >>> w = np.array([1.0])
    >>> update(np.array([2.0]), init(w), w)[0].round(6)
    array([0.8])
    """

    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        squares = _average(state[0], gradient * gradient, alpha)
        step = gradient / (np.sqrt(squares) + eps)
        return parameters - learning_rate(lr, factor, parameters) * step, SquaresState(squares)

    with_rule(update, 'rmsprop', lr=lr, eps=eps, decay=alpha, weight=1 - alpha)
    return Optimizer(_zero_squares, update)


class MomentsState(NamedTuple):
    """Adam's moving averages of the gradient and its square, with their bias corrections.

    The weights are the same moving averages applied to ones: 1 - beta^t, with shape (..., 1). They
    replace a step counter, so that the states of workers at different steps can be stacked or
    averaged.
    """

    mean: Floats
    squares: Floats
    mean_weight: Floats
    squares_weight: Floats


@accepts_aliases
def adam(
    *,
    lr: LearningRate = 0.001,
    betas: Betas = (0.9, 0.999),
    eps: Epsilon = 1e-8,
    bias_correction: bool = True,
) -> Optimizer:
    """Adam: RMSProp with momentum and bias correction.

    m <- beta1 m + (1 - beta1) g, s <- beta2 s + (1 - beta2) g^2, both divided by 1 - beta^t,
    then w <- w - lr m / (sqrt(s) + eps).

    Parameters
    ----------
    lr : float
        Learning rate.
    betas : pair of float
        Decay factors of the moving averages of the gradient and of its square.
    eps : float
        Added to the denominator for numerical stability, after bias correction.
    bias_correction : bool
        Divide both averages, which start at 0, by 1 - beta^t. Without it, the first step is
        (1 - beta1) / sqrt(1 - beta2) times the learning rate (3.2 times by default), and the next
        steps are larger still.

    Returns
    -------
    Optimizer

    References
    ----------
    .. [1] Kingma & Ba, "Adam: A Method for Stochastic Optimization", ICLR 2015,
       arXiv:1412.6980.

    Checked against
    ---------------
    paper
        Algorithm 1, in a text conversion. The defaults agree too. For FedAdam, see the departures
        of `fedavg`.
    third party
        `torch.optim.Adam`, also run.

    Examples
    --------
    >>> init, update = adam(lr=0.1)
    >>> w = np.array([1.0, 1.0])
    >>> update(np.array([5.0, -0.2]), init(w), w)[0].round(6)
    array([0.9, 1.1])
    """
    adam = _adam(lr, betas, eps, weight_decay=0.0)
    return adam if bias_correction else adam._replace(init=_init_without_bias_correction)


@OptimizerProperties(
    departures={
        'update': (
            "As in PyTorch, the decay is multiplied by `lr`. In the authors' code it is not, so "
            'divide their decay by `lr`. They also add `eps` before the bias correction.'
        ),
    },
)
@accepts_aliases
def adamw(
    *,
    lr: LearningRate = 0.001,
    betas: Betas = (0.9, 0.999),
    eps: Epsilon = 1e-8,
    weight_decay: Annotated[float, Ge(0)] = 0.01,
) -> Optimizer:
    """AdamW: Adam with decoupled weight decay.

    w <- w - lr (Adam's step + weight_decay w).

    Adam would rescale an L2 penalty along with the gradient; decoupled decay shrinks all weights
    at the same rate.

    Parameters
    ----------
    lr : float
        Learning rate.
    betas : pair of float
        Decay factors of the moving averages of the gradient and of its square.
    eps : float
        Added to the denominator for numerical stability, after bias correction.
    weight_decay : float
        Each step shrinks the parameters by this fraction times the learning rate.

    Returns
    -------
    Optimizer

    References
    ----------
    .. [1] Loshchilov & Hutter, "Decoupled Weight Decay Regularization", ICLR 2019,
       arXiv:1711.05101.

    Checked against
    ---------------
    authors' code
        `loshchil/AdamW-and-SGDW` at 7e88245, `UPDATETORCHFILES/adam.lua`.
    third party
        `torch.optim.AdamW`, also run. We follow it.

    Examples
    --------
    >>> init, update = adamw(lr=0.1, weight_decay=0.5)
    >>> w = np.array([1.0])
    >>> update(np.array([0.0]), init(w), w)[0]
    array([0.95])
    """
    return _adam(lr, betas, eps, weight_decay)


class YogiState(NamedTuple):
    """Yogi's optimizer state: the first and second moments of the gradient."""

    mean: Floats
    squares: Floats


@OptimizerProperties(
    departures={
        'update': (
            "The authors' code corrects the bias of the moments. The departures of `fedavg` give "
            'the effect.'
        ),
    },
)
@accepts_aliases
def yogi(*, lr: LearningRate = 0.01, betas: Betas = (0.9, 0.99), eps: Epsilon = 1e-3) -> Optimizer:
    """Yogi: an Adam variant with an additive second-moment update and no bias correction.

    m <- beta1 m + (1 - beta1) g, s <- s - (1 - beta2) g^2 sign(s - g^2), then
    w <- w - lr m / (sqrt(s) + eps). As a `server_optimizer`, it gives FedYogi.

    Parameters
    ----------
    lr : float
        Learning rate.
    betas : pair of float
        Decay factors of the first and the second moment.
    eps : float
        Added to the denominator. It limits the adaptivity (tau in FedYogi).

    Returns
    -------
    Optimizer

    References
    ----------
    .. [1] Zaheer et al., "Adaptive Methods for Nonconvex Optimization", NeurIPS 2018.
    .. [2] Reddi et al., "Adaptive Federated Optimization", ICLR 2021.

    Checked against
    ---------------
    authors' code
        `google-research/federated` at a5af8c4, `utils/optimizers/yogi.py`.

    Examples
    --------
    >>> init, update = yogi(lr=0.1, eps=1e-9)
    >>> w = np.array([1.0, 1.0])
    >>> update(np.array([5.0, -0.2]), init(w), w)[0].round(6)
    array([0.9, 1.1])
    """

    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        mean = _average(state[0], gradient, betas[0])
        squared = gradient * gradient
        squares = state[1] - (1 - betas[1]) * squared * np.sign(state[1] - squared)
        step = mean / (np.sqrt(squares) + eps)
        return parameters - learning_rate(lr, factor, parameters) * step, YogiState(mean, squares)

    with_rule(update, 'yogi', lr=lr, betas=betas, eps=eps)
    return Optimizer(lambda start: YogiState(np.zeros_like(start), np.zeros_like(start)), update)


def _adam(lr: float, betas: tuple[float, float], eps: float, weight_decay: float) -> Optimizer:
    def update(
        gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        from bosphorus.simulator.learning.models.kernels import vector_operations

        shape, size = parameters.shape, parameters.shape[-1]
        weights = _next_corrections(state[2:], betas)
        if type(gradient) is DeviceArray:  # the kernel's formula
            mean = _average(state[0], gradient, betas[0])
            squares = _average(state[1], gradient * gradient, betas[1])
            step = mean / weights[0] / (np.sqrt(squares / weights[1]) + eps)
            rate = learning_rate(lr, factor, parameters)
            moved = parameters - rate * (step + weight_decay * parameters)
            return moved, MomentsState(mean, squares, *weights)
        rates = np.full(weights[0].shape, learning_rate(lr, factor, parameters))
        # Numba treats read-only arrays as another type; freezing all of them avoids a second
        # compilation
        moved, *moments = vector_operations.adam_step(
            *(freeze_array(np.ascontiguousarray(array).reshape(-1, size))
              for array in (gradient, *state[:2], parameters)),
            np.array(weights).reshape(2, -1), freeze_array(rates.ravel()),
            (betas[0], betas[1]), eps, weight_decay,
        )  # fmt: skip
        means, squares = (array.reshape(shape) for array in moments)
        return moved.reshape(shape), MomentsState(means, squares, *weights)

    def fuse(state: State, factor: float) -> tuple[FusedStep, State]:
        moments, weights = state[:2], _next_corrections(state[2:], betas)
        terms = float(betas[0]), float(betas[1]), weights[0].item(), weights[1].item(), float(eps)
        step = FusedStep(lr * factor, weight_decay, moments=moments, adam=terms)
        return step, MomentsState(*moments, *weights)

    with_rule(update, 'adam', fuse, lr=lr, betas=betas, eps=eps, weight_decay=weight_decay)
    return Optimizer(_zero_moments, update)


def _next_corrections(weights: Sequence[Floats], betas: Sequence[float]) -> list[Floats]:
    """Advance Adam's bias corrections, the weights of a `MomentsState`, by one step."""
    return [_average(old, 1.0, beta) for old, beta in zip(weights, betas, strict=True)]


def _average(old: Floats, new: Floats | float, decay: float) -> Floats:
    return decay * old + (1 - decay) * new


def _zero_squares(parameters: Floats) -> SquaresState:
    return SquaresState(np.zeros_like(parameters))


def _zero_moments(parameters: Floats) -> MomentsState:
    weight = np.zeros((*parameters.shape[:-1], 1), parameters.dtype)
    return MomentsState(np.zeros_like(parameters), np.zeros_like(parameters), weight, weight)


def _init_without_bias_correction(parameters: Floats) -> MomentsState:
    # weights that start at 1 stay at 1, which disables the correction
    state = _zero_moments(parameters)
    return state._replace(mean_weight=state.mean_weight + 1, squares_weight=state.mean_weight + 1)
