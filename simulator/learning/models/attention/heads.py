"""Multi-head scaled dot-product attention: self-attention and cross-attention."""

from __future__ import annotations

from collections.abc import Callable
from math import sqrt
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.construction import record_arguments
from bosphorus.simulator.learning.models.dense import sum_over_batch
from bosphorus.simulator.learning.models.initialization import (
    Draw,
    Fans,
    Initialization,
    weight_initializer,
    zeros,
)
from bosphorus.simulator.learning.models.layer import Context, Layer, Views, Vjp, Weight
from bosphorus.simulator.learning.models.splits import Heads

OutVjp = Callable[[Floats, Views], Floats]

Mask = NDArray[np.bool_] | None
"""Marks the keys that are not padding, (W, B, keys); None if there is no padding."""


@record_arguments('forward')
def attention(steps: int, width: int, heads: int, causal: bool, init: Initialization) -> Layer:
    """Return a multi-head self-attention layer, optionally *causal*.

    Each head projects the steps to queries Q, keys K and values V of *width*/*heads* units, and
    computes softmax(Q K^T / sqrt(width/heads)) V. A linear layer combines the heads. Padding is
    masked.

    References
    ----------
    .. [1] Vaswani et al., "Attention Is All You Need", NeurIPS 2017.

    Examples
    --------
    >>> layer = attention(16, 32, 2, causal=True, init='glorot_uniform')
    >>> [(weight.name, weight.shape) for weight in layer.weights][::2]
    [('queries_keys_values', (32, 96)), ('output', (32, 32))]
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        workers, batch, length = samples.shape[:3]
        rows = samples.reshape(workers, -1, width)
        inner = np.matmul(rows, weights[0])
        inner += weights[1][:, None]
        inner = inner.reshape(workers, batch, length, 3, heads, -1)
        queries, keys, values = _split_qkv(inner)
        attention_weights = AttentionWeights.of(queries, keys, values, causal, context.present)
        outputs, out_vjp = _project_output(attention_weights.attended, weights[2:])

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            below = np.empty_like(inner)
            attention_weights.back(out_vjp(upstream, gradients[2:]), *_split_qkv(below))
            return _projection_backward(below, rows, weights[0], gradients, samples, wanted)

        return outputs, vjp

    return Layer(
        'self_attention',
        (steps, width),
        forward,
        (
            *_linear('queries_keys_values', width, 3, init),
            *_linear('output', width, 1, init),
        ),
        flops=_flops(steps, steps, width, steps * 3),
        scratch=3 * steps * width,  # other temporaries stay within one worker's cache
        split=Heads(heads, steps * width),
    )


@record_arguments('forward')
def cross_attention(source: int, steps: int, width: int, heads: int, init: Initialization) -> Layer:
    """Return a cross-attention layer in which the target sequence attends to the source.

    Its input holds both, (source + steps, width); its output is the target's, (steps, width).

    References
    ----------
    .. [1] Vaswani et al., "Attention Is All You Need", NeurIPS 2017.

    Examples
    --------
    >>> cross_attention(8, 4, 32, 2, 'glorot_uniform').outputs
    (4, 32)
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        workers, batch = samples.shape[:2]
        memory, target = samples[:, :, :source], samples[:, :, source:]
        source_rows, rows = (part.reshape(workers, -1, width) for part in (memory, target))
        queries = (np.matmul(rows, weights[0]) + weights[1][:, None]).reshape(
            workers, batch, -1, heads, width // heads
        )
        pairs = (np.matmul(source_rows, weights[2]) + weights[3][:, None]).reshape(
            workers, batch, source, 2, heads, -1
        )
        present = None if context.present is None else context.present[:, :, :source]
        keys, values = _split_qkv(pairs)
        attention_weights = AttentionWeights.of(queries, keys, values, False, present)
        outputs, out_vjp = _project_output(attention_weights.attended, weights[4:])

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            by_queries, by_pairs = np.empty_like(queries), np.empty_like(pairs)
            above = out_vjp(upstream, gradients[4:])
            attention_weights.back(above, by_queries, *_split_qkv(by_pairs))
            late = _projection_backward(by_queries, rows, weights[0], gradients, target, wanted)
            early = _projection_backward(
                by_pairs, source_rows, weights[2], gradients[2:], memory, wanted
            )
            return None if early is None or late is None else np.concatenate([early, late], axis=2)

        return outputs, vjp

    return Layer(
        'cross_attention',
        (steps, width),
        forward,
        (
            *_linear('queries', width, 1, init),
            *_linear('keys_values', width, 2, init),
            *_linear('output', width, 1, init),
        ),
        flops=_flops(steps, source, width, steps + 2 * source),
        scratch=(2 * source + steps) * width,
        split=Heads(heads, (source + steps) * width),
    )


