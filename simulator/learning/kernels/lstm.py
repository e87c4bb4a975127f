"""An LSTM layer whose loop over time is compiled.

The input projection and all weight gradients are single BLAS products over all time steps. The
recurrent product has only as many rows as the batch, too few for BLAS to recoup packing the matrix
at every step, so the loop packs it once. Arrays are (workers, steps, batch, units), with the units
padded to whole vectors. The gates are in the order input, forget, output, candidate.
"""

from __future__ import annotations

from math import log
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from simulator.learning.arrays import Floats, ones
from simulator.learning.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    inner,
    kernel,
    round_up,
)
from simulator.learning.kernels.products import SPARE_ROWS, multiply, pack
from simulator.learning.kernels.simd import (
    LANES,
    Vector,
    at,
    fma,
    load,
    power_of_two,
    splat,
    store,
    where_greater,
)

if TYPE_CHECKING:
    from simulator.learning.models.layer import Views
    from simulator.learning.models.recurrent.cell import Present

__all__ = ['CompiledLstm']

_LN2 = log(2)
_ROUNDING = 1.5 * 2**23
"""Adding and subtracting this constant rounds a float32 to an integer."""


class CompiledLstm:
    """An LSTM forward pass over a batch, which saves activations for the backward pass.

    Parameters
    ----------
    weights : sequence of array
        Input matrix (W, k, 4H), bias (W, 4H) and recurrent matrix (W, H, 4H).
    samples : array, shape (W, B, T, k)
    start : sequence of array, shape (W, H, B)
        Hidden state and cell state before the first step.
    present : array of bool, shape (W, T, 1, B), or None
        Marks the steps that are not padding. States pass through padded steps unchanged.

    Attributes
    ----------
    outputs : array, shape (W, B, T, H)
    final : list of array, shape (W, H, B)
        Hidden state and cell state after the last step.
    """

    def __init__(self, weights: Views, samples: Floats, start: Views, present: Present):
        workers, batch, steps, _ = samples.shape
        self._units = units = weights[2].shape[1]
        self._width = width = round_up(units, LANES)
        self._matrix, bias, self._recurrent = (self._padded_gates(array) for array in weights)
        self._inputs = _rows(np.ascontiguousarray(samples.swapaxes(1, 2), np.float32))
        self._present = np.ones((workers, steps, batch), np.bool_)
        if present is not None:
            self._present[...] = present[:, :, 0]

        self._gates = allocate_aligned(workers, steps, batch, 4 * width)
        np.matmul(self._inputs, self._matrix, out=_rows(self._gates))
        self._hidden, self._cell = (
            allocate_aligned(workers, steps + 1, batch, width) for _ in range(2)
        )
        for states, first in zip((self._hidden, self._cell), start, strict=True):
            states[:, 0] = 0
            states[:, 0, :, :units] = first.swapaxes(1, 2)
        _forward(
            (self._gates, self._hidden, self._cell, self._present),
            pack(self._recurrent),
            bias.copy(),
            _tables(batch, width, units),
            allocate_aligned(batch + SPARE_ROWS, 4 * width),
        )
        self.outputs: Floats = self._hidden[:, 1:, :, :units].swapaxes(1, 2)
        self.final: list[Floats] = [
            states[:, -1, :, :units].swapaxes(1, 2) for states in (self._hidden, self._cell)
        ]

    def back(
        self, upstream: Floats, final: Views, gradients: Views, wanted: bool
    ) -> tuple[Floats | None, list[Floats]]:
        """Write the weight gradients, and return the gradients of the inputs and initial states."""
        (workers, steps, batch), units, width = self._present.shape, self._units, self._width
        outer = allocate_aligned(workers, steps, batch, width, zeroed=width > units)
        outer[..., :units] = upstream.swapaxes(1, 2)
        carried = allocate_aligned(workers, 3, batch + SPARE_ROWS, width, zeroed=True)
        for index, gradient in enumerate(final):
            carried[:, index, :batch, :units] = gradient.swapaxes(1, 2)
        slopes = allocate_aligned(*self._gates.shape)
        _backward(
            (self._gates, self._cell, self._present),
            pack(self._recurrent.swapaxes(1, 2)),
            np.zeros(width, np.float32),
            _tables(batch, 4 * width, 4 * width),
            (outer, carried, slopes),
        )

        rows, previous = _rows(slopes), _rows(self._hidden[:, :-1])[..., :units]
        self._product_into(self._inputs.swapaxes(1, 2), rows, gradients[0])
        self._product_into(ones(steps * batch, rows.dtype)[None], rows, gradients[1][:, None])
        self._product_into(previous.swapaxes(1, 2), rows, gradients[2])
        hidden, cell, recurrent = carried[:, :, :batch, :units].transpose(1, 0, 3, 2)
        start = [hidden + recurrent, cell]
        if not wanted:
            return None, start
        inputs = np.matmul(rows, self._matrix.swapaxes(1, 2))
        return inputs.reshape(workers, steps, batch, -1).swapaxes(1, 2), start

    def _padded_gates(self, array: Floats) -> Floats:
        """Zero-pad each of the four gates in the last axis to a multiple of the SIMD width."""
        if self._width == self._units:
            return array
        padded = np.zeros((*array.shape[:-1], 4, self._width), np.float32)
        padded[..., : self._units] = array.reshape(*array.shape[:-1], 4, self._units)
        return padded.reshape(*array.shape[:-1], -1)

    def _product_into(self, left: Floats, slopes: Floats, gradient: Floats) -> None:
        if self._width == self._units:
            np.matmul(left, slopes, out=gradient)
        else:
            padded = np.matmul(left, slopes).reshape(*gradient.shape[:2], 4, self._width)
            gradient[...] = padded[..., : self._units].reshape(gradient.shape)


