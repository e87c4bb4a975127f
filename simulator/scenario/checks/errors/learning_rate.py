"""Check that a learning rate of 0 leaves something to simulate."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import OPTIMIZERS
from bosphorus.simulator.signatures import Choice, Violation
from bosphorus.simulator.training.basics.options import shared_option

MESSAGE = (
    'Expected a value greater than 0, found 0. Only gossip accepts 0 in `learning.optimizer`, for '
    'average consensus.'
)


def check_zero_learning_rates(scenario: Scenario) -> Iterator[Violation]:
    """Reject `lr: 0`, except for peers that can start from different models and average them."""
    training = scenario.training
    places: dict[tuple[str, ...], object] = {
        ('training', training.name, name): value for name, value in training.options.items()
    }
    if scenario.learning is not None and shared_option(training, 'start') is None:
        places['learning', 'optimizer'] = scenario.learning.optimizer
    for place, choice in places.items():
        if not isinstance(choice, Choice) or choice.catalogue is not OPTIMIZERS:
            continue
        if not choice.is_custom and choice.options.get('lr') == 0:
            yield Violation((*place, choice.name, 'lr'), MESSAGE)
