"""Matrix multiplication that reads both operands in place.

In a training step with a small batch, each weight is used too few times to recoup the packing that
BLAS and `products.multiply` do. Nothing is padded here, and no element outside a matrix is read or
written. The terms of each sum are added in the order of k, whatever the tiles are.
"""

# numba's code generation API has no annotations.
# mypy: allow-untyped-calls

from __future__ import annotations

from typing import Any

import numpy as np
from llvmlite import ir
from numba import types
from numba.core import cgutils

from bosphorus.simulator.learning.models.kernels.jit import inner, macro, subroutine
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    VECTOR,
    Pointer,
    Vector,
    at,
    emit_broadcast,
    emit_fma,
    emit_load,
    emit_masked,
    emit_store,
    instruction,
    load,
    load_first,
    store,
    store_first,
)

Matrix = tuple[Pointer, int]
"""A row-major matrix: a pointer to its first element, and the distance between its rows."""

LeftOperand = tuple[Pointer, int | np.int64, int | np.int64]
"""A pointer to the first element, the distance between rows, and the distance between columns."""

Shape = tuple[int, int, int]
"""The height, depth and width of a product."""

Prefetch = tuple[Pointer, int | np.int64]
"""The start and length of the memory that is needed after a product."""

TILE_ROWS = 6
"""Rows of a tile. More would evict each other from the L1 cache if they are 4 KiB apart."""

_SHORT_ROWS = 4
_TILE_SUMS = 24 if LANES == 16 else 12  # in 32 or 16 registers
_TILE_VECTORS = 4 if LANES == 16 else 3
_CACHE_LINE = 64


@inner
def as_is(matrix: Matrix) -> LeftOperand:
    """Return a matrix as the left operand of a product."""
    return matrix[0], matrix[1], np.int64(1)


@inner
def transposed(matrix: Matrix) -> LeftOperand:
    """Return the transpose of a matrix as the left operand of a product."""
    return matrix[0], np.int64(1), matrix[1]


@inner
def submatrix(matrix: Matrix, row: int, column: int) -> Matrix:
    """Return the part of a matrix that starts at *row* and *column*."""
    return at(matrix[0], row * matrix[1] + column), matrix[1]


@inner
def load_row_part(row: Pointer, column: int, width: int) -> Vector:
    """Load a vector from a row of *width* elements, with zeros in the lanes past its end.

    Use it for long rows: on AMD processors, masked loads from the outer caches take twice as long.
    """
    if column + LANES <= width:
        return load(row, column)
    return load_first(row, column, width - column)


@inner
def store_row_part(row: Pointer, column: int, width: int, vector: Vector) -> None:
    """Write a vector to a row of *width* elements, without the lanes past its end."""
    if column + LANES <= width:
        store(row, column, vector)
    else:
        store_first(row, column, width - column, vector)


@subroutine
def transpose(source: Matrix, target: Matrix, height: int, width: int) -> None:
    """Write the transpose of *source*, which has shape (height, width), to *target*."""
    whole = height - height % 8
    for first in range(0, whole, 8):
        for column in range(width):
            reading = at(source[0], first * source[1] + column)
            writing = at(target[0], column * target[1] + first)
            for row in range(8):  # a loop of fixed length is unrolled
                writing[row] = reading[row * source[1]]
    for row in range(whole, height):
        for column in range(width):
            target[0][column * target[1] + row] = source[0][row * source[1] + column]


def _emit_prefetch(builder: Any, pointer: Any, offset: Any) -> None:
    """Emit a hint to fetch the line *offset* bytes past *pointer* into the L2 cache."""
    address = builder.gep(builder.bitcast(pointer, cgutils.voidptr_t), [offset])
    for_reading, second_level, as_data = map(cgutils.int32_t, (0, 2, 1))
    arguments = [address, for_reading, second_level, as_data]
    kind = ir.FunctionType(ir.VoidType(), [argument.type for argument in arguments])
    builder.call(
        cgutils.get_or_insert_function(builder.module, kind, 'llvm.prefetch.p0'), arguments
    )


def _prevent_unrolling(branch: Any) -> None:
    """Mark the loop that *branch* repeats. Unrolled, a tile would run out of registers."""
    module = branch.module
    option = module.add_metadata(['llvm.loop.unroll.disable'])
    loop = ir.MDValue(module, [], name=str(len(module.metadata)))
    loop.operands = loop, option  # LLVM identifies a loop by a node that refers to itself
    branch.set_metadata('llvm.loop', loop)


class _Columns:
    """Emits the loads and stores of a tile's vectors in one row of a matrix.

    If the columns end within a vector, that vector is moved back to overlap the one before it, or
    masked if it is the only one.
    """

    def __init__(self, builder: Any, vectors: int, count: Any):
        self._builder, self._count, self._is_masked = builder, count, vectors == 1
        self._offsets = [count.type(index * LANES) for index in range(vectors)]
        if not self._is_masked:
            self._offsets[-1] = builder.sub(count, count.type(LANES))

    def load(self, row: Any) -> list[Any]:
        builder = self._builder
        if self._is_masked:
            return [emit_masked(builder, 'load', (row, self._offsets[0], self._count))]
        return [emit_load(builder, builder.gep(row, [offset])) for offset in self._offsets]

    def store(self, row: Any, vectors: list[Any]) -> None:
        builder = self._builder
        for offset, vector in zip(self._offsets, vectors, strict=True):
            if self._is_masked:
                emit_masked(builder, 'store', (row, offset, self._count), vector)
            else:
                emit_store(builder, builder.gep(row, [offset]), vector)


