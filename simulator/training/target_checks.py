"""Decide when to evaluate between scheduled evaluations, to find the round that reaches a target.

Costs are estimated in FLOPs and never measured, so that the evaluations are reproducible.
"""

from __future__ import annotations

from simulator.learning import Learning

__all__ = ['TargetChecks']

RESOLUTION = 0.05  # rounds between two checks, as a fraction of the rounds so far
FREE_FLOPS = 5e9  # allowance for the checks of any run: a fraction of a second
TRAINING_FRACTION = 0.25  # further allowance, as a fraction of the FLOPs of training
CALL_FLOPS = 5e6  # cost of evaluating even the smallest model once
PASSES_PER_GRADIENT = 3


class TargetChecks:
    """The budget of the additional evaluations of ``evaluate.every: auto``."""

    def __init__(self, learning: Learning):
        self._forward_flops = learning.model.forward_flops
        self._pass_flops = max(CALL_FLOPS, self._forward_flops * len(learning.data.test.targets))
        self._spent = 0.0

    def take(self, rounds: int, last_tested: int, samples: int, passes: int) -> bool:
        """Return whether a check is due and affordable now, and if so, charge its cost.

        Parameters
        ----------
        rounds, last_tested : int
            The number of rounds completed now, and at the last evaluation.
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
