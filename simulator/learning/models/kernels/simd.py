"""Pointer and SIMD vector intrinsics for numba, which has no SIMD type.

A vector has `LANES` float32 values: 16 with AVX-512, or else 8, which LLVM maps to one AVX register
or to two SSE or NEON registers. Nothing checks bounds: callers pad their buffers to whole vectors,
or use `load_first` and `store_first`.
"""

# numba's code generation API has no annotations.
# mypy: allow-untyped-calls

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any

from llvmlite import ir
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic, models, overload, register_model

from bosphorus.simulator.host.processor import vector_bits

Pointer = Any
Vector = Any

LANES = vector_bits() // 32
VECTOR = ir.VectorType(ir.FloatType(), LANES)
_INTEGERS = ir.VectorType(ir.IntType(32), LANES)


class _VectorType(types.Type):
    def __init__(self) -> None:
        super().__init__(name=f'float32x{LANES}')


_vector = _VectorType()
register_model(_VectorType)(lambda manager, kind: models.PrimitiveModel(manager, kind, VECTOR))


def instruction(define: Callable[..., Any]) -> Any:
    """Declare a numba intrinsic.

    *define* maps the argument types to a signature and an IR emitter.
    """
    return intrinsic(define)


def emit_load(builder: Any, pointer: Any) -> Any:
    """Emit an unaligned load of a vector."""
    return builder.load(builder.bitcast(pointer, VECTOR.as_pointer()), align=4)


def emit_store(builder: Any, pointer: Any, vector: Any) -> None:
    """Emit an unaligned store of a vector."""
    builder.store(vector, builder.bitcast(pointer, VECTOR.as_pointer()), align=4)


def emit_broadcast(builder: Any, scalar: Any) -> Any:
    """Emit a vector with *scalar* in every lane."""
    undefined = ir.VectorType(scalar.type, LANES)(ir.Undefined)
    first = builder.insert_element(undefined, scalar, ir.IntType(32)(0))
    return builder.shuffle_vector(first, undefined, _INTEGERS(None))


def emit_fma(builder: Any, *operands: Any) -> Any:
    """Emit ``a * b + c``, fused if the processor supports it."""
    kind = ir.FunctionType(VECTOR, [VECTOR] * 3)
    function = cgutils.get_or_insert_function(builder.module, kind, f'llvm.fmuladd.v{LANES}f32')
    return builder.call(function, operands)


def _on_vectors(count: int, emit: Callable[..., Any]) -> Any:
    """Define a SIMD intrinsic with *count* operands, broadcasting any scalar operands."""

    def define(*kinds: Any) -> Any:
        def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
            vectors = [
                value
                if kind == _vector
                else emit_broadcast(builder, context.cast(builder, value, kind, types.float32))
                for value, kind in zip(values, signature.args, strict=True)
            ]
            return emit(builder, *vectors)

        return _vector(*kinds), generate

    # numba reads the number of arguments from the signature.
    definitions: dict[int, Callable[..., Any]] = {
        1: lambda _, a: define(a),
        2: lambda _, a, b: define(a, b),
        3: lambda _, a, b, c: define(a, b, c),
        4: lambda _, a, b, c, d: define(a, b, c, d),
    }
    return instruction(definitions[count])


@instruction
def at(_: Any, source: Any, offset: Any) -> Any:
    """Return a pointer *offset* elements past the start of a C-contiguous array or pointer."""
    if isinstance(source, types.Array) and source.layout != 'C':
        return None

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
        start = values[0]
        if isinstance(source, types.Array):
            start = context.make_array(source)(context, builder, start).data
        return builder.gep(start, [values[1]])

    return types.CPointer(source.dtype)(source, types.int64), generate


@instruction
def at_address(_: Any, address: Any) -> Any:
    """Return a pointer to the float32 values at an integer address."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
        return builder.inttoptr(values[0], ir.FloatType().as_pointer())

    return types.CPointer(types.float32)(address), generate


@instruction
def load(_: Any, pointer: Any, offset: Any) -> Any:
    """Load a SIMD vector from *offset* elements past *pointer*."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
        return emit_load(builder, builder.gep(values[0], [values[1]]))

    return _vector(types.CPointer(types.float32), types.int64), generate


