"""Warn if the learning-rate schedule does not fit the length of a finished run."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.optimizers.optimizer import module_update
from bosphorus.simulator.learning.optimizers.schedules import BuiltinSchedule
from bosphorus.simulator.training.measurement.progress.stopping import ROUNDING, completed_fraction

if TYPE_CHECKING:
    from bosphorus.simulator.training.experiment import Experiment
    from bosphorus.simulator.training.measurement.progress.schedule_clock import Position
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

SLACK = 0.05  # of the run; a schedule's length often differs a little from a limit in epochs
# Of the sum of all learning rates, in the second half of the run. Four equal stages with a factor
# of 0.1 leave 1 % there, and a decay with 1 / t leaves more.
NEGLIGIBLE_SUM = 1e-3
# A schedule that ends early stays at its final factor. Recipes spend up to half the run there.
LOW_FACTOR = 0.11  # of the highest factor
MAX_LOW_FRACTION = 0.8  # of the rounds
# Other schedules declare no warm-up, so it counts as unfinished only if it is far from its end.
MAX_RISING_FACTOR = 0.5
MIN_RISING_ROUNDS = 5
# Within this first fraction of its length, a cosine falls by less than 1 %.
FLAT_FRACTION = 0.06
JUST_BEFORE = 1e-4  # of a round; more than rounding, and less than a step
MIN_KNOWN_FRACTION = 0.8  # of the rounds; an asynchronous worker counts only its own

_LENGTHEN = 'Lengthen the schedule, which does not follow `stop`.'


def warn_about_schedule(experiment: Experiment) -> None:
    """Warn if the schedule has ended long before the run, or the run before the schedule."""
    board, clock = experiment.scoreboard, experiment.schedule_clock
    if not board.rounds or board.timing_only:
        return
    _warn_about_torch_schedulers(experiment)
    if (schedule := experiment.schedule) is None:
        return
    position = clock.position() if clock else board.position()
    _warn_of_attackers_epochs(board, position)
    factors = np.array([experiment.rate_factor(done) for done in range(board.rounds)], float)
    if isinstance(schedule, BuiltinSchedule):
        too_long = _unfinished_warmup(schedule, board, position) or _unused_decay(
            schedule, experiment, position
        )
        unit = 'A bare number counts rounds'
    else:
        too_long = _endless_rise(factors, board)
        unit = 'It counts rounds'
    if problem := too_long or _early_zero(experiment) or _early_decay(factors):
        _warn(f'`learning.lr_schedule` {problem} {unit}', position)


def _warn_about_torch_schedulers(experiment: Experiment) -> None:
    """Check the factors that the schedulers of a PyTorch optimizer have applied."""
    board = experiment.scoreboard
    update = experiment.optimizer and module_update(experiment.optimizer.update)
    if not update or (applied := update.traits.factors) is None:
        return
    by_round = applied.by_round
    known = [*by_round]
    if len(known) < MIN_KNOWN_FRACTION * board.rounds or known[0] > 0:
        return
    # A round without training, such as one without clients, has no entry.
    factors = np.interp(range(board.rounds), known, [*by_round.values()])
    if not np.median(factors):  # the module's invariants report that
        return
    if problem := _endless_rise(factors, board) or _early_decay(factors):
        _warn(f'The PyTorch scheduler {problem} It counts {applied.interval}s', board.position())


def _warn(message: str, position: Position) -> None:
    warn(
        f'{message}, and the run had {position["steps"]:,.0f} steps or '
        f'{position["epochs"]:.3g} epochs.',
        kind='zero_learning_rate',
    )


def _has_stopped_early(board: Scoreboard) -> bool:
    return (completed_fraction(board) or 0.0) < 1 - SLACK  # as at a target


def _unfinished_warmup(schedule: BuiltinSchedule, board: Scoreboard, position: Position) -> str:
    length, unit = schedule.warmup
    if _has_stopped_early(board) or position[unit] >= (1 - SLACK) * length:
        return ''
    return (
        f'was still in its warm-up of {schedule.warmup} when the run ended after round '
        f'{board.rounds:,}, at {position[unit] / length:.2g} times the full learning rate. '
        'Shorten the warm-up.'
    )


def _unused_decay(schedule: BuiltinSchedule, experiment: Experiment, position: Position) -> str:
    board = experiment.scoreboard
    if _has_stopped_early(board):
        return ''
    # A reduction at the very end of the run affects no step.
    if schedule.first_drop and experiment.rate_factor(board.rounds - JUST_BEFORE) == 1:
        return (
            f'never reduced the learning rate, because its first stage of {schedule.first_drop} '
            'had not ended before the last step. Shorten it.'
        )
    if position[schedule.unit] < FLAT_FRACTION * schedule.end < inf:
        return (
            'hardly reduced the learning rate, because the run ended after '
            f'{position[schedule.unit] / schedule.end:.1%} of its length. Shorten it.'
        )
    return ''


def _endless_rise(factors: NDArray[np.float64], board: Scoreboard) -> str:
    is_rising = len(factors) >= MIN_RISING_ROUNDS and (np.diff(factors) > 0).all()
    if not is_rising or factors[-1] > MAX_RISING_FACTOR or _has_stopped_early(board):
        return ''
    return (
        f'was still rising when the run ended after round {board.rounds:,}, at '
        f'{factors[-1]:.2g} times the full learning rate. Shorten the warm-up.'
    )


def _early_zero(experiment: Experiment) -> str:
    rounds = experiment.scoreboard.rounds
    near_end = min(rounds - 1, (1 - SLACK) * rounds)
    if near_end > 0 and experiment.rate_factor(near_end) == 0 == experiment.rate_factor(rounds):
        return (
            f'had reduced the learning rate to 0 before the last of the {rounds:,} rounds. '
            f'{_LENGTHEN}'
        )
    return ''


def _early_decay(factors: NDArray[np.float64]) -> str:
    rounds = len(factors)
    second_half = factors[rounds // 2 :]
    tail = factors[int((1 - MAX_LOW_FRACTION) * rounds + ROUNDING) :]
    if second_half.sum() < NEGLIGIBLE_SUM * factors.sum():
        tail = second_half
    elif np.ptp(tail) or not tail[0] < LOW_FACTOR * factors.max():
        return ''
    return (
        f'kept the learning rate at or below {tail.max() / factors.max():.2g} times its peak in '
        f'the last {len(tail):,} of the {rounds:,} rounds. {_LENGTHEN}'
    )


def _warn_of_attackers_epochs(board: Scoreboard, position: Position) -> None:
    """Warn if the attackers' extra epochs have ended the run ahead of its schedule."""
    for unit, limit, total in [
        ('steps', board.stop.steps, board.steps),
        ('epochs', board.stop.epochs, board.epochs),
    ]:
        if limit and total + ROUNDING >= limit and position[unit] < (1 - SLACK) * limit:
            warn(
                f'The run ended after {position[unit]:.4g} {unit} of `learning.lr_schedule`, '
                f"because the attackers' extra `local_epochs` count only toward `stop.{unit}`. Use "
                f'`stop: {{rounds: {round(board.rounds * limit / position[unit])}}}` instead.',
                kind='assumption_violated',
            )
