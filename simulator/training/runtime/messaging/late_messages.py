"""Find out why messages missed a timeout, and fail a run that repeats a hopeless request."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from bosphorus.simulator.cluster.transport import Envelope
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.training.measurement.counters import Counters
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

# Both count the late replies of one node in one round, while no reply of the run comes in time.
NOTABLE_LATE_REPLIES = 10
MAX_LATE_REPLIES = 1000


class Expiry(NamedTuple):
    """A wait that has timed out. A *round* or *source* of None matches any message."""

    since: float
    timeout: float
    round: int | None = None
    source: int | None = None
    is_probed: bool = False  # whether the failure detector watched it


class LateMessages:
    """Counts the messages that missed a timeout because their sender was waiting out its own.

    The failure detector prevents that only if both waits name their senders in `Node.collect`.
    """

    def __init__(self, board: Scoreboard, counters: Counters):
        self._board = board
        self._counters = counters
        # The end and the duration of the latest expired wait, by node and `Expiry.is_probed`.
        self._expired: dict[tuple[int, bool], tuple[float, float]] = {}
        self._late_replies = Counter[tuple[int, int]]()  # by sender and receiver
        self._counted_round = 0

    def record_expiry(self, node: int, expiry: Expiry) -> None:
        """Record that a wait of *node* has just timed out."""
        now = self._board.now
        self._expired[node, expiry.is_probed] = now, now - expiry.since

    def record_message(self, envelope: Envelope, expiry: Expiry) -> None:
        """Count a message if the wait that ended in *expiry* missed it for a waiting sender."""
        message = envelope.payload
        if expiry.round not in (None, message.round) or expiry.source not in (None, message.source):
            return
        lateness = self._board.now - (expiry.since + expiry.timeout)
        for is_probed in (False,) if expiry.is_probed else (False, True):
            released, waited = self._expired.get((message.source, is_probed), (0.0, 0.0))
            if expiry.since < released <= envelope.sent and lateness < waited:
                self._counters.spread_timeouts += 1
                return

    def record_timely_reply(self) -> None:
        """Record that a request was answered in time."""
        self._late_replies.clear()

    def record_late_reply(self, envelope: Envelope, receiver: int, expiry: Expiry) -> None:
        """Count a reply that came after its request had timed out.

        Raises
        ------
        StalledError
            If the receiver keeps asking in vain, and no time limit ends the run.
        """
        self.record_message(envelope, expiry)
        board = self._board
        if self._counted_round != board.rounds:
            self._counted_round = board.rounds
            self._late_replies.clear()
        pair = envelope.payload.source, receiver
        self._late_replies[pair] += 1
        if self._late_replies[pair] >= NOTABLE_LATE_REPLIES:
            self._counters.futile_timeout = expiry.timeout
        if self._late_replies[pair] >= MAX_LATE_REPLIES and board.stop.time is None:
            raise StalledError(
                f'Round {board.rounds + 1} cannot end, because {MAX_LATE_REPLIES:,} consecutive '
                f'replies of node {pair[0]} reached node {receiver} after the timeout of '
                f'{expiry.timeout:g} s. The last one took {board.now - expiry.since:.3g} s. '
                'Increase `timeout` beyond that.'
            )
