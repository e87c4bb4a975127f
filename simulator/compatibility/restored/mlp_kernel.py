"""The functions around the MLP kernel of 0.2.0."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from simulator.learning.arrays import Floats
from simulator.learning.models.dense_blocks import DenseBlock, mlp_blocks
from simulator.learning.models.layer import Layer


def mlp_sizes(chain: Sequence[Layer]) -> tuple[int, ...]:
    """Return the layer sizes if the MLP kernel supports *chain*, or else ``()``.

    Examples
    --------
    >>> from simulator.learning.models import Task
    >>> from simulator.learning.models.mlp import mlp
    >>> mlp_sizes(mlp(Task((28, 28), 10), hidden=[200, 200]).chain)
    (784, 200, 200, 10)
    """
    blocks = mlp_blocks(chain)
    return (blocks[0].inputs, *(block.units for block in blocks)) if blocks else ()


def backpropagate(
    sizes: Sequence[int],
    parameters: Floats,
    inputs: Floats,
    labels: NDArray[Any],
    *,
    out: Floats,
    lr: Floats | None = None,
) -> Floats:
    """Write each worker's gradient of a ReLU MLP to *out*, and return the mean cross-entropies.

    Parameters
    ----------
    sizes : sequence of int
        Number of inputs, then the units of each dense layer.
    parameters : array, shape (W, d)
        Per layer, the weights (inputs, units) and then the bias.
    inputs : array, shape (W, B, ...)
    labels : array of int, shape (W, B)
        Samples with a negative label are ignored.
    out : array, shape (W, d)
    lr : array, shape () or (W, 1), optional
        If given, ``lr * gradient`` is subtracted from *out*, which may be *parameters* itself.
    """
    from simulator.learning.kernels.mlp import CompiledMlp

    workers, batch = labels.shape
    hidden = [DenseBlock(*shape, activation='relu') for shape in pairwise(sizes[:-1])]
    mlp = CompiledMlp([*hidden, DenseBlock(sizes[-2], sizes[-1])], batch)
    losses = np.empty(workers, np.float32)
    for worker in range(workers):
        gradient = out[worker] if lr is None else np.empty_like(out[worker])
        operands = parameters[worker], inputs[worker], labels[worker], None, gradient
        losses[worker] = mlp.run(*operands)
        if lr is not None:
            out[worker] -= np.float32(lr.item(worker if lr.size > 1 else 0)) * gradient
    return losses
