"""Compute the gradients of many workers in one `torch.func.vmap` call."""

from __future__ import annotations

import warnings
from typing import Any

from simulator.learning.torch_backend.device import Tensor
from simulator.learning.torch_backend.modules.objective import Objective
from simulator.learning.torch_backend.modules.tensors import parameters_of

__all__ = ['vectorized_gradients']


def vectorized_gradients(
    module: Any, objective: Objective, parameters: Tensor, inputs: Tensor, targets: Tensor
) -> tuple[Tensor, Tensor]:
    """Return the losses (W,) and gradients (W, d) of a deterministic module without statistics."""
    import torch

    shapes = {name: leaf.shape for name, leaf in parameters_of(module, trainable=True).items()}
    sizes = [shape.numel() for shape in shapes.values()]

    def batch_loss(vector: Tensor, batch: Tensor, expected: Tensor) -> Tensor:
        # a single split needs one backward pass over the vector instead of one per array
        parts = zip(shapes.items(), vector.split(sizes), strict=True)
        views = {name: part.view(shape) for (name, shape), part in parts}
        return objective(torch.func.functional_call(module, views, (batch,)), expected)

    with warnings.catch_warnings():
        # vmap loops over the workers for a few operators, and warns about each one.
        warnings.filterwarnings('ignore', 'There is a performance drop', UserWarning)
        compute = torch.func.vmap(torch.func.grad_and_value(batch_loss))
        gradients, losses = compute(parameters, inputs, targets)
    return losses.detach(), gradients.detach()
