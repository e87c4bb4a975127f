"""Sum counts per worker and bin of rounds, in memory that does not grow with the rounds."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import numpy as np

COUNTS: Final = ('received', 'used', 'attacking', 'attacking_used')
MAX_BINS: Final = 256
MAX_BINNED_WORKERS: Final = 1000
_FOLD_SIZE: Final = 6000  # pending values, from which one NumPy call is worth its overhead


class UpdateBins:
    """The rows of the table `updates`. Two bins merge whenever the run outgrows `MAX_BINS`.

    Attributes
    ----------
    pending : list of float
        The changes that are not yet in a bin. Callers append six values per change: the round, the
        worker's number and the `COUNTS`.

    Examples
    --------
    >>> bins = UpdateBins(workers=[7, 8])
    >>> bins.pending += 299, 1, 4, 2, 0, 0
    >>> bins.pending += 300, 1, 4, 4, 0, 0  # a round that never ended
    >>> [column.item() for column in bins.columns(rounds=299, unit=4).values()]
    [8, 299, 299, 1.0, 0.5, 0.0, 0.0]
    """

    def __init__(self, workers: Sequence[int]):
        self.pending: list[float] = []
        self._workers = workers
        self._max_bins = MAX_BINS if len(workers) <= MAX_BINNED_WORKERS else 1
        self._width = 1
        self._sums = np.zeros((0, len(workers), len(COUNTS)))
        self._fold_size = _FOLD_SIZE

    def advance(self, rounds: int) -> None:
        """Note that *rounds* rounds have ended, so that their changes may go into the bins."""
        if len(self.pending) >= self._fold_size:
            self._fold(rounds)

    def columns(self, rounds: int, unit: float) -> dict[str, Any]:
        """Return the table of a run of *rounds* rounds, with the counts in multiples of *unit*."""
        self._fold(rounds)
        sums = self._sums[: -(-rounds // self._width)]  # a crash may have rolled rounds back
        numbers, bins = sums[..., 0].T.round(6).nonzero()  # discarded fractions leave a residue
        counts = sums[bins, numbers].clip(min=0) / unit  # overlapping slices may be rejected twice
        return {
            'node': np.array(self._workers)[numbers],
            'first_round': bins * self._width + 1,
            'last_round': np.minimum((bins + 1) * self._width, rounds),
            **dict(zip(COUNTS, counts.T, strict=True)),
        }

    def _fold(self, rounds: int) -> None:
        while rounds > self._width * self._max_bins:
            self._width *= 2
            self._sums = np.add.reduceat(self._sums, np.arange(0, len(self._sums), 2))
        if (missing := -(-rounds // self._width) - len(self._sums)) > 0:
            self._sums = np.concatenate([self._sums, np.zeros((missing, *self._sums.shape[1:]))])
        changes = np.array(self.pending, float).reshape(-1, 2 + len(COUNTS))
        has_ended = changes[:, 0] <= rounds  # the run may stop before a later round ends
        round_numbers, numbers = changes[has_ended, :2].astype(int).T
        bins = (round_numbers - 1).clip(min=0) // self._width
        np.add.at(self._sums, (bins, numbers), changes[has_ended, 2:])
        self.pending = changes[~has_ended].ravel().tolist()
        self._fold_size = _FOLD_SIZE + 2 * len(self.pending)
