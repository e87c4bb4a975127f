"""Hold out windows of tokens from all parts of a dataset, apart from the training windows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.data.on_demand import SampleSource
from bosphorus.simulator.learning.samples.virtual_arrays import joined_ranges, spaced_positions
from bosphorus.simulator.learning.torch_backend.seeding import generator_states, seeded

UNORDERED = -1
"""The overlap of windows that share tokens with windows anywhere in their dataset."""

_MAX_BLOCKS = 1024
_PROBED_PAIRS = 64
_CERTAIN_OVERLAP = 16  # tokens; separate samples may share fewer by chance
# This sample finds overlaps among shuffled windows of stride 1 in files of up to 3e9 tokens.
_SEARCHED_WINDOWS = 2**14
_SEARCHED_TOKENS = 2**22
_EXPECTED_MATCHES = 256  # if each window overlaps one other; this bounds the search
_MIN_MATCHES = 3
_MIN_MATCHED_FRACTION = 0.2  # of windows; up to 0.09 match by chance in English characters
_MIN_DISTINCT_TOKENS = 4  # padding, masks and sparse vectors match by chance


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
        raise DataError(
            'Cannot hold out windows of tokens that overlap and are shuffled or random, because '
            'they would share tokens with training. Return the windows in the order of the file, '
            'as in `tokens[i * stride : i * stride + length + 1]`; training shuffles them. Or pass '
            '`(train, test)` from separate parts of the file, and no `validation`.'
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
    """Return the number of following samples with which a window shares tokens, or `UNORDERED`."""
    firsts = np.cumsum([0, *source.sizes[:-1]]).tolist()
    rows = sorted({*spaced_positions(len(source) - 1, _PROBED_PAIRS).tolist(), *firsts})
    with seeded(0):
        states = generator_states()
        pairs = [_windows(source, (row, row + 1)) for row in rows if row < len(source) - 1]
        # A constant window matches at every stride.
        pairs = [pair for pair in pairs if len(np.unique(pair[0])) > 1]
        if not pairs:
            return 0
        if generator_states() != states and _ignores_index(source, rows):
            return UNORDERED
        strides = Counter((stride, len(pair[0])) for pair in pairs for stride in _strides(*pair))
        regular = {key for key, count in strides.items() if 2 * count > len(pairs)}
        certain = {(stride, size) for stride, size in strides if size - stride >= _CERTAIN_OVERLAP}
        overlap = max(((size - 1) // stride for stride, size in regular | certain), default=0)
        length = max(len(pair[0]) for pair in pairs)
        if not regular and _has_distant_overlaps(source, overlap, length):
            return UNORDERED
    return overlap


def _ignores_index(source: SampleSource, rows: Sequence[int]) -> bool:
    """Return whether the random numbers, and not the index, choose most windows at *rows*."""
    windows = set()
    for row in rows:
        with seeded(0):
            windows.add(_window(source.fetch(row)).tobytes())
    return 2 * len(windows) <= len(rows)


def _has_distant_overlaps(source: SampleSource, overlap: int, length: int) -> bool:
    """Return whether windows often continue in others that are over *overlap* rows away.

    A text also repeats phrases, but most of these end inside both windows.
    """
    if length <= _CERTAIN_OVERLAP:
        return False
    count = min(len(source), _SEARCHED_WINDOWS, max(2, _SEARCHED_TOKENS // length))
    # Not evenly spaced rows, which a regular permutation can map to evenly spaced positions.
    rows = np.random.default_rng(0).choice(len(source), count, replace=False).tolist()
    windows = dict(zip(rows, _windows(source, rows), strict=True))
    probed = rows[: _EXPECTED_MATCHES * len(source) // count]
    matches = [
        (row, *_match(rest, windows[other]))
        for row, other, rest in _shared_starts(windows, probed)
        if abs(row - other) > overlap
    ]
    needed = max(_MIN_MATCHES, _MIN_MATCHED_FRACTION * len(probed) * count / len(source))
    # Short phrases can outnumber the overlaps in a large file, so long matches also count alone.
    for shortest in (_CERTAIN_OVERLAP, length // 2):
        long = [(row, is_whole) for row, size, is_whole in matches if size >= shortest]
        continued = [row for row, is_whole in long if is_whole]
        if len({*continued}) >= needed and 2 * len(continued) >= len(long):
            return True
    return False


def _shared_starts(
    windows: Mapping[int, NDArray[Any]], rows: Sequence[int]
) -> Iterator[tuple[int, int, NDArray[Any]]]:
    """Yield a row of *rows*, a row whose start is inside its window, and the window from there."""
    weights = np.random.default_rng(0).integers(2**63, size=_CERTAIN_OVERLAP)  # of a hash
    starts = {
        int(window[:_CERTAIN_OVERLAP] @ weights): row
        for row, window in windows.items()
        if len(window) >= _CERTAIN_OVERLAP
        and len({*window[:_CERTAIN_OVERLAP].tolist()}) >= _MIN_DISTINCT_TOKENS
    }
    for row in rows:
        if len(window := windows[row]) > _CERTAIN_OVERLAP:
            hashes = sliding_window_view(window[1:], _CERTAIN_OVERLAP) @ weights
            for position, key in enumerate(hashes.tolist(), 1):
                if key in starts:
                    yield row, starts[key], window[position:]


def _match(first: NDArray[Any], second: NDArray[Any]) -> tuple[int, bool]:
    """Return the length of the common start of two windows, and whether one of them ends there."""
    is_equal = first[: len(second)] == second[: len(first)]
    return (len(is_equal), True) if is_equal.all() else (int(is_equal.argmin()), False)


def _windows(source: SampleSource, rows: Sequence[int]) -> list[NDArray[np.int64]]:
    windows = []
    for number, row in enumerate(rows, 1):
        windows.append(_window(source.fetch(row)).astype(np.int64))
        if number % _PROBED_PAIRS == 0:
            source.release_pages()
    return windows


def _strides(window: NDArray[Any], following: NDArray[Any]) -> list[int]:
    """Return the shifts after which the rest of *window* is the start of the *following* one."""
    starts = 1 + np.flatnonzero(window[1:] == following[0]) if len(following) else ()
    return [
        int(start)
        for start in starts
        if np.array_equal(rest := window[start:], following[: len(rest)])
        and (len(rest) < _CERTAIN_OVERLAP or (rest != rest[0]).any())  # not only padding
    ]


def _window(sample: Any) -> NDArray[Any]:
    """Return the tokens of a sample, including a last one that is only a target."""
    vectors = token_vectors(sample)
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
