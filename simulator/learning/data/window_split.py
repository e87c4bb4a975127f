"""Hold out windows of tokens from all parts of a dataset, apart from the training windows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.data.library_types import wrapped_datasets
from bosphorus.simulator.learning.data.on_demand import SampleSource
from bosphorus.simulator.learning.virtual_arrays import joined_ranges, spaced_positions

UNORDERED = -1
"""The overlap of windows that may share tokens with windows anywhere in their dataset."""

_MAX_BLOCKS = 1024
_PROBED_PAIRS = 256
_BREAKS = 0.02  # the fraction of pairs that may lie across two concatenated files


class UnorderedWindowsError(DataError):
    """Samples cannot be held out, because they may share tokens with any of the others."""


def split_blocks(
    sizes: Sequence[int], fraction: float, overlap: int, limit: int | None = None
) -> tuple[Any, NDArray[np.intp]]:
    """Hold out the ends of evenly spaced blocks, from each of the datasets with these *sizes*.

    Return the training rows, and the held-out rows or about *limit* evenly spaced ones of them.
    Between the two, *overlap* rows are left out.

    Raises
    ------
    DataError
        If no rows can be held out that share no token with the training rows.

    Examples
    --------
    >>> kept, held = split_blocks([40], 0.2, overlap=1)
    >>> len(kept), held.tolist()
    (32, [17, 18, 37, 38, 39])
    """
    if overlap == UNORDERED:
        raise UnorderedWindowsError(
            'Cannot hold out vectors of integers that do not continue each other, because they may '
            'be shuffled or random windows of one sequence, which would share tokens with '
            'training. If no samples overlap, as with vectors of ids or separate texts, pass a '
            'dataset object with the attribute `disjoint = True`. Otherwise, pass a separate test '
            'set, as `(train, test)` or `test_inputs`, and set neither `validation` nor '
            '`client_test_fraction`. Or return the windows in order, as in `tokens[i * length : '
            '(i + 1) * length + 1]`; training shuffles them.'
        )
    kept: list[range] = []
    held = []
    start = 0
    for size in sizes:
        own_kept, own_held = _split_rows(range(start, start + size), fraction, overlap)
        kept += own_kept
        rows = joined_ranges(own_held)
        count = len(rows) if limit is None else max(1, limit * size // sum(sizes))
        held.append(rows[spaced_positions(len(rows), count)])
        start += size
    return joined_ranges(kept), np.concatenate(held)


def _split_rows(rows: range, fraction: float, overlap: int) -> tuple[list[range], list[range]]:
    total = max(1, int(fraction * len(rows)))
    # The two gaps of a block take at most half of its end.
    blocks = min(_MAX_BLOCKS, total // max(1, 4 * overlap))
    if not blocks:
        if len(rows) <= total + overlap:
            raise DataError(
                f'Cannot hold out any of {len(rows):,} windows of tokens, because each overlaps '
                f'the next {overlap:,}. Use more tokens, or pass `(train, test)` and no '
                '`validation`.'
            )
        return [rows[: -total - overlap]], [rows[-total:]]
    kept, held = [], []
    for number in range(blocks):
        block = rows[number * len(rows) // blocks : (number + 1) * len(rows) // blocks]
        cut = len(block) - ((number + 1) * total // blocks - number * total // blocks)
        kept.append(block[:cut])
        held.append(block[cut + overlap : len(block) - overlap * (number < blocks - 1)])
    return kept, held


def count_overlapping(source: SampleSource) -> int:
    """Return the number of following samples with which a window shares tokens, or `UNORDERED`.

    Only an order can be observed. Without one, a sample does not show whether it overlaps others.
    """
    if all(map(_is_disjoint, source.datasets)):
        return 0
    ends = {*np.cumsum(source.sizes).tolist()}
    rows = spaced_positions(len(source), _PROBED_PAIRS).tolist()
    with seeded(0):
        if not token_vectors(source.fetch(0)):
            return 0
        pairs = [_pair_at(source, row) for row in rows if row + 1 not in ends]
    pairs = [pair for pair in pairs if len(np.unique(pair[0])) > 1]  # others match at every stride
    # Padding or a frequent token also matches between windows that are far apart.
    order = np.random.default_rng(0).permutation(len(pairs))
    unrelated = [(pairs[first][0], pairs[second][1]) for first, second in pairwise(order)]
    strides = _common_strides(pairs) - _common_strides(unrelated)
    return max(((size - 1) // stride for stride, size in strides), default=UNORDERED)


def _is_disjoint(dataset: Any) -> bool:
    """Return whether a dataset declares that no samples overlap, or consists of ones that do."""
    if hasattr(dataset, 'disjoint'):
        return dataset.disjoint is True
    parts = wrapped_datasets(dataset)
    return bool(parts) and all(map(_is_disjoint, parts))


def _pair_at(source: SampleSource, row: int) -> tuple[NDArray[Any], NDArray[Any]]:
    window, following = (_window(source.fetch(own)).astype(np.int64) for own in (row, row + 1))
    source.release_pages()
    return window, following


def _common_strides(pairs: Sequence[tuple[NDArray[Any], NDArray[Any]]]) -> set[tuple[int, int]]:
    """Return each stride that almost all *pairs* of windows have, with the windows' length."""
    counts = Counter((stride, len(pair[0])) for pair in pairs for stride in _strides(*pair))
    return {key for key, count in counts.items() if count >= (1 - _BREAKS) * len(pairs)}


def _strides(window: NDArray[Any], following: NDArray[Any]) -> list[int]:
    """Return the shifts after which the rest of *window* is the start of the *following* one."""
    starts = 1 + np.flatnonzero(window[1:] == following[0]) if len(following) else ()
    return [
        int(start)
        for start in starts
        if np.array_equal(window[start:], following[: len(window) - start])
    ]


def _window(sample: Any) -> NDArray[Any]:
    """Return the tokens of a sample, including a last one that is only a target."""
    vectors = token_vectors(sample)
    ids = vectors
    if len(vectors) != 2 or not np.array_equal(vectors[1][:-1], vectors[0][1:]):
        ids = [vector for vector in vectors if vector.max(initial=0) > 1] or vectors  # not a mask
    if not ids:
        return np.zeros(0, int)
    shifted = [other for other in ids[1:] if np.array_equal(other[:-1], ids[0][1:])]
    return np.append(ids[0], shifted[0][-1:]) if shifted else ids[0]


def token_vectors(sample: Any) -> list[NDArray[Any]]:
    """Return the parts of a sample that has only integer vectors, and otherwise none."""
    if isinstance(sample, Mapping):
        sample = tuple(sample.values())
    is_vector = hasattr(sample, 'shape') or (isinstance(sample, list) and int in map(type, sample))
    if not is_vector:
        parts = [*map(token_vectors, sample)] if isinstance(sample, tuple | list) else []
        return [vector for part in parts for vector in part] if all(parts) else []
    with suppress(TypeError, ValueError, RuntimeError):  # such as a tensor on a GPU
        vector = np.asarray(sample)
        return [vector] if vector.ndim == 1 and vector.dtype.kind in 'iub' else []
    return []
