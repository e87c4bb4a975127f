"""Check that a scenario provides the inputs that its aggregation rules require."""

from __future__ import annotations

from collections.abc import Iterator

from simulator.catalogue import Choice, Violation
from simulator.registry import MIXES, RULES
from simulator.robust.aggregation import inputs_of
from simulator.scenario.schema import Learning
from simulator.training.algorithm_checks import NEEDS_ROOT_DATA
from simulator.training.gossip.mixing import NEEDS_ROUNDS
from simulator.training.stopping import Stop

__all__ = ['check_rule_inputs']


def check_rule_inputs(training: Choice, learning: Learning, stop: Stop) -> Iterator[Violation]:
    """Yield an error for each required aggregation rule input that the scenario lacks."""
    for key, option in training.options.items():
        if not isinstance(option, Choice):
            continue
        place = ('training', training.name, key)
        if option.catalogue is RULES:
            if 'server_update' in inputs_of(option) and not learning.server_samples:
                yield Violation(place, f'{option.name} {NEEDS_ROOT_DATA}')
        elif option.catalogue is MIXES:
            needs_rounds = option.properties.needs_rounds(**option.options)
            if needs_rounds and stop.rounds is None:
                yield Violation(place, NEEDS_ROUNDS)
