"""Read what an optimizer function returns, and advance PyTorch's learning rate schedulers."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from operator import methodcaller
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.messages import USER_CODE, no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.host.torch_internals import mark_as_stepped
from bosphorus.simulator.learning.optimizers.optimizer import NEXT_STEP, Position
from bosphorus.simulator.learning.optimizers.schedules import Schedule
from bosphorus.simulator.learning.torch_backend.state.joint import join_optimizers, parameter_ids

Step = Callable[[Any], object]
STEP: Step = methodcaller('step')

INTERVALS = ('step', 'epoch', 'round')
MAX_COSINE_LENGTHS = 3  # a client with a large shard takes more steps than the average one
_SCHEDULER_KEYS = (
    *('scheduler', 'interval', 'frequency'),
    *('monitor', 'strict', 'reduce_on_plateau', 'name'),
)


@dataclass(frozen=True)  # `ObjectState` would pickle a tuple, and no snapshot may name our classes
class Scheduled:
    """A scheduler that advances once every *frequency* steps, epochs or rounds."""

    scheduler: Any
    interval: str
    frequency: int = 1


class Configuration:
    """A PyTorch optimizer with its schedulers, and how far they have advanced.

    Parameters
    ----------
    result : object
        An optimizer, a pair of an optimizer and a scheduler, a list of these for different
        parameters, or any other value that Lightning's `configure_optimizers` may return.

    Raises
    ------
    DataError
        If *result* is none of these, or has a scheduler that needs a metric.
    """

    def __init__(self, result: Any):
        self.optimizer, schedulers = _split(result)
        self.schedulers = [_read_scheduler(item) for item in schedulers]
        self._counts = dict.fromkeys(INTERVALS, 0)
        self._next_step = 0
        intervals = {item.interval for item in self.schedulers}
        if 'round' in intervals and len(intervals) > 1:
            raise DataError(
                'Expected all PyTorch schedulers to advance per round, or none. Remove '
                '`learning.lr_schedule`, or give all schedulers the interval `round`.'
            )
        for item in self.schedulers:
            inner = item.scheduler.optimizer
            if not parameter_ids(inner) <= parameter_ids(self.optimizer):
                raise DataError(
                    f'`{type(item.scheduler).__name__}` belongs to another optimizer. '
                    'Create it for the optimizer that the function returns.'
                )
            mark_as_stepped(inner)  # a new optimizer may join a schedule in progress
            _warn_of_string_milestones(item)

    @property
    def counted_steps(self) -> int:
        """The optimizer steps that the schedulers have counted, including one in progress."""
        return self._counts['step']

    def advance(self, position: Position, step: Step = STEP) -> None:
        """Bring the schedulers to *position* by calling *step*, before an optimizer step."""
        steps = self._next_step if position.steps == NEXT_STEP else position.steps
        self._next_step = steps
        self.catch_up(position.steps_per_epoch, step)
        self._next_step += 1
        while self._counts['round'] < position.rounds:
            self._count('round', step)

    def catch_up(self, steps_per_epoch: int, step: Step) -> None:
        """Count all optimizer steps so far, which `advance` otherwise does before the next one."""
        while self._counts['step'] < self._next_step:
            self._count('step', step, steps_per_epoch)
            if self._counts['step'] % steps_per_epoch == 0:
                self._count('epoch', step)

    def _count(self, interval: str, step: Step, period: int = 0) -> None:
        self._counts[interval] = count = self._counts[interval] + 1
        for item in self.schedulers:
            # As in Lightning, the steps are counted from the start of the epoch.
            index = (count - 1) % period + 1 if item.frequency <= period else count
            if item.interval == interval and index % item.frequency == 0:
                _step(item.scheduler, step, f'{interval} {count}')
                _warn_of_repeated_cosine(item.scheduler, interval)


class AppliedFactors:
    """Records the factors that an optimizer's schedulers apply, the first once per *interval*.

    Attributes
    ----------
    log : list of (int, float)
        The completed rounds and the factor, whenever it was the highest so far in that round.
    """

    _lock = threading.Lock()  # workers step in several threads

    def __init__(self, interval: str) -> None:
        self.interval = interval
        self.log: list[tuple[int, float]] = []
        self._highest: dict[int, float] = {}

    @property
    def by_round(self) -> dict[int, float]:
        """The highest factor in each round. It includes what a replay has added to the log."""
        return dict(sorted(self.log))

    def record(self, configuration: Configuration, rounds: int) -> None:
        """Record the step that *configuration* has just taken, after *rounds* completed rounds."""
        for group in configuration.optimizer.param_groups:
            full = group.get('max_lr', group.get('initial_lr'))  # `OneCycleLR` starts below it
            if full and group.get('lr') is not None:
                factor = float(group['lr'] / full)
                with self._lock:
                    if factor > self._highest.get(rounds, -inf):
                        self._highest[rounds] = factor
                        self.log.append((rounds, factor))


class TorchSchedule:
    """The value of `learning.lr_schedule` for a PyTorch scheduler, which advances once per round.

    *make* creates the scheduler for an optimizer.
    """

    def __init__(self, make: Callable[[Any], Any]):
        self._make = make

    def __call__(self, rounds: float) -> float:
        """Return the factor after *rounds* for an optimizer whose learning rate is 1."""
        return self.factors(1.0)(rounds)

    def attach(self, result: Any) -> dict[str, Any]:
        """Add the scheduler to the *result* of an optimizer function."""
        optimizer, others = _split(result)
        try:
            scheduler = self._make(optimizer)
        except Exception as error:  # third-party code can raise anything
            raise DataError(
                f'{place_of(error)}The scheduler in `learning.lr_schedule` cannot be created: '
                f'{described_error(error)} Its first argument is the optimizer.'
            ) from error
        own = {'scheduler': scheduler, 'interval': 'round'}
        return {'optimizer': optimizer, 'lr_scheduler': [*others, own]}

    def factors(self, lr: float | None) -> Schedule:
        """Return the factors that the scheduler applies to a built-in optimizer's *lr*.

        Raises
        ------
        DataError
            If the scheduler cannot be expressed as such factors.
        """
        if not lr:
            raise DataError(
                'A PyTorch scheduler needs an optimizer with the option `lr`. Use a built-in '
                'schedule, such as `cosine`.'
            )
        torch = sys.modules['torch']
        stand_in = torch.optim.SGD([torch.zeros(1)], lr)
        [group] = stand_in.param_groups
        configuration = Configuration(self.attach(stand_in))
        if group['momentum']:
            raise DataError(
                'The scheduler also changes the momentum, which requires a PyTorch optimizer. Use '
                'one, such as `torch.optim.SGD`, or set `cycle_momentum` to false.'
            )
        factors: list[float] = []

        def factor(rounds: float) -> float:
            while len(factors) <= rounds:
                configuration.advance(Position(len(factors), steps=0))
                factors.append(float(group['lr']) / lr)
            return factors[int(rounds)]

        return factor


def is_optimizer(value: Any) -> bool:
    """Return whether *value* acts as an optimizer. A wrapper need not inherit from `Optimizer`."""
    return hasattr(value, 'param_groups') and callable(getattr(value, 'step', None))


def is_scheduler(value: Any) -> bool:
    """Return whether *value* acts as a scheduler."""
    has_step = callable(getattr(value, 'step', None)) and not is_optimizer(value)
    return has_step and is_optimizer(getattr(value, 'optimizer', None))


def _split(result: Any) -> tuple[Any, list[Any]]:
    """Return the optimizer, and its schedulers or their dictionaries."""
    match result:
        case _ if is_optimizer(result):
            return result, []
        case {'optimizer': optimizer, **others}:
            _check_keys(others, ('lr_scheduler', 'monitor'), 'next to `optimizer`')
            return _split(([optimizer], others.get('lr_scheduler', [])))
        case [[_, *_] as optimizers, schedulers] if all(map(is_optimizer, optimizers)):
            is_list = isinstance(schedulers, Sequence)
            return join_optimizers(optimizers), [*schedulers] if is_list else [schedulers]
        case [optimizer, scheduler] if is_optimizer(optimizer) and is_scheduler(scheduler):
            return optimizer, [{'scheduler': scheduler, 'interval': 'step'}]
        case [only]:
            return _split(only)
        case [_, _, *_] if all(
            is_optimizer(item) or isinstance(item, Mapping | tuple | list) for item in result
        ):
            optimizers, schedulers = zip(*map(_split, result), strict=True)
            return join_optimizers(optimizers), [item for own in schedulers for item in own]
    raise DataError(
        'Expected the function to return a `torch.optim.Optimizer`, a pair `(optimizer, '
        f'scheduler)`, a list of these or the result of `configure_optimizers`, found '
        f'{result!r:.60}.'
    )


def _read_scheduler(item: Any) -> Scheduled:
    settings = item if isinstance(item, Mapping) else {'scheduler': item}
    _check_keys(settings, _SCHEDULER_KEYS, 'for a scheduler')
    scheduler = settings.get('scheduler')
    interval, frequency = settings.get('interval', 'epoch'), settings.get('frequency', 1)
    plateau = sys.modules['torch'].optim.lr_scheduler.ReduceLROnPlateau
    if settings.get('reduce_on_plateau', isinstance(scheduler, plateau)):
        raise DataError(
            f'`{type(scheduler).__name__}` needs a metric, which workers do not compute. Use a '
            'scheduler that depends only on progress, such as `MultiStepLR` or `CosineAnnealingLR`.'
        )
    if not is_scheduler(scheduler):
        raise DataError(
            f'Expected a scheduler of `torch.optim.lr_scheduler`, found {scheduler!r:.60}. Wrap a '
            'function of the step in `LambdaLR`.'
        )
    if interval not in INTERVALS:
        raise DataError(
            f"Expected the scheduler's `interval` to be step, epoch or round, found {interval!r}."
        )
    if not isinstance(frequency, int) or frequency < 1:
        raise DataError(
            f"Expected the scheduler's `frequency` to be a positive integer, found {frequency!r}."
        )
    return Scheduled(scheduler, interval, frequency)


def _warn_of_string_milestones(item: Scheduled) -> None:
    if type(item.scheduler) is not sys.modules['torch'].optim.lr_scheduler.MultiStepLR:
        return
    if ignored := [length for length in item.scheduler.milestones if isinstance(length, str)]:
        message = (
            f'`MultiStepLR` ignores the milestones {ignored}, because it expects numbers of '
            f'{item.interval}s. For lengths with a unit, use the `milestones` of `step`.'
        )
        warn(no_effect(message, USER_CODE))


def _warn_of_repeated_cosine(scheduler: Any, interval: str) -> None:
    is_cosine = type(scheduler) is sys.modules['torch'].optim.lr_scheduler.CosineAnnealingLR
    if is_cosine and scheduler.last_epoch > MAX_COSINE_LENGTHS * scheduler.T_max:
        warn(
            f'`CosineAnnealingLR` advances per {interval} and ran far past `T_max='
            f'{scheduler.T_max}`, so the learning rate rose again. Size `T_max` for the whole run, '
            'or use `CosineAnnealingWarmRestarts` for cycles.',
            kind='assumption_violated',
        )


def _check_keys(settings: Mapping[Any, Any], valid: Sequence[str], where: str) -> None:
    if unknown := [key for key in settings if key not in valid]:
        raise DataError(
            f'Unknown key `{unknown[0]}` {where}. Valid keys: '
            f'{", ".join(f"`{key}`" for key in valid)}.'
        )


def _step(scheduler: Any, step: Step, when: str) -> None:
    try:
        step(scheduler)
    except Exception as error:  # third-party code can raise anything
        raise DataError(
            f'{place_of(error)}`{type(scheduler).__name__}.step()` fails after {when}: '
            f'{described_error(error)} Use a scheduler that covers the whole run, and whose `step` '
            'takes no argument.'
        ) from error
