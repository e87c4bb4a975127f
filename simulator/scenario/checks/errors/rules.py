"""Check that a scenario provides the inputs that its aggregation rules require."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from bosphorus.simulator.keys.schema import Learning
from bosphorus.simulator.registry import MIXES, RULES
from bosphorus.simulator.registry.training import NEEDS_ROUNDS
from bosphorus.simulator.robust.aggregation import Context, aggregate, inputs_of
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.scenario.checks.errors.robust_defaults import check_sign_step
from bosphorus.simulator.signatures import Choice, Violation
from bosphorus.simulator.training.basics.option_checks import NEEDS_ROOT_DATA
from bosphorus.simulator.training.measurement.progress.stopping import Stop


def check_rule_inputs(training: Choice, learning: Learning, stop: Stop) -> Iterator[Violation]:
    """Yield an error for each required aggregation rule input that the scenario lacks."""
    yield from check_sign_step(training)
    for key, option in training.options.items():
        if not isinstance(option, Choice):
            continue
        place = ('training', training.name, key)
        rule = option.properties.rule(**option.options) if option.catalogue is MIXES else option
        if is_mean(rule) and rule.is_custom and not _computes_mean(rule):
            message = (
                f'{rule.name} declares `is_mean=True`, so it would be replaced by the mean, but it '
                'returns another result. Remove `is_mean` from its properties.'
            )
            yield Violation(place, message)
        if option.catalogue is RULES:
            if 'server_update' in inputs_of(option) and not learning.server_samples:
                yield Violation(place, f'{option.name} {NEEDS_ROOT_DATA}')
        elif option.catalogue is MIXES:
            needs_rounds = option.properties.needs_rounds(**option.options)
            if needs_rounds and stop.rounds is None:
                yield Violation(place, NEEDS_ROUNDS.format(name=option.name))


def _computes_mean(rule: Choice) -> bool:
    """Return whether a rule averages sample vectors of very different norms."""
    if inputs_of(rule):
        return False
    rng = np.random.default_rng(0)
    vectors = rng.standard_normal((9, 16)) * np.logspace(-2, 6, 9)[:, None]
    return bool(np.allclose(aggregate(rule, vectors, Context(rng=rng)), vectors.mean(axis=0)))
