"""A compiled kernel that computes the gradient of an MLP classifier, or an SGD or Adam step.

For an MLP of some 100,000 parameters, NumPy spends as long between the matrix products as in them.
For a larger one, it spends that time on packing the weights and on storing the gradient. A step
here updates a few rows of weights at a time, while they and their gradient are in the cache.

The kernel reads each block's options from a table, so one compilation serves every MLP.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.models.dense_blocks import DenseBlock
from bosphorus.simulator.learning.models.fused_step import FusedStep
from bosphorus.simulator.learning.models.kernels.activations import (
    ACTIVATION_CODES,
    activate,
    derivative,
    exp_nonpositive,
)
from bosphorus.simulator.learning.models.kernels.dense import (
    dense_forward,
    input_gradient,
    sum_rows,
)
from bosphorus.simulator.learning.models.kernels.dense_norm import normalize, normalize_back
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    inner,
    kernel,
    macro,
    read_only,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    at,
    load,
    load_first,
    store,
    where_greater,
)
from bosphorus.simulator.learning.models.kernels.strided import (
    TILE_ROWS,
    Matrix,
    Shape,
    set_product,
    transposed,
)
from bosphorus.simulator.learning.models.kernels.updates import AdamTerms, Descent, descend

_BLOCK = np.dtype(
    [
        ('inputs', np.int64),
        ('units', np.int64),
        ('batch_norm', np.int64),
        ('activation', np.int64),
        ('dropout', np.float64),
        # where the block starts in the parameters, the noise, the statistics and the workspace
        ('parameters', np.int64),
        ('noise', np.int64),
        ('statistics', np.int64),
        ('workspace', np.int64),
        ('stride', np.int64),  # of its matrices in the workspace
    ]
)
Block = Any
"""A record of type `_BLOCK`."""

_UPDATE_ROWS = 2 * TILE_ROWS
"""Rows of a weight gradient that are computed before they are applied."""

_NO_FLOATS = np.empty(0, np.float32)
_NO_STEP = FusedStep(0.0, 0.0)
_NO_NOISE = freeze_array(np.empty((0, 0), np.float32))


class CompiledMlp:
    """An MLP with the cross-entropy loss, and the memory for one batch. Use it in one thread.

    Attributes
    ----------
    statistics : array, shape (s,)
        The means and unbiased variances that batch normalization measured in the last batch.
    """

    def __init__(self, blocks: Sequence[DenseBlock], batch: int):
        self._table, statistics, stored, scratch = _lay_out(tuple(blocks), batch)
        self._shape = batch, blocks[0].inputs
        self.statistics = np.empty(statistics, np.float32)
        memory = allocate_aligned(stored + scratch, zeroed=True)
        self._buffers = self.statistics, memory[:stored], memory[stored:]

    def run(
        self,
        parameters: Floats,
        inputs: NDArray[Any],
        labels: NDArray[Any],
        noise: Floats | None,
        out: Floats,
        step: FusedStep | None = None,
    ) -> float:
        """Write one worker's gradient, or its parameters after *step*, and return the mean loss.

        A step gives bitwise the result of the gradient followed by the optimizer's update.

        Parameters
        ----------
        parameters : array, shape (d,)
        inputs : array, shape (B, ...)
        labels : array of int, shape (B,)
            Samples with a negative label are ignored.
        noise : array, shape (B, n), or None
            The random numbers for dropout.
        out : array, shape (d,)
            Receives the result. For a step, it may be *parameters* itself.
        step : FusedStep, optional
        """
        lr, weight_decay, momentum, nesterov, moments, adam = step or _NO_STEP
        first_moment, second_moment = (*moments, _NO_FLOATS, _NO_FLOATS)[:2]
        return _train(
            self._table,
            read_only(parameters, np.float32),
            read_only(inputs.reshape(self._shape), np.float32),
            read_only(labels, np.int64),
            _NO_NOISE if noise is None else read_only(noise, np.float32),
            *self._buffers,
            out,
            step is not None,
            (first_moment, second_moment),
            (float(lr), float(weight_decay), float(momentum), bool(nesterov)),
            adam,
        )


@lru_cache(maxsize=256)
def _lay_out(blocks: tuple[DenseBlock, ...], batch: int) -> tuple[NDArray[Any], int, int, int]:
    """Return the table of blocks, and the sizes of the statistics, workspace and scratch memory."""
    records = []
    parameters = noise = statistics = workspace = scratch = 0
    for inputs, units, batch_norm, activation, dropout in blocks:
        # With an odd number of vectors per row, the rows fall into different sets of the cache.
        stride = round_up(units, LANES) | LANES
        code = -1 if activation is None else ACTIVATION_CODES[activation]
        starts = parameters, noise, statistics, workspace
        records.append((inputs, units, batch_norm, code, dropout, *starts, stride))
        parameters += (inputs + 1 + 2 * batch_norm) * units
        noise += units if dropout else 0
        statistics += 2 * batch_norm * units
        workspace += (2 + batch_norm) * (batch + 1) * stride
        scratch = max(scratch, _UPDATE_ROWS * units, 3 * batch * stride)
    return freeze_array(np.array(records, _BLOCK)), statistics, workspace, scratch


@kernel
def _train(
    blocks: NDArray[Any],
    parameters: Floats,
    inputs: Floats,
    labels: Offsets,
    noise: Floats,
    statistics: Floats,
    workspace: Buffer,
    scratch: Buffer,
    out: Floats,
    is_step: bool,
    moments: tuple[Floats, Floats],
    options: tuple[float, float, float, bool],
    adam: AdamTerms,
) -> float:
    batch, last = len(labels), len(blocks) - 1
    samples = at(inputs, 0), inputs.shape[1]
    descent = at(parameters, 0), at(out, 0), at(moments[0], 0), at(moments[1], 0), options, adam
    temporary = at(scratch, 0)

    signal = samples
    for index in range(last + 1):
        block = blocks[index]
        outputs, slopes, normalized = _matrices(block, workspace, batch)
        own = at(parameters, block.parameters)
        dense_forward(signal, own, outputs, (batch, block.inputs, block.units))
        if block.batch_norm:
            scale = at(own, (block.inputs + 1) * block.units)
            measured = at(statistics, block.statistics)
            normalize(outputs, normalized, scale, measured, batch, block.units)
        if index < last:
            _activate(block, outputs, slopes, (at(noise, block.noise), noise.shape[1]), batch)
        signal = outputs

    loss = _cross_entropy(
        signal, _matrices(blocks[last], workspace, batch)[1], labels, blocks[last].units
    )

    for index in range(last, -1, -1):
        block = blocks[index]
        _, slopes, normalized = _matrices(block, workspace, batch)
        own, shape = at(parameters, block.parameters), (batch, block.inputs, block.units)
        bias = block.parameters + block.inputs * block.units
        # the bias, and the scale and shift of batch normalization
        vectors = temporary if is_step else at(out, bias)
        if block.batch_norm:
            scale = at(parameters, bias + block.units)
            normalize_back(slopes, normalized, scale, at(vectors, block.units), batch, block.units)
        sum_rows(slopes, batch, block.units, vectors, accumulate=False)
        if is_step:
            descend(descent, vectors, bias, (1 + 2 * block.batch_norm) * block.units)
        signal = samples
        if index:  # first, because a step overwrites the weights
            signal, earlier_slopes, _ = _matrices(blocks[index - 1], workspace, batch)
            below = temporary, signal[1]
            input_gradient(slopes, own, below, shape, at(temporary, batch * signal[1]))
            _multiply(earlier_slopes, below, batch, block.inputs)
        _weight_gradient(signal, slopes, shape, block.parameters, descent, is_step, temporary)
    return loss


@inner
def _matrices(block: Block, workspace: Buffer, batch: int) -> tuple[Matrix, Matrix, Matrix]:
    """Return a block's outputs, slopes and normalized values, each with one spare row.

    The slopes are first the activation's derivatives, and then the gradient with respect to the
    dense layer's outputs. Only a block with batch normalization has the third matrix.
    """
    start, size = at(workspace, block.workspace), (batch + 1) * block.stride
    return (
        (start, block.stride),
        (at(start, size), block.stride),
        (at(start, 2 * size), block.stride),
    )


@inner
def _activate(block: Block, outputs: Matrix, slopes: Matrix, noise: Matrix, batch: int) -> None:
    """Apply the activation function and dropout in place, and write their derivative."""
    code, units, rate = block.activation, block.units, block.dropout
    scale = 1 / (1 - rate)
    for sample in range(batch):
        row, derivatives = at(outputs[0], sample * outputs[1]), at(slopes[0], sample * slopes[1])
        for unit in range(0, units, LANES):
            value = activate(code, load(row, unit))
            slope = derivative(code, value)
            if rate:
                uniform = load_first(noise[0], sample * noise[1] + unit, units - unit)
                kept = where_greater(rate, uniform, 0, scale)
                value, slope = value * kept, slope * kept
            store(row, unit, value)
            store(derivatives, unit, slope)


@inner
def _multiply(target: Matrix, factors: Matrix, batch: int, units: int) -> None:
    for sample in range(batch):
        row = at(target[0], sample * target[1])
        for unit in range(0, units, LANES):
            factor = load_first(factors[0], sample * factors[1] + unit, units - unit)
            store(row, unit, load(row, unit) * factor)


@inner
def _cross_entropy(outputs: Matrix, slopes: Matrix, labels: Offsets, classes: int) -> float:
    """Return the mean cross-entropy loss, and write the gradient of the logits to *slopes*."""
    labeled, loss = 0, 0.0
    for label in labels:
        labeled += label >= 0
    for sample in range(len(labels)):
        logits, row = at(outputs[0], sample * outputs[1]), at(slopes[0], sample * slopes[1])
        largest, total = logits[0], 0.0
        for unit in range(classes):
            largest = max(largest, logits[unit])
        for unit in range(0, classes, LANES):
            store(row, unit, exp_nonpositive(load(logits, unit) - largest))
        for unit in range(classes):
            total += row[unit]
        label = min(max(0, labels[sample]), classes - 1)  # nothing else checks bounds
        weight = (labels[sample] >= 0) / max(1, labeled)
        of_label = row[label] / total - 1
        for unit in range(0, classes, LANES):
            store(row, unit, load(row, unit) * (weight / total))
        row[label] = of_label * weight
        loss += weight * (np.log(total) - (logits[label] - largest))
    return loss


@macro
def _weight_gradient(
    inputs: Matrix,
    slopes: Matrix,
    shape: Shape,
    start: int,
    descent: Descent,
    is_step: bool,
    scratch: Pointer,
) -> None:
    """Apply the gradient of the weights at index *start*, or write it in their place."""
    batch, fan_in, units = shape
    for first in range(0, fan_in, _UPDATE_ROWS):
        rows, position = min(_UPDATE_ROWS, fan_in - first), start + first * units
        gradient = scratch if is_step else at(descent[1], position)
        upcoming = at(descent[1], position + rows * units), rows * units
        left = transposed((at(inputs[0], first), inputs[1]))
        set_product(left, slopes, (gradient, units), (rows, batch, units), upcoming)
        if is_step:
            descend(descent, gradient, position, rows * units)
