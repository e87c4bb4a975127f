"""Run the forward or the backward pass of one submodule, for `Node.forward`.

Each submodule has its own copy of the module, which keeps the autograd graph of its latest forward
pass. Any other backward pass first repeats its forward pass, with the same weights, state and seed.
Memory therefore does not grow with the passes in progress, and a resumed run can skip either pass.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any, NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.host.seeding import seeded

if TYPE_CHECKING:
    from bosphorus.simulator.learning.arrays import Floats
    from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
    from bosphorus.simulator.learning.torch_backend.preparation.flops.meter import Meter
    from bosphorus.simulator.learning.torch_backend.state.replica import Replica
    from bosphorus.simulator.learning.torch_backend.workers.copies import ModuleCopy, ModuleState


class PassRequest(NamedTuple):
    """One pass of a submodule. Its arrays may be on the device.

    Attributes
    ----------
    name : str
    place : slice
        The position of *weights* in the model.
    statistics : array, optional
        The running statistics of the whole model.
    state : ModuleState, optional
    load : callable
        Returns the arguments of the submodule, and the targets if the output is the loss.
    samples_at : int, optional
        The position of the samples among the arguments, which get no gradient.
    seed : int
        It also identifies the forward pass.
    upstream : array, optional
        The gradient of the output, for the backward pass of anything but a loss.
    """

    name: str
    place: slice
    weights: Floats
    statistics: Floats | None
    state: ModuleState | None
    load: Callable[[], tuple[list[Any], Any]]
    samples_at: int | None
    seed: int
    is_backward: bool
    upstream: Floats | None


class _Graph(NamedTuple):
    """A forward pass. *leaves* are its activations."""

    seed: int
    output: Any
    leaves: list[Tensor]
    is_loss: bool


_latest_graphs = WeakKeyDictionary[Any, _Graph]()  # by copy of the module


def run_pass(
    copy: ModuleCopy,
    device: Device,
    objective: Callable[[Any, Tensor], Tensor],
    request: PassRequest,
    meter: Meter,
    *,
    has_state: bool,
) -> tuple[Any, ...]:
    """Return the result of a pass, on a copy of the module that is in training mode.

    That of a forward pass is the module's next state, and the loss or the shape and the flat values
    of the output. That of a backward pass is the gradient, the new running statistics, and the
    gradient of each activation.
    """
    graph = _latest_graphs.pop(copy, None)
    if not (request.is_backward and graph and graph.seed == request.seed):
        del graph  # before the next one takes its memory
        if has_state:
            copy.restore(request.state)
        measuring = nullcontext() if request.is_backward else meter.call()
        graph = _forward(copy.replica, device, objective, request, measuring)
    if not request.is_backward:
        _latest_graphs[copy] = graph
        return copy.save() if has_state else None, *_output_of(graph, device, request)
    upstream = None
    if request.upstream is not None:
        upstream = device.floats(request.upstream).view(graph.output.shape).to(graph.output.dtype)
    with seeded(request.seed + 1), meter.call():
        graph.output.backward(upstream)
    gradients = _gradient_of_part(copy.replica, device, request), *map(_take_gradient, graph.leaves)
    own, *others = (device.result(gradient, request.weights) for gradient in gradients)
    return own, copy.replica.statistics(), *others


def _forward(
    replica: Replica,
    device: Device,
    objective: Callable[[Any, Tensor], Tensor],
    request: PassRequest,
    measuring: AbstractContextManager[None],
) -> _Graph:
    replica.reattach()
    replica.clear_gradients()  # a backward pass may have failed for lack of memory
    device.upload(request.weights, replica.vector[request.place])
    if request.statistics is not None:
        replica.set_statistics(request.statistics)
    submodule = replica.module.get_submodule(request.name)
    inputs, targets = request.load()
    tensors = [*map(device.tensor, inputs)]
    leaves = [tensor for index, tensor in enumerate(tensors) if index != request.samples_at]
    for leaf in leaves:
        leaf.requires_grad_()
    with seeded(request.seed), device.torch.enable_grad(), measuring:
        # A layer such as `ReLU(inplace=True)` must not write to a leaf.
        output = submodule(*[item.clone() if item.requires_grad else item for item in tensors])
        if targets is not None:
            output = objective(output, device.tensor(targets))
    return _Graph(request.seed, output, leaves, targets is not None)


def _output_of(graph: _Graph, device: Device, request: PassRequest) -> tuple[Any, ...]:
    output = graph.output
    if graph.is_loss:
        return (output.item(),)
    if not (isinstance(output, device.torch.Tensor) and output.is_floating_point()):
        raise AlgorithmError(
            f'node.forward: Expected `{request.name}` to return one floating-point tensor, found '
            f'a `{getattr(output, "dtype", type(output).__name__)}`. Concatenate its outputs.'
        )
    values = output.detach().reshape(-1).float()
    return tuple(output.shape), device.copied_result(values, request.weights)


def _take_gradient(leaf: Tensor) -> Tensor:
    gradient, leaf.grad = leaf.grad, None
    return leaf.new_zeros(leaf.numel()) if gradient is None else gradient.to_dense().reshape(-1)


def _gradient_of_part(replica: Replica, device: Device, request: PassRequest) -> Tensor:
    """Remove the gradients from the submodule's parameters, and return them as a flat tensor."""
    place = request.place
    own, start = [], 0
    for leaf in replica.leaves:
        if place.start <= start < place.stop:
            own.append(_take_gradient(leaf))
        elif leaf.grad is not None:
            raise AlgorithmError(
                f'node.forward: `{request.name}` shares weights with another submodule, which '
                'another node may hold. Give each submodule its own parameters.'
            )
        start += leaf.numel()
    return device.torch.cat(own, out=device.empty_vector(place.stop - place.start))


@contextmanager
def rejecting_lost_statistics(replica: Replica, name: str) -> Iterator[None]:
    """Raise an error if the function *name* of `Node.call` trains a layer with running statistics.

    Its changes to the module are discarded, so the layer would be tested with the initial ones.
    """
    before = replica.statistics()
    gradients: list[None] = []
    leaves: Sequence[Tensor] = replica.leaves if len(before) else ()
    hooks = [
        leaf.register_hook(lambda _: gradients.append(None))
        for leaf in leaves
        if leaf.requires_grad
    ]
    try:
        yield
    finally:
        for hook in hooks:
            hook.remove()
    if gradients and not np.array_equal(before, replica.statistics(), equal_nan=True):
        raise AlgorithmError(
            f'node.call: `{name}` computes gradients through layers that update running '
            'statistics, such as batch normalization, but a call discards those. Train a '
            'submodule with `node.forward`, or the whole model with `node.gradient(step=...)`. '
            'To keep the statistics frozen, leave the module in evaluation mode.'
        )