def _tile(height: int, vectors: int) -> Any:
    """Return an intrinsic that computes up to *height* rows of *vectors* SIMD vectors in registers.

    Missing rows repeat the last row.
    """

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        *parts, accumulate = cgutils.unpack_tuple(builder, values[0])
        left, right, out, (rows, depth, width), (upcoming, fetched, pace) = (
            cgutils.unpack_tuple(builder, part) for part in parts
        )
        number, columns = depth.type, _Columns(builder, vectors, width)

        def row_start(matrix: Any, row: Any) -> Any:
            return builder.gep(matrix[0], [builder.mul(row, matrix[1])])

        last = builder.sub(rows, number(1))
        indices = [
            builder.select(builder.icmp_signed('<', number(row), last), number(row), last)
            for row in range(height)
        ]
        sources = [row_start(left, index) for index in indices]
        sums = [
            [cgutils.alloca_once_value(builder, VECTOR(None)) for _ in range(vectors)]
            for _ in indices
        ]
        with builder.if_then(accumulate):
            for index, totals in zip(indices, sums, strict=True):
                for vector, total in zip(columns.load(row_start(out, index)), totals, strict=True):
                    builder.store(vector, total)
        with cgutils.for_range(builder, depth) as loop:
            _emit_prefetch(builder, upcoming, builder.add(fetched, builder.mul(loop.index, pace)))
            line = columns.load(row_start(right, loop.index))
            column = builder.mul(loop.index, left[2])
            for source, totals in zip(sources, sums, strict=True):
                factor = emit_broadcast(builder, builder.load(builder.gep(source, [column])))
                for vector, total in zip(line, totals, strict=True):
                    builder.store(emit_fma(builder, factor, vector, builder.load(total)), total)
            body = builder.block
        _prevent_unrolling(body.terminator)
        for index, totals in zip(indices, sums, strict=True):
            columns.store(row_start(out, index), [builder.load(total) for total in totals])

    return instruction(lambda _, operands: (types.void(operands), generate))


_tall_by_one, _tall_by_two, _tall_by_three, _tall_by_four = (
    _tile(TILE_ROWS, vectors) for vectors in (1, 2, 3, 4)
)
_short_by_one, _short_by_two, _short_by_three, _short_by_four = (
    _tile(_SHORT_ROWS, vectors) for vectors in (1, 2, 3, 4)
)


@macro
def _compute_tile(operands: Any, rows: int, vectors: int) -> None:
    is_tall = rows > _SHORT_ROWS
    if vectors == 1:
        _tall_by_one(operands) if is_tall else _short_by_one(operands)
    elif vectors == 2:
        _tall_by_two(operands) if is_tall else _short_by_two(operands)
    elif _TILE_VECTORS == 3:
        _short_by_three(operands)
    elif vectors == 3:
        _tall_by_three(operands) if is_tall else _short_by_three(operands)
    else:
        _tall_by_four(operands) if is_tall else _short_by_four(operands)


@subroutine
def _product(
    left: LeftOperand,
    right: Matrix,
    out: Matrix,
    shape: Shape,
    prefetch: Prefetch,
    accumulate: np.bool_,
) -> None:
    height, depth, width = shape
    vectors = (width + LANES - 1) // LANES
    panels = (vectors + _TILE_VECTORS - 1) // _TILE_VECTORS
    pace = fetched = 0  # in bytes; spreading the prefetches hides them behind the arithmetic
    if prefetch[1]:
        iterations = (height * vectors + _TILE_SUMS - 1) // _TILE_SUMS * depth
        pace = min(2 * _CACHE_LINE, (4 * int(prefetch[1]) + iterations - 1) // iterations)
    column = 0
    while panels:
        # The narrower panels come first, so a vector that is moved back stays in its own panel.
        count = _TILE_VECTORS
        while count * panels > vectors:
            count -= 1
        columns, row = min(count * LANES, width - column), 0
        tallest = TILE_ROWS if TILE_ROWS * count <= _TILE_SUMS else _SHORT_ROWS
        while row < height:
            rows = height - row
            rows = _SHORT_ROWS if TILE_ROWS < rows <= 2 * _SHORT_ROWS else min(rows, tallest)
            operands = (
                (at(left[0], row * left[1]), left[1], left[2]),
                (at(right[0], column), right[1]),
                (at(out[0], row * out[1] + column), out[1]),
                (rows, depth, columns),
                (prefetch[0], fetched, pace),
                accumulate,
            )
            _compute_tile(operands, rows, count)
            row += rows
            fetched += depth * pace
        column += columns
        vectors -= count
        panels -= 1


@macro
def set_product(
    left: LeftOperand, right: Matrix, out: Matrix, shape: Shape, prefetch: Prefetch
) -> None:
    """Set *out* to ``left @ right``, and meanwhile fetch *prefetch* into the cache."""
    _product(left, right, out, shape, prefetch, np.False_)


@macro
def add_product(
    left: LeftOperand, right: Matrix, out: Matrix, shape: Shape, prefetch: Prefetch
) -> None:
    """Add ``left @ right`` to *out*, and meanwhile fetch *prefetch* into the cache."""
    _product(left, right, out, shape, prefetch, np.True_)
