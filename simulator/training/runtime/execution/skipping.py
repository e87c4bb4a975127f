"""Skip the equal rounds of a timing-only run whose workers end each round together.

Each worker leaves one round with the same extra work, which stands for many rounds. That delays
all later events equally, so no pending event has to move. A skip ends before the next fault or
stop, so failures and rollbacks are simulated in full.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from bosphorus.simulator.cluster.engine.tcp_warmup import WARMUP_CALLS, shift_times, window_state
from bosphorus.simulator.recording.options import MAX_FULL_RUN
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.stopping import completed_fraction
from bosphorus.simulator.training.runtime.costs.costs import charge_skipped
from bosphorus.simulator.training.runtime.execution.known_rounds import KnownRounds, Round
from bosphorus.simulator.training.runtime.execution.totals import Totals

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from bosphorus.simulator.learning.arrays import Floats
    from bosphorus.simulator.training.experiment import Experiment
    from bosphorus.simulator.training.lazy.vectors import Contribution
    from bosphorus.simulator.training.measurement.summary import Summary
    from bosphorus.simulator.training.nodes.state import NodeState

CLOCK_ROUNDING = 1e-13  # relative to the time
ROUND_ROUNDING = 1e-9  # relative to the duration of a round


class _RoundEnd(NamedTuple):
    conditions: Hashable  # they change with every fault
    state: int
    now: float
    steps: float
    samples: int
    tokens: int
    bytes: float
    sent: Floats  # by TCP connection
    totals: Floats


class _Skip(NamedTuple):
    rounds: list[tuple[Round, int]]
    length: int  # in rounds
    seconds: float
    saving: float  # a part of the seconds
    totals: Floats
    slow_node: int  # of the round that follows
    connections: NDArray[np.bool_]  # those that the rounds use


class RoundSkipper(Monitor):
    """Observes the end of each round, and skips the later rounds that are known."""

    def __init__(self, experiment: Experiment, summary: Summary):
        self._experiment = experiment
        self._cluster, self._board = experiment.cluster, experiment.scoreboard
        self._schedule = experiment.checkpoint_schedule
        self._groups = {group.leader: group for group in experiment.groups}
        self._gpus = {machine.gpus[0]: machine.gpus for machine in experiment.machines}
        self._summary = summary
        self._totals = Totals(experiment, summary)
        self._known = KnownRounds(self._schedule)
        self._left_at: dict[int, float] = {}  # by device, for the current round
        self._completed = 0  # the most rounds so far; a rollback repeats some
        self._last: _RoundEnd | None = None
        self._has_skipped = False  # since `_last`
        self._skip: _Skip | None = None

    def leave_round(self, node: NodeState) -> int:
        """Return the number of rounds that a worker skips now, and keep it busy for their time."""
        self._left_at[node.device] = self._board.now
        if (skip := self._skip) is None:
            return 0
        for device in self._gpus.get(node.device, [node.device]):
            busy = min(float(self._totals.busy_seconds(skip.totals)[device]), skip.seconds)
            charge_skipped(self._cluster, device, node.round + 1, busy, skip.seconds)
        if group := self._groups.get(node.device):
            group.skip(skip.length, skip.seconds, skip.saving)
        return skip.length

    def after_scoring(self, _: Sequence[Contribution], /) -> None:
        """Count the rounds that all workers have now skipped, or else prepare a skip."""
        left_at, self._left_at = self._left_at, {}
        is_repetition = self._board.rounds <= self._completed
        if self._skip is not None:
            self._count(self._skip)
            self._skip, self._has_skipped = None, True
        elif self._board.ended or not left_at or not self._may_skip():
            self._last = None
        else:
            self._observe(left_at, is_repetition=is_repetition)
        self._completed = max(self._completed, self._board.rounds)

    def _expected_rounds(self) -> float:
        return self._board.rounds / (completed_fraction(self._board) or inf)

    def _may_skip(self) -> bool:
        """Return whether the run is long, loses no messages, and has none under way."""
        links = self._cluster.fabric.links
        is_long = round(self._expected_rounds()) > MAX_FULL_RUN
        return is_long and not (links['loss'].any() or links['flows'].any())

    def _observe(self, left_at: dict[int, float], *, is_repetition: bool) -> None:
        """Record the round that has just ended, and skip rounds if it was a known one."""
        board, cluster, last = self._board, self._cluster, self._last
        connections, totals = cluster.fabric.connections, self._totals.read()
        faults = cluster.clock.next_nap(), cluster.round_events.next_round
        devices = sorted(left_at)
        conditions = faults, devices, len(totals), is_repetition
        if last is None or last.conditions != conditions or self._known.is_full:
            self._known, last = KnownRounds(self._schedule), None
        seconds = board.now - last.now if last and not self._has_skipped else 0.0
        tolerance = CLOCK_ROUNDING * board.now + ROUND_ROUNDING * seconds
        leads = board.now - np.array([left_at[device] for device in devices])
        end = self._last = _RoundEnd(
            conditions,
            self._known.state(window_state(connections), leads, tolerance),
            *(board.now, board.steps, board.samples, board.tokens),
            cluster.meter.total_bytes[0],
            connections['sent'].copy(),
            totals,
        )
        self._has_skipped = False
        if last is None or not seconds:
            return
        # Until packet loss has lowered a window, many equal rounds can precede slower ones.
        is_used = end.sent != last.sent
        if (connections['cwnd'] > connections['steady'])[is_used].any():
            self._last = None
            return
        saves = self._schedule.saves_in(board.rounds)
        round_ = Round(
            end.state,
            seconds,
            saves * self._schedule.save_seconds,
            totals - last.totals,
            end.samples - last.samples,
            end.bytes - last.bytes,
            self._experiment.round_log.slow_node,
        )
        self._known.add(last.state, saves, round_, tolerance)
        self._prepare(end, self._rounds_ahead(last, end), is_used)

    def _rounds_ahead(self, last: _RoundEnd, end: _RoundEnd) -> int:
        """Return how many more rounds certainly precede a stop, a fault or a close-up."""
        board, traffic = self._board, self._experiment.round_log.traffic
        # The steady state and its causes are read from the round after the warm-up.
        if board.rounds <= WARMUP_CALLS or board.now < self._cluster.meter.close_up_end:
            return 0
        limits = [
            board.stop.rounds or inf,
            self._cluster.round_events.next_round,
            traffic.next_close_up(self._expected_rounds()),
            self._completed if board.rounds <= self._completed else inf,
        ]
        ahead = min(limits) - board.rounds
        for limit, done, earlier in (
            (board.stop.steps, end.steps, last.steps),
            (board.stop.tokens, end.tokens, last.tokens),
        ):
            if limit and done > earlier:
                ahead = min(ahead, (limit - done) / (done - earlier))
        return int(ahead)

    def _prepare(self, end: _RoundEnd, rounds: int, connections: NDArray[np.bool_]) -> None:
        """Plan a skip after the next round, which some workers have already begun."""
        after_round = self._board.rounds + 1
        first = self._known.find(end.state, self._schedule.saves_in(after_round))
        if first is None:
            return
        spare = self._cluster.clock.next_nap() * (1 - ROUND_ROUNDING) - end.now - first.seconds
        if (continuation := self._known.continue_after(first, rounds - 1, spare)) is None:
            return
        counts = Counter[Round]()
        for round_, count in continuation.rounds:
            counts[round_] += count
        seconds = sum(count * round_.seconds for round_, count in counts.items())
        totals = np.sum([count * round_.totals for round_, count in counts.items()], axis=0)
        following = self._known.find(first.next_state, continuation.saves) or first
        self._skip = _Skip(
            continuation.rounds,
            counts.total(),
            seconds,
            sum(count * round_.saving for round_, count in counts.items()),
            totals,
            following.slow_node,
            connections,
        )
        self._schedule.skip_to(
            after_round + counts.total() + 1,
            continuation.saves,
            continuation.progress,
            first.seconds - first.saving + seconds,
        )

    def _count(self, skip: _Skip) -> None:
        """Add the skipped rounds to the run's records. Their time has yet to pass."""
        experiment, connections = self._experiment, self._cluster.fabric.connections
        experiment.round_log.add_skipped(skip.rounds, skip.slow_node)
        link_bytes = self._totals.link_bytes(skip.totals).copy()
        experiment.round_log.traffic.add_skipped(skip.seconds, link_bytes)
        self._totals.add(skip.totals)
        used = connections[skip.connections]
        shift_times(used, skip.seconds)
        connections[skip.connections] = used
        values = self._summary.values
        values['skipped_rounds'] = values.get('skipped_rounds', 0) + skip.length
        for hook in self._board.hooks.rounds_skipped:
            hook(skip.seconds)
