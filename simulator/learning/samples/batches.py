"""Mini-batch sampling for one worker."""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.virtual_arrays import VirtualIndices, virtual_indices

Indices = NDArray[np.intp]

MIN_PREFETCH, MAX_PREFETCH = 32, 512
"""Initial and maximum number of prefetched samples. Short runs need only a few."""
_NO_INDICES = np.empty(0, np.int64)  # shared, because most clients of a large run never train


class Batches:
    """An infinite iterator over one worker's mini-batches.

    The shard is reshuffled for each epoch, so an epoch uses each sample once. A batch may span two
    epochs, so all batches have the same size. A shard smaller than a batch is sampled with
    replacement.

    Parameters
    ----------
    shard : array of int
        The indices of the worker's samples.
    size : int or None
        The batch size. With None, every batch is the whole shard in its given order.
    rng : Generator, or a function that returns it
        The worker's random stream. A function is called only when the first batch is sampled.

    Examples
    --------
    >>> batches = Batches(np.array([3, 5, 7, 9]), 2, np.random.default_rng(0))
    >>> np.sort([*next(batches), *next(batches)])
    array([3, 5, 7, 9])
    """

    __slots__ = (
        '_ahead',
        '_batches',
        '_drawn',
        '_rest',
        '_rng',
        '_shard',
        '_taken',
        '_whole',
        'size',
    )

    def __init__(
        self,
        shard: Indices,
        size: int | None,
        rng: np.random.Generator | Callable[[], np.random.Generator],
    ):
        self._shard = shard
        self.size = len(shard) if size is None else size
        self._whole = size is None
        self._rng = rng
        self._drawn = _NO_INDICES
        self._rest: VirtualIndices | None = None  # of the current epoch, if the shard is virtual
        self._batches = shard[:0].reshape(0, self.size)  # the complete batches in `_drawn`
        self._taken, self._ahead = 0, MIN_PREFETCH

    @property
    def surplus(self) -> int:
        """The samples per batch beyond the size of the shard, or 0 if no batch has been taken."""
        return max(0, self.size - len(self._shard)) if len(self._batches) else 0

    def __iter__(self) -> Batches:
        return self

    def __next__(self) -> Indices:
        batch: Indices = self.take(1)[0]
        return batch

    def take(self, count: int) -> Indices:
        """Return the sample indices of the next *count* batches, with shape (count, size).

        Examples
        --------
        >>> Batches(np.arange(9), 4, np.random.default_rng(0)).take(3).shape
        (3, 4)
        """
        start, stop = self._taken, self._taken + count
        if stop > len(self._batches):
            self._refill(count)
            start, stop = 0, count
        self._taken = stop
        return self._batches[start:stop]

    def _refill(self, count: int) -> None:
        """Refill the buffer with at least *count* batches, using leftover samples first."""
        size = self.size
        if self._whole:
            self._batches = np.broadcast_to(self._shard, (count + MAX_PREFETCH, size))
        else:
            left = self._drawn[self._taken * size :]
            more = self._more(count * size - len(left))
            self._drawn = np.concatenate([left, more]) if len(left) else more
            whole = len(self._drawn) // size
            self._batches = self._drawn[: whole * size].reshape(whole, size)

    def _more(self, wanted: int) -> Indices:
        if callable(self._rng):
            self._rng = self._rng()
        shard, rng, wanted = self._shard, self._rng, max(wanted, self._ahead)
        self._ahead = min(2 * self._ahead, MAX_PREFETCH)
        if self.size > len(shard):
            return shard[rng.integers(len(shard), size=wanted)]
        if virtual := virtual_indices(shard):
            return self._more_of_virtual(virtual, rng, wanted)
        # identical to calling `permutation` once per epoch
        passes = -(-wanted // len(shard))
        return rng.permuted(shard[None].repeat(passes, axis=0), axis=1).ravel()

    def _more_of_virtual(
        self, shard: VirtualIndices, rng: np.random.Generator, wanted: int
    ) -> Indices:
        """Continue the current epoch, whose order is too long to be stored."""
        parts = []
        while wanted:
            rest = self._rest or shard.permuted(rng)
            parts.append(rest[:wanted])
            self._rest = rest.part(wanted, len(rest))
            wanted -= len(parts[-1])
        return np.concatenate(parts)
