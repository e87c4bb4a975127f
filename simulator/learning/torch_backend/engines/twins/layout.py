"""Convert between PyTorch's order of weights and activations, and that of the built-in layers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import prod
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.host.jit import is_jit_disabled
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.dense import sum_over_batch
from bosphorus.simulator.learning.models.layer import Context, Layer, Shape, Views, Vjp, fixed
from bosphorus.simulator.learning.models.model import Array
from bosphorus.simulator.learning.models.network import Network


class _Move(NamedTuple):
    """Copies an array of this shape from one vector to another, and reverses its axes."""

    source: slice
    target: slice
    shape: Shape


class Layout:
    """Reorders vectors of shape (..., d) between a module and a *network*.

    *arrays* has the place and shape in the module's vector of each weight of the network.
    """

    def __init__(self, network: Network, arrays: Sequence[Array]):
        targets = [
            (layer.name, array.place)
            for layer, part in zip(network.chain, network.layers, strict=True)
            for array in part.arrays.values()
        ]
        self._moves = [
            _Move(source, target, _reversed_axes(name, shape))
            for (source, shape), (name, target) in zip(arrays, targets, strict=True)
        ]
        self._inverse = [_Move(move.target, move.source, move.shape[::-1]) for move in self._moves]
        self._is_identity = all(m.source == m.target and len(m.shape) == 1 for m in self._moves)

    def to_network(self, vectors: Floats) -> Floats:
        """Return a module's vectors in the network's order."""
        if self._is_identity:
            return vectors
        if vectors.ndim > 1 and not vectors.strides[0]:  # all workers have the same vector
            return np.broadcast_to(_reorder(vectors[0], self._moves), vectors.shape)
        return _reorder(vectors, self._moves)

    def to_module(self, vectors: Floats) -> Floats:
        """Return the network's vectors in the module's order."""
        return vectors if self._is_identity else _reorder(vectors, self._inverse)


def _reversed_axes(layer: str, shape: Shape) -> Shape:
    """Group the axes of a PyTorch parameter so that the layer has them in reverse order."""
    if layer == 'convolution' and len(shape) == 4:
        return shape[0], shape[1], shape[2] * shape[3]
    return shape if layer == 'dense' else (prod(shape),)


def _reorder(vectors: Floats, moves: Sequence[_Move]) -> Floats:
    result = np.empty(vectors.shape, vectors.dtype)
    for vector, reordered in zip(np.atleast_2d(vectors), np.atleast_2d(result), strict=True):
        for source, target, shape in moves:
            _transpose(vector[source].reshape(shape), reordered[target].reshape(shape[::-1]))
    return result


def _transpose(source: Floats, target: Floats) -> None:
    if source.ndim != 2 or source.dtype != np.float32 or is_jit_disabled():
        target[...] = source.T
        return
    # NumPy takes about as long to transpose an MLP's matrix as the kernel takes for its gradient.
    from bosphorus.simulator.learning.models.kernels.jit import read_only
    from bosphorus.simulator.learning.models.kernels.transpose import transpose_matrix

    transpose_matrix(read_only(source, np.float32), target)


def transposition(inputs: Shape, rows: int) -> Layer:
    """Return a layer that reads a sample as a matrix with *rows* rows, and transposes it."""
    count = prod(inputs)

    def transpose(samples: Floats, height: int, shape: Shape) -> Floats:
        stack = samples.shape[:2]
        matrices = samples.reshape(*stack, height, -1).swapaxes(2, 3)
        return np.ascontiguousarray(matrices).reshape(*stack, *shape)

    def apply(samples: Floats) -> tuple[Floats, Callable[[Floats], Floats]]:
        outputs = transpose(samples, rows, (count,))
        return outputs, lambda upstream: transpose(upstream, count // rows, inputs)

    return fixed('transposition', (count,), apply)


def with_torch_matrix(dense: Layer) -> Layer:
    """Return a dense layer whose matrix has one row per unit, and thus needs no reordering."""

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        matrix, bias = weights

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            if samples.shape[1] == 1:  # `matmul` is slow for an outer product
                np.multiply(upstream.swapaxes(1, 2), samples, out=gradients[0])
            else:
                np.matmul(upstream.swapaxes(1, 2), samples, out=gradients[0])
            gradients[1][...] = sum_over_batch(upstream)
            return upstream @ matrix if wanted else None

        outputs = (matrix @ samples.swapaxes(1, 2)).swapaxes(1, 2)
        return np.add(outputs, bias[:, None], order='C'), vjp

    matrix, bias = dense.weights
    weights = matrix._replace(shape=matrix.shape[::-1]), bias
    return Layer('linear', dense.outputs, forward, weights, dense.flops)
