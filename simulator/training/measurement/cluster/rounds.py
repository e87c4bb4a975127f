"""Record the table `rounds`, and measure the median and the tail of the round time."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple, Protocol

import numpy as np

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.results.measures import TAIL_ROUNDS
from bosphorus.simulator.training.measurement.cluster.readings import (
    TIE,
    Reading,
    Readings,
    name_place,
)
from bosphorus.simulator.training.measurement.cluster.slow_node import NO_NODE, SlowNodeFinder
from bosphorus.simulator.training.measurement.cluster.traffic import TrafficLog
from bosphorus.simulator.training.measurement.monitors import Monitor

if TYPE_CHECKING:
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

LONG = 1.5  # ratio to the mean of the earlier rounds, from which a round needs an explanation
SIMILAR = 0.9  # fraction of the longest stall, from which a round is counted beside it

# The totals at the end of a round.
_ROW = np.dtype([(name, 'f8') for name in ('round', 'end', 'samples', 'bytes', 'slow_node')])


class SkippedRound(Protocol):
    """The row of a round that is not simulated."""

    seconds: float
    samples: int
    bytes: float
    slow_node: int


class _Durations(NamedTuple):
    """Per row of the table: the number of its rounds, the duration of each, and the slow node."""

    counts: Integers
    seconds: Floats
    slow_nodes: Integers

    def quantile(self, fraction: float) -> float:
        """Return the linearly interpolated quantile, as ``np.quantile`` of all rounds would."""
        order = self.seconds.argsort()
        ranks = self.counts[order].cumsum()
        position = fraction * (ranks[-1] - 1)
        neighbors = ranks.searchsorted([np.floor(position), np.ceil(position)], side='right')
        low, high = self.seconds[order[neighbors]]
        return float(low + (high - low) * (position % 1))


class RoundLog(Monitor):
    """Records the first completion of each round, so that a rollback is one long round.

    *counts_samples* is false if the samples are only those of a placeholder model.

    Attributes
    ----------
    traffic : TrafficLog
        Measures the traffic of the same rounds.
    slow_node : int
        The node that delayed the latest round.
    """

    def __init__(self, board: Scoreboard, *, counts_samples: bool):
        self._board = board
        self._cluster = board.cluster
        self._counts_samples = counts_samples
        self._finder = SlowNodeFinder(board.cluster)
        self.traffic = TrafficLog(board.cluster)
        self._rows = array('d')
        self._round = 0
        self._end = 0.0
        self.slow_node = NO_NODE
        self._follows_skip = False

    def round_counted(self) -> None:
        """Record the round that has just ended."""
        self.add_round(self._board.rounds, self._board.last_round_at)

    def add_round(self, number: int, end: float) -> None:
        """Record that a round ended at the time *end*. Skipped rounds took equally long."""
        if number <= self._round:
            return
        if not self._follows_skip:  # otherwise the meter has the work of the skipped rounds
            self.slow_node = self._slow_node((end - self._end) / (number - self._round))
        self._follows_skip = False
        samples = self._board.samples if self._counts_samples else 0
        self._rows.fromlist(
            [number, end, samples, self._cluster.meter.total_bytes[0], self.slow_node]
        )
        self._round = number
        self._end = end
        self.traffic.end_round(number)

    def add_skipped(self, rounds: Iterable[tuple[SkippedRound, int]], next_slow_node: int) -> None:
        """Record that each of the *rounds* is repeated a number of times from now on."""
        if self._board.rounds < self._round:  # they repeat rounds after a rollback
            return
        samples = self._board.samples if self._counts_samples else 0
        size = float(self._cluster.meter.total_bytes[0])
        for round_, count in rounds:
            self._round += count
            self._end += count * round_.seconds
            samples += count * round_.samples * self._counts_samples
            size += count * round_.bytes
            self._rows.fromlist([self._round, self._end, samples, size, round_.slow_node])
        self.slow_node, self._follows_skip = next_slow_node, True

    def _slow_node(self, seconds: float) -> int:
        is_first = not self._round and not self._cluster.is_asynchronous
        is_long = is_first or seconds * self._round > LONG * self._end
        if self._cluster.is_asynchronous and not is_long:
            return NO_NODE  # a node can compute throughout a round that does not wait for it
        return self._finder.find(seconds, is_long=is_long)

    def finish(self) -> Readings:
        """Write the tables, and return the metrics. A run that takes no time has neither."""
        if not self._board.now:
            return {}
        rows = np.frombuffer(self._rows, _ROW)
        before = np.concatenate([np.zeros(1, _ROW), rows])[:-1]
        self._cluster.recorder.extend(
            'rounds',
            {
                'round': rows['round'],
                'start': before['end'],
                'end': rows['end'],
                'samples': rows['samples'] - before['samples'],
                'bytes': rows['bytes'] - before['bytes'],
                'slow_node': rows['slow_node'],
            },
        )
        counts = (rows['round'] - before['round']).astype(int)
        seconds = (rows['end'] - before['end']) / counts
        durations = _Durations(counts, seconds, rows['slow_node'].astype(int))
        readings = {'longest_stall': self._longest_stall(durations)}
        if self._round:
            readings['median_time_per_round'] = Reading(durations.quantile(0.5))
        if self._round >= TAIL_ROUNDS:
            readings['p99_time_per_round'] = self._tail(durations)
        return readings | self.traffic.finish(self._round)

    def _longest_stall(self, durations: _Durations) -> Reading:
        unfinished = self._board.now - self._end
        seconds = np.append(durations.seconds, unfinished)
        nodes = np.append(durations.slow_nodes, self._slow_node(unfinished))
        longest = seconds.max()
        first = np.argmax(seconds >= TIE * longest)  # of equal stalls, it is nearest to their cause
        similar = np.append(durations.counts, 1)[seconds >= SIMILAR * longest].sum()
        parts = name_place(self._cluster.graph, nodes[first]), f'{similar:,} such rounds'
        return Reading(longest, '; '.join(filter(None, parts)) if similar > 1 else parts[0])

    def _tail(self, durations: _Durations) -> Reading:
        seconds = durations.quantile(0.99)
        is_long = durations.seconds >= TIE * seconds
        counts = Counter[int]()
        for node, count in zip(
            durations.slow_nodes[is_long], durations.counts[is_long], strict=True
        ):
            counts[int(node)] += int(count)
        [(node, count)] = counts.most_common(1)
        place = name_place(self._cluster.graph, node)
        if node != NO_NODE and count < counts.total():
            place += f'; {count:,} of the {counts.total():,} longest rounds'
        return Reading(seconds, place)
