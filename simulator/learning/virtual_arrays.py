"""Stand-ins for arrays with one entry per sample, whose memory does not grow with the dataset."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.lib.mixins import NDArrayOperatorsMixin
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.memory import refuse_above

MAX_STORED_INDICES = 2**19
"""Up to this many samples, indices are ordinary arrays, which take a few megabytes."""

MAX_UNREPORTED_INDICES = 2**21
"""From here on, the arrays that a feature derives from all indices take hundreds of megabytes."""

_FEISTEL_ROUNDS = 4
_BYTES_PER_INDEX = 48  # with the temporary arrays of a permutation


class VirtualArray(NDArrayOperatorsMixin):
    """A read-only array whose rows are computed when it is indexed.

    Every other operation builds the whole array first, so that it is right, although expensive.
    """

    shape: tuple[int, ...]
    dtype: np.dtype[Any]
    nbytes = 0

    @property
    def ndim(self) -> int:
        """The number of axes."""
        return len(self.shape)

    def __len__(self) -> int:
        return self.shape[0]

    def __getitem__(self, index: Any) -> NDArray[Any]:
        if isinstance(index, tuple):
            return np.asarray(self[:][index])
        return self._read_rows(index)

    def __iter__(self) -> Any:
        return iter(self[:])

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> NDArray[Any]:
        return np.asarray(self[:], dtype)

    def __array_ufunc__(self, ufunc: Any, method: str, *inputs: Any, **options: Any) -> Any:
        arrays = [item[:] if isinstance(item, VirtualArray) else item for item in inputs]
        return getattr(ufunc, method)(*arrays, **options)

    def __getattr__(self, name: str) -> Any:
        if name.startswith('_') or not hasattr(np.ndarray, name):
            raise AttributeError(name)
        return getattr(self[:], name)

    def _read_rows(self, index: Any) -> NDArray[Any]:
        raise NotImplementedError


class VirtualIndices(VirtualArray):
    """A range of sample indices, from which parts and random permutations can be derived.

    Examples
    --------
    >>> shuffled = VirtualIndices(range(10, 15)).permuted(np.random.default_rng(0))
    >>> np.sort(shuffled).tolist(), len(shuffled.part(1, 3))
    ([10, 11, 12, 13, 14], 2)
    """

    def __init__(
        self,
        span: range,
        source: VirtualArray | None = None,
        keys: tuple[int, ...] = (),
        total: int | None = None,
    ):
        # Entry i is `span[i]`, permuted with the keys if there are any, and looked up in `source`.
        self._span = span
        self._source = source
        self._keys = keys
        self._total = len(span) if total is None else total  # the samples of the whole dataset
        self.shape = (len(span),)
        self.dtype = np.dtype(np.intp)

    def part(self, start: int, stop: int) -> VirtualIndices:
        """Return the entries from position *start* up to *stop*."""
        return VirtualIndices(self._span[start:stop], self._source, self._keys, self._total)

    def select(self, positions: VirtualIndices) -> VirtualIndices:
        """Return the entries at *positions*."""
        return VirtualIndices(range(len(positions)), _Selection(self, positions), (), self._total)

    def permuted(self, rng: np.random.Generator) -> VirtualIndices:
        """Return the same entries in a random order."""
        keys = tuple(rng.integers(2**63, size=_FEISTEL_ROUNDS).tolist())
        return VirtualIndices(range(len(self)), self, keys, self._total)

    def _read_rows(self, index: Any) -> NDArray[Any]:
        entries = self._span.start + self._positions(index)
        if self._source is None:
            return entries
        if self._keys:
            entries = _permute(entries, len(self._source), self._keys)
        return self._source[entries]

    def _positions(self, index: Any) -> NDArray[np.intp]:
        count = len(self)
        if isinstance(index, slice):
            if index == slice(None):
                self._before_storing()
            return np.arange(*index.indices(count))
        positions = np.asarray(index)
        if positions.dtype.kind == 'b':
            self._before_storing()
            return np.flatnonzero(positions)
        if positions.size and not -count <= positions.min() <= positions.max() < count:
            raise IndexError(f'An index is out of bounds for {count} samples.')
        return positions.astype(np.intp) % count

    def _before_storing(self) -> None:
        refuse_indices(len(self))
        warn_of_stored_indices(self._total)


class _Selection(VirtualArray):
    def __init__(self, entries: VirtualIndices, positions: VirtualIndices):
        self._entries = entries
        self._selected = positions
        self.shape = positions.shape

    def _read_rows(self, index: Any) -> NDArray[Any]:
        return self._entries[self._selected[index]]


class _Ranges(VirtualArray):
    def __init__(self, spans: Sequence[range]):
        self._ends = np.cumsum([len(span) for span in spans])
        self._offsets = np.array([span.stop for span in spans]) - self._ends
        self.shape = (int(self._ends[-1]),)

    def _read_rows(self, index: Any) -> NDArray[Any]:
        return np.asarray(index + self._offsets[np.searchsorted(self._ends, index, side='right')])


def joined_ranges(spans: Sequence[range]) -> Any:
    """Concatenate ascending ranges to an array, or to `VirtualIndices` if they are long.

    Examples
    --------
    >>> joined_ranges([range(2), range(5, 8)]).tolist()
    [0, 1, 5, 6, 7]
    """
    joined = _Ranges(spans)
    if len(joined) <= MAX_STORED_INDICES:
        return joined[np.arange(len(joined))]
    return VirtualIndices(range(len(joined)), joined, (), spans[-1].stop)


def virtual_indices(indices: object) -> VirtualIndices | None:
    """Return *indices* if they are virtual, and None if they are an array."""
    return indices if isinstance(indices, VirtualIndices) else None


def index_range(count: int) -> Any:
    """Return the indices below *count*: an array, or `VirtualIndices` if there are many."""
    return np.arange(count) if count <= MAX_STORED_INDICES else VirtualIndices(range(count))


def has_virtual_indices(samples: Any) -> bool:
    """Return whether *samples* are read on demand, and too many for an array of their indices."""
    return isinstance(samples, VirtualArray) and len(samples) > MAX_STORED_INDICES


def refuse_indices(count: int) -> None:
    """Raise a `MemoryError` if an index for each of *count* samples does not fit in memory."""
    refuse_above(_BYTES_PER_INDEX * count, f'an index for each of {count:,} samples')


def warn_of_stored_indices(count: int) -> None:
    """Report that a run holds the indices of a dataset with *count* windows, if those are many."""
    if count > MAX_UNREPORTED_INDICES:
        warn_of_growing_memory('an index for each window')


def warn_of_growing_memory(stored: str) -> None:
    """Report that a run holds *stored*, a noun phrase, instead of only its batches of tokens."""
    warn(
        f'The run holds {stored}, so its memory grows with the dataset of tokens. Use a smaller '
        'dataset, or avoid the causes that docs/limits.md lists.',
        kind='large_dataset',
    )


def spaced_positions(count: int, limit: int) -> NDArray[np.intp]:
    """Return at most *limit* evenly spaced positions below *count*, including both ends."""
    return np.linspace(0, count - 1, min(count, limit)).round().astype(np.intp)


def _permute(positions: NDArray[np.intp], count: int, keys: tuple[int, ...]) -> NDArray[np.intp]:
    """Apply a pseudorandom permutation of the numbers below *count* to *positions*.

    A Feistel network permutes the numbers below a power of 4. A result of *count* or more goes
    through it again, which keeps the mapping one-to-one.
    """
    bits = np.uint64(max(1, -(-(count - 1).bit_length() // 2)))
    mask = np.uint64((1 << int(bits)) - 1)
    values = np.array(positions, np.uint64).ravel()
    pending = np.arange(len(values))
    while len(pending):
        left, right = values[pending] >> bits, values[pending] & mask
        for key in keys:
            left, right = right, left ^ (_mix(right + np.uint64(key)) & mask)
        values[pending] = left << bits | right
        pending = pending[values[pending] >= count]
    return values.astype(np.intp).reshape(np.shape(positions))


def _mix(values: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """Hash each value with the finalizer of SplitMix64."""
    values = (values ^ values >> np.uint64(30)) * np.uint64(0xBF58476D1CE4E5B9)
    values = (values ^ values >> np.uint64(27)) * np.uint64(0x94D049BB133111EB)
    return values ^ values >> np.uint64(31)
