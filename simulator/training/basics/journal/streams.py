"""Compare the random streams of a replay with those of the recorded run.

A skipped function must restore the generators that it draws from. If its mark omits one, that
stream lags behind from then on, although the inputs of all steps stay the same.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.seeds import stream_positions

_EARLY_FRACTION = 1 / 8  # of the run so far: the longest interval between two readings


class Reading(NamedTuple):
    """The positions of all streams after a number of steps. See `stream_positions`."""

    steps: int = 0
    positions: tuple[tuple[int, int], ...] = ()


class Streams:
    """The random streams of a run, and their latest reading.

    A signal can take a snapshot at any instruction, where a replay could not repeat a reading. They
    are therefore taken between steps. To bound their cost, one reading of n streams is taken per n
    evaluated vectors, which is about once per round, and more often at the start of the run.
    """

    def __init__(self, generators: Collection[np.random.Generator], latest: Reading):
        self._generators = generators
        self.latest = latest
        self._due = 0.0

    def read_if_due(self, steps: int, vectors: int) -> None:
        """Take a reading if the run has evaluated enough *vectors* since the last one."""
        if vectors >= self._due:
            self.latest = Reading(steps, tuple(stream_positions(self._generators)))
            self._due = vectors + min(len(self._generators), _EARLY_FRACTION * vectors)

    def differ(self, steps: int) -> bool:
        """Return whether the latest reading was taken after *steps*, and the streams contradict it.

        A stream that exists in only one of the runs is ignored. It is local to a skipped call, or
        is waiting for garbage collection.
        """
        if steps != self.latest.steps:
            return False
        recorded = set(self.latest.positions)
        replayed = set(stream_positions(self._generators))
        missing = {stream for stream, _ in recorded - replayed}
        return any(stream in missing for stream, _ in replayed - recorded)
