"""The forward and backward pass of a dense layer, for kernels that work on one worker's rows.

A layer's parameters are its weights (inputs, units), followed by its bias. The weights are read in
blocks of rows, and the next block is prefetched, so wide layers need not fit in the cache.
"""

from __future__ import annotations

from bosphorus.simulator.learning.models.kernels.jit import inner, macro
from bosphorus.simulator.learning.models.kernels.simd import LANES, Pointer, at, load_first, splat
from bosphorus.simulator.learning.models.kernels.strided import (
    TILE_ROWS,
    Matrix,
    Shape,
    add_product,
    as_is,
    set_product,
    store_row_part,
    submatrix,
    transpose,
)

_BLOCK_WEIGHTS = 16_384
_MIN_BLOCK_ROWS = 32
_BACKWARD_ROWS = 4 * TILE_ROWS


@macro
def dense_forward(inputs: Matrix, parameters: Pointer, outputs: Matrix, shape: Shape) -> None:
    """Set *outputs* to ``inputs @ weights + bias``. *shape* is (rows, inputs, units)."""
    rows, fan_in, units = shape
    for row in range(rows):
        for unit in range(0, units, LANES):
            bias = load_first(parameters, fan_in * units + unit, units - unit)
            store_row_part(at(outputs[0], row * outputs[1]), unit, units, bias)
    block = max(_MIN_BLOCK_ROWS, _BLOCK_WEIGHTS // units)
    for first in range(0, fan_in, block):
        depth = min(block, fan_in - first)
        add_product(
            as_is((at(inputs[0], first), inputs[1])),
            (at(parameters, first * units), units),
            outputs,
            (rows, depth, units),
            (at(parameters, (first + depth) * units), block * units),
        )


@macro
def input_gradient(
    upstream: Matrix, parameters: Pointer, below: Matrix, shape: Shape, scratch: Pointer
) -> None:
    """Set *below* to ``upstream @ weights.T``. *shape* is (rows, inputs, units).

    This computes ``(weights @ upstream.T).T``, because the batch is cheaper to transpose than the
    weights. *scratch* needs ``rows * (units + inputs)`` elements.
    """
    rows, fan_in, units = shape
    columns, result = (scratch, rows), (at(scratch, rows * units), rows)
    transpose(upstream, columns, rows, units)
    for first in range(0, fan_in, _BACKWARD_ROWS):
        height = min(_BACKWARD_ROWS, fan_in - first)
        set_product(
            as_is((at(parameters, first * units), units)),
            columns,
            submatrix(result, first, 0),
            (height, units, rows),
            (
                at(parameters, (first + height) * units),
                min(height, fan_in - first - height) * units,
            ),
        )
    transpose(result, below, fan_in, rows)


@inner
def sum_rows(matrix: Matrix, rows: int, units: int, out: Pointer, accumulate: bool) -> None:
    """Write or add the sum of a matrix's rows to *out*, which is the gradient of a bias."""
    for unit in range(0, units, LANES):
        total = load_first(out, unit, units - unit) if accumulate else splat(0)
        for row in range(rows):
            total = total + load_first(matrix[0], row * matrix[1] + unit, units - unit)
        store_row_part(out, unit, units, total)
