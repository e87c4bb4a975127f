"""Choose the faster way to compute a module, such as one `torch.func.vmap` call for all workers.

The choice follows from the module's structure and never from a timing, so that it and the rounding
that comes with it are the same in every run.
"""

from __future__ import annotations

import warnings
from collections.abc import Sequence
from statistics import median_low
from typing import Any

from bosphorus.simulator.learning.models.model import Part
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import parameters_of
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.preparation.template import Template

VECTOR_CHANNELS = 16
"""The number of channels that fill a vector register. With fewer, channels-last is slower."""

TRANSPOSED_WEIGHTS = 1_000_000
"""Convolution weights above which reordering them in every step costs more than it saves."""

VMAP_WORKERS = 5
"""The number of workers from which `vmap` makes up for its own overhead."""

VMAP_FLOPS = 2_500_000
"""Forward FLOPs per batch and layer below which a step's time is mostly overhead."""

VMAP_CONVOLUTION_FLOPS = 750_000
"""The same for a module with convolutions, which `vmap` turns into slower grouped ones."""

VMAP_PARAMETERS = 40_000
"""Parameters per layer above which stacking the workers' vectors costs more than it saves."""


def vectorized_gradients(
    module: Any,
    form: InputFormat,
    objective: Objective,
    parameters: Tensor,
    inputs: Tensor,
    targets: Tensor,
) -> tuple[Tensor, Tensor]:
    """Return the losses (W,) and gradients (W, d) of a deterministic module without statistics."""
    import torch

    shapes = {name: leaf.shape for name, leaf in parameters_of(module, trainable=True).items()}
    sizes = [shape.numel() for shape in shapes.values()]

    def batch_loss(vector: Tensor, batch: Tensor, expected: Tensor) -> Tensor:
        # a single split needs one backward pass over the vector instead of one per array
        parts = zip(shapes.items(), vector.split(sizes), strict=True)
        views = {name: part.view(shape) for (name, shape), part in parts}

        def call(*arguments: Any, **options: Any) -> Any:
            return torch.func.functional_call(module, views, arguments, options)

        return objective(form.forward(call, batch), expected)

    with warnings.catch_warnings():
        # vmap loops over the workers for a few operators, and warns about each one.
        warnings.filterwarnings('ignore', 'There is a performance drop', UserWarning)
        compute = torch.func.vmap(torch.func.grad_and_value(batch_loss))
        gradients, losses = compute(parameters, inputs, targets)
    return losses.detach(), gradients.detach()


def favors_vmap(module: Any, layers: Sequence[Part], workers: int, batch: int) -> bool:
    """Return whether one `vmap` call is faster than a loop over the workers."""
    import torch

    if workers < VMAP_WORKERS:
        return False
    has_kernels = any(len(array.shape) > 2 for layer in layers for array in layer.arrays.values())
    limit = VMAP_CONVOLUTION_FLOPS if has_kernels else VMAP_FLOPS
    return (
        batch * sum(layer.flops for layer in layers) <= limit * len(layers)
        and sum(layer.parameters for layer in layers) <= VMAP_PARAMETERS * len(layers)
        and not any(isinstance(layer, torch.nn.RNNBase) for layer in module.modules())
    )


def favors_channels_last(template: Template) -> bool:
    """Return whether a module's convolutions work, and are faster, in channels-last memory."""
    import torch

    layers = [layer for layer in template.module.modules() if isinstance(layer, torch.nn.Conv2d)]
    if not layers or median_low(layer.out_channels for layer in layers) < VECTOR_CHANNELS:
        return False
    if sum(p.numel() for layer in layers for p in layer.parameters()) > TRANSPOSED_WEIGHTS:
        return False
    try:
        with template.scratch() as module, torch.enable_grad():
            use_channels_last(module)
            template.objective().of(module, template.inputs.trial()).backward()
    except RuntimeError:  # `view` requires the default layout
        return False
    return True


def use_channels_last(module: Any) -> None:
    """Make the convolutions of *module* compute in channels-last memory. Shapes are unchanged."""
    import torch

    def convert(_: Any, arguments: tuple[Any, ...]) -> Any:
        if not arguments or arguments[0].ndim != 4:
            return None
        return arguments[0].to(memory_format=torch.channels_last), *arguments[1:]

    for layer in module.modules():
        if isinstance(layer, torch.nn.Conv2d):
            layer.register_forward_pre_hook(convert)
