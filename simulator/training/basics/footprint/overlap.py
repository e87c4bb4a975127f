"""Gradient buckets as PyTorch's DDP builds them, and when the backward pass completes each one.

Training algorithms and parallel plans both take their overlap from this module.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, groupby, repeat
from math import ceil, prod
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.learning.models.model import Part
from bosphorus.simulator.learning.profiles import LayerProfile

MIB = 2**20
DEFAULT_CAP = 25 * MIB
DEFAULT_FIRST_CAP = MIB
MAX_EVEN_BUCKETS = 1000  # a bucket holds whole tensors, and few models have more of them

Shape = tuple[int, ...]
Layers = Sequence[Part | LayerProfile]


class Gradient(NamedTuple):
    """The gradient of one tensor, and the fraction of the backward pass after which it is ready."""

    shape: Shape
    ready: float
    layer: int = 0


class TensorBucket(NamedTuple):
    """Tensors that are sent together, after the fraction *ready* of the backward pass."""

    shapes: tuple[Shape, ...]
    ready: float

    @property
    def elements(self) -> int:
        """The number of parameters in the bucket."""
        return sum(map(prod, self.shapes))


def gradients_of(layers: Layers) -> list[Gradient]:
    """Return the gradients of *layers* in the order in which the backward pass completes them.

    The last one is ready at the end of the pass.
    """
    steps = [
        (shape, flops, number)
        for number, layer in enumerate(layers)
        for shape, flops in _tensor_flops(layer)
    ][::-1]
    work = np.array([flops for _, flops, _ in steps], float)
    if not work.any():
        work[:] = [prod(shape) for shape, _, _ in steps]
    fractions = (np.cumsum(work) / work.sum()).tolist()
    gradients = [
        Gradient(shape, ready, number)
        for (shape, _, number), ready in zip(steps, fractions, strict=True)
        if prod(shape)
    ]
    return [*gradients[:-1], gradients[-1]._replace(ready=1.0)]


def _tensor_flops(layer: Part | LayerProfile) -> Iterator[tuple[Shape, float]]:
    """Yield a layer's tensors in forward order, each with the FLOPs that precede its gradient.

    Work without parameters has the empty shape ``(0,)``. A bias is ready with its weight.
    """
    if isinstance(layer, Part):
        operations = [([array.shape for array in layer.arrays.values()], layer.flops)]
    else:
        operations = [([*op.arrays, (op.bias,)], op.flops) for op in layer.operators]
    for shapes, flops in operations:
        matrices = sum(prod(shape) for shape in shapes if len(shape) > 1)
        pending = 0.0 if matrices else flops
        for shape in shapes:
            if len(shape) > 1 and matrices:
                yield (0,), pending
                pending = flops * prod(shape) / matrices
            yield shape, 0.0
        yield (0,), pending


def capped_buckets(layers: Layers, element: float, cap_mb: float | None) -> list[TensorBucket]:
    """Group tensors as PyTorch's DDP does: a bucket closes once it has reached its cap.

    *element* is the size of a parameter in bytes. Without *cap_mb*, the first bucket has a cap of
    1 MiB, and the others of 25 MiB.

    Examples
    --------
    >>> from bosphorus.simulator.learning.models import Task
    >>> from bosphorus.simulator.learning.models.mlp import mlp
    >>> layers = mlp(Task((1024,), 8), hidden=[1024, 1024]).layers
    >>> [
    ...     (4 * bucket.elements, round(bucket.ready, 1))
    ...     for bucket in capped_buckets(layers, 4, None)
    ... ]
    [(4231200, 0.5), (4198400, 1.0)]
    """
    caps = _caps(cap_mb)
    buckets: list[TensorBucket] = []
    shapes: list[Shape] = []
    room: float = next(caps)
    for gradient in gradients_of(layers):
        shapes.append(gradient.shape)
        room -= element * prod(gradient.shape)
        if room <= 0:
            buckets.append(TensorBucket(tuple(shapes), gradient.ready))
            shapes, room = [], next(caps)
    return [*buckets, TensorBucket(tuple(shapes), 1.0)] if shapes else buckets


def even_buckets(parameters: int, element: int, cap_mb: float | None) -> list[TensorBucket]:
    """Return the buckets of a model whose parameters and FLOPs are spread evenly.

    Examples
    --------
    >>> [4 * bucket.elements / MIB for bucket in even_buckets(10 * MIB, 4, None)]
    [1.0, 25.0, 14.0]
    """
    caps = _caps(cap_mb)
    buckets: list[TensorBucket] = []
    done = 0
    while done < parameters:
        size = max(next(caps) / element, parameters / MAX_EVEN_BUCKETS if buckets else 1)
        elements = min(ceil(size), parameters - done)
        done += elements
        buckets.append(TensorBucket(((elements,),), done / parameters))
    return buckets


def counted_buckets(layers: Layers, count: int | str) -> list[TensorBucket]:
    """Group whole tensors into one bucket per layer, or into at most *count* of similar size."""
    gradients = gradients_of(layers)
    if count != 'layers':
        sizes = np.array([prod(gradient.shape) for gradient in gradients])
        numbers = ((np.cumsum(sizes) - sizes) * int(count) // sizes.sum()).tolist()
        gradients = [g._replace(layer=k) for g, k in zip(gradients, numbers, strict=True)]
    groups = (list(group) for _, group in groupby(gradients, attrgetter('layer')))
    return [TensorBucket(tuple(g.shape for g in group), group[-1].ready) for group in groups]


def _caps(cap_mb: float | None) -> Iterator[int]:
    """Yield the cap of each bucket in bytes."""
    if cap_mb is None:
        return chain([DEFAULT_FIRST_CAP], repeat(DEFAULT_CAP))
    return repeat(int(min(cap_mb * MIB, 2**62)))
