"""The defaults of an outer SGD, which differ from those of `learning.optimizer`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeGuard

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.spelling import scenario_shape
from bosphorus.simulator.signatures import Choice

_OPTION = 'server_optimizer'


def outer_sgd_defaults(
    data: Mapping[str, Any], scenario: Scenario
) -> dict[tuple[str | int, ...], Any]:
    """Return the overrides that complete an outer SGD whose `lr` is not written in *data*."""
    training = scenario.training
    option = training.properties.option_names.get(_OPTION, _OPTION)
    outer = training.options.get(option)
    if not _is_sgd(outer) or not isinstance(data['training'], Mapping):
        return {}
    [(algorithm, options)] = data['training'].items()
    shape = scenario_shape().at('training').at(algorithm)
    key = next((key for key in options or () if shape.standard(key) == option), None)
    if key is None or not isinstance(options[key], str | Mapping):
        return {}
    choice = {options[key]: None} if isinstance(options[key], str) else options[key]
    [(name, settings)] = choice.items()
    shape = shape.at(key).at(name)
    written = {shape.standard(setting) for setting in settings or ()}
    if 'lr' in written:
        return {}
    default = training.properties.defaults.get(_OPTION)
    if _is_sgd(default):
        values = _inherited(default.expanded, outer, written, has_all='nesterov' in shape.names)
    else:
        values = _neutral_rate(scenario)
    return {('training', algorithm, key, name, setting): value for setting, value in values.items()}


def _is_sgd(optimizer: Any) -> TypeGuard[Choice]:
    return isinstance(optimizer, Choice) and optimizer.expanded.properties.is_sgd


def _inherited(
    default: Choice, outer: Choice, written: set[str], *, has_all: bool
) -> dict[str, Any]:
    """Return the options that *outer* takes from the algorithm's *default* optimizer.

    A bare `sgd`, and a shorthand that lacks some options, name their kind of momentum.
    """
    if not (written and has_all):
        return {'lr': default.options['lr']}
    values = {key: value for key, value in default.options.items() if key not in written}
    if not values.get('momentum', outer.options['momentum']):
        values.pop('nesterov', None)
    return values


def _neutral_rate(scenario: Scenario) -> dict[str, Any]:
    """Return the `lr` with which plain outer SGD leaves the step unchanged, if there is one."""
    training = scenario.training
    if not training.properties.sends_gradients(**training.options):
        return {'lr': 1.0}
    # On gradients, the outer optimizer replaces the inner one, including its learning rate.
    inner = scenario.learning.optimizer if scenario.learning else None
    return {'lr': inner.options['lr']} if inner and _is_sgd(inner) else {}