@instruction
def store(_: Any, pointer: Any, offset: Any, vector: Any) -> Any:
    """Write *vector* starting *offset* elements past *pointer*."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
        emit_store(builder, builder.gep(values[0], [values[1]]), values[2])

    return types.void(types.CPointer(types.float32), types.int64, _vector), generate


def emit_masked(builder: Any, operation: str, values: Any, *operands: Any) -> Any:
    """Emit a load or store of the first lanes; *values* starts with pointer, offset and count."""
    start, offset, count = values[:3]
    pointer = builder.bitcast(builder.gep(start, [offset]), VECTOR.as_pointer())
    limit = emit_broadcast(builder, builder.trunc(count, ir.IntType(32)))
    mask = builder.icmp_signed('<', _INTEGERS(list(range(LANES))), limit)
    arguments = [*operands, pointer, ir.IntType(32)(4), mask]
    if operation == 'load':
        arguments.append(VECTOR(None))
    result = VECTOR if operation == 'load' else ir.VoidType()
    kind = ir.FunctionType(result, [argument.type for argument in arguments])
    name = f'llvm.masked.{operation}.v{LANES}f32.p0'
    return builder.call(cgutils.get_or_insert_function(builder.module, kind, name), arguments)


@instruction
def load_first(_: Any, pointer: Any, offset: Any, count: Any) -> Any:
    """Load the first *count* lanes, at most all, and set the others to 0 without reading them."""

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> Any:
        return emit_masked(builder, 'load', values)

    return _vector(types.CPointer(types.float32), types.int64, types.int64), generate


@instruction
def store_first(_: Any, pointer: Any, offset: Any, count: Any, vector: Any) -> Any:
    """Write the first *count* lanes of *vector*, at most all.

    Without AVX-512 this is slower than `store`, so use it for the ends of rows.
    """

    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        emit_masked(builder, 'store', values, values[3])

    return types.void(types.CPointer(types.float32), types.int64, types.int64, _vector), generate


def _emit_power_of_two(builder: Any, exponent: Any) -> Any:
    biased = builder.add(builder.fptosi(exponent, _INTEGERS), _INTEGERS([127] * LANES))
    return builder.bitcast(builder.shl(biased, _INTEGERS([23] * LANES)), VECTOR)


def _emit_where_equal(builder: Any, left: Any, right: Any, then: Any, otherwise: Any) -> Any:
    return builder.select(builder.fcmp_ordered('==', left, right), then, otherwise)


def _emit_where_greater(builder: Any, left: Any, right: Any, then: Any, otherwise: Any) -> Any:
    return builder.select(builder.fcmp_ordered('>', left, right), then, otherwise)


def _emit_square_root(builder: Any, vector: Any) -> Any:
    kind = ir.FunctionType(VECTOR, [VECTOR])
    function = cgutils.get_or_insert_function(builder.module, kind, f'llvm.sqrt.v{LANES}f32')
    return builder.call(function, [vector])


def _emit_maximum(builder: Any, left: Any, right: Any) -> Any:
    larger = _emit_where_greater(builder, right, left, right, left)
    return builder.select(builder.fcmp_unordered('uno', right, right), right, larger)


maximum = _on_vectors(2, _emit_maximum)
"""``maximum(a, b)``: the larger of the two, or NaN if either is NaN."""
splat = _on_vectors(1, lambda _, vector: vector)
"""``splat(x)``: the scalar x in every lane."""
fma = _on_vectors(3, emit_fma)
"""``fma(a, b, c)``: a * b + c."""
power_of_two = _on_vectors(1, _emit_power_of_two)
"""``power_of_two(n)``: 2 ** n for integers n from -126 to 127."""
square_root = _on_vectors(1, _emit_square_root)
"""``square_root(x)``: the square root of each lane."""
where_greater = _on_vectors(4, _emit_where_greater)
"""``where_greater(a, b, x, y)``: x where a > b, else y (also where a or b is NaN)."""
where_equal = _on_vectors(4, _emit_where_equal)
"""``where_equal(a, b, x, y)``: x where a == b, else y (also where a or b is NaN)."""


def _define_operator(function: Any, opcode: str) -> None:
    operation = _on_vectors(2, lambda builder, *operands: getattr(builder, opcode)(*operands))

    def choose(left, right):  # type: ignore[no-untyped-def] # numba compares the two signatures
        def implementation(left, right):  # type: ignore[no-untyped-def]
            return operation(left, right)

        return implementation if _vector in (left, right) else None

    overload(function)(choose)


_define_operator(operator.add, 'fadd')
_define_operator(operator.sub, 'fsub')
_define_operator(operator.mul, 'fmul')
_define_operator(operator.truediv, 'fdiv')
