"""A built-in network that computes a module's gradients, in the module's order of parameters."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.seeding import seed_of
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, freeze_array
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.gradients.layers import LayerEngine, compute_stacked, find_kernel
from bosphorus.simulator.learning.gradients.regularization import Regularized
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    RequestKind,
    ResultTuple,
)
from bosphorus.simulator.learning.models.layer import Shape
from bosphorus.simulator.learning.models.model import Gradients, Model
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.optimizers.optimizer import State, is_builtin_update
from bosphorus.simulator.learning.torch_backend.engines.twins.layout import Layout


class Mask(NamedTuple):
    """A `Dropout`, with the shape per sample and the strides that its mask has in PyTorch."""

    rate: float
    channels: int
    shape: Shape
    strides: Shape

    def sample(self, batch: int, generator: Any) -> Floats:
        """Return PyTorch's mask as the noise of the built-in layer, which keeps a unit at 1."""
        import torch

        mask = torch.empty_strided((batch, *self.shape), self.strides, dtype=torch.float32)
        kept: Floats = mask.bernoulli_(1 - self.rate, generator=generator).numpy()
        return kept.reshape(batch, self.channels, -1).swapaxes(1, 2).reshape(batch, -1)


@dataclass(frozen=True, eq=False)
class Twin(LayerEngine):
    """The built-in network of a module. Its results differ from PyTorch's only by rounding.

    Attributes
    ----------
    network : Network
    layout : Layout
    statistics_order : array of int
        The index in the network of each running statistic of the module.
    masks : sequence of Mask
    min_batch_size : int
        2 if batch normalization rejects a single sample, which PyTorch's loop then repeats.
    """

    network: Network
    layout: Layout
    statistics_order: NDArray[np.intp]
    masks: Sequence[Mask]
    min_batch_size: int

    name = 'twin'

    def obstacle(self, kind: RequestKind, *, has_turn: bool) -> str:
        """Return why the twin cannot compute a request, or else ''.

        Only the request decides, so its rounding does not depend on when it is computed.
        """
        if has_turn:
            return 'a step or an optimizer of yours can change it'
        if kind.pass_size is not None or kind.batch_size < self.min_batch_size:
            return 'its steps accumulate gradients or have a single sample'
        is_builtin = kind.optimizer is GRADIENT or is_builtin_update(kind.optimizer.update)
        return '' if is_builtin else 'its local steps use your optimizer'

    def group_size(self, model: Model, kind: RequestKind, count: int, *, has_chunks: bool) -> int:
        """Return 1, because no request affects the rounding of another."""
        return 1

    @DIVERGENCE
    def _compute(
        self, model: Model, samples: Samples, requests: Sequence[GradientRequest]
    ) -> list[ResultTuple]:
        is_plain = not isinstance(model, Regularized)  # penalties cannot be fused
        if is_plain and (kernel := find_kernel(self.network, samples, requests[0])):
            return [*self._map_requests(kernel, requests)]
        return compute_stacked(model, samples, requests)

    def losses_and_gradients(
        self, parameters: Floats, inputs: NDArray[Any], targets: NDArray[Any], noise: Floats | None
    ) -> Gradients:
        """Return each worker's loss, gradient and batch statistics."""
        masks = self._sample_masks(noise, *targets.shape)
        losses, gradients, statistics = self.network.losses_and_gradients(
            self.layout.to_network(parameters), inputs, targets, masks
        )
        gradients = self.layout.to_module(gradients)
        return Gradients(losses, gradients, statistics[:, self.statistics_order])

    def _map_requests(
        self, compute: Callable[[GradientRequest], ResultTuple], requests: Sequence[GradientRequest]
    ) -> Iterator[ResultTuple]:
        """Call *compute* on each request in the network's order, and convert its result back.

        This reorders once for all local steps, so the optimizer must be element-wise.
        """
        layout, previous = self.layout, None
        for request in requests:
            if request.parameters is not previous:
                previous = request.parameters
                parameters = layout.to_network(previous)
            state = self._reorder_state(request.state, layout.to_network)
            masks = self._sample_masks(request.noise, *request.batches.shape)
            reordered = replace(request, parameters=parameters, state=state, noise=masks)
            value, loss, state, statistics, remains = compute(reordered)
            yield (
                freeze_array(layout.to_module(value)),
                loss,
                self._reorder_state(state, layout.to_module),
                freeze_array(statistics[self.statistics_order]),
                remains,
            )

    def _reorder_state(self, state: State, reorder: Callable[[Floats], Floats]) -> State:
        shape = (self.network.dimension,)
        parts = [freeze_array(reorder(part)) if part.shape == shape else part for part in state]
        return type(state)(*parts)

    def _sample_masks(self, noise: Floats | None, batches: int, size: int) -> Floats | None:
        """Return the dropout masks that PyTorch's loop would sample for each batch."""
        if not self.masks:
            return None
        import torch

        generator = torch.Generator()  # the global one would keep other threads waiting
        masks = []
        for index in range(batches):
            generator.manual_seed(seed_of(None if noise is None else noise[index]))
            masks.append(np.hstack([mask.sample(size, generator) for mask in self.masks]))
        return np.stack(masks)
