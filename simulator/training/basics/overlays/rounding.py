"""Recognize a mixing matrix whose weights were rounded, and restore its sums."""

from __future__ import annotations

from decimal import Decimal

import numpy as np
from numpy.typing import NDArray

from bosphorus.topologies.mixing import Matrix

SUM_TOLERANCE = 2e-4  # a peer's own weight absorbs an error of this size
MAX_ROUNDING = 0.05  # beyond it, the digits say too little about the weights
_MIN_DIGITS = 2  # 0.5 and 0.4 are a mistake, not two rounded halves
_MAX_ITERATIONS = 200


def invalid_rows(matrix: Matrix) -> list[int]:
    """Return the rows whose sum is farther from 1 than rounding their weights explains.

    Examples
    --------
    >>> invalid_rows(np.array([[0.333, 0.333, 0.333], [0.33, 0.33, 0.33], [0.333, 0.333, 0.33]]))
    [2]
    """
    errors = np.abs(matrix.sum(axis=1) - 1)
    return [
        int(row)
        for row in np.flatnonzero(errors > SUM_TOLERANCE)
        if errors[row] > MAX_ROUNDING or errors[row] > _rounding_error(matrix[row]) - 1e-6
    ]


def _rounding_error(weights: NDArray[np.float64]) -> float:
    """Return the largest error of a sum, with the decimals or significant digits that it shows."""
    numbers = [Decimal(f'{weight:.6g}') for weight in weights[weights > 0]]  # as in float32
    digits = max(_MIN_DIGITS, *(len(number.as_tuple().digits) for number in numbers))
    decimals = max(_MIN_DIGITS, *(-int(number.as_tuple().exponent) for number in numbers))
    return sum(0.5 * 10.0 ** max(-decimals, number.adjusted() + 1 - digits) for number in numbers)


def rescale(matrix: Matrix) -> Matrix:
    """Scale rounded rows to sum to 1, keeping the matrix symmetric or doubly stochastic.

    Dividing each row by its sum would unbalance the columns, which biases the consensus. The
    columns are therefore scaled too, by Sinkhorn's iteration.

    Examples
    --------
    >>> float(rescale(np.full((3, 3), 0.333))[0, 1].round(9))
    0.333333333
    """
    if np.abs(matrix.sum(axis=1) - 1).max() <= SUM_TOLERANCE:
        return matrix
    scales = np.ones(len(matrix))
    if np.array_equal(matrix, matrix.T):
        for _ in range(_MAX_ITERATIONS):
            scales = np.sqrt(scales / (matrix @ scales))
        return matrix * np.outer(scales, scales)
    if not invalid_rows(matrix.T):
        for _ in range(_MAX_ITERATIONS):
            scales = 1 / ((1 / (matrix @ scales)) @ matrix)
    scaled: Matrix = matrix * scales / (matrix @ scales)[:, None]
    return scaled
