"""The PyTorch implementation of `Network`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property, partial, wraps
from math import prod
from typing import Any, TypeVar, cast

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays import DeviceArray, DeviceMemory
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.learning.arrays import CACHE, Floats
from bosphorus.simulator.learning.models import Gradients, Model
from bosphorus.simulator.learning.models.evaluation import loss_gradient
from bosphorus.simulator.learning.models.layer import Context, sequence
from bosphorus.simulator.learning.models.model import Array
from bosphorus.simulator.learning.models.network import Network, token_mask
from bosphorus.simulator.learning.torch_backend.basics.device import AT_ONCE, Device, Tensor
from bosphorus.simulator.learning.torch_backend.model import TorchModel
from bosphorus.simulator.learning.torch_backend.networks.composite import translate_layer


def by_torch(model: Model) -> Model:
    """Convert a built-in model to the PyTorch backend. PyTorch modules are returned unchanged.

    Raises
    ------
    DataError
        If torch is missing, or has no equivalent of the model or of one of its layers.
    """
    if isinstance(model, TorchModel):
        return model
    if not isinstance(model, Network):
        raise DataError(
            'backend: The `torch` backend only supports neural networks, found '
            f'{type(model).__name__}. Set `backend: numpy`.'
        )
    return TorchNetwork(model)


Method = TypeVar('Method', bound=Callable[..., Any])


def _retrying(method: Method) -> Method:
    """Decorate a repeatable method, so that the run's vectors make room for it on a full GPU."""

    @wraps(method)
    def run(self: TorchNetwork, /, *arguments: Any, **options: Any) -> Any:
        return self._on.retrying(partial(method, self, *arguments, **options))

    return cast('Method', run)


class TorchNetwork(Network):
    """A built-in network that runs on PyTorch.

    The results match those of the NumPy backend up to rounding. Rounding may depend on which
    workers are batched together, and on a GPU it may vary between runs.

    Parameters
    ----------
    network : Network

    Attributes
    ----------
    backend : str
        The name and version of PyTorch.
    device, device_type : str
        The compute device, and its type.
    """

    is_batch_invariant = False

    def __init__(self, network: Network):
        super().__init__(network.chain, network.loss)
        self.training_loss = network.training_loss
        self._on = Device()
        self._forward = translate_layer(sequence(network.chain))
        self.backend, self.device = self._on.backend, self._on.name
        self.device_type: str = self._on.place.type
        self.concurrent = not self._on.is_gpu

    @cached_property
    def device_memory(self) -> DeviceMemory | None:
        """The memory of the run's vectors, if they stay on a GPU. Reading it starts that GPU."""
        return self._on.keep_vectors(self.dimension)

    def footprint(self, batch: int) -> float:
        """Estimate the memory per worker, which limits how many workers are computed at once.

        On a GPU, it is scaled so that a chunk of workers takes `AT_ONCE` bytes instead of `CACHE`.
        """
        return super().footprint(batch) * (CACHE / AT_ONCE if self._on.is_gpu else 1)

    def _predict_shared(self, parameters: Floats, inputs: NDArray[Any], running: Floats) -> Floats:
        shape = len(parameters), *inputs.shape
        uploaded = self._on.evaluation_tensor(inputs).expand(shape).contiguous()
        return self._predict(parameters, np.broadcast_to(inputs, shape), running, uploaded)

    @reproducible_torch()
    @_retrying
    def _predict(
        self, parameters: Floats, samples: NDArray[Any], running: Floats, uploaded: Tensor = None
    ) -> Floats:
        with self._on.torch.no_grad():
            statistics = _views(self._on.tensor(running), self._statistics)
            context = Context(False, statistics=statistics)
            predictions = self._run_forward(self._on.tensor(parameters), samples, context, uploaded)
        outputs: Floats = predictions.cpu().numpy()
        return outputs

    @reproducible_torch()
    @_retrying
    def _backpropagate(
        self,
        result: Gradients,
        parameters: Floats,
        samples: NDArray[Any],
        targets: NDArray[Any],
        noise: Floats | None,
    ) -> None:
        torch = self._on.torch
        weights = self._on.tensor(parameters).requires_grad_()
        measured = _views(torch.from_numpy(result.statistics), self._statistics)
        draws = None if noise is None else self._on.tensor(noise)
        predictions = self._run_forward(weights, samples, Context(True, draws, measured))
        outputs = predictions.detach().cpu().numpy()
        result.losses[...], upstream = loss_gradient(self.training_loss, outputs, targets)
        [gradients] = torch.autograd.grad(predictions, weights, self._on.tensor(upstream))
        if type(result.gradients) is DeviceArray:
            result.gradients[...] = self._on.result(gradients, parameters)
        else:
            torch.from_numpy(result.gradients).copy_(gradients)

    def _run_forward(
        self, parameters: Tensor, samples: NDArray[Any], context: Context, uploaded: Tensor = None
    ) -> Tensor:
        mask = token_mask(samples)
        if mask is not None:
            context = context._replace(present=self._on.tensor(mask))
        inputs = self._on.tensor(samples) if uploaded is None else uploaded
        return self._forward(_views(parameters, self._weights), inputs, context)


def _views(stack: Tensor, places: Sequence[Array]) -> list[Tensor]:
    # a single split needs one backward pass over the parameters instead of one per array
    parts = stack.split([prod(array.shape) for array in places], 1)
    return [part.view(len(stack), *array.shape) for part, array in zip(parts, places, strict=True)]
