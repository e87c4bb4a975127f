"""A compiled linear combination of vectors, which gives NumPy's bits in one pass over memory."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from bosphorus.simulator.host.threads import for_each_slice, is_worth_threads
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.models.kernels.jit import inner, kernel
from bosphorus.simulator.learning.models.kernels.simd import Pointer, at, at_address

ADD, MULTIPLY, DIVIDE = range(3)

_STRIP = 128
"""Elements that pass through all instructions together, so that they stay in the L1 cache."""


def combine(operands: Sequence[Floats | float], instructions: Integers, weights: Floats) -> Floats:
    """Run *instructions* on float32 vectors and numbers, and return the last result.

    Parameters
    ----------
    operands : sequence of array or float
        The first is a vector.
    instructions : int array, shape (n, 3)
        Each row has an operation and the indices of its two inputs. The index
        ``len(operands) + k`` is the result of row k. `ADD` takes two vectors, and the other
        operations a vector and a number.
    weights : array, shape (n, 2)
        The factors of the two vectors in each `ADD`.
    """
    arrays = [np.ascontiguousarray(operand, np.float32) for operand in operands]
    addresses = np.array([array.ctypes.data for array in arrays], np.uintp)
    out = np.empty_like(arrays[0])

    def run(part: slice) -> None:
        results = np.empty(len(weights) * _STRIP, np.float32)
        _combine(addresses, instructions, weights, results, out[: part.stop], part.start)

    if is_worth_threads(sum(array.nbytes for array in arrays)):
        for_each_slice(run, len(out))
    else:
        run(slice(0, len(out)))
    return out


@kernel
def _combine(
    addresses: Integers,
    instructions: Integers,
    weights: Floats,
    results: Floats,
    out: Floats,
    first: int,
) -> None:
    last = len(instructions) - 1
    for start in range(first, len(out), _STRIP):
        width = min(_STRIP, len(out) - start)
        for row in range(last + 1):
            operation = instructions[row, 0]
            target = at(out, start) if row == last else at(results, row * _STRIP)
            left = _strip(addresses, results, instructions[row, 1], start)
            if operation == ADD:
                right = _strip(addresses, results, instructions[row, 2], start)
                left_weight, right_weight = weights[row, 0], weights[row, 1]
                for index in range(width):
                    target[index] = left[index] * left_weight + right[index] * right_weight
                continue
            number = at_address(addresses[instructions[row, 2]])[0]
            if operation == MULTIPLY:
                for index in range(width):
                    target[index] = left[index] * number
            else:
                for index in range(width):
                    target[index] = left[index] / number


@inner
def _strip(addresses: Integers, results: Floats, index: int, start: int) -> Pointer:
    if index < len(addresses):
        return at(at_address(addresses[index]), start)
    return at(results, (index - len(addresses)) * _STRIP)
