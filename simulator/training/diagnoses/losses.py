"""Warn of workers that still wait for messages that the network has lost."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.measurement.cluster.losses import LossLog
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.runtime.messaging.inbox import Inbox

# A wait counts if it spans this many rounds and this fraction of the run. A shorter one may be
# ordinary, and changes the result little.
MIN_IDLE_ROUNDS = 3
MIN_IDLE_FRACTION = 0.1
RESEND_ADVICE = 'Increase `cluster.retransmit.attempts`.'


def loss_warnings(log: LossLog, board: Scoreboard, inboxes: Mapping[int, Inbox]) -> Iterator[str]:
    """Yield a warning if losses have held up some nodes, or the last round."""
    if any(inbox.on_loss for inbox in inboxes.values()):  # a server hands out the work again
        yield from _describe_repeated_round(log, board, len(inboxes))
    elif board.rounds:
        yield from _describe_idle_nodes(log, board, inboxes)


def _describe_repeated_round(log: LossLog, board: Scoreboard, nodes: int) -> Iterator[str]:
    """Yield a warning if the server repeated one round until the end of the run."""
    losses = log.by_round[board.rounds]
    waited = board.now - board.last_round_at
    # One attempt at a round loses at most one message per worker.
    if losses > nodes and waited > MIN_IDLE_FRACTION * board.now:
        yield Diagnostic(
            f'No round finished between {board.last_round_at:.6g} s and the end at '
            f'{board.now:.6g} s. The server kept repeating the round, in which the network '
            f'lost {losses:,} messages. {RESEND_ADVICE}',
            'cannot_finish',
        )


def _describe_idle_nodes(
    log: LossLog, board: Scoreboard, inboxes: Mapping[int, Inbox]
) -> Iterator[str]:
    """Yield a warning if the run went on without nodes that wait after a loss."""
    cutoff = board.last_round_at * (1 - max(MIN_IDLE_FRACTION, MIN_IDLE_ROUNDS / board.rounds))
    idle = {
        id_: wait.since
        for id_ in sorted(log.affected)
        for wait in inboxes[id_].waiting
        if wait.blocks_node and wait.since < cutoff and inboxes[id_].deadline <= wait.since
    }
    if idle:
        first = min(idle, key=idle.__getitem__)
        yield Diagnostic(
            f'Lost messages left {len(idle):,} of {len(inboxes):,} nodes waiting for the rest '
            f'of the run, starting with device {inboxes[first].node.device} at '
            f'{idle[first]:.3g} s. Training continued without them. {RESEND_ADVICE}',
            'lost_messages',
        )
