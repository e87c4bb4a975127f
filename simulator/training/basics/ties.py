"""Break ties at random where a receiver uses only the first messages that arrive.

Messages that arrive at the same instant are delivered in the order of sending. Among equal
workers, that would leave out those with the highest IDs in every round.
"""

from __future__ import annotations

from collections import defaultdict

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.transport import Envelope

Wakeup = tuple[int, int]  # a task of the fabric, and the reason for waking


class Ties:
    """Reorders the simultaneous messages that compete for a place at one receiver."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._races: set[tuple[int, str]] = set()
        self._affects_time = False

    @property
    def has_races(self) -> bool:
        """Whether some receiver uses only the first messages that arrive."""
        return bool(self._races)

    def break_at_random(self, device: int, *kinds: str, affects_time: bool = True) -> None:
        """Deliver simultaneous messages of these *kinds* to *device* in a random order.

        *affects_time* is false if the senders continue alike, whichever of them comes first.
        """
        self._affects_time |= affects_time
        self._races.update((device, kind) for kind in kinds)
        self._cluster.clock.on_tie = self._reorder

    def _reorder(self, wakeups: list[Wakeup]) -> None:
        """Permute the messages to each receiver with a race, and move no other event.

        Messages of other kinds move too, so that those of one sender stay in order.
        """
        completions = self._cluster.clock.completions
        positions_by_device = defaultdict[int, list[int]](list)
        racing = set()
        for position, (task, _) in enumerate(wakeups):
            envelope = completions.get(task)
            if isinstance(envelope, Envelope) and (kind := getattr(envelope.payload, 'kind', '')):
                positions_by_device[envelope.target].append(position)
                if (envelope.target, kind) in self._races:
                    racing.add(envelope.target)
        for device in racing:
            positions = positions_by_device[device]
            if self._affects_time and len(positions) > 1:
                # Only a draw from a stream marks the run's times as depending on the seed.
                self._cluster.seeds.stream('ties').random()
            tied = sorted((wakeups[position] for position in positions), key=self._rank)
            for position, wakeup in zip(positions, tied, strict=True):
                wakeups[position] = wakeup

    def _rank(self, wakeup: Wakeup) -> tuple[int, int]:
        """Return the sort key of a message. The clock takes the last one first.

        Earlier rounds come first. The key is the same for all receivers, so the shards of a server
        use the same workers.
        """
        message = self._cluster.clock.completions[wakeup[0]].payload
        draw = self._cluster.seeds.integer('ties', round=message.round, sender=message.source)
        return -message.round, draw
