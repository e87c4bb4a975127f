"""Check that a run can keep the privacy budget in `stop.epsilon`."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.signatures import Violation
from bosphorus.simulator.training import RunInfo


def check_privacy_budget(scenario: Scenario, info: RunInfo) -> Iterator[Violation]:
    """Reject `stop.epsilon` if the run has no epsilon, or its first round exceeds the budget."""
    budget = scenario.stop.epsilon
    if budget is None or not scenario.training.properties.learns:  # which has its own error
        return
    training = scenario.training
    for message in training.properties.check_epsilon(info, budget, **training.options):
        yield Violation(('stop', 'epsilon'), message, at_key=True)