def _rows(array: Floats) -> Floats:
    """Merge the time and batch axes of an array.

    The shape changes from (W, T, B, units) to (W, T * B, units).
    """
    return array.reshape(len(array), -1, array.shape[-1])


def _tables(batch: int, stride: int, depth: int) -> tuple[Offsets, Offsets]:
    """Return the row and column offset tables for passing a row-major matrix to `multiply`.

    The `SPARE_ROWS` extra rows repeat the last row.
    """
    return np.minimum(np.arange(batch + SPARE_ROWS), batch - 1) * stride, np.arange(depth)


@inner
def _tanh(x: Vector) -> Vector:
    """Approximate tanh on a SIMD vector, with a relative error below 4e-7.

    It is computed as e / (e + 2) with e = exp(2x) - 1.
    """
    doubled = 2 * where_greater(x, 10, 10, where_greater(-10, x, -10, x))
    exponent = fma(doubled, 1 / _LN2, _ROUNDING) - _ROUNDING
    exponent = where_greater(exponent, -100, exponent, 0)  # NaN cannot become an integer
    rest = fma(exponent, -_LN2, doubled)
    series = fma(rest, 1 / 5040, 1 / 720)  # Taylor series of (exp(rest) - 1) / rest
    series = fma(fma(fma(series, rest, 1 / 120), rest, 1 / 24), rest, 1 / 6)
    series = fma(fma(series, rest, 1 / 2), rest, 1)
    scale = power_of_two(exponent)
    excess = fma(scale, series * rest, scale - 1)
    return excess / (excess + 2)


