"""Measure the weight with which a gradient enters the model.

Every vector carries the number `steps`: the sum of the coefficients of all gradients in its first
entry, where one step of the scenario's optimizer is 1. Arithmetic and aggregation act on it as on
the values. It reads no value, so adaptive optimizers, compression and attacks leave it alone.
The factors of `compression_gain` are applied at the end.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from math import isfinite
from typing import Any

from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.learning.gradients.requests import GRADIENT
from bosphorus.simulator.learning.optimizers.optimizer import rule_of
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.lazy.vectors import Contribution, Vector, mean_steps
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard


def lr_of(optimizer: Choice | None) -> float:
    """Return the learning rate of an optimizer in the scenario, or 1 if it has none."""
    lr = optimizer.options.get('lr') if optimizer else None
    return float(lr) if isinstance(lr, int | float) and lr > 0 else 1.0


def effective_lr(optimizer: Choice | None) -> float:
    """Return the learning rate, times the factor by which SGD's momentum repeats a gradient."""
    if optimizer is None or not optimizer.properties.is_sgd:
        return lr_of(optimizer)
    return lr_of(optimizer) / (1 - float(optimizer.options.get('momentum', 0)))


def relative_lr(optimizer: Optimizer | None, unit: float) -> float:
    """Return the learning rate of a program's own plain SGD over *unit*, and 1 for any other."""
    rule = rule_of(optimizer.update) if optimizer else None
    if rule is None or rule.formula != 'sgd' or rule.options.get('momentum'):
        return 1.0
    return float(rule.options['lr']) / unit


class StepSize(Monitor):
    """Relates the `steps` of the final model to the gradients that the rounds have used."""

    def __init__(
        self, board: Scoreboard, optimizer: Choice | None, server_optimizer: Choice | None
    ):
        self._board, self._optimizer = board, optimizer
        self._server_optimizer = server_optimizer
        self._steps = 0.0
        self._personal_steps = 0  # they are not meant to enter the global model
        self._trains_locally = False
        self._has_skipped = False
        self._rounds = 0  # that used a gradient
        self._busy_rounds = 0  # that workers spent on those gradients
        self._last_used = Counter[int]()  # the round, by worker

    def before_scoring(self, models: Sequence[Vector]) -> None:
        """Record the models at the end of a round."""
        self._steps = mean_steps(models)

    def after_scoring(self, contributions: Sequence[Contribution]) -> None:
        """Count the rounds for which each worker has worked on its part of *contributions*."""
        round_ = self._board.rounds
        if contributions:
            self._rounds += 1
            self._trains_locally |= contributions[0].optimizer is not GRADIENT
        self._personal_steps += sum(len(item.batches) for item in contributions if item.is_personal)
        starts = {item.worker: item.round or round_ for item in reversed(contributions)}
        for worker, start in starts.items():
            if start == round_:  # as in every synchronous round
                self._busy_rounds += 1
            else:
                self._busy_rounds += max(1, round_ - max(start - 1, self._last_used[worker]))
            self._last_used[worker] = round_

    def rounds_skipped(self, _: float, /) -> None:
        """Give up, because the models have not taken the steps of these rounds."""
        self._has_skipped = True

    def result(
        self, *, calls_apply: bool, replaces_optimizer: bool, compression_gain: float
    ) -> dict[str, Any] | None:
        """Return the manifest's `step_size`, or None if the updates could not be followed.

        *calls_apply* is whether `node.apply` used the scenario's optimizers, and
        *replaces_optimizer* is whether the server optimizer received gradients.
        """
        if self._has_skipped:
            return None
        gradients = self._board.steps * len(self._board.cluster.workers) - self._personal_steps
        if not (self._rounds and gradients > 0 and isfinite(self._steps) and self._steps > 0):
            return None
        choices = self._optimizer, self._server_optimizer
        inner, outer = (choice.expanded if choice else None for choice in choices)
        if replaces_optimizer:
            inner, outer = outer, None
        # SGD only scales the updates, so its learning rates can always be compared.
        optimizers = [item.name for item in (inner, outer) if item and not item.properties.is_sgd]
        lr = effective_lr(inner) * effective_lr(outer)
        if not (calls_apply or self._trains_locally):  # the program computes its own steps
            if optimizers:  # an adaptive learning rate is not a unit for those steps
                return None
            lr = lr_of(inner)
        receiver = outer if self._trains_locally else inner
        if receiver and not receiver.properties.is_sgd:  # it normalizes the decoded updates
            compression_gain = 1.0
        return {
            'weight': compression_gain * self._steps / gradients,
            'concurrency': self._busy_rounds / self._rounds,
            'lr': lr,
            'optimizers': optimizers or ['sgd'],
        }
