"""FLOP counts of Krum, Brute, Bulyan and the medians, for n vectors of dimension d."""

from __future__ import annotations

from typing import Any

import numpy as np


def pair_flops(n: int, d: int, **_: Any) -> float:
    """Return the cost of all pairwise distances, which is half that of an n by n matrix product."""
    return float(n * n * d)


def sorting_flops(n: int, d: int, **_: Any) -> float:
    """Return the cost of sorting n values in each of d coordinates: n log2 n comparisons."""
    return float(n * d * max(1.0, np.log2(n)))


def geometric_median_flops(n: int, d: int, **_: Any) -> float:
    """Return the cost of the pairwise distances, ten solver iterations and a mean."""
    return float(n * n * d + 10 * n**3 + 2 * n * d)


def brute_flops(n: int, d: int, *, f: int, **_: Any) -> float:
    """Return the cost of the pairwise distances, the subset search and the final mean."""
    return float(n * n * d + n * d + 1.47**f * n * 2 * np.log2(max(n, 2)))


def bulyan_flops(n: int, d: int, *, f: int, over: str = 'krum') -> float:
    """Return the cost of the selection and the final coordinate-wise mean."""
    picks = n - 2 * f
    inner = sorting_flops(n, d) + 3.0 * n * d if over == 'median' else float(n * n)
    return pair_flops(n, d) + picks * inner + sorting_flops(picks, d)
