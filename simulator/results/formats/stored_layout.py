"""The layout of a stored scenario: which keys select a component, and how to rewrite it.

Reading a run folder must not import the registry, so these tables repeat its categories.
`tests/compatibility` checks them against the releases.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from typing import Any, ClassVar, TypeVar

T = TypeVar('T')
Choices = Mapping[str, Mapping[str, str]]
"""For each section or category, the keys that select a component and that component's category."""

KEYED_SECTIONS = ('cluster.overrides.links', 'cluster.overrides.devices')
"""Sections whose keys are names of links or devices."""

_EVERY_FORMAT: Choices = {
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
        **dict.fromkeys(['flops', 'output', 'parameters'], 'laws'),
    },
    'profiles:': {'profile': 'profiles'},
    'placements:': {'start': 'placements'},
}


def _with(additions: Choices) -> Choices:
    return {
        owner: {**_EVERY_FORMAT.get(owner, {}), **additions.get(owner, {})}
        for owner in (*_EVERY_FORMAT, *additions)
    }


FORMAT1_CHOICES = _with(
    {
        'learning': {'schedule': 'schedules', 'stands_for': 'profiles'},
        'training:': {'clock': 'clocks'},
    }
)
LATER_CHOICES = _with(
    {
        'cluster': {'transport': 'transport'},
        'cluster.link': dict.fromkeys(['message_loss', 'packet_loss'], 'laws'),
        'cluster.device': {'kind': 'laws'},
        'cluster.overrides.links': dict.fromkeys(['message_loss', 'packet_loss'], 'laws'),
        'cluster.overrides.devices': {'kind': 'laws'},
        'stragglers:per_step': dict.fromkeys(['factor', 'delay'], 'laws'),
        'evaluate': {'also': 'metrics'},
        'learning': {'lr_schedule': 'schedules', 'simulate_as': 'profiles'},
        'parallelism': {'schedule': 'pipeline_schedules'},
        'training:pipeline': {'schedule': 'pipeline_schedules'},
        'training:': {
            'cloud_aggregation': 'aggregation',
            'local_epochs': 'laws',
            'outer_optimizer': 'optimizers',
            'sampling': 'sampling',
            'sync': 'clocks',
        },
    }
)


def category_of(owner: str, key: str, choices: Choices = LATER_CHOICES) -> str | None:
    """Return the category of the component that the option *key* selects, or None."""
    category, colon, _ = owner.partition(':')
    return choices.get(owner, {}).get(key) or choices.get(category + colon, {}).get(key)


def joined(owner: str, key: str) -> str:
    """Return the dotted key of an option of *owner*, which is empty at the top level."""
    return f'{owner}.{key}' if owner else str(key)


def expand_alternatives(table: Mapping[str, T]) -> Iterator[tuple[str, T]]:
    """Yield the entries of *table*, expanding each ``a|b`` key into one entry per component."""
    for key, value in table.items():
        category, colon, rest = key.partition(':')
        components, dot, option = rest.partition('.')
        for component in components.split('|'):
            yield f'{category}{colon}{component}{dot}{option}', value


class Rewriter(ABC):
    """Copies a stored scenario. A subclass says how each section and component changes."""

    choices: ClassVar[Choices]

    @abstractmethod
    def section(self, owner: str, options: Mapping[str, Any]) -> dict[str, Any]:
        """Rewrite the options of a section or component, calling `value` for each."""

    @abstractmethod
    def component(self, category: str, choice: Any) -> Any:
        """Rewrite a component: a name, or a mapping from the name to its options."""

    def value(self, owner: str, key: str, value: Any) -> Any:
        """Rewrite the value of an option, and everything inside it."""
        if category := category_of(owner, key, self.choices):
            return self.selection(category, value)
        if not isinstance(value, Mapping):
            return value
        path = joined(owner, key)
        if path in KEYED_SECTIONS:
            return {
                name: self.section(path, entry) if isinstance(entry, Mapping) else entry
                for name, entry in value.items()
            }
        return self.section(path, value)

    def selection(self, category: str, choice: Any) -> Any:
        """Rewrite a component, or a list of components."""
        if isinstance(choice, list):
            return [self.selection(category, item) for item in choice]
        return self.component(category, choice)