@record_arguments('forward')
def global_attention(source: int, steps: int, width: int, draw: Draw) -> Layer:
    """Return a Luong attention layer, which appends a context vector to each decoder state.

    Its input holds the source S and the target, (source + steps, width). For each target step h, it
    outputs h and softmax(h A S^T / sqrt(width)) S, (steps, 2 * width). Only A is learned.

    References
    ----------
    .. [1] Luong, Pham & Manning, "Effective Approaches to Attention-based Neural Machine
       Translation", EMNLP 2015.

    Examples
    --------
    >>> global_attention(8, 4, 32, zeros).outputs
    (4, 64)
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        matrix, target = weights[0], samples[:, :, source:]
        rows = target.reshape(len(samples), -1, width)
        queries = np.matmul(rows, matrix).reshape(target.shape)[:, :, :, None]  # per head
        memory = samples[:, :, :source, None]
        present = None if context.present is None else context.present[:, :, :source]
        attention_weights = AttentionWeights.of(queries, memory, memory, False, present)

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            below = [np.empty_like(array) for array in (queries, memory, memory)]
            attention_weights.back(upstream[..., width:], *below)
            by_queries = below[0].reshape(rows.shape)
            np.matmul(rows.swapaxes(1, 2), by_queries, out=gradients[0])
            late = np.matmul(by_queries, matrix.swapaxes(1, 2)).reshape(target.shape)
            late += upstream[..., :width]
            return np.concatenate([(below[1] + below[2])[:, :, :, 0], late], axis=2)

        return np.concatenate([target, attention_weights.attended], axis=3), vjp

    return Layer(
        'global_attention',
        (steps, 2 * width),
        forward,
        (Weight('scores', (width, width), draw),),
        flops=2.0 * steps * width * width + _attention_flops(steps, source, width),
        scratch=steps * width,
    )


class AttentionWeights(NamedTuple):
    """The attention weights and outputs, with the inputs that the backward pass needs.

    Attributes
    ----------
    queries, keys, values : array, shape (W, B, heads, steps, units)
        Views.
    weights : array, shape (W, B, heads, keys, queries)
        The softmax weights; those of one query sum to 1.
    attended : array, shape (W, B, queries, heads * units)
    """

    queries: Floats
    keys: Floats
    values: Floats
    weights: Floats
    attended: Floats

    @classmethod
    def of(
        cls, queries: Floats, keys: Floats, values: Floats, causal: bool, present: Mask
    ) -> AttentionWeights:
        """Compute scaled dot-product attention.

        The queries, keys and values have shape (W, B, steps, heads, units).
        """
        from bosphorus.simulator.learning.models.kernels import vector_operations

        attended = np.empty(queries.shape, queries.dtype)
        head_queries, head_keys, head_values, out = (
            array.swapaxes(2, 3) for array in (queries, keys, values, attended)
        )
        weights = np.matmul(head_keys, head_queries.swapaxes(3, 4))
        if present is not None:
            is_present = present[:, :, None, :, None]
            weights = np.where(is_present, weights, weights.dtype.type(-np.inf))
        rows = weights.reshape(-1, *weights.shape[3:])
        vector_operations.subtract_max(rows, 1 / sqrt(queries.shape[-1]), causal)
        vector_operations.normalize_weights(np.exp(rows, out=rows))
        np.matmul(weights.swapaxes(3, 4), head_values, out=out)
        return cls(
            head_queries, head_keys, head_values, weights, attended.reshape(*attended.shape[:3], -1)
        )

    def back(self, upstream: Floats, queries: Floats, keys: Floats, values: Floats) -> None:
        """Write the query, key and value gradients into the given arrays."""
        from bosphorus.simulator.learning.models.kernels import vector_operations

        workers, batch, heads, steps, units = self.queries.shape
        above = upstream.reshape(workers, batch, steps, heads, units).swapaxes(2, 3)
        np.matmul(self.weights, above, out=values.swapaxes(2, 3))
        slopes = np.matmul(self.values, above.swapaxes(3, 4))
        shape = -1, *slopes.shape[3:]
        vector_operations.softmax_back(
            slopes.reshape(shape), self.weights.reshape(shape), 1 / sqrt(units)
        )
        np.matmul(slopes.swapaxes(3, 4), self.keys, out=queries.swapaxes(2, 3))
        np.matmul(slopes, self.queries, out=keys.swapaxes(2, 3))


def _split_qkv(inner: Floats) -> tuple[Floats, ...]:
    """Split a packed projection into views of its queries, keys and values.

    *inner* has shape (W, B, steps, parts, heads, units).
    """
    return tuple(inner[:, :, :, part] for part in range(inner.shape[3]))


def _project_output(attended: Floats, weights: Views) -> tuple[Floats, OutVjp]:
    """Apply the output projection to the concatenated heads."""
    workers, matrix = len(attended), weights[0]
    rows = attended.reshape(workers, -1, attended.shape[-1])
    outputs = np.matmul(rows, matrix)
    outputs += weights[1][:, None]

    def vjp(upstream: Floats, gradients: Views) -> Floats:
        above = upstream.reshape(workers, -1, matrix.shape[-1])
        np.matmul(rows.swapaxes(1, 2), above, out=gradients[0])
        gradients[1][...] = sum_over_batch(above)
        below: Floats = np.matmul(above, matrix.swapaxes(1, 2)).reshape(attended.shape)
        return below

    return outputs.reshape(*attended.shape[:-1], -1), vjp


def _projection_backward(
    below: Floats, rows: Floats, matrix: Floats, gradients: Views, samples: Floats, wanted: bool
) -> Floats | None:
    """Backpropagate through a linear projection.

    The weight and bias gradients are written to the first two arrays of *gradients*. Return the
    input gradient, or None if *wanted* is false.
    """
    above = below.reshape(len(below), rows.shape[1], -1)
    np.matmul(rows.swapaxes(1, 2), above, out=gradients[0])
    gradients[1][...] = sum_over_batch(above)
    if not wanted:
        return None
    result: Floats = np.matmul(above, matrix.swapaxes(1, 2)).reshape(samples.shape)
    return result


def _linear(name: str, width: int, parts: int, init: Initialization) -> tuple[Weight, Weight]:
    # the query, key, value and output projections are initialized separately
    draw = weight_initializer(init, Fans(width, width))
    if init == 'torch' and name != 'output':  # PyTorch initializes the three as one matrix
        draw = weight_initializer('glorot_uniform', Fans(width, 3 * width))
    units = parts * width
    return Weight(name, (width, units), draw), Weight(f'{name}_bias', (units,), zeros)


def _flops(queries: int, keys: int, width: int, rows: int) -> float:
    """Return the FLOP count of an attention layer, including its linear projections."""
    return 2.0 * (rows + queries) * width * width + _attention_flops(queries, keys, width)


def _attention_flops(queries: int, keys: int, width: int) -> float:
    """Return the FLOP count of the attention scores, their softmax and the weighted sum.

    The softmax counts as 5 FLOPs per score.
    """
    return queries * keys * (4.0 * width + 5.0)
