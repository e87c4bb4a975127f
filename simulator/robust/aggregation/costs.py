"""FLOP counts and memory accesses of aggregation rules, for n vectors of dimension d."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np


def pair_flops(n: int, d: int, **_: Any) -> float:
    """Return the cost of all pairwise distances, which is half that of an n by n matrix product."""
    return float(n * n * d)


def sorting_flops(n: int, d: int, **_: Any) -> float:
    """Return the cost of sorting n values in each of d coordinates: n log2 n comparisons."""
    return float(n * d * max(1.0, np.log2(n)))


def geometric_median_flops(n: int, d: int, *, iterations: int | None = None, **_: Any) -> float:
    """Return the cost of the pairwise distances, ten solver iterations and a mean.

    With *iterations*, each costs the distances to the iterate and a weighted mean instead.
    """
    if iterations is not None:
        return 5.0 * iterations * n * d
    return float(n * n * d + 10 * n**3 + 2 * n * d)


def geometric_median_accesses(n: int, d: int, *, iterations: int | None = None, **_: Any) -> float:
    """Return one pass for the distances and one for the mean, per Weiszfeld iteration if any."""
    return 2.0 * (iterations or 1) * n * d


def brute_flops(n: int, d: int, *, f: int, **_: Any) -> float:
    """Return the cost of the pairwise distances, the subset search and the final mean."""
    return float(n * n * d + n * d + 1.47**f * n * 2 * np.log2(max(n, 2)))


def bulyan_flops(n: int, d: int, *, f: int, over: str = 'krum') -> float:
    """Return the cost of the selection and the final coordinate-wise mean."""
    picks = n - 2 * f
    inner = sorting_flops(n, d) + 3.0 * n * d if over == 'median' else float(n * n)
    return pair_flops(n, d) + picks * inner + sorting_flops(picks, d)


def passes_per_vector(passes: float) -> Callable[..., float]:
    """Return the `memory_accesses` of a rule that makes *passes* passes over each vector.

    The pairwise distances are one matrix product, which takes one pass.
    """
    return lambda n, d, **_: float(passes * n * d)


def bulyan_accesses(n: int, d: int, *, f: int, over: str = 'krum') -> float:
    """Return the memory accesses of Bulyan: one pass for the distances, and one per other FLOP."""
    return n * d + bulyan_flops(n, d, f=f, over=over) - pair_flops(n, d)


def count_accesses(
    flops: Callable[..., float],
    declared: Callable[..., float] | None,
    n: int,
    d: int,
    /,
    **options: Any,
) -> float:
    """Return the *declared* memory accesses, or else one per FLOP that grows with d.

    Every rule reads its vectors at least once.
    """
    if declared is not None:
        return declared(n, d, **options)
    return max(flops(n, d, **options) - flops(n, 0, **options), float(n * d))
