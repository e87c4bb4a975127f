"""The rows of `format11_options` for the training defaults of 0.14.0."""

from typing import Any

from bosphorus.simulator.results.settings import Settings, lookup, selected_name, without

_RULES_THAT_STEP_FIRST = {
    *('self_centered_clipping', 'cs_plus', 'balance', 'nearest_neighbor_averaging', 'monna'),
}
_NOT_ON_VALUES = {'none', 'rush', 'withhold', 'delay', 'flood', 'label_flip', 'backdoor', 'dba'}


def _overlap(scenario: Settings) -> bool | None:
    """Return whether gossip overlapped its step, or None if a plug-in has decided that."""
    options = lookup(scenario, 'training.gossip')
    if not options:
        return None
    if options.get('local_steps', 1) != 1 or options.get('local_epochs'):
        return False
    rule = selected_name(options, 'aggregation')
    if rule == 'by_rule':
        rule = selected_name(options, 'aggregation.by_rule.rule')
    if rule in scenario['plugin_names']:
        return None
    return rule.removeprefix('builtin:') not in _RULES_THAT_STEP_FIRST


def _applied_to(scenario: Settings) -> str | None:
    """Return `partial_sums` if a built-in algorithm summed the workers' vectors in transit."""
    name = selected_name(scenario, 'training')
    options = lookup(scenario, f'training.{name}') or {}
    # Only the algorithms that call an all-reduce have the option `algorithm`.
    if name in scenario['plugin_names'] or 'algorithm' not in options or options.get('compression'):
        return None
    is_mean = selected_name(options, 'aggregation').removeprefix('builtin:') == 'mean'
    return 'partial_sums' if is_mean else None


def with_forwarding_ranks(scenario: dict[str, Any]) -> dict[str, Any]:
    """Replace `applied_to: partial_sums` by the role that now attacks those, `ranks`."""
    roles = {}
    for role, section in (scenario.get('adversary') or {}).items():
        if lookup(section, 'applied_to') != 'partial_sums':
            roles[role] = section
            continue
        attacks = section['attack'] if isinstance(section['attack'], list) else [section['attack']]
        names = {selected_name({'attack': attack}, 'attack') for attack in attacks}
        is_unaffected = {name.removeprefix('builtin:') for name in names} <= _NOT_ON_VALUES
        roles[role if is_unaffected else 'ranks'] = without(section, 'applied_to')
    # Two roles cannot be merged. The schema then rejects the scenario.
    is_whole = roles and len(roles) == len(scenario['adversary'])
    return scenario | {'adversary': roles} if is_whole else scenario


OLD_TRAINING: dict[str, Any] = {
    'adversary.workers.applied_to': _applied_to,
    'adversary.peers.applied_to': _applied_to,
    'clocks:ssp.cache': False,
    'learning.validation.keep': 'best',
    'protocols:dpsgd|choco.overlap': _overlap,
    'protocols:push|pull|push_pull.period': '1 round',
    'training:gossip.protocol': {'dpsgd': {'weights': 'metropolis'}},
    'training:gossip|*.measured_peers': 32,
}
