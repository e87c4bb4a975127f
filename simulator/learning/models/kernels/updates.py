"""Compiled sums and optimizer steps, which give NumPy's bits in fewer passes over memory."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from bosphorus.simulator.learning.arrays import Floats, Integers, freeze_array
from bosphorus.simulator.learning.models.kernels.jit import inner, kernel, read_only, subroutine
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    at,
    at_address,
    load,
    square_root,
    store,
)
from bosphorus.simulator.learning.models.kernels.strided import load_row_part, store_row_part

AdamTerms = tuple[float, float, float, float, float]
"""The two betas, their bias corrections 1 - beta^t, and epsilon. Epsilon is 0 for SGD."""

Descent = tuple[Pointer, Pointer, Pointer, Pointer, tuple[float, float, float, bool], AdamTerms]
"""The old and new parameters, the two moments, and the options.

The first options are the learning rate, weight decay, momentum and Nesterov flag.
"""

_STREAMS = 8
"""Vectors that one pass reads. Their number is fixed, so that one compilation serves every sum."""

_BLOCK = 8192
"""Elements that are averaged together, so that their float64 sums stay in a core's own cache."""

_STRIP = 64
"""Elements that are read from each vector in turn, so that the processor fetches all at once."""


def add_scaled(base: Floats, factor: float, term: Floats) -> Floats:
    """Return ``base + factor * term`` for float32 arrays of the same shape.

    The result is bitwise identical to NumPy's.

    Examples
    --------
    >>> add_scaled(np.ones(2, np.float32), -0.5, np.ones(2, np.float32)).tolist()
    [0.5, 0.5]
    """
    result = np.empty(base.size, np.float32)
    _add_scaled(freeze_array(base.ravel()), np.float32(factor), freeze_array(term.ravel()), result)
    return result.reshape(base.shape)


@kernel
def _add_scaled(base: Floats, factor: np.float32, term: Floats, result: Floats) -> None:
    for index in range(len(result)):
        result[index] = base[index] + factor * term[index]


def sum_weighted(vectors: Sequence[Floats], weights: Sequence[float], out: Floats) -> None:
    """Write the weighted sum of float32 vectors to *out*, adding from first to last."""
    terms = [read_only(vector, np.float32) for vector in vectors]
    factors = np.array(weights, np.float32)
    last = _STREAMS - 1
    for start in range(0, max(1, len(terms) - 1), last):
        if start:  # continue from the partial sum
            terms[start], factors[start] = read_only(out, np.float32), 1
        group = terms[start : start + _STREAMS]
        padded = (*group, *group[:1] * (_STREAMS - len(group)))
        _sum_weighted(padded, factors[start : start + _STREAMS], out)


@kernel
def _sum_weighted(vectors: tuple[Floats, ...], weights: Floats, out: Floats) -> None:
    length, count = len(out), len(weights)
    whole = length - length % LANES
    for index in range(0, whole, LANES):
        total = load(at(vectors[0], 0), index) * weights[0]
        for term in range(1, _STREAMS):  # a loop of fixed length is unrolled
            if term < count:
                total = total + load(at(vectors[term], 0), index) * weights[term]
        store(at(out, 0), index, total)
    for index in range(whole, length):
        out[index] = vectors[0][index] * weights[0]
        for term in range(1, count):
            out[index] += vectors[term][index] * weights[term]


def average_chunks(
    vectors: Sequence[Floats], bounds: Integers, orders: Integers, divisor: int, out: Floats
) -> None:
    """Write the result of `sums.mean_by_chunk` to *out*."""
    terms = [np.ascontiguousarray(vector) for vector in vectors]  # keeps any copies alive
    addresses = np.array([term.ctypes.data for term in terms], np.uintp)
    _average_chunks(addresses[orders], bounds, np.float32(divisor), out)


