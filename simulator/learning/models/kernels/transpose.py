"""A compiled matrix transpose that moves square tiles through vector registers."""

# numba's code generation API has no annotations.
# mypy: allow-untyped-calls

from __future__ import annotations

from typing import Any

from llvmlite import ir
from numba import types

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels.jit import kernel
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    at,
    emit_load,
    emit_store,
    instruction,
)


@instruction
def _transpose_tile(_: Any, source: Any, width: Any, target: Any, height: Any) -> Any:
    """Transpose `LANES` rows of one vector each. *width* and *height* are the two row strides."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        def locate_row(start: Any, stride: Any, index: int) -> Any:
            return builder.gep(start, [builder.mul(stride, stride.type(index))])

        def interleave(first: Any, second: Any, start: int) -> Any:
            lanes = [start + lane // 2 + LANES * (lane % 2) for lane in range(LANES)]
            mask = ir.VectorType(ir.IntType(32), LANES)(lanes)
            return builder.shuffle_vector(first, second, mask)

        half = LANES // 2
        rows = [emit_load(builder, locate_row(values[0], values[1], row)) for row in range(LANES)]
        # A pass rotates the bits of an element's index by one, until row and column have swapped.
        for _ in range(half.bit_length()):
            pairs = zip(rows[:half], rows[half:], strict=True)
            rows = [interleave(*pair, start) for pair in pairs for start in (0, half)]
        for index, row in enumerate(rows):
            emit_store(builder, locate_row(values[2], values[3], index), row)

    pointer = types.CPointer(types.float32)
    return types.void(pointer, types.int64, pointer, types.int64), generate


@kernel
def transpose_matrix(source: Floats, target: Floats) -> None:
    """Write the transpose of *source* to *target*. Both are contiguous float32 matrices."""
    height, width = source.shape
    if min(height, width) < LANES:
        for row in range(height):
            for column in range(width):
                target[column, row] = source[row, column]
        return
    for first_column in range(0, width, LANES):
        column = min(first_column, width - LANES)  # the last tile overlaps the one before it
        for first_row in range(0, height, LANES):
            row = min(first_row, height - LANES)
            tile = at(source, row * width + column)
            _transpose_tile(tile, width, at(target, column * height + row), height)
