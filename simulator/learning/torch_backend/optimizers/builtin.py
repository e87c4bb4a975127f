"""In-place PyTorch versions of the built-in optimizers, which keep their state on the device.

Each function implements the formula of an `UpdateRule`. It uploads the initial state, and returns
a `DeviceOptimizer`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from bosphorus.simulator.learning.optimizers.optimizer import State, Update, rule_of
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.optimizers.missing_gradients import (
    OptionalGradients,
    lagging,
    shared_state,
)


class DeviceOptimizer(NamedTuple):
    """An optimizer during one task.

    Attributes
    ----------
    step : callable
        ``(parameters, gradient, factor)``. Updates the flat parameters in place, and may overwrite
        the gradient.
    state : callable
        Returns the parts of the current state as arrays, each where its initial value was. No step
        may follow.
    """

    step: Callable[[Tensor, Tensor, float], object]
    state: Callable[[], Sequence[Any]]


def on_device(update: Update, state: State, device: Device) -> DeviceOptimizer:
    """Return the device version of *update*. A plug-in's optimizer runs in NumPy."""
    if (rule := rule_of(update)) is None:
        return _on_arrays(update, state, device)
    return _RULES[rule.formula](state, device, **rule.options)


def _on_arrays(update: Update, state: State, device: Device, like: Any = None) -> DeviceOptimizer:
    """Call *update* itself, with arrays of the same type as *like*."""

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        nonlocal state
        before = device.result(parameters.clone(), like)
        moved, state = update(device.result(gradient, like), state, before, factor)
        device.upload(moved, parameters)

    return DeviceOptimizer(step, lambda: state)


def sgd(
    state: State,
    device: Device,
    *,
    lr: float,
    weight_decay: float,
    momentum: float = 0.0,
    nesterov: bool = False,
) -> DeviceOptimizer:
    """SGD with optional momentum."""
    buffers = [device.tensor(part) for part in state]

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        if weight_decay:
            gradient.add_(parameters, alpha=weight_decay)
        for velocity in buffers:
            device.torch.add(gradient, velocity, alpha=momentum, out=velocity)
            gradient = gradient.add_(velocity, alpha=momentum) if nesterov else velocity
        parameters.add_(gradient, alpha=-lr * factor)

    return DeviceOptimizer(step, lambda: [*map(device.result, buffers, state)])


def rmsprop(
    state: State, device: Device, *, lr: float, eps: float, decay: float, weight: float
) -> DeviceOptimizer:
    """RMSProp, or AdaGrad if *decay* and *weight* are 1."""
    squares = device.tensor(state[0])

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        squares.mul_(decay).addcmul_(gradient, gradient, value=weight)
        parameters.addcdiv_(gradient, squares.sqrt().add_(eps), value=-lr * factor)

    return DeviceOptimizer(step, lambda: [device.result(squares, state[0])])


def adam(
    state: State,
    device: Device,
    *,
    lr: float,
    betas: tuple[float, float],
    eps: float,
    weight_decay: float,
) -> DeviceOptimizer:
    """Adam with decoupled weight decay."""
    mean, squares = map(device.tensor, state[:2])
    weights = list(state[2:])  # the bias corrections

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        weights[:] = [beta * old + (1 - beta) for old, beta in zip(weights, betas, strict=True)]
        mean.lerp_(gradient, 1 - betas[0])
        squares.mul_(betas[1]).addcmul_(gradient, gradient, value=1 - betas[1])
        root = weights[1].item() ** 0.5
        size = device.torch.sqrt(squares, out=gradient).add_(eps * root)
        if weight_decay:
            parameters.mul_(1 - lr * factor * weight_decay)
        parameters.addcdiv_(mean, size, value=-lr * factor * root / weights[0].item())

    return DeviceOptimizer(step, lambda: [*map(device.result, (mean, squares), state), *weights])


