"""Support for PyTorch modules as models (requires ``bosphorus[torch]``).

A plug-in registers a `torch.nn.Module` subclass, or a function that returns a module::

    import torch


    def my_net(task, *, width: int = 32):
        '''MLP with one hidden layer.'''
        return torch.nn.Sequential(
            torch.nn.Flatten(),
            torch.nn.LazyLinear(width),
            torch.nn.ReLU(),
            torch.nn.Linear(width, task.outputs),
        )


    BOSPHORUS = {'models': {'my_net': my_net}}

With ``--plugin my_net.py``, a scenario can specify ``model: {my_net: {width: 64}}``. The loss is
the task's default, unless the function returns a custom loss along with the module.
"""

from __future__ import annotations

import random
import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from hashlib import blake2b
from typing import Any

import numpy as np
from numpy.typing import NDArray

from simulator.errors import DataError
from simulator.learning.arrays import CACHE, Floats
from simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from simulator.learning.models.model import Array, Evaluation, Gradients, Part
from simulator.learning.models.torch_flops import flops_per_sample, gradient_flops_per_sample
from simulator.learning.task import Task
from simulator.learning.torch_backend.device import AT_ONCE, Device, reproducible_torch

__all__ = ['TorchModel', 'build_plugin_model']

SAMPLES = 512
"""Evaluation batch size."""

_NUMPY: Any = np.random
"""NumPy's global generator, which a user's module may sample from."""


def build_plugin_model(call: Callable[[], Any], task: Task) -> Any:
    """Call a model factory, and wrap the result in a `TorchModel` if it is a PyTorch module."""
    torch = sys.modules.get('torch')
    # This module is only inspected, so its initialization must not advance the caller's generator.
    with torch.random.fork_rng(devices=[]) if torch else nullcontext():
        result = call()
    module = result[0] if isinstance(result, tuple) and result else result
    torch = sys.modules.get('torch')  # torch is already imported if a module exists
    if torch is None or not isinstance(module, torch.nn.Module):
        return result
    return TorchModel(call, task)


