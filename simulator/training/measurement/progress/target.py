"""Find the round in which a run reaches its target, and bound what that cost.

The cost of the extra evaluations is estimated in FLOPs and never measured, so that they are
reproducible.
"""

from __future__ import annotations

import math
from typing import Any, NamedTuple

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.results.measures import COSTS_TO_TARGET, Target

RESOLUTION = 0.05  # rounds between two checks, as a fraction of the rounds so far
FREE_FLOPS = 5e9  # allowance for the checks of any run: a fraction of a second
TRAINING_FRACTION = 0.25  # further allowance, as a fraction of the FLOPs of training
CALL_FLOPS = 5e6  # cost of evaluating even the smallest model once
PASSES_PER_GRADIENT = 3


class TargetChecks:
    """The schedule on which a run tests its model for the target, whatever `evaluate.every` is."""

    def __init__(self, learning: Learning):
        self._forward_flops = learning.model.forward_flops
        self._pass_flops = max(CALL_FLOPS, self._forward_flops * len(learning.data.test.targets))
        self._spent = 0.0
        self._last_round = 0
        self._next_epoch = 1

    def is_due(self, rounds: int, epochs: float, samples: int, passes: int) -> bool:
        """Return whether to test the model now: after each epoch, and as often as `take` allows."""
        if epochs < self._next_epoch and not self.take(rounds, self._last_round, samples, passes):
            return False
        self._last_round = rounds
        self._next_epoch = max(self._next_epoch, math.floor(epochs) + 1)
        return True

    def take(self, rounds: int, last_tested: int, samples: int, passes: int) -> bool:
        """Return whether a check is due and affordable now, and if so, charge its cost.

        Parameters
        ----------
        rounds, last_tested : int
            The number of rounds completed now, and at the last check.
        samples : int
            The number of training samples used so far.
        passes : int
            The number of models that one evaluation tests.
        """
        if rounds - last_tested < max(1, int(RESOLUTION * rounds)):
            return False
        training = PASSES_PER_GRADIENT * self._forward_flops * samples
        cost = passes * self._pass_flops
        if self._spent + cost > FREE_FLOPS + TRAINING_FRACTION * training:
            return False
        self._spent += cost
        return True


class Cost(NamedTuple):
    """What a run has spent up to some moment, in the order of `COSTS_TO_TARGET`."""

    seconds: float = 0.0
    rounds: int = 0
    bytes: float = 0.0
    samples: int = 0
    client_seconds: float = 0.0


class TargetSearch:
    """Tracks between which two moments a run first met its target.

    Attributes
    ----------
    reached : Cost, optional
        The cost of the first model that was seen to meet the target.
    last_round : Cost
        The cost at the end of the latest round.
    """

    def __init__(self, target: Target):
        self.target = target
        self.reached: Cost | None = None
        self.last_round = Cost()
        self._missed = Cost()  # the last model that missed the target
        self._untested: Cost | None = None  # the first round that ended after it

    def round_done(self, cost: Cost) -> None:
        """Record the end of a round, while the target has not been reached."""
        self.last_round = cost
        self._untested = self._untested or cost

    def tested(self, value: float, cost: Cost) -> None:
        """Record the test score of a model and its cost, while the target has not been reached."""
        if self.target.is_met(value):
            self.reached = cost
        else:
            self._missed, self._untested = cost, None

    def summary(self, spent: Cost) -> dict[str, Any]:
        """Return the target, its costs and their bounds, for a run that has *spent* so much."""
        figure, value, _ = self.target
        summary: dict[str, Any] = {'target_loss' if figure == 'test_loss' else 'target': value}
        if self.target.is_custom:
            summary = {'target_metric': {figure: value}}
        highs: tuple[float | None, ...]
        if self.reached is None:
            lows, highs = tuple(spent._replace(rounds=spent.rounds + 1)), (None,) * len(spent)
        else:  # a rollback can reduce the rounds and samples
            lows = tuple(map(min, self._untested or self._missed, self.reached))
            highs = self.reached
            summary['target_resolution'] = max(1, self.reached.rounds - self._missed.rounds)
        bounds = {name: [*ends] for name, *ends in zip(COSTS_TO_TARGET, lows, highs, strict=True)}
        if not spent.client_seconds:  # the run has no tasks
            del bounds['client_seconds_to_target']
        costs = {name: high for name, (_, high) in bounds.items()}
        return summary | costs | {'target_bounds': bounds}
