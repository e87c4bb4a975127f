"""Fill in the old values of options that a stored scenario lacks, and drop deleted options."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from copy import deepcopy
from dataclasses import dataclass
from typing import Any

from bosphorus.simulator.results.formats import (
    format2_options,
    format3_options,
    format4_options,
    format5_options,
    format6_options,
    format7_options,
    format8_options,
    format9_options,
    format10_options,
    format11_options,
    format12_options,
    format13_options,
)
from bosphorus.simulator.results.formats.stored_layout import (
    LATER_CHOICES,
    Rewriter,
    expand_alternatives,
)

TABLES: dict[int, dict[str, Any]] = {
    2: format2_options.OLD_BEHAVIOR,
    3: format3_options.OLD_BEHAVIOR,
    4: format4_options.OLD_BEHAVIOR,
    5: format5_options.OLD_BEHAVIOR,
    6: format6_options.OLD_BEHAVIOR,
    7: format7_options.OLD_BEHAVIOR,
    8: format8_options.OLD_BEHAVIOR,
    9: format9_options.OLD_BEHAVIOR,
    10: format10_options.OLD_BEHAVIOR,
    11: format11_options.OLD_BEHAVIOR,
    12: format12_options.OLD_BEHAVIOR,
    13: format13_options.OLD_BEHAVIOR,
}
"""By run format, the old behavior of the options that the next format added or changed."""

REMOVED: dict[int, dict[str, Any]] = {
    11: format11_options.REMOVED,
    12: format12_options.REMOVED,
    13: format13_options.REMOVED,
}
"""By run format, the options that the next format deleted."""

# In gossip, `aggregation` is one of these, or otherwise an aggregation rule.
_MIXES = {
    'weighted',
    'median',
    'trimmed_mean',
    'nearest_neighbor_averaging',
    'self_centered_clipping',
    'cs_plus',
    'balance',
    'by_rule',
}
# Only an algorithm that accepts all shared options has all of these.
_SHARED_OPTIONS = {'worker_momentum', 'buckets', 'failover', 'start'}
# A `@federated` algorithm inherits these from `RoundOptions`.
_ROUND_OPTIONS = {'sampling', 'over_selection'}
_BUILTIN_PREFIX = 'builtin:'


def fill_old_behavior(
    scenario: Mapping[str, Any], run_format: int, plugins: Collection[str] = ()
) -> dict[str, Any]:
    """Return a copy of a resolved scenario with the options that were added after *run_format*.

    *plugins* are the names of the run's plug-in components. They do not get the options of a
    built-in component with the same name.
    """
    filled = dict(scenario)
    for table_format, table in TABLES.items():
        if table_format >= run_format:
            stored = filled | {'plugin_names': plugins}
            filled = _Filler(_by_owner(table), plugins, stored).section('', filled)
    return filled


def drop_removed(
    scenario: Mapping[str, Any],
    run_format: int,
    plugins: Collection[str],
    *,
    any_value: bool = False,
) -> dict[str, Any]:
    """Return a copy of a resolved scenario without the deleted options whose behavior remains.

    With *any_value*, the other deleted options are dropped too. An option that was deleted before
    *run_format* is kept, because a plug-in may have reused its name.
    """
    kept = dict(scenario)
    for table_format, table in REMOVED.items():
        if table_format >= run_format:
            kept = _Remover(_by_owner(table), plugins, any_value).section('', kept)
    return kept


def _by_owner(table: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
    """Group the entries of a table by section or ``category:component``."""
    owners: dict[str, dict[str, Any]] = {}
    for key, value in expand_alternatives(table):
        owner, _, option = key.rpartition('.')
        owners.setdefault(owner, {})[option] = value
    return owners


@dataclass(frozen=True)
class _Editor(Rewriter):
    """Applies a table of options to every section and component of a scenario."""

    choices = LATER_CHOICES

    table: Mapping[str, Mapping[str, Any]]
    plugins: Collection[str]

    def component(self, category: str, choice: Any) -> Any:
        """Edit a component: a name, or a mapping from the name to its options."""
        mapping = {choice: {}} if isinstance(choice, str) else choice
        if not isinstance(mapping, Mapping) or len(mapping) != 1:
            return choice
        [(name, options)] = mapping.items()
        if (category, name) == ('profiles', 'profile'):  # as release 5acbe13 wrote it
            return {name: self.selection(category, options)}
        if not isinstance(options, Mapping):
            return choice
        edited = self.section(self._owner(category, str(name), options), options)
        return choice if edited == options else {name: edited}

    def _owner(self, category: str, name: str, options: Mapping[str, Any]) -> str:
        """Return the ``category:component`` key under which the tables list a component."""
        if name in self.plugins:
            if category == 'training' and options.keys() >= _SHARED_OPTIONS:
                return 'training:*'
            if category == 'training' and options.keys() >= _ROUND_OPTIONS:
                return 'training:@federated'
            return f'{category}:'
        owner = f'{category}:{name.removeprefix(_BUILTIN_PREFIX)}'
        if category == 'mixes' and owner.removeprefix('mixes:') not in _MIXES:
            return self._owner('aggregation', name, options)
        return owner


@dataclass(frozen=True)
class _Filler(_Editor):
    scenario: Mapping[str, Any]

    def section(self, owner: str, options: Mapping[str, Any]) -> dict[str, Any]:
        """Fill in the options of a section or component, and of everything inside it."""
        filled = {key: self.value(owner, key, value) for key, value in options.items()}
        if owner == 'learning' and 'simulate_as' in options and 'model' not in options:
            return filled  # a timing-only run stores only the options that affect it
        for option, entry in self.table.get(owner, {}).items():
            value = entry(self.scenario) if callable(entry) else entry
            if value is not None:
                filled.setdefault(option, deepcopy(value))
        return filled


@dataclass(frozen=True)
class _Remover(_Editor):
    any_value: bool

    def section(self, owner: str, options: Mapping[str, Any]) -> dict[str, Any]:
        """Drop the deleted options of a section or component, and of everything inside it."""
        category, colon, component = owner.partition(':')
        shared = {} if '.' in component else self.table.get(category + colon, {})
        removed = {**shared, **self.table.get(owner, {})}
        return {
            key: self.value(owner, key, value)
            for key, value in options.items()
            if key not in removed or not (self.any_value or value in (None, removed[key]))
        }
