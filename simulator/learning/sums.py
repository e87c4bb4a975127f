"""Sums of parameter vectors, in a fixed order and in one pass over memory."""

from __future__ import annotations

import operator
from collections.abc import Sequence
from functools import reduce

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.host.jit import is_jit_disabled
from bosphorus.simulator.host.threads import for_each_slice, is_worth_threads
from bosphorus.simulator.learning.arrays import Floats, Integers, chunks

COMPILED_FROM = 20_000
"""The vector length from which a compiled sum is worth its compile time."""


def sum_in_order(
    vectors: Sequence[Floats], weights: Sequence[float] | None = None, out: Floats | None = None
) -> Floats:
    """Return the sum of *vectors* times their *weights*, added from first to last.

    The vectors have the same shape. Each product is rounded before it is added, so the
    compiled sum of long vectors has the same bits as NumPy's. The result is a new array, or *out*,
    which must be contiguous, have their shape and type, and not overlap them.

    Examples
    --------
    >>> sum_in_order([np.ones(2), np.array([2.0, 4.0])], [1.0, -0.5])
    array([ 0., -1.])
    """
    first = vectors[0]
    if weights is not None and len(weights) != len(vectors):
        raise ValueError(f'Expected {len(vectors)} weights, one per vector, found {len(weights)}.')
    if first.size >= COMPILED_FROM and suit_kernel(vectors):
        from bosphorus.simulator.learning.models.kernels.updates import sum_weighted

        result = np.empty_like(first) if out is None else out
        factors = [1.0] * len(vectors) if weights is None else weights

        def add(part: slice) -> None:
            sum_weighted([vector[part] for vector in vectors], factors, result[part])

        if is_worth_threads(len(vectors) * first.nbytes):
            for_each_slice(add, first.size)
        else:
            sum_weighted(vectors, factors, result)
        return result
    if weights is not None:
        number = first.dtype.type
        out = np.multiply(first, number(weights[0]), out)
        for vector, weight in zip(vectors[1:], weights[1:], strict=True):
            out += vector * number(weight)
        return out
    total: Floats = reduce(np.add, vectors) if len(vectors) > 1 else first.copy()
    if out is None:
        return total
    out[...] = total
    return out


def mean_by_chunk(
    vectors: Sequence[Floats], bounds: Integers, orders: Integers, divisor: int
) -> Floats:
    """Return the sum of *vectors* divided by *divisor*, with its own order of terms per chunk.

    Chunk k spans ``bounds[k]:bounds[k + 1]``, and adds the vectors with the indices ``orders[k]``
    from first to last. The vectors must pass `suit_mean_by_chunk`.
    """
    from bosphorus.simulator.learning.models.kernels.updates import average_chunks

    mean = np.empty_like(vectors[0])
    average_chunks(vectors, bounds, orders, divisor, mean)
    return mean


def suit_mean_by_chunk(vectors: Sequence[Floats]) -> bool:
    """Return whether *vectors* are worth a kernel, but too short to share a chunk among threads."""
    first = vectors[0]
    is_medium = first.size >= COMPILED_FROM and not is_worth_threads(first.nbytes)
    return is_medium and suit_kernel(vectors)


def mean_in_float64(vectors: Sequence[Floats]) -> Floats:
    """Return the mean of *vectors* in their own type, accumulated in float64.

    The vectors of each of the `chunks` are added from first to last, and then the chunks' sums.
    """
    mean = np.empty_like(vectors[0])
    groups = [vectors[chunk] for chunk in chunks(len(vectors), mean.nbytes)]
    if mean.size >= COMPILED_FROM and suit_kernel(vectors):
        from bosphorus.simulator.learning.models.kernels.updates import average_widened

        average_widened(vectors, len(groups[0]), mean)
        return mean
    total = np.zeros(mean.shape)
    for first, *others in groups:
        total += reduce(operator.iadd, others, first.astype(np.float64))
    np.divide(total, len(vectors), out=mean)
    return mean


def suit_kernel(vectors: Sequence[Floats]) -> bool:
    """Return whether a compiled kernel can combine *vectors*."""
    if is_jit_disabled():
        return False
    shape = (vectors[0].size,)
    return all(
        vector.dtype == np.float32 and vector.shape == shape and type(vector) is not DeviceArray
        for vector in vectors
    )
