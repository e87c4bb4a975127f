"""Name the keys and values that a study varies, for sentences, tables and legends."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from bosphorus.analysis.groups import NAMES, Group, differences, plain, setting
from bosphorus.analysis.text import PLURAL, Kind, count

_KEY_NOUNS: Final = NAMES | {
    'checkpoint.every': 'checkpoint interval',
    'bucketing.size': 'bucket size',
    'device.memory': 'memory size',
    # These select nodes by number, and do not count them.
    **{
        f'{section}.nodes': '' for section in ('workers', 'peers', 'ranks', 'servers', 'slow_nodes')
    },
    **dict.fromkeys(('per_step.nodes', 'stragglers.nodes'), ''),
    **{f'{fault}.devices': '' for fault in ('device_down', 'slow_device')},
}
"""Nouns for the ends of keys. Unlike `NAMES`, the added ones do not change the labels of runs."""

_MAX_TABLE_LENGTH: Final = 40  # characters of nested lists that a name spells out

_COMPONENT_NOUNS: Final = {
    'attack': 'attack', 'data': 'dataset', 'graph': 'graph', 'model': 'model',
    'optimizer': 'optimizer', 'partition': 'partition', 'sharing': 'sharing model',
    'topology': 'topology', 'transport': 'transport',
}  # fmt: skip
"""Nouns by the last part of a key, for phrases such as "the ring topology"."""

_LONG_NUMBER: Final = re.compile(r'(?<![\w.])(?:\d+\.\d{9,}(?:e[+-]\d+)?|\d{7,}\.0)(?![\w.])')

_PAPER_NAMES: Final = {
    'nearest_neighbor_mixing': 'NNM', 'nearest_neighbour_mixing': 'NNM', 'nnm': 'NNM',
    'bucketing': 'Bucketing', 'arc': 'ARC', 'adaptive_robust_clipping': 'ARC', 'krum': 'Krum',
    'multi_krum': 'Multi-Krum', 'bulyan': 'Bulyan', 'brute': 'MDA', 'mda': 'MDA', 'rfa': 'RFA',
    'trimmed_mean': 'trimmed mean', 'geometric_median': 'geometric median',
    'centered_clipping': 'centered clipping', 'centred_clipping': 'centered clipping',
}  # fmt: skip
"""Names used in papers for the parts of a wrapped aggregation rule, as in `NNM + Krum`."""

_NOUNS: Final = frozenset({
    'accuracy', 'alpha', 'arity', 'bandwidth', 'batch', 'beta', 'buffer', 'concurrency', 'deadline',
    'decay', 'degree', 'delay', 'delta', 'depth', 'dropout', 'epsilon', 'exponent', 'factor',
    'fraction', 'gamma', 'gap', 'jitter', 'kappa', 'latency', 'length', 'loss', 'margin', 'memory',
    'momentum', 'multiplier', 'norm', 'offset', 'oversubscription', 'patience', 'pause', 'penalty',
    'period', 'probability', 'quorum', 'radius', 'rank', 'rate', 'scale', 'sigma', 'size', 'slack',
    'sparsity', 'speed', 'staleness', 'stride', 'target', 'temperature', 'threshold', 'time',
    'timeout', 'tolerance', 'warmup', 'width', 'window',
})  # fmt: skip
"""Last words of key names that fit the phrase "a ... of 5". Other keys appear as `key = 5`."""

_OFF_BY_DEFAULT: Final = frozenset({
    'adversary', 'attack', 'augmentation', 'checkpoint', 'clip', 'clip_norm', 'clip_value',
    'compression', 'compression_down', 'deadline', 'distillation', 'dropout', 'experts', 'faults',
    'in_network_reduction', 'jitter', 'local_layers', 'lora', 'max_grad_norm', 'max_norm',
    'max_staleness', 'message_loss', 'overhead', 'overrides', 'packet_loss', 'parallelism',
    'patience', 'privacy', 'regularization', 'secure_aggregation', 'server_optimizer',
    'stragglers', 'timeout', 'trace', 'validation', 'bypass_direct_links',
})  # fmt: skip
"""Options for which null reads "no ...". Null selects the default, which is often a value."""

_OPEN_PERIOD: Final = {'from': 'from the start', 'until': 'until the end'}

_WITH_OWN_DEFAULT: Final = {
    'clip': ('lasa',),
    'compression': ('demo', 'gauntlet', 'sparse_loco', 'streaming_diloco'),
    'regularization': ('ditto',),
    'timeout': ('retransmit',),
}
"""The sections in which one of those options is on by default."""


def name_values(key: str, values: Sequence[Any]) -> list[str]:
    """Return a short display name for each value of a setting.

    Equal values get the same name. Numbers are prefixed with the last part of *key*, unless *key*
    is ''.

    Examples
    --------
    >>> name_values('rule', ['mean', {'krum': {'f': 2}}, {'krum': {'f': 3}}, {'bulyan': {'f': 1}}])
    ['mean', 'krum (f 2)', 'krum (f 3)', 'bulyan']
    >>> name_values('clock', ['bsp', {'bsp': {'timeout': '30 ms'}}])
    ['bsp', 'bsp (timeout 30 ms)']
    >>> name_values('a.link.bandwidth', ['1 Gb/s', '10 Gb/s'])
    ['bandwidth 1 Gb/s', 'bandwidth 10 Gb/s']
    >>> name_values('', [[], [{'top_k': {'fraction': 0.1}}]])
    ['none', 'top_k']
    >>> name_values('attack', [['flip', 'rush'], {'flip': {'by': 1}}, {'flip': {'by': 2}}])
    ['flip + rush', 'flip (by 1)', 'flip (by 2)']
    >>> name_values('rule', [{'nearest_neighbor_mixing': {'rule': {'krum': {'f': 2}}}}])
    ['NNM + Krum']
    """
    if key in ('variant', 'scenario', 'release'):
        return list(map(str, values))
    values = [v[0] if isinstance(v, list) and len(v) == 1 else v for v in values]
    short = [component_name(value) or setting(key, value).strip() for value in values]
    names = []
    for name, value in zip(short, values, strict=True):
        same_name = [
            v for v, other in zip(values, short, strict=True) if other == name and v != value
        ]
        options = differences([{'': _by_name(v)} for v in (value, *same_name)]) if same_name else {}
        details = [
            f'{option.rpartition(".")[2]} {plain(option_value)}'
            for option, (option_value, *_) in options.items()
            if option_value is not None
        ]
        names.append(f'{name} ({", ".join(details)})' if details else name)
    return names


def _by_name(value: Any) -> Any:
    """Convert a component, or a list of components, to a mapping from name to options."""
    if isinstance(value, list):
        components: dict[str, Any] = {}
        for index, item in enumerate(value):
            for name, options in _by_name(item).items():
                components[f'{index}.{name}' if name in components else name] = options
        return components
    return {value: {}} if isinstance(value, str) else value


def component_name(value: Any) -> str:
    """Return the name of a component such as `{krum: {f: 2}}`, including any rule it wraps."""
    if isinstance(value, list):
        names = [item if isinstance(item, str) else component_name(item) for item in value]
        return ' + '.join(names) if all(names) else ''
    if not isinstance(value, Mapping) or len(value) != 1:
        return ''
    ((name, options),) = value.items()
    if not is_wrapper(value):
        return str(name)
    inner = component_name(options['rule']) or str(options['rule'])
    return ' + '.join(_PAPER_NAMES.get(part.lower(), part) for part in (str(name), inner))


def is_wrapper(value: Any) -> bool:
    """Return whether a component is a pre-aggregation step that wraps another rule."""
    options = next(iter(value.values())) if isinstance(value, Mapping) and len(value) == 1 else None
    return isinstance(options, Mapping) and options.get('rule') is not None


def with_rule_names(groups: Sequence[Group]) -> tuple[Group, ...]:
    """Relabel *groups* so that nested aggregation rules are named as in papers (`NNM + Krum`)."""
    labels = [g.label for g in groups]
    for key in dict.fromkeys(key for g in groups for key in g.vary):
        values = [g.vary.get(key) for g in groups]
        for index, (value, name) in enumerate(zip(values, name_values('', values), strict=True)):
            if is_wrapper(value):
                labels[index] = labels[index].replace(plain(value), name)
    if len(set(labels)) < len(labels):
        return tuple(groups)
    return tuple(replace(g, label=label) for g, label in zip(groups, labels, strict=True))


def with_display_names(groups: Sequence[Group]) -> tuple[Group, ...]:
    """Relabel *groups* with the `display_names` of their swept values, which the tables have."""
    labels = [f', {g.label}, ' for g in groups]  # so that every part lies between two commas
    for key in dict.fromkeys(key for g in groups for key in g.vary):
        members = [index for index, g in enumerate(groups) if key in g.vary]
        values = [groups[index].vary[key] for index in members]
        for index, value, name in zip(members, values, display_names(key, values), strict=True):
            # A variant's own name comes first, and stays as the user wrote it.
            variant = groups[index].first.variant
            start = f', {variant}' if groups[index].label.startswith(f'{variant}, ') else ''
            rest = labels[index].removeprefix(start)
            labels[index] = start + rest.replace(f', {setting(key, value)}, ', f', {name}, ', 1)
    joined = [label.removeprefix(', ').removesuffix(', ') for label in labels]
    if len(set(joined)) < len(joined):
        return tuple(groups)
    return tuple(replace(g, label=label) for g, label in zip(groups, joined, strict=True))


def short_key(key: str) -> str:
    """Return the last two components of a dotted key."""
    return '.'.join(key.split('.')[-2:])


def noun_of(key: str, kind: Kind = 'number') -> str:
    """Return the noun that reports use for a swept key, or '' if none is known.

    Examples
    --------
    >>> [noun_of(key) for key in ('cluster.link.bandwidth', 'star.workers', 'evaluate.every')]
    ['bandwidth', 'number of workers', '']
    """
    if short_key(key) in _KEY_NOUNS:
        return _KEY_NOUNS[short_key(key)]
    name = key.rpartition('.')[2].replace('_', ' ')
    if name == 'lr':
        return 'learning rate'
    head = name.partition(' per ')[0].rpartition(' ')[2]
    if head in _NOUNS:
        return name
    is_plural = PLURAL.search(head) and head != 'eps' and not name.startswith(('max ', 'min '))
    return f'number of {name}' if is_plural and kind == 'number' else ''


def display_names(key: str, values: Sequence[Any]) -> list[str]:
    """Return the names of a setting's values as they appear in a report's text and figures.

    They are more explicit than those of `name_values`, which CSV files use.

    Examples
    --------
    >>> display_names('cluster.faults', [[], [{'churn': {'devices': 2}}]])
    ['no faults', 'churn']
    >>> display_names('adversary', [None, {'workers': {'count': 2, 'attack': 'alie'}}])
    ['no adversary', 'alie by workers']
    >>> display_names('cluster.retransmit.max_timeout', ['2 s', None])
    ['max timeout 2 s', 'default max timeout']
    >>> display_names('parallelism.recompute', ['none', 'full'])
    ['no recompute', 'full']
    >>> display_names('learning.batch_size', [16, 'full'])
    ['batch size 16', 'batch size full']
    >>> display_names('sgd.nesterov', [False, True]), display_names('star.workers', [1, 8])
    (['nesterov off', 'nesterov on'], ['1 worker', '8 workers'])
    >>> display_names('fedavg.clients_per_round', [1, 8])
    ['1 client per round', '8 clients per round']
    >>> display_names('mlp.hidden', [[8], [8, 8]]), display_names('sgd.lr', [1 / 3, 1e12])
    (['hidden [8]', 'hidden [8, 8]'], ['learning rate 0.333', 'learning rate 1e+12'])
    >>> display_names('rule', ['multi_krum', {'bucketing': {'rule': 'multi_krum'}}])
    ['Multi-Krum', 'Bucketing + Multi-Krum']
    """
    tables: list[Any] = []
    values = [_number_tables(value, tables) for value in values]
    names = name_values(key, values)
    if key in ('variant', 'scenario', 'release'):
        return names
    if any(map(is_wrapper, values)):  # wrapped rules have their paper names, so all rules do
        splits = (name.partition(' (') for name in names)
        names = [_PAPER_NAMES.get(rule, rule) + ''.join(options) for rule, *options in splits]
    names = [*map(_with_momentum, names, values)] if key.endswith('optimizer') else names
    names = [*map(_with_attack, names, values)] if key == 'adversary' else names
    has_numbers = any(map(_is_number, values))
    explicit = (_explicit_name(key, value, has_numbers=has_numbers) for value in values)
    return round_numbers([new or name for new, name in zip(explicit, names, strict=True)])


def _number_tables(value: Any, tables: list[Any]) -> Any:
    """Replace long nested lists, such as matrices and edges, with their numbers in *tables*."""
    if isinstance(value, Mapping):
        return {key: _number_tables(item, tables) for key, item in value.items()}
    if not isinstance(value, list) or len(plain(value)) <= _MAX_TABLE_LENGTH:
        return value
    if not all(isinstance(row, list) for row in value):
        return [_number_tables(item, tables) for item in value]
    if value not in tables:
        tables.append(value)
    return f'list {tables.index(value) + 1}'


def _with_momentum(name: str, optimizer: Any) -> str:
    """Add the kind of momentum, because runs store `nesterov` and `momentum` as options of SGD."""
    options = optimizer.get(name) if isinstance(optimizer, Mapping) else None
    if not isinstance(options, Mapping):
        return name
    kind = next(filter(options.get, ('nesterov', 'momentum')), name)
    return name if kind == name else f'{name} ({kind})'


def _with_attack(name: str, adversary: Any) -> str:
    """Add the attack to the *name* of an adversary that controls one role, such as `workers`."""
    role = adversary.get(component_name(adversary)) if isinstance(adversary, Mapping) else None
    attack = role.get('attack') if isinstance(role, Mapping) else None
    return f'{component_name(attack) or plain(attack)} by {name}' if attack else name


def _explicit_name(key: str, value: Any, *, has_numbers: bool) -> str:
    """Name a value that would be unclear without its key, or return '' for other values."""
    if short_key(key) in NAMES:
        return ''
    name = key.rpartition('.')[2].replace('_', ' ')
    if value is None and key.startswith('adversary.') and name in _OPEN_PERIOD:
        return _OPEN_PERIOD[name]
    if key.startswith('adversary.') and key.endswith('.applied_to'):
        return f'attacks on {value or "their default vectors"}'
    if value is None and not _is_off_by_default(key):
        return f'default {name}'
    if value in (None, [], 'none'):
        return f'no {name}'
    if isinstance(value, bool):
        return f'{name} {"on" if value else "off"}'
    if label := _quantity_name(key, value):
        return label
    is_list = isinstance(value, list) and all(map(_is_number, value))
    return f'{name} {plain(value)}' if is_list or (has_numbers and isinstance(value, str)) else ''


def _quantity_name(key: str, value: Any) -> str:
    """Name a number with the noun of its key, or any quantity with a key that has no noun."""
    noun = noun_of(key)
    if key.startswith('adversary.') and key.endswith(('.from', '.until')):
        return ''  # `from 75%` is clear, and is also part of the attack's name
    if not noun and (_is_number(value) or (isinstance(value, str) and value[:1].isdigit())):
        return f'{short_key(key)} = {plain(value)}'
    if not _is_number(value):
        return ''
    if short_key(key) == 'gamma_similarity.gamma':
        return f'{"IID" if value == 1 else "skewed"} data (gamma {plain(value)})'
    things = noun.removeprefix('number of ')
    if things == noun or not isinstance(value, int):
        return f'{things} {plain(value)}'
    counted, per, unit = things.partition(' per ')
    return f'{count(plain(value), counted)}{per}{unit}'


def _is_off_by_default(key: str) -> bool:
    section, _, option = short_key(key).rpartition('.')
    if section in _WITH_OWN_DEFAULT.get(option, ()):
        return False
    return option in _OFF_BY_DEFAULT or section == 'adversary'


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def with_noun(key: str, value: Any, name: str) -> str:
    """Return the *name* of a component with the noun for its kind, if the key has one.

    Examples
    --------
    >>> with_noun('cluster.topology', 'ring', 'ring'), with_noun('cluster.faults', [], 'no faults')
    ('the ring topology', 'no faults')
    >>> with_noun('learning.data', {'digits': {'shuffled': True}}, 'digits (shuffled true)')
    'the digits dataset (shuffled true)'
    """
    noun = _COMPONENT_NOUNS.get(key.rpartition('.')[2])
    if not (noun and name and value) or value == 'none':
        return name
    component, *options = name.partition(' (')
    return f'the {component} {noun}{"".join(options)}'


def round_numbers(texts: Sequence[str]) -> list[str]:
    """Round the long decimal numbers in *texts*, but keep different texts different.

    Examples
    --------
    >>> round_numbers(['lr 0.5572531543657844', 'lr 0.015625', '1000000000000.0'])
    ['lr 0.557', 'lr 0.015625', '1e+12']
    >>> round_numbers(['0.1234111111111', '0.1234999999999'])
    ['0.1234', '0.1235']
    """
    for digits in range(3, 17):
        rounded = [_with_digits(text, digits) for text in texts]
        if len(set(rounded)) == len(set(texts)):
            return rounded
    return list(texts)


def _with_digits(text: str, digits: int) -> str:
    return _LONG_NUMBER.sub(lambda match: f'{float(match[0]):.{digits}g}', text)
