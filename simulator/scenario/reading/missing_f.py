"""Reject a study in which a robust rule is the plain mean, for lack of an adversary and `f`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np

from bosphorus.simulator.assembly.adversary import configured_roles
from bosphorus.simulator.diagnostics.errors import Problem, ScenarioError
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.registry import MIXES, RULES
from bosphorus.simulator.robust.aggregation import Context, aggregate, inputs_of, problems
from bosphorus.simulator.robust.aggregation.application import unwrap_rules
from bosphorus.simulator.scenario.spec import RunSpec
from bosphorus.simulator.signatures import Choice

# Buckets of up to four vectors divide both. With two sizes, an `m` cannot equal n by chance.
_SIZES = (12, 24)


def require_f(specs: Sequence[RunSpec], root: Node) -> None:
    """Reject the rules that are the mean in all runs, because nothing sets their `f` above 0."""
    if any(any(configured_roles(spec.scenario.adversary)) for spec in specs):
        return
    rules = [(spec, *item) for spec in specs for item in _rules_of(spec)]
    acting = {rule.name for _, _, rule, lacks_f in rules if not lacks_f}
    probed: set[Choice] = set()
    errors = []
    for spec, key, rule, _ in rules:
        if rule.name in acting or rule in probed:
            continue
        probed.add(rule)
        if all(_is_mean_of(rule, n) for n in _SIZES):
            place = 'training', spec.scenario.training.name, key
            owner = next((item for item in unwrap_rules(rule) if item.options.get('f') == 0), rule)
            message = (
                f'{rule.name} is the plain mean in every run, because `f` defaults to the '
                'number of attackers, and there is no `adversary`. Set the number of Byzantine '
                f'inputs to tolerate, as in `{owner.name}: {{f: 1}}`, or add an adversary.'
            )
            mark = (spec.tree or root).trail(place)[-1].mark
            errors.append(Problem(message, '.'.join(place), *mark))
    if errors:
        raise ScenarioError(errors)


def _rules_of(spec: RunSpec) -> Iterator[tuple[str, Choice, bool]]:
    """Yield the option and the rule of each aggregation, and whether its `f` is a default of 0."""
    scenario, training = spec.scenario, spec.scenario.training
    if scenario.timing_only or training.properties.timeless or not training.properties.learns:
        return
    defaulted = () if spec.default_f.get('value') else spec.default_f.get('keys', ())
    for key, option in training.options.items():
        if isinstance(option, Choice) and option.catalogue in (RULES, MIXES):
            yield key, _wrapped(option), any(f'.{key}.' in path for path in defaulted)


def _wrapped(option: Choice) -> Choice:
    """Return the aggregation rule that a gossip rule merely applies, or else *option* itself."""
    rule = option.properties.rule(**option.options) if option.catalogue is MIXES else None
    return option if rule is None or rule.properties.is_mean else rule


def _is_mean_of(rule: Choice, n: int) -> bool:
    """Return whether a built-in rule averages n sample vectors of very different norms."""
    rng = np.random.default_rng(0)
    vectors = rng.standard_normal((n, 16)) * np.logspace(-2, 2, n)[:, None]
    if any(inner.is_custom for inner in unwrap_rules(rule)):
        return False  # calling a plug-in could change its state
    if rule.catalogue is MIXES:  # with f = 0, a gossip rule neither drops nor clips any model
        return rule.options.get('f') == 0
    if inputs_of(rule) or any(problems(rule, n)):
        return False
    result = aggregate(rule, vectors, Context(rng=rng))
    return bool(np.allclose(result, vectors.mean(axis=0), atol=1e-4))
