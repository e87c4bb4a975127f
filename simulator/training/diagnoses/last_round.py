"""Find out whether the round that `stop.time` interrupted would ever have finished.

A timer, a computation or a retransmission can outlast the limit, and hide a deadlock from the
clock. Only the programs know what they would do next, so the simulation continues, unrecorded.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Literal

import numpy as np
from simpy.core import EmptySchedule

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.stall_report import like_others
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.diagnostics.notices import collect_warnings, warn
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

OVERDUE_WITHOUT_FAILURE = 10  # mean rounds; stragglers alone often make a round a few times longer
EVENTS_PER_HOST = 500  # far more than a round takes; programs that poll never run out of events
# A shorter wait at the end of a run changes its result little.
MIN_WAITED_FRACTION = 0.1
MIN_WAITED_ROUNDS = 3


class _RoundFinishedError(Exception):
    """Ends the simulation before the round is evaluated or reported."""


def check_last_round(experiment: Experiment) -> None:
    """Raise `StalledError` if the nodes would wait forever, and warn of a long wait otherwise.

    This changes the state of the *experiment*, so take all of its results first.
    """
    board = experiment.scoreboard
    rounds, since, limit = board.rounds, board.last_round_at, board.now
    with collect_warnings(propagate=False), np.errstate(all='ignore'):
        diagnosis = experiment.cluster.diagnosis()
        blocker = _describe_blocker(board)
        outcome = _continue_round(experiment) if board.can_continue else 'unknown'
    awaits_contact = len(experiment.cluster.fabric.routes_awaiting_contacts()) > 0
    if outcome == 'stalled' and not awaits_contact:  # the plan need not reach beyond the run
        raise StalledError(diagnosis)
    if blocker:
        warn(
            f'No round finished between {since:.6g} s and the end at {limit:.6g} s. {blocker}',
            'cannot_finish',
        )
    elif outcome == 'unknown' and rounds and since < limit / 2:
        warn(
            f'No round finished between {since:.6g} s and the end at {limit:.6g} s, so the run '
            'may have stalled. Increase `stop.time` to see whether it continues.',
            'short_run',
        )


def is_overdue(board: Scoreboard) -> bool:
    """Return whether the time limit interrupted a round that had taken unusually long."""
    if board.stop.time is None or board.now < board.stop.time:
        return False
    cluster = board.cluster
    has_failure = bool(_failures(cluster) or cluster.fabric.retransmitting())
    has_failure = has_failure or any(any(ask()) for ask in cluster.causes)
    if not board.rounds:
        return has_failure
    factor = 1 if has_failure else OVERDUE_WITHOUT_FAILURE
    return board.now - board.last_round_at > factor * board.last_round_at / board.rounds


def _describe_blocker(board: Scoreboard) -> str:
    """Describe the outage or lost message behind a long wait and its remedy, or return ''."""
    cluster = board.cluster
    waited = board.now - board.last_round_at
    mean_round = board.last_round_at / max(1, board.rounds)
    if waited < max(MIN_WAITED_FRACTION * board.now, MIN_WAITED_ROUNDS * mean_round):
        return ''
    # A round may just be slow, and need none of the devices that are down.
    if cluster.fabric.is_working(board.now):
        return ''
    causes = ' '.join(text for ask in cluster.causes for text in ask())
    if outages := cluster.describe_outages():
        remedy = causes or (
            'Shorten the outage in `cluster.faults`, or use an algorithm with a `timeout` or '
            '`deadline` well below this wait. The `timeout` of a collective covers only crashes.'
        )
        return f'The nodes were waiting: {"; ".join(outages)}. {remedy}'
    if cluster.contacts is not None and (cause := next(cluster.contacts.stall_causes(), '')):
        return cause
    if pairs := cluster.fabric.retransmitting():
        source, target = pairs[0]
        return (
            f'The nodes were waiting while device {source} had yet to retransmit a lost message to '
            f'device {target}{like_others(len(pairs) - 1)}. Reduce `timeout` and `max_timeout` in '
            '`cluster.retransmit`, or increase `stop.time`.'
        )
    return ''


def _failures(cluster: Cluster) -> set[tuple[str, int]]:
    """Return the devices and links that are down, or else whether a message was given up."""
    failures = {('device', device) for device in cluster.down}
    failures |= {('link', link) for link, faults in enumerate(cluster.outages) if faults}
    dropped, _ = cluster.fabric.dropped
    return {('message', 0)} if dropped and not failures else failures


def _continue_round(experiment: Experiment) -> Literal['finished', 'stalled', 'unknown']:
    board, cluster = experiment.scoreboard, experiment.cluster
    failures = _failures(cluster)
    never = cluster.clock.event()
    has_finished = has_crashed = False

    def round_counted() -> None:
        nonlocal has_finished
        has_finished = True  # the exception may arrive wrapped, as the error of a program
        raise _RoundFinishedError

    def crashed(*_: object) -> None:
        nonlocal has_crashed
        has_crashed = True

    experiment.recorder.discard_further_rows()
    board.hooks.round_counted.insert(0, round_counted)
    cluster.on_crash.append(crashed)
    board.ended = False
    # Neither an error nor a new failure after the limit is a part of this run.
    with suppress(Exception):
        try:
            cluster.clock.steps(EVENTS_PER_HOST * cluster.network.hosts, never)
        except EmptySchedule:
            if not (has_finished or has_crashed) and _failures(cluster) <= failures:
                return 'stalled'
    return 'finished' if has_finished else 'unknown'