@kernel
def _forward(
    sequences: tuple[Buffer, Buffer, Buffer, NDArray[np.bool_]],
    panels: Buffer,
    bias: Buffer,
    tables: tuple[Offsets, Offsets],
    scratch: Buffer,
) -> None:
    """Run the LSTM forward in time, writing the gate activations and the states in place."""
    all_gates, all_hidden, all_cells, present = sequences
    rows, columns = tables
    workers, steps, batch = present.shape
    width = all_hidden.shape[3]
    following = batch * width
    for worker in range(workers):
        matrix, own_bias = (
            at(panels, worker * (panels.size // workers)),
            at(bias, worker * 4 * width),
        )
        for step in range(steps):
            state = (worker * (steps + 1) + step) * following
            multiply(
                at(all_hidden, state), at(rows, 0), batch, at(columns, 0), len(columns),
                matrix, own_bias, at(scratch, 0), 4 * width,
            )  # fmt: skip
            for sample in range(batch):
                gates = at(all_gates, ((worker * steps + step) * batch + sample) * 4 * width)
                recurrent = at(scratch, sample * 4 * width)
                hidden = at(all_hidden, state + sample * width)
                cell = at(all_cells, state + sample * width)
                if not present[worker, step, sample]:
                    for unit in range(0, width, LANES):
                        store(hidden, following + unit, load(hidden, unit))
                        store(cell, following + unit, load(cell, unit))
                    continue
                for unit in range(0, 4 * width, LANES):
                    # sigmoid(x) = tanh(x / 2) / 2 + 1 / 2; the candidate is a plain tanh.
                    scale = splat(0.5 if unit < 3 * width else 1.0)
                    total = load(gates, unit) + load(recurrent, unit)
                    store(gates, unit, fma(_tanh(total * scale), scale, 1 - scale))
                for unit in range(0, width, LANES):
                    written = load(gates, unit) * load(gates, 3 * width + unit)
                    memory = fma(load(gates, width + unit), load(cell, unit), written)
                    store(cell, following + unit, memory)
                    store(hidden, following + unit, load(gates, 2 * width + unit) * _tanh(memory))


@kernel
def _backward(
    sequences: tuple[Buffer, Buffer, NDArray[np.bool_]],
    panels: Buffer,
    zeros: Buffer,
    tables: tuple[Offsets, Offsets],
    gradients: tuple[Buffer, Buffer, Buffer],
) -> None:
    """Backpropagate through time, writing the gradients of the gates' pre-activations.

    Three gradients are carried from step to step: those with respect to the hidden state across
    padded steps, the cell state, and the hidden state through the recurrent matrix.
    """
    all_gates, all_cells, present = sequences
    upstream, carried, all_slopes = gradients
    rows, columns = tables
    workers, steps, batch = present.shape
    width = all_cells.shape[3]
    plane = carried.shape[2] * width
    for worker in range(workers):
        matrix = at(panels, worker * (panels.size // workers))
        for step in range(steps - 1, -1, -1):
            first = (worker * steps + step) * batch
            for sample in range(batch):
                gates = at(all_gates, (first + sample) * 4 * width)
                slopes = at(all_slopes, (first + sample) * 4 * width)
                outer = at(upstream, (first + sample) * width)
                cell = at(all_cells, (first + worker * batch + sample) * width)
                carry = at(carried, 3 * worker * plane + sample * width)
                for unit in range(0, width, LANES):
                    d_hidden = load(carry, unit) + load(carry, 2 * plane + unit) + load(outer, unit)
                    if not present[worker, step, sample]:
                        store(carry, unit, d_hidden)
                        for gate in range(4):
                            store(slopes, gate * width + unit, splat(0))
                        continue
                    i, f = load(gates, unit), load(gates, width + unit)
                    o, g = load(gates, 2 * width + unit), load(gates, 3 * width + unit)
                    squashed = _tanh(load(cell, batch * width + unit))
                    d_cell = fma(d_hidden * o, 1 - squashed * squashed, load(carry, plane + unit))
                    store(slopes, unit, d_cell * g * i * (1 - i))
                    store(slopes, width + unit, d_cell * load(cell, unit) * f * (1 - f))
                    store(slopes, 2 * width + unit, d_hidden * squashed * o * (1 - o))
                    store(slopes, 3 * width + unit, d_cell * i * (1 - g * g))
                    store(carry, unit, splat(0))
                    store(carry, plane + unit, d_cell * f)
            multiply(
                at(all_slopes, first * 4 * width), at(rows, 0), batch, at(columns, 0), len(columns),
                matrix, at(zeros, 0), at(carried, (3 * worker + 2) * plane), width,
            )  # fmt: skip