class TorchModel:
    """An adapter that exposes a `torch.nn.Module` through the `Model` interface.

    The vector holds the trainable parameters only. Frozen parameters (``requires_grad=False``)
    stay in the module, so no optimizer, attack or compressor changes them and they are never sent.

    The gradients of a deterministic module come from one ``vmap`` of ``grad``, on a GPU if there
    is one; their last bits may depend on which workers are computed together. A module that uses
    random numbers is computed worker by worker, seeded from that worker's stream.

    Parameters
    ----------
    build : callable
        Returns a new module, or a module and its loss. The loss takes the outputs and targets of
        a batch and returns their mean, like those in `torch.nn.functional`.
    task : Task

    Attributes
    ----------
    backend : str
        PyTorch and its version.
    device : str
        The compute device.
    gradient_passes : float
        The cost of a gradient in forward passes: 3, or the measured value with frozen parameters.
    root : str
        Layer name of the parameters that belong to the module itself rather than to a submodule.

    Raises
    ------
    DataError
        If torch is missing, or a training pass modifies the module's buffers (such as the running
        statistics of batch normalization), because buffers are shared by all workers. Constant
        buffers, such as a mask, are supported.
    """

    @reproducible_torch()
    def __init__(self, build: Callable[[], Any], task: Task):
        self._on = Device()
        self._torch = torch = self._on.torch
        self._build, self._task = build, task
        self.backend, self.device = self._on.backend, self._on.name
        with self._seeded(0):
            self._module, self._loss = self._built()
            self._check_buffers()
            # One number from the worker's stream seeds everything that the module samples.
            self.noise = int(self._is_random())
        self.root: str = type(self._module).__name__
        custom_name = getattr(self._loss, '__name__', type(self._loss).__name__)
        default_name = 'cross_entropy' if task.labels else 'squared_error'
        self.loss_name = default_name if self._loss == self._default_loss else custom_name
        trainable = _parameters(self._module, trainable=True)
        self._arrays = list(
            _locate_tensors([(name, tuple(p.shape)) for name, p in trainable.items()])
        )
        self.dimension: int = self._arrays[-1][1].place.stop
        self.bytes = 4 * self.dimension
        with self._seeded(0):
            self._kept = self._saved_activation_bytes()
            self.layers = tuple(self._describe_layers())
        self.forward_flops = sum(layer.flops for layer in self.layers)
        with self._seeded(0):
            self.gradient_passes = self._measure_gradient_passes()
        self.statistics = np.empty(0, np.float32)
        self._module.to(self._on.place)
        self._gradients = torch.func.vmap(torch.func.grad_and_value(self._batch_loss))

    @reproducible_torch()
    def init(self, rng: np.random.Generator) -> Floats:
        """Return the trainable parameters of a newly initialized module, seeded from *rng*."""
        trainable = _parameters(self._initialized(rng), trainable=True)
        return np.concatenate([tensor.numpy().ravel() for tensor in trainable.values()])

    @reproducible_torch()
    def init_frozen(self, rng: np.random.Generator) -> None:
        """Initialize the frozen parameters, seeded from *rng*.

        Given the same *rng* state as `init`, both take their values from the same initialization.
        """
        frozen = _parameters(self._module, trainable=False)
        if frozen:
            for name, tensor in _parameters(self._initialized(rng), trainable=False).items():
                frozen[name].copy_(tensor)

    def frozen_arrays(self) -> dict[str, Floats]:
        """Return the frozen parameters, keyed by ``layer/name``."""
        frozen = _parameters(self._module, trainable=False)
        return {self._key(name): tensor.cpu().numpy() for name, tensor in frozen.items()}

    def load_frozen(self, arrays: Mapping[str, Floats]) -> None:
        """Overwrite frozen parameters with *arrays*, which is keyed like `frozen_arrays`."""
        for name, tensor in _parameters(self._module, trainable=False).items():
            if (values := arrays.get(self._key(name))) is not None:
                tensor.copy_(self._tensor(values).reshape(tensor.shape))

    def signals(
        self, parameters: Floats, inputs: NDArray[Any], statistics: Floats | None = None
    ) -> Iterator[tuple[str, Floats]]:
        """Yield nothing, because a module's internal activations are not exposed."""
        yield from ()

    @reproducible_torch()
    def outputs(
        self, parameters: Floats, inputs: NDArray[Any], statistics: Floats | None = None
    ) -> Floats:
        """Run the forward pass for each worker's parameters and inputs."""
        pairs = zip(parameters, inputs, strict=True)
        return np.stack([self._predict(*pair).cpu().numpy() for pair in pairs])

    @reproducible_torch()
    def losses_and_gradients(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        targets: NDArray[Any],
        noise: Floats | None = None,
    ) -> Gradients:
        """Return each worker's loss and gradient."""
        stacks = [self._tensor(array) for array in (parameters, inputs, targets)]
        self._module.train()
        if self.noise:
            gradients, losses = self._seeded_gradients(stacks, noise)
        else:
            with warnings.catch_warnings():
                # vmap loops over the workers for a few operators, and warns about each one.
                warnings.filterwarnings('ignore', 'There is a performance drop', UserWarning)
                gradients, losses = self._gradients(*stacks)
        losses, gradients = (tensor.detach().cpu().numpy() for tensor in (losses, gradients))
        return Gradients(losses, gradients, np.empty((len(parameters), 0), np.float32))

    @reproducible_torch()
    def evaluate(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        targets: NDArray[Any],
        statistics: Floats | None = None,
    ) -> Evaluation:
        """Return the loss and accuracy of one or more parameter vectors."""
        stack = parameters.reshape(-1, self.dimension)
        sums = np.array([self._evaluate(vector, inputs, targets) for vector in stack])
        losses, hits, counts = sums.T.reshape(3, *parameters.shape[:-1])
        losses = losses / counts
        return Evaluation(
            losses,
            hits / counts if self._task.labels else np.full_like(hits, np.nan),
            np.exp(losses) if self._task.tokens and self._task.steps else np.float64(np.nan),
        )

    def footprint(self, batch: int) -> float:
        """Estimate the memory per worker, which limits how many workers are computed at once.

        The estimate is scaled so that a chunk of workers takes `AT_ONCE` bytes instead of `CACHE`.
        """
        return (8.0 * self.dimension + self._kept * batch) * (CACHE / AT_ONCE)

    def _seeded_gradients(self, stacks: list[Any], noise: Floats | None) -> tuple[Any, Any]:
        gradients, losses = [], []
        for worker, (parameters, inputs, targets) in enumerate(zip(*stacks, strict=True)):
            # Copy the row, because rounding may depend on its memory alignment.
            vector = parameters.clone().requires_grad_()
            with self._seeded(0 if noise is None else _seed(noise[worker])):
                loss = self._batch_loss(vector, inputs, targets)
            gradients += self._torch.autograd.grad(loss, vector)
            losses.append(loss.detach())
        return self._torch.stack(gradients), self._torch.stack(losses)

    @contextmanager
    def _seeded(self, seed: int) -> Iterator[None]:
        """Seed the global generators of PyTorch, NumPy and Python, and restore them afterwards."""
        torch, on_gpu = self._torch, self._on.is_gpu
        python_state, numpy_state = random.getstate(), _NUMPY.get_state()
        try:
            with torch.random.fork_rng(devices=[torch.cuda.current_device()] if on_gpu else []):
                torch.default_generator.manual_seed(seed)
                if on_gpu:
                    torch.cuda.manual_seed(seed)
                random.seed(seed)
                _NUMPY.seed(seed % 2**32)
                yield
        finally:
            random.setstate(python_state)
            _NUMPY.set_state(numpy_state)

    def _is_random(self) -> bool:
        """Return whether a forward pass in training mode uses a global random number generator."""

        def states() -> tuple[object, ...]:
            _, key, *position = _NUMPY.get_state()
            torch_state = self._torch.random.get_rng_state().numpy().tobytes()
            return torch_state, np.asarray(key).tobytes(), position, random.getstate()

        inputs = self._sample(2)
        before = states()
        self._module.train()
        with self._torch.no_grad():
            self._module(inputs)
        return states() != before

    def _initialized(self, rng: np.random.Generator) -> Any:
        with self._seeded(int(rng.integers(2**63))):
            return self._built()[0]

    def _key(self, name: str) -> str:
        owner, _, attribute = name.rpartition('.')
        return f'{owner or self.root}/{attribute}'

    def _built(self) -> tuple[Any, Any]:
        result = self._build()
        module, loss = result if isinstance(result, tuple) else (result, self._default_loss)
        module.float().eval()
        with self._torch.no_grad():
            module(self._sample(2))  # initializes lazy layers
        return module, loss

    def _default_loss(self, outputs: Any, targets: Any) -> Any:
        """Return the default loss: mean cross-entropy, or half the squared error for regression."""
        functional, task = self._torch.nn.functional, self._task
        if not task.labels:
            return (outputs - targets).square().sum(dim=-1).mean() / 2
        if outputs.shape[-1] == 1:
            return functional.binary_cross_entropy_with_logits(outputs[..., 0], targets.float())
        # some time steps may have no target
        flat = outputs.reshape(-1, outputs.shape[-1])
        return functional.cross_entropy(flat, targets.reshape(-1), ignore_index=-1)

    def _measure_gradient_passes(self) -> float:
        if not self.forward_flops or not _parameters(self._module, trainable=False):
            return PASSES_PER_GRADIENT
        passes = gradient_flops_per_sample(self._module, self._sample) / self.forward_flops
        return min(float(passes), PASSES_PER_GRADIENT)

    def _saved_activation_bytes(self) -> float:
        """Measure the bytes per sample that autograd saves for the backward pass."""
        sizes = dict[int, int]()

        def keep(tensor: Any) -> Any:
            sizes[tensor.untyped_storage().data_ptr()] = tensor.untyped_storage().nbytes()
            return tensor

        parameter_addresses = {
            parameter.untyped_storage().data_ptr() for parameter in self._module.parameters()
        }
        with self._torch.autograd.graph.saved_tensors_hooks(keep, lambda tensor: tensor):
            kept = self._module(self._sample(2))
        del kept
        saved = [size for address, size in sizes.items() if address not in parameter_addresses]
        return sum(saved) / 2

    def _sample(self, count: int) -> Any:
        """Return *count* random inputs for a trial forward pass."""
        shape = (count, *self._task.inputs)
        if self._task.tokens:
            return self._torch.randint(self._task.tokens, shape)
        return self._torch.rand(shape)

    def _check_buffers(self) -> None:
        before = {name: buffer.clone() for name, buffer in self._module.named_buffers()}
        self._module.train()
        with self._torch.no_grad():
            self._module(self._sample(2))
        after = dict(self._module.named_buffers())
        changed = [name for name, buffer in before.items() if not buffer.equal(after[name])]
        if changed:
            raise DataError(
                'torch: The module updates buffers during training '
                f'({", ".join(changed[:3])}), but per-worker buffers are not supported. '
                'Replace batch normalization with `LayerNorm` or `GroupNorm`, or set '
                '`track_running_stats=False`.'
            )
        if not _parameters(self._module, trainable=True):
            raise DataError(
                'torch: The module has no trainable parameters. Add at least one parameter '
                'with `requires_grad=True`.'
            )

    def _batch_loss(self, parameters: Any, inputs: Any, targets: Any) -> Any:
        return self._loss(self._called(parameters, inputs), targets)

    def _called(self, parameters: Any, inputs: Any) -> Any:
        views = {name: parameters[at.place].reshape(at.shape) for name, at in self._arrays}
        return self._torch.func.functional_call(self._module, views, (inputs,))

    def _predict(self, parameters: Floats, inputs: NDArray[Any]) -> Any:
        self._module.eval()
        # Some modules sample in evaluation too, such as F.dropout without training=False.
        with self._torch.no_grad(), self._seeded(0) if self.noise else nullcontext():
            return self._called(self._tensor(parameters), self._tensor(inputs))

    def _evaluate(
        self, parameters: Floats, inputs: NDArray[Any], targets: NDArray[Any]
    ) -> tuple[float, float, float]:
        """Return the summed loss, the number of correct predictions and the number of targets."""
        loss = hits = total = 0.0
        for start in range(0, len(inputs), SAMPLES):
            batch = slice(start, start + SAMPLES)
            outputs = self._predict(parameters, inputs[batch])
            expected = self._tensor(targets[batch])
            # some time steps may have no target
            count = int((expected >= 0).sum()) if self._task.labels else len(expected)
            loss += float(self._loss(outputs, expected)) * count
            total += count
            if self._task.labels:
                hits += _count_correct(outputs, expected)
        return loss, hits, total

    def _tensor(self, array: NDArray[Any]) -> Any:
        dtype = np.float32 if array.dtype.kind == 'f' else np.int64
        return self._on.tensor(array.astype(dtype, copy=False))

    def _describe_layers(self) -> Iterator[Part]:
        layers: dict[str, dict[str, Array]] = {
            name.rpartition('.')[0]: {} for name, _ in self._module.named_parameters()
        }
        for name, array in self._arrays:
            owner, _, attribute = name.rpartition('.')
            layers[owner][attribute] = array
        flops = flops_per_sample(self._module, list(layers), self._sample)
        start = 0
        for owner, arrays in layers.items():
            stop = max((array.place.stop for array in arrays.values()), default=start)
            yield Part(owner or self.root, slice(start, stop), arrays, flops[owner])
            start = stop


def _parameters(module: Any, *, trainable: bool) -> dict[str, Any]:
    """Return the module's trainable or frozen parameters by name, without copying them."""
    return {
        name: parameter.detach()
        for name, parameter in module.named_parameters()
        if parameter.requires_grad == trainable
    }


def _seed(noise: Floats) -> int:
    digest = blake2b(np.ascontiguousarray(noise, np.float32).tobytes(), digest_size=7).digest()
    return int.from_bytes(digest, 'little')


def _count_correct(outputs: Any, targets: Any) -> int:
    """Count the correct predictions, treating non-finite outputs as incorrect."""
    single_output = outputs.shape[-1] == 1
    predicted = (outputs[..., 0] >= 0).long() if single_output else outputs.argmax(dim=-1)
    return int(((predicted == targets) & outputs.isfinite().all(dim=-1)).sum())


def _locate_tensors(held: list[tuple[str, tuple[int, ...]]]) -> Iterator[tuple[str, Array]]:
    start = 0
    for name, shape in held:
        stop = start + int(np.prod(shape))
        yield name, Array(slice(start, stop), shape)
        start = stop
