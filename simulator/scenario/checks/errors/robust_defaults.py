"""Reject defaults under which an attack or an aggregation rule cannot do what its name says."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.assembly.adversary import configured_roles
from bosphorus.simulator.keys.schema import WORKER_ROLES, Scenario
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.robust.aggregation.application import unwrap_rules
from bosphorus.simulator.signatures import Choice, Violation
from bosphorus.simulator.training import RunInfo


def check_attack_counts(scenario: Scenario, info: RunInfo) -> Iterator[Violation]:
    """Reject an attack that is harmless with this many workers and attackers.

    In gossip or with sampled clients, only the run shows the numbers that the attack meets.
    """
    training, declared = scenario.training, scenario.training.properties
    is_fixed = (
        declared.model_copies in ('one', 'same')
        and not (training.is_custom or scenario.timing_only or scenario.cluster.faults)
        and declared.aggregated(info, **training.options) == info.workers
    )
    for role, section in configured_roles(scenario.adversary):
        if not (is_fixed and role in WORKER_ROLES and info.byzantine):
            continue
        for attack in section.attacks:
            check = attack.properties.check_counts
            for message in check(info.workers, info.byzantine, **attack.options):
                yield Violation(('adversary', role, 'attack'), message)


def check_sign_step(training: Choice) -> Iterator[Violation]:
    """Reject a vote on the signs of model changes that has no step size of its own."""
    rule, declared = training.options.get('aggregation'), training.properties
    if training.is_custom or not isinstance(rule, Choice) or rule.catalogue is not RULES:
        return  # a plug-in may scale the vote itself
    if declared.model_copies not in ('one', 'same'):
        return  # peers vote on whole models, which no step repairs, and which has its own warning
    key = declared.option_names.get('server_optimizer', 'server_optimizer')
    if key not in training.options or declared.sends_gradients(**training.options):
        return
    outer = training.options[key]
    is_default = outer == training.entry.parameters[key].default
    if is_default or outer.options.get('lr', 0) >= 1:
        for inner in unwrap_rules(rule):
            if inner.properties.returns_signs:
                yield Violation(
                    ('training', training.name, 'aggregation'),
                    f"{inner.name} gets model changes here, so its vote discards the workers' "
                    'learning rate, and it requires a small step of its own. Add '
                    f'`{key}: {{sgd: {{lr: 0.01}}}}`.',
                )