@kernel
def _average_chunks(
    addresses: Integers, bounds: Integers, divisor: np.float32, out: Floats
) -> None:
    chunks, count = addresses.shape
    mean = at(out, 0)
    for chunk in range(chunks):
        stop = bounds[chunk + 1]
        partial_sum = at_address(addresses[chunk, 0])
        for first in range(0, count, _STREAMS):
            last = min(first + _STREAMS, count)
            for index in range(bounds[chunk], stop, LANES):
                total = load_row_part(partial_sum, index, stop)
                for term in range(max(first, 1), last):
                    total = total + load_row_part(at_address(addresses[chunk, term]), index, stop)
                store_row_part(mean, index, stop, total / divisor if last == count else total)
            partial_sum = mean


def average_widened(vectors: Sequence[Floats], group_size: int, out: Floats) -> None:
    """Write the mean of float32 vectors to *out*. Each group is first summed alone, in float64."""
    terms = [np.ascontiguousarray(vector) for vector in vectors]  # keeps any copies alive
    addresses = np.array([term.ctypes.data for term in terms], np.uintp)
    _average_widened(addresses, group_size, np.zeros(_BLOCK), np.zeros(_STRIP), out)


@kernel
def _average_widened(
    addresses: Integers, group_size: int, total: Floats, subtotal: Floats, out: Floats
) -> None:
    count = len(addresses)
    for start in range(0, len(out), _BLOCK):
        length, mean = min(_BLOCK, len(out) - start), at(out, start)
        for first in range(0, count, group_size):
            for offset in range(0, length, _STRIP):
                width, sums = min(_STRIP, length - offset), at(total, offset)
                for term in range(first, min(first + group_size, count)):
                    values = at(at_address(addresses[term]), start + offset)
                    for index in range(width):
                        subtotal[index] += values[index]
                for index in range(width):
                    sums[index] += subtotal[index]
                    subtotal[index] = 0
        for index in range(length):
            mean[index] = total[index] / count
            total[index] = 0


@subroutine
def descend(descent: Descent, gradient: Pointer, start: int, count: int) -> None:
    """Apply an optimizer step to *count* parameters, beginning at index *start*.

    The moments change in place. Each operation is rounded as in `sgd` and `adam`.
    """
    if descent[5][4]:
        _adam_step(descent, gradient, start, count)
    else:
        _sgd_step(descent, gradient, start, count)


@inner
def _sgd_step(descent: Descent, gradient: Pointer, start: int, count: int) -> None:
    lr, weight_decay, momentum, nesterov = descent[4]
    before, after, velocities = at(descent[0], start), at(descent[1], start), at(descent[2], start)
    plain = 0 if weight_decay or momentum else count - count % LANES
    for index in range(0, plain, LANES):  # the common case needs no mask and no branch
        store(after, index, load(before, index) - load(gradient, index) * lr)
    for index in range(plain, count, LANES):
        weights = load_row_part(before, index, count)
        step = load_row_part(gradient, index, count)
        if weight_decay:
            step = step + weights * weight_decay
        if momentum:
            velocity = step + load_row_part(velocities, index, count) * momentum
            store_row_part(velocities, index, count, velocity)
            step = step + velocity * momentum if nesterov else velocity
        store_row_part(after, index, count, weights - step * lr)


@inner
def _adam_step(descent: Descent, gradient: Pointer, start: int, count: int) -> None:
    lr, weight_decay, _, _ = descent[4]
    beta1, beta2, mean_weight, squares_weight, epsilon = descent[5]
    before, after = at(descent[0], start), at(descent[1], start)
    means, squares = at(descent[2], start), at(descent[3], start)
    for index in range(0, count, LANES):
        weights = load_row_part(before, index, count)
        slope = load_row_part(gradient, index, count)
        mean = load_row_part(means, index, count) * beta1 + slope * (1 - beta1)
        square = load_row_part(squares, index, count) * beta2 + slope * slope * (1 - beta2)
        store_row_part(means, index, count, mean)
        store_row_part(squares, index, count, square)
        size = square_root(square / squares_weight) + epsilon
        step = mean / mean_weight / size + weights * weight_decay
        store_row_part(after, index, count, weights - step * lr)
