"""Compute many workers of a small module in one `torch.func.vmap` call per step.

The choice follows from the module's structure and never from a timing, so that it and the rounding
that comes with it are the same in every run.
"""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import cached_property, partial
from itertools import chain
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.gradients.layers import cache_sized, compute_stacked
from bosphorus.simulator.learning.gradients.requests import (
    GradientRequest,
    RequestKind,
    ResultTuple,
)
from bosphorus.simulator.learning.models.model import Gradients, Model
from bosphorus.simulator.learning.optimizers.optimizer import needs_module
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import flatten, parameters_of
from bosphorus.simulator.learning.torch_backend.engines.eager import EagerEngine
from bosphorus.simulator.learning.torch_backend.preparation.copying import watching_tensors
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.rounds import IN_SHARED_CALL, in_round
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers

VMAP_WORKERS = 5
"""The number of workers from which `vmap` makes up for its own overhead."""

VMAP_FLOPS = 2_500_000
"""Forward FLOPs per batch and layer below which a step's time is mostly overhead."""

VMAP_CONVOLUTION_FLOPS = 750_000
"""The same for a module with convolutions, which `vmap` turns into slower grouped ones."""

VMAP_PARAMETERS = 40_000
"""Parameters per layer above which stacking the workers' vectors costs more than it saves."""


class VmapEngine:
    """Stacks the workers' parameters and batches. The optimizer steps on the stacked arrays."""

    name = 'vmap'

    def __init__(self, workers: Workers, eager: EagerEngine):
        self._workers, self._eager = workers, eager

    def obstacle(self, kind: RequestKind, count: int) -> str:
        """Return why *count* requests cannot use `vmap` or would be slower with it, or else ''."""
        workers, layers = self._workers, self._workers.behavior.layers
        if needs_module(kind.optimizer.update) or kind.pass_size is not None:
            return 'its steps use a PyTorch optimizer or accumulate gradients'
        if workers.device.is_gpu and kind.steps > 1:
            return 'the local steps of vmap would run on the host'
        if count < VMAP_WORKERS:
            return f'fewer than {VMAP_WORKERS} workers compute together'
        arrays = (array for layer in layers for array in layer.arrays.values())
        limit = VMAP_CONVOLUTION_FLOPS if any(len(a.shape) > 2 for a in arrays) else VMAP_FLOPS
        has_many_flops = kind.batch_size * sum(part.flops for part in layers) > limit * len(layers)
        if has_many_flops or sum(part.parameters for part in layers) > VMAP_PARAMETERS * len(
            layers
        ):
            return 'it is too large to gain from vmap'
        return self._module_obstacle

    def start(
        self,
        model: Model,
        samples: Samples,
        requests: Sequence[GradientRequest],
        *,
        among_others: bool,
    ) -> Iterator[ResultTuple]:
        """See `Engine.start`."""
        # Not in threads, because `vmap` changes the process's warning filters.
        compute = partial(compute_stacked, model, samples)
        return chain.from_iterable(map(compute, cache_sized(model, requests)))

    def group_size(self, model: Model, kind: RequestKind, count: int, *, has_chunks: bool) -> int:
        """Return *count*, because the rounding depends on which workers share a call."""
        return count

    def losses_and_gradients(
        self, parameters: Floats, inputs: NDArray[Any], targets: NDArray[Any], noise: Floats | None
    ) -> Gradients:
        """Return each worker's loss, gradient and batch statistics."""
        result = self._vectorized(parameters, inputs, targets)
        # A NaN loss may only mean that a batch has no targets, which eager passes handle.
        if np.isnan(result.losses).any() and np.isfinite(parameters).all():
            return self._eager.losses_and_gradients(parameters, inputs, targets, noise)
        return result

    @cached_property
    @reproducible_torch()
    def _module_obstacle(self) -> str:
        workers, behavior = self._workers, self._workers.behavior
        if behavior.is_random or behavior.statistics or behavior.has_hidden_state:
            return 'vmap does not support its random numbers or running statistics'
        recurrent = workers.device.torch.nn.RNNBase
        if behavior.unused or any(isinstance(part, recurrent) for part in workers.module.modules()):
            return 'vmap does not support its unused parameters or recurrent layers'
        parameters = np.stack([flatten(parameters_of(workers.module, trainable=True))] * 2)
        with seeded(0):
            inputs, targets = (np.stack([array] * 2) for array in workers.inputs.trial())
        used: list[Tensor] = []
        watching = watching_tensors(lambda _, tensors: used.extend(tensors))
        try:
            self._vectorized(parameters, inputs, targets, watching)
        except Exception:  # noqa: BLE001 - such as control flow that depends on the data
            return 'vmap fails on one of its operations'
        # `functional_call` replaces only the registered attributes.
        parameter = workers.device.torch.nn.Parameter
        if any(isinstance(tensor, parameter) and tensor.requires_grad for tensor in used):
            return 'vmap cannot replace a parameter that it reaches through a plain list'
        return ''

    def _vectorized(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        targets: NDArray[Any],
        around: AbstractContextManager[None] | None = None,
    ) -> Gradients:
        workers, device = self._workers, self._workers.device
        form, objective = workers.inputs, workers.objective
        arrays = (
            parameters.astype(np.float32, copy=False),
            form.convert(inputs),
            convert_targets(targets),
        )

        def compute() -> tuple[Tensor, Tensor]:
            with workers.copies.borrow(None) as copy, in_round(IN_SHARED_CALL):
                stacks = map(device.tensor, arrays)
                return _vectorized_gradients(copy.module, form, objective, around, *stacks)

        losses, gradients = workers.gpu_tasks.run('training', compute)
        statistics = np.empty((len(parameters), 0), np.float32)
        return Gradients(device.array(losses), device.result(gradients, parameters), statistics)


def _vectorized_gradients(
    module: Any,
    form: InputFormat,
    objective: Objective,
    around: AbstractContextManager[None] | None,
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

    with warnings.catch_warnings(), around or nullcontext():
        # vmap loops over the workers for a few operators, and warns about each one.
        warnings.filterwarnings('ignore', 'There is a performance drop', UserWarning)
        compute = torch.func.vmap(torch.func.grad_and_value(batch_loss))
        gradients, losses = compute(parameters, inputs, targets)
    return losses.detach(), gradients.detach()
