"""Stopping conditions and the evaluation interval of a run."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Annotated, Literal

from annotated_types import Gt, Le, Len
from pydantic import model_validator

from bosphorus.simulator.results.measures import metric_target
from bosphorus.simulator.results.schema.entries import Best
from bosphorus.simulator.signatures.options import Options
from bosphorus.simulator.units import Count, Seconds

if TYPE_CHECKING:
    from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard

ROUNDING = 1e-6  # tolerance for the sum of fractional steps

MetricValue = Annotated[dict[str, float], Len(1, 1)]
"""The name of a user's metric and a value of it."""


class Stop(Options):
    """Stopping conditions. The run ends as soon as any of them is met."""

    rounds: Annotated[int, Gt(0), Le(10**9)] | None = None
    """Number of rounds. In asynchronous training, a round is one update per worker."""
    steps: Annotated[int, Gt(0), Le(10**9)] | None = None
    """Optimizer steps per worker, averaged over all workers and checked after each round."""
    epochs: Annotated[float, Gt(0), Le(10**9)] | None = None
    """Number of samples used, in multiples of the training set."""
    tokens: Annotated[Count, Gt(0)] | None = None
    """Training tokens of all workers together, such as `20M`, for next-token prediction.

    Under `parallelism` and in a timing-only run, these are the tokens of `simulate_as`. Otherwise
    they are those of the data, without padding. The limit is checked after each round.
    """
    time: Annotated[Seconds, Gt(0)] | None = None
    """Limit on the simulated time."""
    accuracy: Annotated[float, Gt(0), Le(1)] | None = None
    """Test accuracy to reach, as a fraction."""
    metric: MetricValue | None = None
    """Value to reach in a metric, such as `{f1: 0.8}`.

    It is a metric in `evaluate.also`, one of the model's `Trainable`, `average_model_accuracy` or
    `average_model_loss`.
    """
    best: Best | None = None
    """Whether the `highest` or the `lowest` value of `metric` is best, unless it declares that."""
    loss: Annotated[float, Gt(0)] | None = None
    """Test loss to reach."""
    epsilon: Annotated[float, Gt(0), Le(10**6)] | None = None
    """Privacy budget. A run with `privacy` ends before the round that would exceed it."""

    @model_validator(mode='after')
    def _require_metric(self) -> Stop:
        if self.best and not self.metric:
            raise ValueError('`best` is the direction of `metric`, which is not set. Remove it.')
        return self

    @property
    def has_target(self) -> bool:
        """Whether the run ends when a test score reaches a value."""
        return any(value is not None for value in (self.accuracy, self.loss, self.metric))


@dataclass(frozen=True)
class Every:
    """An interval in rounds, optimizer steps per worker, epochs or simulated seconds.

    With *checks_target*, the test set is also evaluated in between, until the target is reached.
    """

    count: float = 1.0
    unit: Literal['rounds', 'steps', 'epochs', 'seconds'] = 'epochs'
    checks_target: bool = field(default=False, repr=False)


def should_stop(board: Scoreboard) -> bool:
    """Return whether a stopping condition is met after a round. The time limit is a timer."""
    stop, tested = board.stop, board.evaluations.latest.values
    return (
        (stop.rounds is not None and board.rounds >= stop.rounds)
        or (stop.steps is not None and board.steps + ROUNDING >= stop.steps)
        or (stop.epochs is not None and board.epochs >= stop.epochs)
        or (stop.tokens is not None and board.tokens >= stop.tokens)
        or (stop.metric is not None and _has_reached(board, stop.metric))
        or (stop.accuracy is not None and tested.get('test_accuracy', 0) >= stop.accuracy)
        or (stop.loss is not None and tested.get('test_loss', math.inf) <= stop.loss)
        or (stop.epsilon is not None and board.next_epsilon > stop.epsilon)
        or (board.patience is not None and board.evaluations.since_best >= board.patience)
    )


def _has_reached(board: Scoreboard, setting: MetricValue) -> bool:
    target = metric_target(setting, board.evaluations.scopes)
    return target.is_met(board.evaluations.latest.values.get(target.figure, math.nan))


def completed_fraction(board: Scoreboard) -> float | None:
    """Return the fraction of the run that is done, by the nearest limit, or None without one."""
    stop = board.stop
    limits = [
        (board.rounds, stop.rounds),
        (board.steps, stop.steps),
        (board.epochs, stop.epochs),
        (board.tokens, stop.tokens),
        (board.now, stop.time),
        (board.epsilon, stop.epsilon),
    ]
    return max((min(1.0, done / limit) for done, limit in limits if limit), default=None)
