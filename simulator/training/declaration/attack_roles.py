"""Determine which attacks an algorithm supports from the `Node` calls that it makes."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from bosphorus.simulator.diagnostics.messages import Diagnostic, no_effect
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Adversary, Role
from bosphorus.simulator.training.basics.usage import COLLECTIVES


def attack_roles(
    calls: Mapping[str, Collection[str] | None],
    properties: TrainingProperties,
    options: Mapping[str, Any],
) -> dict[str, Role]:
    """Return the attack capabilities of each node role that can be Byzantine in an algorithm.

    *calls* maps each kind of host to the calls that its programs make, or to None if unknown.
    """
    if 'server' in calls:
        return {
            f'{host}s': _role(host, calls, properties, options) for host in ('worker', 'server')
        }
    role = _role('worker', calls, properties, options)
    on_inputs = role.under('updates') if 'all_reduce' in (calls['worker'] or ()) else role
    return {'peers': on_inputs, 'ranks': role, 'workers': on_inputs}


def _role(
    host: str,
    calls: Mapping[str, Collection[str] | None],
    properties: TrainingProperties,
    options: Mapping[str, Any],
) -> Role:
    acts_on: Any = ('values', 'data', 'time') if host == 'worker' else ('values', 'time')
    tells_apart = host == 'server' or not properties.sharded
    sender_calls = calls[host]
    receivers = next((other for role, other in calls.items() if role != host), sender_calls)
    if sender_calls is None or receivers is None:
        # Allow every attack. The run checks it afterwards.
        return Role(host, acts_on, True, True, tells_apart, True, False, None, is_known=False)
    rule = options.get('aggregation')
    is_plain_mean = is_mean(rule) and not options.get('compression')
    sums_in_transit = 'all_reduce' in sender_calls and is_plain_mean
    has_rule = not {'aggregate', 'all_reduce', 'mix'}.isdisjoint(receivers)
    is_member = not COLLECTIVES.isdisjoint(sender_calls)
    nested = [option.options for option in options.values() if isinstance(option, Choice)]
    has_timeout = any(section.get('timeout') for section in (options, *nested))
    if properties.federated and host == 'worker' and options.get('deadline'):
        has_timeout = True
    vector_names = properties.vector_names.get(host)
    return Role(
        host,
        acts_on,
        tries_rule=has_rule and not sums_in_transit,
        has_receiver='mix' in receivers,
        tells_apart=tells_apart,
        # A collective waits for slow members whatever the timeout.
        has_deadline='collect' in receivers or (has_timeout and not is_member),
        is_member=is_member,
        names=None if vector_names is None else frozenset({'model', *sender_calls, *vector_names}),
        sends_models=(
            host == 'server'
            or 'mix' in receivers
            or vector_names is None
            or 'model' in vector_names
        ),
    )


def attack_warnings(
    adversary: Adversary, roles: Mapping[str, Role], names_sent: Collection[str], algorithm: str
) -> Iterator[str]:
    """Yield a warning for each attack that is incompatible with the calls observed in a run."""
    for name, party in adversary.by_role.items():
        for attack in party.attacks if name in roles else ():
            for problem in roles[name].under(party.applied_to).problems(attack, name, algorithm):
                message = f'adversary.{name}: The attack may have been ineffective. {problem}'
                yield Diagnostic(message, 'ineffective_attack')
        forms = adversary.applied_to.get(name, {}).values()
        if party.applied_to == 'models' and {*forms} == {'updates'}:
            yield no_effect(
                f'`adversary.{name}.applied_to: models` has no effect because the attacked vectors '
                'were gradients or model changes. Use `applied_to: updates`, or remove the key.',
                f'adversary.{name}.applied_to',
            )
        for key in ('lr', 'local_epochs'):
            if getattr(party, key) is not None and name not in adversary.trained_locally:
                yield no_effect(
                    f'`adversary.{name}.{key}` has no effect because the Byzantine {name} took no '
                    'local steps during the attack. Use an algorithm with local training, such as '
                    'fedavg.',
                    f'adversary.{name}.{key}',
                )
        if names_sent and (unsent := party.vectors.difference(names_sent)):
            sent = ', '.join(sorted(filter(str.isidentifier, names_sent)))
            yield Diagnostic(
                f'adversary.{name}.vectors: The Byzantine {name} never sent a vector named '
                f'{min(unsent)!r}. Valid names: {sent}.',
                'ineffective_attack',
            )
