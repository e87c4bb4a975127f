"""The lengths of padded token sequences, and the length to which a batch of them is padded."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.task import NONE

_MAX_SCANNED_TOKENS = 2**26
_SAMPLED_ROWS = 256


def row_lengths(inputs: Any) -> NDArray[np.intp]:
    """Return the number of tokens per row, or per evenly spaced row of a large or lazy dataset."""
    if not isinstance(inputs, np.ndarray) or inputs.size > _MAX_SCANNED_TOKENS:
        count = min(len(inputs), _SAMPLED_ROWS)
        inputs = inputs[np.linspace(0, len(inputs) - 1, count).astype(int)]
    return np.asarray(np.count_nonzero(np.asarray(inputs) != NONE, axis=1))


def expected_longest(lengths: NDArray[np.intp], batch_size: int) -> int:
    """Return the mean length of the longest row in a random batch, rounded to whole tokens.

    Examples
    --------
    >>> [expected_longest(np.array([2, 2, 2, 10]), size) for size in (1, 2, 4)]
    [4, 6, 10]
    """
    ordered = np.sort(lengths)[::-1]
    remaining = np.arange(len(ordered), 0, -1)
    # The probability that the batch holds a row, given that it holds none of the longer ones.
    is_drawn = np.minimum(batch_size / remaining, 1)
    lacks_longer = np.cumprod([1, *(1 - is_drawn[:-1])])
    return max(1, round(float(ordered @ (is_drawn * lacks_longer))))
