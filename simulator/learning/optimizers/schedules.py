"""Learning-rate schedules, expressed as multipliers of the optimizer's learning rate.

A round's work is known only when it ends. Within a round, a schedule therefore advances at the pace
of earlier rounds, or in the first round at the pace that the options imply. The next round starts
from the measured count.

An attacker with its own `local_epochs` advances a schedule by the work of an honest worker,
although all its samples count toward `stop.epochs` and `stop.steps`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import cos, floor, inf, pi, sqrt
from typing import Annotated

from annotated_types import Ge, Gt, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.learning.optimizers.schedule_lengths import (
    Length,
    ScheduleLength,
    WarmupLength,
    parse_length,
)
from bosphorus.simulator.signatures import Properties

Schedule = Callable[[float], float]
"""Maps the (fractional) number of completed rounds to the factor for the next step."""

_UNIT_AS_KEY = {
    unit: f'Write the unit in the value, as in `rounds: 100 {unit}`.'
    for unit in ('steps', 'epochs')
}


@dataclass(frozen=True)
class BuiltinSchedule:
    """A linear warm-up followed by a decay, each in its own unit.

    Attributes
    ----------
    warmup : Length
        A step of the warm-up has the factor that the ramp reaches at its end, so none has 0.
    decay : callable
        Returns the factor, given the positions of the step's start, of its end, and of the end of
        the warm-up.
    unit : str
        The unit of those positions.
    end : float
        The position at which the decay is complete.
    first_drop : Length, optional
        The first milestone or interval of a schedule that falls in steps.
    """

    warmup: Length
    decay: Callable[[float, float, float], float]
    unit: str
    end: float = inf
    first_drop: Length | None = None

    @property
    def counts_only_rounds(self) -> bool:
        """Whether the schedule can be called. Otherwise it needs a run's steps or epochs."""
        return self.unit == self.warmup.unit == 'rounds'

    def __call__(self, done: float, steps: int = 1) -> float:
        """Return the factor after *done* rounds that have *steps* steps each."""
        if not self.counts_only_rounds:
            raise ValueError(
                'A schedule in steps or epochs cannot be called with a number of rounds. Select it '
                'in `learning.lr_schedule`, or give its lengths in rounds.'
            )
        after = done + 1 / steps
        start = self.warmup.amount
        return after / start if after < start else self.decay(max(done, start), after, start)


def unit_factor(_rounds: float) -> float:
    """Return 1. A run whose schedule is this function skips the multiplication."""
    return 1.0


def constant() -> Schedule:
    """Keep the learning rate constant.

    Examples
    --------
    >>> constant()(1000)
    1.0
    """
    return unit_factor


def _check_step(*, every: object, milestones: Sequence[object] | None, **_: object) -> None:
    if (every is None) == (not milestones):
        given = 'both' if milestones else 'neither'
        raise ValueError(
            f'Expected either `every` or `milestones`, found {given}. '
            'Write `every: 30 epochs` or `milestones: [100 epochs, 150 epochs]`.'
        )
    units = dict.fromkeys(parse_length(milestone).unit for milestone in milestones or ())
    if len(units) > 1:
        raise ValueError(
            f'Expected `milestones` in one unit, found {" and ".join(units)}. Write the unit after '
            'each number, as in `[100 epochs, 150 epochs]`.'
        )


@Properties(valid=_check_step, example={'every': 30})
def step(
    *,
    every: Annotated[ScheduleLength | None, Alias(alternative='milestones')] = None,
    milestones: tuple[ScheduleLength, ...] | None = None,
    factor: Annotated[float, Gt(0), Le(1)] = 0.1,
    warmup: WarmupLength | None = None,
) -> Schedule:
    """Multiply the learning rate by a factor at regular intervals, or at listed milestones.

    Parameters
    ----------
    every : float or str, optional
        Interval between two reductions, in rounds or as `500 steps` or `5 epochs`.
    milestones : list of float or str, optional
        Positions of the reductions, instead of `every`: in rounds, or as in `[100 epochs, 150
        epochs]`. They count from the start of the run, as in PyTorch's `MultiStepLR`.
    factor : float
        Factor applied to the learning rate at each reduction.
    warmup : float or str, optional
        Length of a linear warm-up, in rounds, steps or epochs. The first interval of `every` starts
        after it, as in PyTorch's `SequentialLR`. By default there is none.

    Examples
    --------
    >>> [step(every=10, factor=0.5)(rounds) for rounds in (0, 9.9, 10, 20)]
    [1.0, 1.0, 0.5, 0.25]
    >>> [step(milestones=(10, 15), factor=0.5)(rounds) for rounds in (9, 10, 15, 99)]
    [1.0, 0.5, 0.25, 0.25]
    """
    _check_step(every=every, milestones=milestones)
    lengths = [parse_length(length) for length in milestones or [every]]
    interval, unit = lengths[0]

    def decay(done: float, _after: float, start: float) -> float:
        if milestones:
            return factor ** sum(done >= length.amount for length in lengths)
        return factor ** floor((done - start) / interval)

    first_drop = min(lengths) if factor < 1 else None
    return BuiltinSchedule(parse_length(warmup or 0), decay, unit, first_drop=first_drop)


