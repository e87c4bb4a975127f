"""Migrate resolved scenarios from the legacy run format 1 to the current format."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, TypeVar

from simulator.compatibility import format1_names
from simulator.compatibility.format1_options import OLD_BEHAVIOR, PLUGIN_ALGORITHM_OPTIONS
from simulator.compatibility.format1_shapes import is_reversible, reshape

__all__ = [
    'KEYED_SECTIONS',
    'expand_alternatives',
    'migrate_scenario',
    'old_behavior',
    'standard_option',
    'standard_owner',
    'standard_path',
]

T = TypeVar('T')

# For each section or category, the keys that select a component and that component's category.
_CHOICES: dict[str, dict[str, str]] = {
    '': {'training': 'training'},
    'cluster': {'topology': 'topologies', 'stragglers': 'stragglers', 'faults': 'faults'},
    'cluster.link': dict.fromkeys(['bandwidth', 'upload', 'latency', 'jitter', 'loss'], 'laws'),
    'cluster.device': dict.fromkeys(['speed', 'reduce', 'memory'], 'laws'),
    'cluster.overrides.links': dict.fromkeys(['bandwidth', 'latency', 'loss'], 'laws'),
    'cluster.overrides.devices': dict.fromkeys(['speed', 'reduce', 'memory'], 'laws'),
    'learning': {
        'data': 'data',
        'partition': 'partitions',
        'model': 'models',
        'optimizer': 'optimizers',
        'schedule': 'schedules',
        'stands_for': 'profiles',
    },
    'adversary.workers': {'attack': 'attacks'},
    'adversary.servers': {'attack': 'attacks'},
    'adversary.peers': {'attack': 'attacks'},
    'adversary.ranks': {'attack': 'attacks'},
    'training:': {
        'aggregation': 'aggregation',
        'algorithm': 'collectives',
        'all_reduce': 'collectives',
        'attack': 'attacks',
        'clock': 'clocks',
        'compression': 'compressors',
        'compression_down': 'compressors',
        'graph': 'operation_graphs',
        'method': 'placements',
        'overlay': 'overlays',
        'placement': 'placements',
        'protocol': 'protocols',
        'scheduler': 'schedulers',
        'server_optimizer': 'optimizers',
    },
    'training:gossip': {'aggregation': 'mixes'},
    'aggregation:': {'rule': 'aggregation'},
    'mixes:': {'rule': 'aggregation'},
    'operation_graphs:': {
        'model': 'models',
        'flops': 'laws',
        'output': 'laws',
        'parameters': 'laws',
    },
    'profiles:': {'profile': 'profiles'},
    'placements:': {'start': 'placements'},
}
# In gossip, `aggregation` is one of these, or otherwise an aggregation rule.
_MIXES = {
    'weighted',
    'median',
    'trimmed_mean',
    'nearest_neighbour_averaging',
    'self_centred_clipping',
    'by_rule',
}
# The built-in algorithms that took the shared options.
_PROGRAMS = {
    *('parameter_server', 'all_reduce', 'gossip', 'guanyu', 'demo', 'moshpit', 'btard', 'gauntlet'),
    *('diloco', 'streaming_diloco', 'decoupled_diloco', 'sparse_loco', 'noloco'),
}
_SHORTHANDS = {'optimizers:momentum': 'sgd', 'optimizers:nesterov': 'sgd'}
# Sections whose keys are names of links or devices.
KEYED_SECTIONS = ('cluster.overrides.links', 'cluster.overrides.devices')


def expand_alternatives(table: Mapping[str, T]) -> Iterator[tuple[str, T]]:
    """Yield the entries of *table*, expanding each ``a|b`` key into one entry per component."""
    for key, value in table.items():
        category, colon, rest = key.partition(':')
        components, dot, option = rest.partition('.')
        for component in components.split('|'):
            yield f'{category}{colon}{component}{dot}{option}', value


_COMPONENTS = dict(expand_alternatives(format1_names.COMPONENTS))
# In a format-1 run, only a plug-in can have had one of these names.
_NEW_COMPONENT_NAMES = {f'{old.partition(":")[0]}:{new}' for old, new in _COMPONENTS.items()}
_OPTIONS = dict(expand_alternatives(format1_names.OPTIONS))
_VALUES = dict(expand_alternatives(format1_names.VALUES))


def standard_option(owner: str, option: str) -> str:
    """Translate the name of an option from format 1 to the current format.

    *owner* is the section or component that has the option.

    Examples
    --------
    >>> standard_option('training:resilience', 'liars')
    'byzantine'
    """
    return _OPTIONS.get(_joined(owner, option), option)


def standard_owner(owner: str) -> str:
    """Translate a section path or ``category:component`` key from run format 1 to current names."""
    parent, _, last = owner.rpartition('.')
    if ':' in last:
        category, _, component = owner.partition(':')
        return f'{category}:{_COMPONENTS.get(owner, component)}'
    return _joined(parent and standard_owner(parent), standard_option(parent, last))


def standard_path(path: str) -> str:
    """Translate a dotted key from format-1 names to current names.

    Examples
    --------
    >>> standard_path('learning.optimizer.momentum.rate')
    'learning.optimizer.sgd.lr'
    """
    owner = ''
    category = None
    standard = []
    for key in path.split('.'):
        if category:
            category = 'aggregation' if category == 'mixes' and key not in _MIXES else category
            owner = f'{category}:{key}'
            standard.append(_SHORTHANDS.get(owner) or _COMPONENTS.get(owner, key))
            category = None
        else:
            standard.append(standard_option(owner, key))
            category = _category(owner, key)
            owner = _joined(owner, key)
    return '.'.join(standard)


def old_behavior(owner: str) -> dict[str, Any]:
    """Return the options that make a section or component behave as it did in run format 1.

    These are its entries in `OLD_BEHAVIOR`, keyed by current option name.
    """
    return _OLD_BEHAVIOR.get(standard_owner(owner), {})


def migrate_scenario(
    scenario: Mapping[str, Any], *, fill: bool = True, rename_components: bool = True
) -> dict[str, Any]:
    """Migrate a format-1 scenario to current names, preserving its original behavior.

    Parameters
    ----------
    scenario : mapping
        A resolved scenario. It is not modified.
    fill : bool
        Whether to add the options of `OLD_BEHAVIOR`, or only rename.
    rename_components : bool
        Whether components get their standard names. A scenario that is run again keeps the old
        names, because a plug-in may have taken the new ones.

    Examples
    --------
    >>> migrate_scenario({'learning': {'data': 'digits'}})['learning']['data']
    {'digits': {'shuffled': False}}
    """
    return _Migration(fill, rename_components).section('', scenario)


@dataclass(frozen=True)
class _Migration:
    fill: bool
    rename_components: bool

    def section(self, owner: str, options: Mapping[str, Any]) -> dict[str, Any]:
        """Migrate the options of a section or component."""
        migrated = {
            standard_option(owner, key): self._value(owner, key, value)
            for key, value in options.items()
        }
        for option, value in old_behavior(owner).items() if self.fill else ():
            if value is not None:
                migrated.setdefault(option, deepcopy(value))
        return migrated

    def _value(self, owner: str, key: str, value: Any) -> Any:
        path = _joined(owner, key)
        if category := _category(owner, key):
            return self._choice(category, value)
        if isinstance(value, str):
            return _VALUES.get(path, {}).get(value, value)
        if not isinstance(value, Mapping):
            return value
        if path in KEYED_SECTIONS:
            return {
                name: self.section(path, entry) if isinstance(entry, Mapping) else entry
                for name, entry in value.items()
            }
        return self.section(path, value)

    def _choice(self, category: str, choice: Any) -> Any:
        """Migrate a scenario value that selects a component, including the component's options.

        *choice* is a name, a mapping from the name to its options, or a list of either.
        """
        if isinstance(choice, list):
            return [self._choice(category, item) for item in choice]
        stored = {choice: {}} if isinstance(choice, str) else choice
        keeps_shape = not self.rename_components and not is_reversible(category, stored)
        mapping = stored if keeps_shape else reshape(category, stored)
        if not isinstance(mapping, Mapping) or len(mapping) != 1:
            return choice
        [(name, options)] = mapping.items()
        if category == 'mixes' and name not in _MIXES:
            category = 'aggregation'
        owner = f'{category}:{name}'
        if not isinstance(options, Mapping) or owner in _NEW_COMPONENT_NAMES:
            return choice
        options = self.section(owner, options)
        is_plugin_program = name not in _PROGRAMS and 'worker_momentum' in options
        if category == 'training' and is_plugin_program and self.fill and self.rename_components:
            options = deepcopy(PLUGIN_ALGORITHM_OPTIONS) | options  # a rerun has its own defaults
        if self.rename_components:
            name = _COMPONENTS.get(owner, name)
        return {name: options} if options else name


def _category(owner: str, key: str) -> str | None:
    """Return the category of the component that *key* selects, or None for other keys."""
    category, colon, _ = owner.partition(':')
    shared = _CHOICES.get(category + colon, {})
    return _CHOICES.get(owner, {}).get(key) or shared.get(key)


def _joined(owner: str, key: str) -> str:
    return f'{owner}.{key}' if owner else str(key)


def _old_behavior_by_owner() -> dict[str, dict[str, Any]]:
    owners: dict[str, dict[str, Any]] = {}
    for path, value in expand_alternatives(OLD_BEHAVIOR):
        owner, _, option = path.rpartition('.')
        owners.setdefault(standard_owner(owner), {})[standard_option(owner, option)] = value
    return owners


_OLD_BEHAVIOR = _old_behavior_by_owner()