def yogi(
    state: State, device: Device, *, lr: float, betas: tuple[float, float], eps: float
) -> DeviceOptimizer:
    """Yogi."""
    mean, squares = map(device.tensor, state)

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        mean.lerp_(gradient, 1 - betas[0])
        squared = gradient.square_()
        squares.addcmul_(squared, (squares - squared).sign_(), value=betas[1] - 1)
        parameters.addcdiv_(mean, squares.sqrt().add_(eps), value=-lr * factor)

    return DeviceOptimizer(step, lambda: [*map(device.result, (mean, squares), state)])


def extended(
    state: State,
    device: Device,
    *,
    inner: Update,
    inner_type: type[State],
    correction: bool,
    drift: bool,
    gradient_factor: float,
    sums_gradients: bool,
    proximal: bool,
    frozen_parts: Sequence[tuple[int, int]],
) -> DeviceOptimizer:
    """Another optimizer with gradient corrections, a proximal term and frozen layers."""
    count = correction + drift + sums_gradients + 2 * proximal
    sums = slice(correction + drift, correction + drift + sums_gradients)  # one extra or none
    extras = [*map(device.floats, state[:count])]
    optimizer = on_device(inner, inner_type(*state[count:]), device)

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        if gradient_factor != 1.0:
            gradient.mul_(gradient_factor)
        if correction:
            gradient.add_(extras[0])
        if proximal:
            gradient.addcmul_(extras[-1], parameters - extras[-2])
        frozen = [parameters[start:stop].clone() for start, stop in frozen_parts]
        for start, stop in frozen_parts:
            gradient[start:stop].zero_()
        for total in extras[sums]:
            total.add_(gradient)
        optimizer.step(parameters, gradient, factor)
        if drift:
            parameters.add_(extras[int(correction)], alpha=factor)
        for (start, stop), values in zip(frozen_parts, frozen, strict=True):
            parameters[start:stop] = values

    def current_state() -> Sequence[Any]:
        parts = [*state[:count], *optimizer.state()]
        parts[sums] = map(device.result, extras[sums], state[sums])
        return parts

    return DeviceOptimizer(step, current_state)


def max_norm(
    state: State,
    device: Device,
    *,
    inner: Update,
    limit: float,
    matrices: Sequence[tuple[slice, tuple[int, ...]]],
) -> DeviceOptimizer:
    """Another optimizer, followed by a limit on the norm of each unit's incoming weights."""
    optimizer = on_device(inner, state, device)

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        optimizer.step(parameters, gradient, factor)
        for place, shape in matrices:
            incoming = parameters[place].view(shape[0], -1)
            incoming.mul_((limit / incoming.norm(dim=1, keepdim=True)).clamp_(max=1))

    return DeviceOptimizer(step, optimizer.state)


def skipping(
    state: State, device: Device, *, inner: Update, exact: Any, optional: OptionalGradients
) -> DeviceOptimizer:
    """Another optimizer, which continues on arrays once a parameter has no gradient."""
    like = state[0] if state else device.empty_array
    is_exact = bool(lagging(state))
    if is_exact:
        optimizer = _on_arrays(exact.update, state, device, like)
    else:
        optimizer = on_device(inner, shared_state(state), device)

    def current_state() -> Sequence[Any]:
        parts = optimizer.state()
        return [*parts, *state[len(parts) :]]

    def step(parameters: Tensor, gradient: Tensor, factor: float) -> None:
        nonlocal optimizer, is_exact
        if not is_exact and optional.missing(gradient):
            optimizer = _on_arrays(exact.update, type(state)(*current_state()), device, like)
            is_exact = True
        optimizer.step(parameters, gradient, factor)

    return DeviceOptimizer(step, current_state)


def torch_optimizer(state: State, _: Device, *, session: Callable[[State], Any]) -> DeviceOptimizer:
    """Load the state into a user's `torch.optim.Optimizer`."""
    loaded = session(state)
    return DeviceOptimizer(loaded.step, loaded.state)


_RULES: dict[str, Callable[..., DeviceOptimizer]] = {
    'sgd': sgd,
    'rmsprop': rmsprop,
    'adam': adam,
    'yogi': yogi,
    'extended': extended,
    'max_norm': max_norm,
    'skipping': skipping,
    'torch': torch_optimizer,
}
