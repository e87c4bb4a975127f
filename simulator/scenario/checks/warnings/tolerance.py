"""Estimate, without a run, whether a rule can receive more Byzantine inputs than its `f`."""

from __future__ import annotations

from bosphorus.simulator.assembly.adversary import configured_roles
from bosphorus.simulator.assembly.default_f import clients_sampled, likely_bound, sampler_bound
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.robust.aggregation.advice import advise_f, advise_inner_rule
from bosphorus.simulator.robust.aggregation.application import tolerance, weakest_rule
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo


def warn_of_likely_excess(scenario: Scenario, info: RunInfo) -> None:
    """Warn about each rule whose `f` is below the Byzantine inputs that it can receive.

    Attacks on timing corrupt no input, and an algorithm may filter the inputs before the rule.
    """
    training = scenario.training
    properties = training.properties
    targets = {
        attack.properties.acts_on
        for role, section in configured_roles(scenario.adversary)
        if role != 'servers'
        for attack in section.attacks
    }
    if targets == {'time'} or scenario.timing_only or scenario.learning is None:
        return
    for key, senders, byzantine in properties.rule_senders(info, **training.options):
        rule = training.options.get(key)
        if not byzantine or not isinstance(rule, Choice) or not (weakest := weakest_rule(rule)):
            continue
        promises = properties.promises(info, **training.options) if properties.promises else {}
        if promises.get('filtered'):
            return
        if key == 'aggregation':
            count = _byzantine_inputs(training, info, senders, byzantine)
            limit = promises.get('tolerance')
        else:
            count = byzantine
            limit = tolerance(rule, senders)
        if (
            'rule' in weakest.options
            and limit is not None
            and limit < min(count, weakest.options['f'])
        ):
            warn(
                f'{key}: Up to {count} inputs of {rule.name} are Byzantine, so its guarantee does '
                f'not hold. {advise_inner_rule(rule, limit)}',
                kind='tolerance_exceeded',
            )
        elif count > weakest.options['f']:
            _warn(key, weakest, count, limit)


def _byzantine_inputs(training: Choice, info: RunInfo, senders: int, byzantine: int) -> int:
    """Return how many inputs of one aggregation can be Byzantine, except in rare cohorts."""
    inputs = training.properties.aggregated(info, **training.options)
    if (fixed := sampler_bound(training, byzantine)) is not None:
        byzantine = fixed
    elif training.properties.federated:
        sampled = clients_sampled(info, training)
        byzantine = likely_bound(clients=senders, byzantine=byzantine, sampled=sampled)
    return int(min(inputs, byzantine))


def _warn(key: str, rule: Choice, count: int, limit: int | None) -> None:
    warn(
        f'{key}: {rule.name} has `f: {rule.options["f"]}`, but up to {count} of its inputs are '
        f'Byzantine, so its guarantee does not hold. {advise_f(count, limit)}',
        kind='tolerance_exceeded',
    )
