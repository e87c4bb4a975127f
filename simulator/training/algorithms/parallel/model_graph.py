"""Build the operation graph for a single training step."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Literal, NamedTuple

import numpy as np
from annotated_types import Gt, Le, MinLen

from bosphorus.simulator.learning.models import Task
from bosphorus.simulator.learning.profiles import Profile, profile_of
from bosphorus.simulator.placement import (
    OperationGraph,
)
from bosphorus.simulator.registry import MODELS
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.parallel.pipeline import leaving
from bosphorus.simulator.training.basics.footprint.memory import of_part

Detail = Literal['layer', 'operation']
Size = Annotated[int, Gt(0), Le(10_000_000)]


def model(
    rng: np.random.Generator,
    *,
    model: Annotated[Choice, MODELS],
    inputs: Annotated[list[Size], MinLen(1)],
    outputs: Size = 10,
    batch: Size = 32,
    detail: Detail = 'layer',
) -> OperationGraph:
    """Build the operation graph for one training step of a built-in model.

    Each layer has a forward, a backward and an update operation, with costs taken from the model.
    Computing a gradient costs three times as much as the forward pass. Activations are kept until
    their backward operation has run.

    Parameters
    ----------
    model : model
        The model to train.
    inputs : list of int
        The shape of one sample.
    outputs : int
        Number of classes.
    batch : int
        Samples per mini-batch.
    detail : str
        With ``layer``, all operations of a layer share a device. With ``operation``, the input and
        weight gradients are separate operations that may run on different devices, and the layer's
        weights are sent where they are needed.
    """
    shape = tuple(inputs)
    return graph_of(profile_of(model(Task(shape, outputs)), shape), batch, detail=detail)


class _Operation(NamedTuple):
    """A node in an `OperationGraph`, with its inputs referenced by name."""

    name: str
    type: str
    flops: float
    output: float
    needs: Sequence[str] = ()
    parameters: float = 0.0
    group: str = ''


def graph_of(
    profile: Profile, batch: int, *, detail: Detail = 'layer', moments: int = 0
) -> OperationGraph:
    """Build the operation graph of one training step from a model profile.

    *moments* is the number of optimizer state values per parameter.

    Examples
    --------
    >>> from bosphorus.simulator.learning.profiles.images import mlp
    >>> graph = graph_of(mlp(inputs=64, hidden=[32], outputs=10), 8)
    >>> [name for name in graph.names if name.startswith('dense 1')]
    ['dense 1/forward', 'dense 1/backward', 'dense 1/update']
    """
    forward = list(_forward(profile, batch, detail))
    operations = [*forward, *_backward(profile, batch, detail, moments, forward)]
    number = {operation.name: k for k, operation in enumerate(operations)}
    edges = [
        (number[need], k) for k, operation in enumerate(operations) for need in operation.needs
    ]
    before, after = np.array(edges, np.int64).reshape(-1, 2).T
    names, types, work, outputs, _, parameters, groups = zip(*operations, strict=True)
    amounts = np.array(work), np.array(parameters), np.array(outputs)
    return OperationGraph(names, *amounts, before, after, groups=groups, types=types)


def _forward(profile: Profile, batch: int, detail: Detail) -> Iterator[_Operation]:
    """Yield the operations of the forward pass, ending with the loss.

    The last layer transfers no data to the loss.
    """
    entering, element = 'inputs', profile.element * batch
    yield _Operation(entering, 'input', 0.0, float(element * profile.inputs))
    for layer in profile.layers:
        name = layer.name
        held = float(profile.element * layer.parameters)
        needs = [entering]
        if held and detail == 'operation':
            needs.append(f'{name}/weights')
            yield _Operation(needs[1], 'weights', 0.0, held, (), held, name)
            held = 0.0
        # internal activations for the backward pass also stay on the device
        held += float(element * max(0, layer.kept - leaving(layer)))
        output = 0.0 if layer is profile.layers[-1] else float(element * leaving(layer))
        entering = f'{name}/forward'
        group = name if detail == 'layer' else ''
        yield _Operation(entering, 'forward', layer.flops * batch, output, needs, held, group)
    yield _Operation('loss', 'loss', 0.0, 0.0, [entering])


def _backward(
    profile: Profile, batch: int, detail: Detail, moments: int, forward: Sequence[_Operation]
) -> Iterator[_Operation]:
    """Yield the operations of the backward pass and the parameter updates, last layer first."""
    inputs, upstream = [op for op in forward if op.type in ('input', 'forward')], 'loss'
    for layer, entering in zip(profile.layers[::-1], inputs[-2::-1], strict=True):
        name, flops, back = layer.name, layer.flops * batch, f'{layer.name}/backward'
        # the weight gradient and the optimizer state are held as long as the weights
        held = of_part(profile, layer.parameters, moments, None)
        size = held['gradients']
        gradient = [back]
        needs = [upstream, f'{name}/forward']
        if size and detail == 'operation':  # each of the two gradients costs a forward pass
            gradient = [f'{name}/backward_weights', f'{name}/weights']
            yield _Operation(back, 'backward', flops, entering.output, [*needs, gradient[1]])
            above = [upstream, entering.name]
            yield _Operation(gradient[0], 'backward_weights', flops, size, above)
        else:
            needs = [*needs, entering.name]
            group = name if detail == 'layer' else ''
            yield _Operation(back, 'backward', 2 * flops, entering.output, needs, size, group)
        if size:
            cost = 2.0 * layer.parameters  # one multiplication and one addition per parameter
            kept = held['optimizer']
            yield _Operation(f'{name}/update', 'update', cost, 0.0, gradient, kept, name)
        upstream = back
