"""Array types and helpers shared across the `learning` package."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, lru_cache
from typing import Any, TypeAlias, TypeVar

import numpy as np
from numpy.typing import NDArray

Floats: TypeAlias = NDArray[np.floating[Any]]
Integers: TypeAlias = NDArray[np.integer[Any]]

Values = TypeVar('Values', bound=NDArray[Any])

CACHE = 8 * 1024**2
"""Working-set limit in bytes per chunk of workers: about one core's share of the outer caches."""

HEAP = 31 * 1024**2
"""Blocks up to this many bytes reuse freed memory. glibc allows at most 32 MB."""

DIVERGENCE = np.errstate(all='ignore')
"""Silences NumPy's warnings: inf and nan are valid results of a diverging or attacked run."""


def freeze_array(array: Values) -> Values:
    """Make *array* read-only and return it, so that it can be shared without a copy.

    Examples
    --------
    >>> freeze_array(np.zeros(2)).flags.writeable
    False
    """
    # passing `write` by keyword takes four times as long
    array.setflags(False)  # type: ignore[call-arg] # it is also positional
    return array


@lru_cache(maxsize=64)
def ones(count: int, dtype: np.dtype[Any]) -> Floats:
    """Return a cached vector of ones. Multiplying by it is faster than `sum`.

    Examples
    --------
    >>> ones(2, np.dtype(np.float32))
    array([1., 1.], dtype=float32)
    """
    return freeze_array(np.ones(count, dtype))


def chunks(count: int, bytes_each: float) -> Iterator[slice]:
    """Split ``range(count)`` into slices whose data fits in the CPU cache.

    Each item takes *bytes_each* bytes. Every slice has at least one item.

    Examples
    --------
    >>> list(chunks(5, CACHE / 2))
    [slice(0, 2, None), slice(2, 4, None), slice(4, 5, None)]
    """
    size = max(1, int(CACHE // max(1.0, bytes_each)))
    for start in range(0, count, size):
        yield slice(start, min(start + size, count))


@cache
def reuse_freed_memory() -> None:
    """Make glibc reuse freed memory blocks of a few MB instead of requesting new pages.

    The C library returns large freed blocks to the system, which must zero the pages of the next
    ones. That takes half of the gradient computation time when chunks of workers are processed in
    sequence. Once a large block has been freed, glibc keeps smaller ones. This block is never
    touched, so it costs nothing; it has no effect with other C libraries.
    """
    np.empty(HEAP, np.uint8)
