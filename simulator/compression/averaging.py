"""Average sparse vectors, dividing each entry by the number of workers that sent it."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from bosphorus.simulator.compression.compressor import QUIET, Form, Vector
from bosphorus.simulator.compression.frequencies import Frequencies
from bosphorus.simulator.compression.sparse import Sparse

PADDING_ITERATIONS = 6


def is_sparse(form: Form | None) -> bool:
    """Return whether the wire format transmits only a subset of the entries or DCT coefficients."""
    return isinstance(form, Sparse | Frequencies)


@QUIET
def mean_over_senders(
    vectors: Sequence[Vector], form: Form | None, weights: Sequence[float] | None = None
) -> Vector:
    """Average sparse vectors, dividing each entry by the number of senders that transmitted it.

    The reference implementations of DeMo and SparseLoCo aggregate this way. An entry counts as sent
    if it is not zero.

    Parameters
    ----------
    vectors : sequence of array, shape (d,)
        Decoded packets.
    form : Form
        Wire format of the packets. For `Frequencies`, the mean is taken per DCT coefficient.
    weights : sequence of float, optional
        Weight of each vector. By default, all weights are equal.

    Examples
    --------
    >>> mean_over_senders(np.array([[2, 0, 0], [4, 6, 0]], np.float32), Sparse())
    array([3., 6., 0.], dtype=float32)
    """
    dimension = len(vectors[0])
    if isinstance(form, Frequencies):
        coefficients = [_sent_coefficients(vector, form) for vector in vectors]
        mean = mean_over_senders(coefficients, form.chosen, weights)
        return form.transformed(mean, dimension, back=True)[:dimension]
    total = np.zeros_like(vectors[0], np.float32)
    senders = np.zeros_like(total)
    for vector, weight in zip(vectors, weights or [1] * len(vectors), strict=True):
        total += np.float32(weight) * vector
        senders += np.float32(weight) * (vector != 0)
    return np.divide(total, senders, out=total, where=senders > 0)


def _sent_coefficients(vector: Vector, form: Frequencies) -> Vector:
    """Recover the DCT coefficients that were transmitted for a decoded vector.

    Rounding errors of the transform are removed. Decoding cuts off the padding of the last block,
    so a few iterations restore it from the largest coefficients.
    """
    dimension = len(vector)
    padded = np.zeros(form.coefficients(dimension), np.float32)
    padded[:dimension] = vector
    for _ in range(1 if len(padded) == dimension else PADDING_ITERATIONS):
        coefficients = form.transformed(padded, dimension)
        sent = form.chosen.largest(coefficients)
        sparse = np.zeros_like(coefficients)
        sparse[sent] = coefficients[sent]
        padded[dimension:] = form.transformed(sparse, dimension, back=True)[dimension:]
    return sparse