def _check_cosine(*, rounds: object, warmup: object, **_: object) -> None:
    total, ramp = parse_length(rounds), parse_length(warmup or 0)
    if ramp.unit == total.unit and ramp.amount >= total.amount:
        raise ValueError(
            f'Expected a `warmup` shorter than `rounds` ({total}), which includes it, found '
            f'{ramp}. Shorten it, or increase `rounds`.'
        )


@Properties(valid=_check_cosine, without=_UNIT_AS_KEY)
def cosine(
    *,
    rounds: ScheduleLength,
    least: Annotated[float, Ge(0), Le(1)] = 0.0,
    warmup: WarmupLength | None = None,
) -> Schedule:
    """Anneal the learning rate along half a cosine wave, then keep it constant.

    Parameters
    ----------
    rounds : float or str
        Length of the schedule including `warmup`, in rounds or as `500 steps` or `5 epochs`.
    least : float
        Final learning rate, as a fraction of the full one.
    warmup : float or str, optional
        Length of a linear warm-up, in rounds, steps or epochs. By default there is none.

    References
    ----------
    .. [1] Loshchilov & Hutter, "SGDR: Stochastic Gradient Descent with Warm Restarts",
       ICLR 2017, arXiv:1608.03983.

    Examples
    --------
    >>> [round(cosine(rounds=10)(done), 3) for done in (0, 5, 10, 99)]
    [1.0, 0.5, 0.0, 0.0]
    """
    end, unit = parse_length(rounds)

    def decay(done: float, _after: float, start: float) -> float:
        fraction = (done - start) / (end - start) if done < end else 1.0
        return least + (1 - least) * (1 + cos(pi * fraction)) / 2

    return BuiltinSchedule(parse_length(warmup or 0), decay, unit, end)


@Properties(without=_UNIT_AS_KEY)
def warmup(*, rounds: ScheduleLength) -> Schedule:
    """Increase the learning rate linearly during warmup, then keep it constant.

    If the warm-up has n steps, the first uses 1 / n of the full learning rate.

    Parameters
    ----------
    rounds : float or str
        Length of the warm-up, in rounds or as `500 steps` or `5 epochs`.

    References
    ----------
    .. [1] Goyal et al., "Accurate, Large Minibatch SGD: Training ImageNet in 1 Hour",
       arXiv:1706.02677, 2017.

    Examples
    --------
    >>> [warmup(rounds=4)(done) for done in (0, 1, 3, 99)]
    [0.25, 0.5, 1.0, 1.0]
    """
    length = parse_length(rounds)
    return BuiltinSchedule(length, lambda *_: 1.0, length.unit)


@Properties(without=_UNIT_AS_KEY)
def inverse_sqrt(*, rounds: ScheduleLength = 1.0) -> Schedule:
    """Warm up linearly, then decay with the inverse square root of the progress.

    Parameters
    ----------
    rounds : float or str
        Length of the warm-up, in rounds or as `500 steps` or `5 epochs`. The learning rate has
        halved after four times that length.

    References
    ----------
    .. [1] Vaswani et al., "Attention Is All You Need", NeurIPS 2017, arXiv:1706.03762.

    Examples
    --------
    >>> [inverse_sqrt(rounds=4)(done) for done in (0, 3, 15)]
    [0.25, 1.0, 0.5]
    """
    length = parse_length(rounds)
    return BuiltinSchedule(length, lambda _, after, start: sqrt(start / after), length.unit)
