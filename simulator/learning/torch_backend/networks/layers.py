"""PyTorch versions of the basic layers.

Each function has the name and options of its constructor in `bosphorus.simulator.learning.models`.
It returns ``forward(weights, inputs, context)``, for tensors with the same shapes as the arrays
there.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from bosphorus.simulator.learning.models.activations import LEAK, LEAKS, ActivationName
from bosphorus.simulator.learning.models.convolution import Padding, Pooling, axis
from bosphorus.simulator.learning.models.embedding import sinusoids
from bosphorus.simulator.learning.models.layer import Context, Shape
from bosphorus.simulator.learning.models.normalization import EPSILON
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor

Views = Sequence[Tensor]
Forward = Callable[[Views, Tensor, Context], Tensor]


def batched_linear(weights: Views, inputs: Tensor) -> Tensor:
    """Apply each worker's linear layer to its inputs.

    The inputs have shape (W, ..., k), the matrix (W, k, u) and the bias (W, u).
    """
    import torch

    rows = inputs.reshape(len(inputs), -1, inputs.shape[-1])
    sums = torch.baddbmm(weights[1][:, None], rows, weights[0])
    return sums.view(*inputs.shape[:-1], -1)


def dense(**_: object) -> Forward:
    """Apply a fully connected layer."""
    return lambda weights, inputs, context: batched_linear(weights, inputs)


def dense_without_bias(**_: object) -> Forward:
    """Multiply each worker's inputs by its matrix."""
    return lambda weights, inputs, context: inputs @ weights[0]


def curve(name: ActivationName) -> Callable[[Tensor], Tensor]:
    """Return the PyTorch function for a parameter-free activation such as ReLU or tanh."""
    from torch.nn import functional

    curves: dict[ActivationName, Callable[[Tensor], Tensor]] = {
        'relu': functional.relu,
        'tanh': functional.tanh,
        'sigmoid': functional.sigmoid,
        'leaky_relu': lambda x: functional.leaky_relu(x, LEAK),
        'elu': functional.elu,
        'step': lambda x: x.sign().clamp(min=0),
    }
    return curves[name]


def activation(name: ActivationName, **_: object) -> Forward:
    """Apply an activation function, including those with a random or learned slope."""
    if name in {'rrelu', 'prelu'}:
        return _rrelu if name == 'rrelu' else _prelu
    activated = curve(name)
    return lambda weights, inputs, context: activated(inputs)


def _rrelu(weights: Views, inputs: Tensor, context: Context) -> Tensor:
    low, high = LEAKS
    noise: Tensor = context.noise
    leaks = (low + high) / 2 if noise is None else low + (high - low) * noise.view(inputs.shape)
    return inputs.where(inputs > 0, inputs * leaks)


def _prelu(weights: Views, inputs: Tensor, context: Context) -> Tensor:
    rows = inputs.reshape(len(inputs), -1, inputs.shape[-1])
    return rows.where(rows > 0, rows * weights[0][:, None]).view(inputs.shape)


def convolution(
    *, inputs: Shape, kernel: int, stride: int, padding: Padding, **_: object
) -> Forward:
    """Apply a 2D convolution, with each worker's channels as a separate group."""
    from torch.nn import functional

    down, across = (axis(length, kernel, stride, padding) for length in inputs[:2])
    margins = across.before, across.after, down.before, down.after

    def forward(weights: Views, images: Tensor, context: Context) -> Tensor:
        workers = len(images)
        maps = functional.pad(images.permute(1, 0, 4, 2, 3).flatten(1, 2), margins)
        kernels = weights[0].permute(0, 4, 3, 1, 2).flatten(0, 1)
        outputs = functional.conv2d(maps, kernels, weights[1].flatten(), stride, groups=workers)
        return outputs.unflatten(1, (workers, -1)).permute(1, 0, 3, 4, 2)

    return forward


def pool(*, size: int, kind: Pooling, **_: object) -> Forward:
    """Apply max or average pooling."""
    from torch.nn import functional

    reduce = functional.max_pool2d if kind == 'max' else functional.avg_pool2d

    def forward(weights: Views, images: Tensor, context: Context) -> Tensor:
        pooled = reduce(images.flatten(0, 1).permute(0, 3, 1, 2), size)
        return pooled.permute(0, 2, 3, 1).unflatten(0, images.shape[:2])

    return forward


def reshape(*, outputs: Shape, **_: object) -> Forward:
    """Reshape each sample."""
    return lambda weights, inputs, context: inputs.reshape(*inputs.shape[:2], *outputs)


def embedding(*, tokens: int, **_: object) -> Forward:
    """Look up the embedding of each token, with zeros for padding."""
    import torch

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        starts = tokens * torch.arange(len(inputs), device=inputs.device)
        rows = inputs.clamp(min=0) + starts[:, None, None]
        vectors = torch.nn.functional.embedding(rows, weights[0].flatten(0, 1))
        return vectors if context.present is None else vectors * context.present[..., None]

    return forward


def positional_encoding(*, width: int, start: int, **_: object) -> Forward:
    """Add a sinusoidal positional encoding."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        return inputs + inputs.new_tensor(
            sinusoids(inputs.shape[2], width, start, np.dtype(np.float64))
        )

    return forward


def dropout(*, share: float, **_: object) -> Forward:
    """Apply inverted dropout during training."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        if context.noise is None:
            return inputs
        return inputs * (context.noise >= share).view(inputs.shape) / (1 - share)

    return forward


def channel_dropout(*, share: float, **_: object) -> Forward:
    """Apply inverted dropout to whole channels during training."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        if context.noise is None:
            return inputs
        return inputs * (context.noise >= share)[:, :, None, None] / (1 - share)

    return forward


def batch_norm(**_: object) -> Forward:
    """Apply batch normalization, using the running statistics in evaluation mode."""

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        rows = inputs.reshape(len(inputs), -1, inputs.shape[-1])
        if context.training:
            mean, variance = rows.mean(1), rows.var(1, correction=0)
            unbiased = variance.detach() * (rows.shape[1] / max(1, rows.shape[1] - 1))
            measured: Views = context.statistics
            for kept, value in zip(measured, (mean.detach(), unbiased), strict=True):
                kept.copy_(value)
        else:
            mean, variance = context.statistics
        scale = weights[0] / (variance + EPSILON).sqrt()
        return ((rows - mean[:, None]) * scale[:, None] + weights[1][:, None]).view(inputs.shape)

    return forward


def layer_norm(**_: object) -> Forward:
    """Apply layer normalization to each time step."""
    from torch.nn import functional

    def forward(weights: Views, inputs: Tensor, context: Context) -> Tensor:
        scale, shift = (weight[:, None, None] for weight in weights)
        return functional.layer_norm(inputs, inputs.shape[-1:], eps=EPSILON) * scale + shift

    return forward
