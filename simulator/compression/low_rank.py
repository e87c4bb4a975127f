"""Low-rank gradient compression (PowerSGD)."""

from __future__ import annotations

from math import prod
from typing import Annotated, NamedTuple

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.compression.compressor import (
    QUIET,
    CompressionError,
    Compressor,
    Packet,
    Promises,
    State,
    Vector,
)
from bosphorus.simulator.compression.factors import Factored, Factors, Matrix, Piece, Shapes
from bosphorus.simulator.registry import CompressorProperties


class LowRankState(NamedTuple):
    """State of PowerSGD: the right factors of the last packet, used as a warm start.

    Each factor has shape (columns, rank), or is None for an array that is sent uncompressed. The
    tuple is empty before the first packet.
    """

    rights: tuple[Matrix | None, ...]


@CompressorProperties(
    stage='selection',
    exchange='merge',
    needs_whole_layers=True,
    biased=True,
    encode_passes=2,
    decode_passes=1,
    launch_seconds=3e-4,
    departures={
        'update': (
            "A convolution kernel is reshaped to the most nearly square matrix. The authors' code "
            'uses one row per output channel. For usual convolutions the two are the same, and so '
            'are accuracy and time.'
        ),
    },
    repeats_packets=lambda **_: True,
)
def powersgd(shapes: Shapes, *, rank: Annotated[int, Ge(1)] = 2) -> Compressor:
    """PowerSGD: send each weight matrix as a product of two low-rank factors.

    Each step is one subspace iteration from the previous right factor Q, which starts out random: P
    <- M Q, orthonormalize P, Q <- M^T P. The receiver reconstructs P Q^T. An array with more than
    two axes is reshaped to the most nearly square matrix. Biases, and arrays whose factors would
    not be smaller, are sent uncompressed. A matrix that contains inf or NaN, or whose product
    overflows, decodes to all NaN, and its Q is reinitialized. PowerSGD is biased, so use it with
    error_feedback. In an all-reduce, the workers sum their left factors and then their right
    factors, as in the paper. With ``exchange: gather``, a robust rule or a parameter server, each
    sender computes and sends its own factors.

    Parameters
    ----------
    shapes : sequence of tuple of int
        The shapes of the model's arrays, in the order of the flat vector.
    rank : int
        Rank of the factors, capped at the smaller side of each matrix.

    References
    ----------
    .. [1] Vogels, Karimireddy & Jaggi, "PowerSGD: Practical Low-Rank Gradient Compression for
       Distributed Optimization", NeurIPS 2019, arXiv:1905.13727.

    Checked against
    ---------------
    paper
        Algorithm 1, in a text conversion.
    authors' code
        `epfml/powersgd` at f07be92, `paper-code/gradient_reducers.py`.

    Examples
    --------
    >>> compressor, rng = powersgd([(3, 4)], rank=1), np.random.default_rng(0)
    >>> outer = np.outer([1, 2, 3], [1, 0, 0, -1]).astype(np.float32).ravel()
    >>> packet, _ = compressor.apply(outer, compressor.init(12), rng)
    >>> np.allclose(packet.vector, outer, atol=1e-6), packet.bytes
    (True, 28)
    """
    form = Factors(tuple(tuple(shape) for shape in shapes), rank)

    def init(d: int) -> State:
        expected = sum(map(prod, form.shapes))
        if d != expected:
            raise CompressionError(
                f'powersgd: Expected a vector with all {expected} model parameters, found '
                f'{d}. PowerSGD does not support a model that is sharded over servers.'
            )
        return LowRankState(())

    @QUIET
    def apply(vector: Vector, state: State, rng: np.random.Generator) -> tuple[Packet, State]:
        vector = np.asarray(vector, np.float32)
        before = state[0] or tuple(_random_factor(piece, rng) for piece in form.pieces)
        factored = [
            _factorize_array(piece, vector[piece.place], right, rng)
            for piece, right in zip(form.pieces, before, strict=True)
        ]
        content = Factored(np.concatenate([numbers for numbers, _ in factored]))
        decoded = form.vector(content, len(vector))
        packet = Packet(decoded, content.numbers.nbytes, None, form, content)
        return packet, LowRankState(tuple(right for _, right in factored))

    return Compressor(
        init,
        apply,
        form,
        kept=lambda d, step: form.kept,
        flops=lambda d: sum(map(_flops, form.pieces), 0.0),
        promises=Promises(unbiased=False, error=lambda d: 1.0),
    )


def _factorize_array(
    piece: Piece, numbers: Vector, right: Matrix | None, rng: np.random.Generator
) -> tuple[Vector, Matrix | None]:
    """Factorize one parameter array, and return the values to send and the new right factor."""
    if right is None:
        return numbers, None
    matrix = numbers.reshape(piece.rows, piece.columns)
    product = matrix @ right
    if not np.isfinite(product).all():
        return np.full(piece.numbers, np.nan, np.float32), _random_factor(piece, rng)
    left = np.linalg.qr(product).Q
    right = matrix.T @ left
    return np.concatenate((left.ravel(), right.ravel())), right


def _random_factor(piece: Piece, rng: np.random.Generator) -> Matrix | None:
    if not piece.rank:
        return None
    return rng.standard_normal((piece.columns, piece.rank), np.float32)


def _flops(piece: Piece) -> float:
    """Return the FLOP count of the two matrix products and the orthonormalization."""
    products = 4.0 * piece.rows * piece.columns * piece.rank
    return products + 4.0 * piece.rows * piece.rank**2
