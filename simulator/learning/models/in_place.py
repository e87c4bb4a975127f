"""Local steps of plain SGD for MLPs with too few parameters or too large a batch for the kernel.

The kernel rounds differently from BLAS, so a wider range would change the weights of stored runs.
These steps do the arithmetic of the NumPy layers, bit for bit. They save time by slicing the
parameters only once, and by updating arrays in place.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from simulator.learning.arrays import Floats, Integers, ones
from simulator.learning.models.dense_blocks import DenseBlock
from simulator.learning.models.losses import CROSS_ENTROPY


def is_plain_relu(blocks: Sequence[DenseBlock]) -> bool:
    """Return whether *blocks* are dense layers with only ReLU between them."""
    return bool(blocks) and all(
        block.activation == 'relu' and not (block.batch_norm or block.dropout)
        for block in blocks[:-1]
    )


class InPlaceMlp:
    """Trains one ReLU MLP per worker on the cross-entropy, by changing *parameters* (W, d)."""

    def __init__(self, blocks: Sequence[DenseBlock], parameters: Floats):
        self._parameters = parameters
        self._gradients = np.empty_like(parameters)
        self._layers = _weights_and_biases(blocks, parameters)
        self._layer_gradients = _weights_and_biases(blocks, self._gradients)
        self._zeros = [np.zeros(block.units, parameters.dtype) for block in blocks[:-1]]

    def step(self, inputs: NDArray[Any], labels: Integers, lr: Floats) -> Floats:
        """Take an SGD step on a batch with *labels* (W, B), and return each worker's total loss."""
        workers, batch = labels.shape
        signals = [inputs.reshape(workers, batch, -1)]
        for index, (weights, bias) in enumerate(self._layers):
            outputs = np.matmul(signals[index], weights)
            outputs += bias
            if index < len(self._zeros):
                signals.append(np.maximum(outputs, self._zeros[index], out=outputs))

        losses, upstream = CROSS_ENTROPY.slopes(outputs, labels)
        upstream /= batch

        for index in reversed(range(len(signals))):
            weight_gradient, bias_gradient = self._layer_gradients[index]
            np.matmul(ones(batch, upstream.dtype), upstream, bias_gradient[:, 0])
            np.matmul(signals[index].swapaxes(1, 2), upstream, weight_gradient)
            if index:
                upstream = np.matmul(upstream, self._layers[index][0].swapaxes(1, 2))
                upstream *= signals[index] > 0

        self._gradients *= lr
        self._parameters -= self._gradients
        totals: Floats = np.add.reduce(losses, 1)
        return totals


def _weights_and_biases(blocks: Sequence[DenseBlock], stack: Floats) -> list[tuple[Floats, Floats]]:
    """Return views of each layer's weights (W, inputs, units) and bias (W, 1, units)."""
    views, start = [], 0
    for block in blocks:
        stop = start + (block.inputs + 1) * block.units
        rows = stack[:, start:stop].reshape(len(stack), -1, block.units)
        views.append((rows[:, :-1], rows[:, -1:]))
        start = stop
    return views
