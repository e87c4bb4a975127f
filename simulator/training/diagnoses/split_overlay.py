"""Warn if crashes cut the overlay into parts that cannot exchange models."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.lazy.vectors import Contribution
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.runtime.runtime import Runtime

# Peers make up for a short split, as under churn. Without a timeout, it lasts at most two rounds.
MIN_ROUNDS = 3
MIN_FRACTION = 0.2  # of the run, if the parts have been joined again
MAX_PEERS_SHOWN = 3


class SplitOverlay(Monitor):
    """Counts the consecutive rounds in which the peers that are up cannot all reach each other."""

    guarded_task = 'diagnosis of the overlay'

    def __init__(self, runtime: Runtime):
        self._down = runtime.experiment.cluster.down
        self._board = runtime.board
        self._roster = runtime.roster
        self._neighbors = runtime.neighbors
        self._inboxes = runtime.wire.inboxes
        self._usage = runtime.usage
        self._is_redrawn = bool(runtime.settings.redraw_every)  # the next graph joins other peers
        self._rounds = 0
        self._longest: tuple[int, list[int]] = 0, []  # rounds, and the peers that were down
        self._absent: list[int] = []

    def after_scoring(self, _: Sequence[Contribution], /) -> None:
        """Check the overlay if a device is down."""
        applies = self._down and 'neighbors' in self._usage.features and not self._is_redrawn
        self._rounds = self._rounds + 1 if applies and self._is_split() else 0
        if self._rounds > self._longest[0]:
            self._longest = self._rounds, self._absent

    def warnings(self) -> Iterator[str]:
        """Yield a warning if the overlay was split at the end of the run, or for much of it."""
        rounds, absent = self._longest
        if rounds < max(MIN_ROUNDS, MIN_FRACTION * self._board.rounds):
            rounds, absent = self._rounds, self._absent
        if rounds < MIN_ROUNDS:
            return
        devices = f'device{"s" * (len(absent) > 1)} {", ".join(map(str, absent[:MAX_PEERS_SHOWN]))}'
        if len(absent) > MAX_PEERS_SHOWN:
            devices += f' and {len(absent) - MAX_PEERS_SHOWN:,} more'
        yield Diagnostic(
            f'The outage of {devices} split the overlay for {rounds:,} of {self._board.rounds:,} '
            'rounds, in which some peers could not reach the others and trained separate models. '
            'Use an `overlay` and a topology that stay connected, such as `torus`.',
            'split_overlay',
        )

    def _is_split(self) -> bool:
        """Return whether the live peers are not strongly connected.

        A neighbor that does not answer probes is cut off too, since its route may have failed.
        """
        nodes = [self._roster.nodes[worker] for worker in self._roster.workers]
        live = {node.number for node in nodes if node.device not in self._down}
        self._absent = sorted(self._down)
        if len(live) < 2:
            return False
        graph = self._neighbors.graph(1)

        def hears(receiver: int, sender: int) -> bool:
            inbox = self._inboxes[nodes[receiver].id]
            id_ = nodes[sender].id
            return id_ not in inbox.gone or id_ not in inbox.timed_out or id_ in inbox.late

        targets, sources = (None, None) if graph.complete else (graph.targets, graph.sources)
        return not (
            _reaches_all(live, targets, lambda peer, other: hears(other, peer))
            and _reaches_all(live, sources, hears)
        )


def _reaches_all(
    peers: set[int],
    neighbors: Callable[[int], Iterable[int]] | None,
    is_usable: Callable[[int, int], bool],
) -> bool:
    """Return whether one of *peers* reaches all others. Without *neighbors*, all are adjacent."""
    frontier = [min(peers)]
    unreached = peers - set(frontier)
    while frontier and unreached:
        peer = frontier.pop()
        adjacent = unreached if neighbors is None else unreached.intersection(neighbors(peer))
        reached = [other for other in adjacent if is_usable(peer, other)]
        unreached.difference_update(reached)
        frontier += reached
    return not unreached
