"""Token embeddings and positional encodings."""

from __future__ import annotations

from functools import lru_cache
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.models.construction import record_arguments
from bosphorus.simulator.learning.models.layer import Context, Layer, Views, Vjp, Weight


@record_arguments('forward')
def embedding(tokens: int, steps: int, width: int, scale: float = 1.0) -> Layer:
    """Return a learned embedding layer. Padding maps to a zero vector.

    Parameters
    ----------
    tokens : int
        Size of the vocabulary.
    steps : int
        The typical sequence length.
    width : int
        The embedding size.
    scale : float
        The standard deviation of the normal initialization.

    References
    ----------
    .. [1] Bengio et al., "A Neural Probabilistic Language Model", JMLR 3, 2003.

    Examples
    --------
    >>> layer = embedding(5, 2, 3)
    >>> vectors = np.arange(15.0).reshape(1, 5, 3)
    >>> layer.forward([vectors], np.array([[[4, -1]]]), Context(True))[0].tolist()
    [[[[12.0, 13.0, 14.0], [0.0, 0.0, 0.0]]]]
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        from bosphorus.simulator.learning.models.kernels import vector_operations

        rows = _table_indices(samples, tokens)
        is_present = samples >= 0
        table = weights[0].reshape(-1, width)
        outputs = table.take(rows, axis=0)
        if not is_present.all():
            outputs *= is_present[..., None]

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            above = np.ascontiguousarray(upstream.reshape(len(samples), -1, width))
            used = np.ascontiguousarray(samples.reshape(len(samples), -1))
            gradients[0][...] = vector_operations.by_token(above, used, tokens)
            return None  # token ids have no gradient

        return outputs, vjp

    vectors = Weight(
        'vectors',
        (tokens, width),
        lambda rng, shape: rng.normal(0.0, scale, shape),
    )
    return Layer('embedding', (steps, width), forward, (vectors,))


@record_arguments('forward')
def positional_encoding(steps: int, width: int, start: int = 0) -> Layer:
    """Add a sinusoidal positional encoding: sin and cos of t / 10000^(2i/width).

    Parameters
    ----------
    steps, width : int
    start : int
        The length of the source, after which positions restart at 0.

    References
    ----------
    .. [1] Vaswani et al., "Attention Is All You Need", NeurIPS 2017.

    Examples
    --------
    >>> layer = positional_encoding(2, 4)
    >>> layer.forward((), np.zeros((1, 1, 2, 4)), Context(True))[0].round(2)[0, 0].tolist()
    [[0.0, 1.0, 0.0, 1.0], [0.84, 0.54, 0.01, 1.0]]
    """

    def forward(weights: Views, samples: Floats, context: Context) -> tuple[Floats, Vjp]:
        added = sinusoids(samples.shape[2], width, start, samples.dtype)

        def vjp(upstream: Floats, gradients: Views, wanted: bool) -> Floats | None:
            return upstream if wanted else None

        return samples + added, vjp

    return Layer('positions', (steps, width), forward, flops=float(steps * width))


@lru_cache(maxsize=64)
def sinusoids(length: int, width: int, start: int, dtype: np.dtype[Any]) -> Floats:
    """Return the sinusoidal positional encoding for a sequence of *length* steps.

    The first *start* steps are the source. Positions restart at 0 after them.
    """
    positions = np.arange(length) - np.where(np.arange(length) < start, 0, start)
    return freeze_array(sinusoid_table(int(positions.max()) + 1, width)[positions].astype(dtype))


def sinusoid_table(steps: int, width: int) -> Floats:
    """Return the sinusoidal position table, with sines in even and cosines in odd columns."""
    wave = np.arange(width) // 2
    angles = np.arange(steps)[:, None] / 10000 ** (2 * wave / width)
    table: Floats = np.where(np.arange(width) % 2, np.cos(angles), np.sin(angles))
    return table


def _table_indices(samples: Floats, tokens: int) -> NDArray[np.integer[Any]]:
    """Convert token ids to row indices into the workers' concatenated embedding tables."""
    starts = tokens * np.arange(len(samples)).reshape(-1, *[1] * (samples.ndim - 1))
    rows: NDArray[np.integer[Any]] = np.maximum(samples, 0) + starts
    return rows
