"""Register-blocked matrix multiplication with indirect addressing of the left operand.

Element (i, k) of the left operand is ``source[rows[i] + columns[k]]``. A convolution can
therefore read its patches in place, without the copy that im2col makes for BLAS. The right operand
is packed once by `pack` and then reused, whereas BLAS packs it again in every call.
"""

# numba's code generation API has no annotations.
# mypy: allow-untyped-calls

from __future__ import annotations

from typing import Any

from numba import types
from numba.core import cgutils

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    allocate_aligned,
    inner,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    VECTOR,
    Pointer,
    at,
    emit_broadcast,
    emit_fma,
    emit_load,
    emit_store,
    instruction,
)

PANEL = 2 * LANES
"""Columns of the right operand that are stored together."""

SPARE_ROWS = 3
"""Rows past the end that `multiply` may read from its table and write to its output."""

GROUP = 8
"""Vectors that one call of `add_weighted` updates."""

_FLOATS = types.CPointer(types.float32)
_OFFSETS = types.CPointer(types.int64)


def pack(matrices: Floats, panel: int = PANEL) -> Buffer:
    """Pack matrices into zero-padded column panels, by default those that `multiply` reads.

    The shape changes from (W, K, N) to (W, panels, K, panel).
    """
    workers, depth, width = matrices.shape
    whole, rest = divmod(width, panel)
    panels = allocate_aligned(workers, round_up(width, panel) // panel, depth, panel)
    if whole:
        full = matrices[..., : whole * panel].reshape(workers, depth, whole, panel)
        panels[:, :whole] = full.swapaxes(1, 2)
    if rest:
        panels[:, whole] = 0
        panels[:, whole, :, :rest] = matrices[..., whole * panel :]
    return panels


def _tile(height: int, vectors: int) -> Any:
    """Return an intrinsic that computes one tile of a matrix product in registers.

    The tile has *height* rows of *vectors* SIMD vectors each.
    """

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        source, rows, columns, depth, panel, bias, out, width = values
        number = depth.type

        def past(pointer: Any, offset: Any) -> Any:
            return builder.gep(pointer, [number(offset) if isinstance(offset, int) else offset])

        starts = [past(source, builder.load(past(rows, row))) for row in range(height)]
        biases = [emit_load(builder, past(bias, v * LANES)) for v in range(vectors)]
        sums = [[cgutils.alloca_once_value(builder, first) for first in biases] for _ in starts]
        with cgutils.for_range(builder, depth) as loop:
            column = builder.load(past(columns, loop.index))
            line = past(panel, builder.mul(loop.index, number(PANEL)))
            weights = [emit_load(builder, past(line, v * LANES)) for v in range(vectors)]
            for start, totals in zip(starts, sums, strict=True):
                factor = emit_broadcast(builder, builder.load(past(start, column)))
                for weight, total in zip(weights, totals, strict=True):
                    builder.store(emit_fma(builder, factor, weight, builder.load(total)), total)
        for row, totals in enumerate(sums):
            line = past(out, builder.mul(width, number(row)))
            for v, total in enumerate(totals):
                emit_store(builder, past(line, v * LANES), builder.load(total))

    def define(_: Any, operands: Any) -> Any:
        kinds = _FLOATS, _OFFSETS, _OFFSETS, types.int64, _FLOATS, _FLOATS, _FLOATS, types.int64

        def unpacked(context: Any, builder: Any, signature: Any, values: Any) -> None:
            generate(context, builder, signature, cgutils.unpack_tuple(builder, values[0]))

        return types.void(types.Tuple(kinds)), unpacked

    return instruction(define)


# With AVX, twelve sums, two weights and one factor fill 15 of the 16 vector registers. AVX-512 has
# 32, but above ten rows, the pointers to the rows no longer fit into the general registers.
_TALL = 10 if LANES == 16 else 6
_tall_by_two, _tall_by_one = _tile(_TALL, 2), _tile(_TALL, 1)
_eight_by_two, _eight_by_one = _tile(8, 2), _tile(8, 1)
_four_by_two, _four_by_one = _tile(4, 2), _tile(4, 1)


@inner
def _tile_height(remaining: int) -> int:
    """Return the height of the next tile, such that few rows are computed in vain."""
    if remaining <= 4:
        return 4
    if _TALL < 8:
        return 4 if _TALL < remaining <= 8 else _TALL
    return 8 if remaining % 8 == 0 or remaining < 8 or _TALL < remaining < 16 else _TALL


@inner
def multiply(
    source: Pointer,
    rows: Pointer,
    height: int,
    columns: Pointer,
    depth: int,
    panels: Pointer,
    bias: Pointer,
    out: Pointer,
    width: int,
) -> None:
    """Multiply an indirectly addressed matrix by a packed matrix, and add a bias.

    This sets ``out[i, j] = bias[j] + sum_k source[rows[i] + columns[k]] * matrix[k, j]``. The terms
    are added in the order of k. *panels* is the matrix from `pack`, and *width* is the length of a
    row of *out*, a multiple of `LANES`. *rows* and *out* need `SPARE_ROWS` more rows than *height*.
    """
    for column in range(0, width, PANEL):
        panel, narrow = at(panels, column * depth), width - column == LANES
        row = 0
        while row < height:
            step = _tile_height(height - row)
            tile = at(out, row * width + column)
            operands = source, at(rows, row), columns, depth, panel, at(bias, column), tile, width
            if step == _TALL:
                if narrow:
                    _tall_by_one(operands)
                else:
                    _tall_by_two(operands)
            elif _TALL > 8 and step == 8:
                if narrow:
                    _eight_by_one(operands)
                else:
                    _eight_by_two(operands)
            elif narrow:
                _four_by_one(operands)
            else:
                _four_by_two(operands)
            row += step


def _weighted_sum(size: int) -> Any:
    """Return `add_weighted` for groups of *size* vectors."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        shifts, weights, count = cgutils.unpack_tuple(builder, values[2])

        def pointers(operand: Any) -> list[Any]:
            start, table = cgutils.unpack_tuple(builder, operand)
            offsets = [builder.load(builder.gep(table, [count.type(v)])) for v in range(size)]
            return [builder.gep(start, [offset]) for offset in offsets]

        starts = pointers(values[1])
        sums = [cgutils.alloca_once_value(builder, VECTOR(None)) for _ in starts]
        with cgutils.for_range(builder, count) as loop:
            shift = builder.load(builder.gep(shifts, [loop.index]))
            weight = emit_broadcast(builder, builder.load(builder.gep(weights, [loop.index])))
            for start, total in zip(starts, sums, strict=True):
                vector = emit_load(builder, builder.gep(start, [shift]))
                builder.store(emit_fma(builder, weight, vector, builder.load(total)), total)
        for pointer, total in zip(pointers(values[0]), sums, strict=True):
            updated = builder.fadd(emit_load(builder, pointer), builder.load(total))
            emit_store(builder, pointer, updated)

    vectors = types.Tuple((_FLOATS, _OFFSETS))
    kinds = types.void(vectors, vectors, types.Tuple((_OFFSETS, _FLOATS, types.int64)))
    return instruction(lambda _, target, source, terms: (kinds, generate))


add_weighted = _weighted_sum(GROUP)
"""``add_weighted(target, source, terms)``: accumulate weighted sums into a group of vectors.

*target* and *source* are each a pointer and a table of `GROUP` offsets. *terms* is
``(shifts, weights, count)``. Vector v of the target gains
``sum_j weights[j] * source[shifts[j] + offsets[v]]``. Target vectors may overlap.
"""

_add_six, _add_five, _add_three = _weighted_sum(6), _weighted_sum(5), _weighted_sum(3)


def group_size(vectors: int) -> int:
    """Return the group size for `add_weighted_group` that covers *vectors* at the lowest cost.

    Examples
    --------
    >>> [group_size(vectors) for vectors in (3, 10, 18, 64)]
    [3, 5, 6, 8]
    """
    # Per term, a group loads its vectors, a shift and a weight.
    return min((GROUP, 6, 5, 3), key=lambda size: -(-vectors // size) * (size + 2))


@inner
def add_weighted_group(size: int, target: Any, source: Any, terms: Any) -> None:
    """Apply `add_weighted` to a group whose *size* is from `group_size`."""
    if size == GROUP:
        add_weighted(target, source, terms)
    elif size == 6:
        _add_six(target, source, terms)
    elif size == 5:
        _add_five(target, source, terms)
    else:
        _add_three(target, source, terms)
