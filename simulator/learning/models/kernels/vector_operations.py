"""Compiled kernels that fuse several NumPy passes over memory into one.

Import this module lazily, because numba is slow to load. No sum runs across workers, and a row's
result does not depend on its position, so a batch of workers gives the same results as each worker
alone. Arrays are contiguous and inner loops run over one-dimensional arrays, so that they are
vectorized.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from numba import njit

from bosphorus.simulator.host import numba_internals

_OPTIONS: dict[str, Any] = {'error_model': 'numpy', 'nogil': True}
# Force inlining: a separately compiled helper may sum in a different order, and would be called
# until the kernel is loaded from the cache.
_INNER: dict[str, Any] = {**_OPTIONS, 'forceinline': True, **numba_internals.NO_WRAPPERS}
# Allow vectorized sums, but preserve inf and NaN.
_SUMMING = {'reassoc', 'contract', 'nsz'}

BLOCK = 1024
"""Elements per block, chosen so that each array stays in the L1 cache between loops."""


@njit(cache=True, **_OPTIONS)
def layer_norm(rows, scale, shift, epsilon):
    """Apply layer normalization, and return the outputs and the values for the backward pass.

    *rows* has shape (W, n, u).

    Returns
    -------
    outputs, standard : array, shape (W, n, u)
        The rows after and before applying *scale* and *shift*, which both have shape (W, u).
    shrink : array, shape (W, n)
        The normalization factor of each row, 1 / sqrt(variance + epsilon).
    """
    outputs, standard = np.empty_like(rows), np.empty_like(rows)
    shrink = np.empty(rows.shape[:2], rows.dtype)
    for w in range(len(rows)):
        _normalize(
            rows[w], scale[w], shift[w], rows.dtype.type(epsilon),
            outputs[w], standard[w], shrink[w],
        )  # fmt: skip
    return outputs, standard, shrink


@njit(fastmath=_SUMMING, **_INNER)
def _normalize(rows, scale, shift, epsilon, outputs, standard, shrink):
    count, units = rows.shape
    share = rows.dtype.type(1) / rows.dtype.type(units)
    for i in range(count):
        mean = variance = rows.dtype.type(0)
        for j in range(units):
            mean += rows[i, j]
        mean *= share
        for j in range(units):
            variance += (rows[i, j] - mean) * (rows[i, j] - mean)
        factor = rows.dtype.type(1) / np.sqrt(variance * share + epsilon)
        shrink[i] = factor
        for j in range(units):
            standard[i, j] = (rows[i, j] - mean) * factor
        for j in range(units):
            outputs[i, j] = standard[i, j] * scale[j] + shift[j]


@njit(cache=True, **_OPTIONS)
def layer_norm_back(upstream, standard, shrink, scale):
    """Backpropagate through layer normalization.

    Return the gradients with respect to the rows (W, n, u) and to the scale and shift (W, 2, u).
    """
    below = np.empty_like(upstream)
    sums = np.zeros((len(scale), 2, scale.shape[1]), upstream.dtype)
    for w in range(len(upstream)):
        _normalize_back(
            upstream[w], standard[w], shrink[w], scale[w], below[w], sums[w, 0], sums[w, 1]
        )
    return below, sums


@njit(fastmath=_SUMMING, **_INNER)
def _normalize_back(upstream, standard, shrink, scale, below, by_scale, by_shift):
    count, units = upstream.shape
    share = upstream.dtype.type(1) / upstream.dtype.type(units)
    for i in range(count):
        # the mean and the variance depend on all units of the row
        mean = along = upstream.dtype.type(0)
        for j in range(units):
            slope = upstream[i, j] * scale[j]
            mean += slope
            along += slope * standard[i, j]
        mean *= share
        along *= share
        factor = shrink[i]
        for j in range(units):
            slope = upstream[i, j] * scale[j] - mean - standard[i, j] * along
            below[i, j] = slope * factor
        for j in range(units):
            by_scale[j] += upstream[i, j] * standard[i, j]
        for j in range(units):
            by_shift[j] += upstream[i, j]


@njit(cache=True, **_OPTIONS)
def subtract_max(scores, factor, causal):
    """Shift and scale attention scores in place to prepare a numerically stable softmax.

    Each query's maximum is subtracted, and the result is multiplied by *factor*. *scores* has shape
    (N, keys, queries). If *causal*, query q attends to keys 0..q, and the other scores are set to
    -inf.
    """
    largest = np.empty(scores.shape[2], scores.dtype)
    for n in range(len(scores)):
        _subtract_max(scores[n], scores.dtype.type(factor), causal, largest)


@njit(**_INNER)
def _subtract_max(scores, factor, causal, largest):
    keys, queries = scores.shape
    unseen = scores.dtype.type(-np.inf)
    for q in range(queries):
        largest[q] = unseen
    for k in range(keys):
        first = k if causal else 0
        for q in range(queries):
            largest[q] = max(largest[q], scores[k, q] if q >= first else unseen)
    for k in range(keys):
        first = k if causal else 0
        for q in range(queries):
            score = (scores[k, q] - largest[q]) * factor
            scores[k, q] = score if q >= first else unseen


@njit(cache=True, **_OPTIONS)
def normalize_weights(weights):
    """Normalize attention weights in place so that they sum to 1 for each query.

    *weights* has shape (N, keys, queries).
    """
    total = np.empty(weights.shape[2], weights.dtype)
    for n in range(len(weights)):
        _normalize_weights(weights[n], total)


@njit(**_INNER)
def _normalize_weights(weights, total):
    keys, queries = weights.shape
    for q in range(queries):
        total[q] = 0
    for k in range(keys):
        for q in range(queries):
            total[q] += weights[k, q]
    for q in range(queries):
        total[q] = weights.dtype.type(1) / total[q]
    for k in range(keys):
        for q in range(queries):
            weights[k, q] *= total[q]


@njit(cache=True, **_OPTIONS)
def softmax_back(slopes, weights, factor):
    """Backpropagate through the softmax of the attention scores, in place.

    Both arrays have shape (N, keys, queries).
    """
    along = np.empty(slopes.shape[2], slopes.dtype)
    for n in range(len(slopes)):
        _softmax_back(slopes[n], weights[n], slopes.dtype.type(factor), along)


@njit(**_INNER)
def _softmax_back(slopes, weights, factor, along):
    keys, queries = slopes.shape
    for q in range(queries):
        along[q] = 0
    for k in range(keys):
        for q in range(queries):
            along[q] += slopes[k, q] * weights[k, q]
    for k in range(keys):
        for q in range(queries):
            slopes[k, q] = (slopes[k, q] - along[q]) * weights[k, q] * factor


@njit(cache=True, **_OPTIONS)
def by_token(upstream, tokens, vectors):
    """Compute the embedding gradient by summing the upstream gradients per token.

    The result has shape (W, vectors, u).

    Parameters
    ----------
    upstream : array, shape (W, n, u)
    tokens : array of int, shape (W, n)
        Token ids. Negative ids are ignored.
    vectors : int
        Size of the vocabulary.
    """
    total = np.zeros((len(upstream), vectors, upstream.shape[2]), upstream.dtype)
    for w in range(len(upstream)):
        for i in range(upstream.shape[1]):
            if tokens[w, i] >= 0:
                row, above = total[w, tokens[w, i]], upstream[w, i]
                for j in range(row.size):
                    row[j] += above[j]
    return total


@njit(cache=True, **_OPTIONS)
def adam_step(gradients, means, squares, parameters, weights, rates, betas, epsilon, decay):
    """Apply one Adam step for each worker.

    Parameters
    ----------
    gradients, means, squares, parameters : array, shape (W, d)
    weights : array, shape (2, W)
        Bias-correction terms 1 - beta^t of *means* and *squares*, including this step.
    rates : array, shape (W,)
    betas : tuple of float
        Decay factors of *means* and *squares*.
    epsilon, decay : float

    Returns
    -------
    parameters, means, squares : array, shape (W, d)
    """
    number = parameters.dtype.type
    keep, take = (number(betas[0]), number(betas[1])), (number(1 - betas[0]), number(1 - betas[1]))
    moved = np.empty(gradients.shape, parameters.dtype)
    mean, square = np.empty_like(moved), np.empty_like(moved)
    for w in range(len(moved)):
        for start in range(0, moved.shape[1], BLOCK):
            here = slice(start, start + BLOCK)
            gradient = gradients[w, here]
            _update_average(means[w, here], gradient, keep[0], take[0], mean[w, here])
            _update_average(
                squares[w, here], gradient * gradient, keep[1], take[1], square[w, here]
            )
            _move_parameters(
                parameters[w, here], mean[w, here], square[w, here],
                weights[0, w], weights[1, w], number(epsilon), number(decay), rates[w],
                moved[w, here],
            )  # fmt: skip
    return moved, mean, square


@njit(**_INNER)
def _update_average(old, new, keep, take, average):
    for i in range(old.size):
        average[i] = keep * old[i] + take * new[i]


@njit(**_INNER)
def _move_parameters(before, mean, square, mean_weight, square_weight, epsilon, decay, rate, after):
    for i in range(before.size):
        size = np.sqrt(square[i] / square_weight) + epsilon
        after[i] = before[i] - rate * (mean[i] / mean_weight / size + decay * before[i])
