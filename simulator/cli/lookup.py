"""Look up and search components and scenario keys for `bosphorus list`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.places import PLACES
from bosphorus.simulator.signatures import Shape, describe_component, example
from bosphorus.simulator.signatures.describe import described_keys
from bosphorus.simulator.signatures.hints import mentions

Record = dict[str, Any]


def categories() -> dict[str, list[str]]:
    """Return the names of all components, by category."""
    return {category: list(catalogue) for category, catalogue in CATALOGUES.items()}


def all_names() -> list[str]:
    """Return the categories and their components."""
    return [*CATALOGUES, *(name for catalogue in CATALOGUES.values() for name in catalogue)]


def components(category: str) -> dict[str, Record]:
    """Return a dict that maps each component name in *category* to its description."""
    catalogue = CATALOGUES[category]
    return {name: describe_component(catalogue, name) for name in catalogue}


def component(category: str, name: str) -> Record:
    """Return the description of one component, with an example of its use in a scenario.

    Raises
    ------
    BosphorusError
        If the category has no such component.
    """
    catalogue = CATALOGUES[category]
    if name not in catalogue:
        raise BosphorusError(catalogue.unknown(name))
    name = catalogue.own_entry(name).name
    return {
        **describe_component(catalogue, name),
        'example': PLACES[category](example(catalogue, name)),
    }


def section_keys(path: str) -> list[Record] | None:
    """Describe the keys of the scenario section at *path*, or return None if it does not exist."""
    from bosphorus.simulator.keys.spelling import scenario_shape, split_key

    shape = scenario_shape()
    for key in split_key(path) if path != 'scenario' else ():
        shape = shape.at(key)
    return described_keys(shape) if shape.catalogue is None and shape.names else None


def search(word: str) -> list[Record]:
    """Return the components, options and keys that mention *word*, best match first.

    Exact matches of a name or alias rank first, then partial matches, then matches in a
    description. An option that several components of a category share is listed once.
    """
    ranked = [(_rank(word, record), record) for record in _index()]
    matches = [(rank, record) for rank, record in ranked if rank is not None]
    return [record for _, record in sorted(matches, key=lambda match: match[0])]


def _index() -> Iterator[Record]:
    from bosphorus.simulator.keys.spelling import scenario_shape

    options: dict[tuple[str, str, str], Record] = {}
    for category in CATALOGUES:
        for name, entry in components(category).items():
            yield _record('component', category, entry, entry['summary'], entry['references'])
            for option in entry['options']:
                identity = category, option['name'], option['description']
                if identity in options:
                    options[identity]['where'] += f', {name}'
                else:
                    where = f'{category}: {name}'
                    options[identity] = _record('option', where, option, option['description'])
    yield from _keys(scenario_shape(), ())
    yield from options.values()


def _keys(shape: Shape, path: tuple[str, ...]) -> Iterator[Record]:
    if shape.catalogue is None:
        for key in described_keys(shape):
            yield _record('key', '.'.join(path) or 'scenario', key, key['description'])
            yield from _keys(shape.at(key['name']), (*path, key['name']))


def _record(
    kind: str, where: str, item: Record, description: str, references: list[str] | None = None
) -> Record:
    return {
        'name': item['name'],
        'type': kind,
        'where': where,
        'aliases': item['aliases'],
        'values': [*item.get('values', ()), *item.get('value_aliases', ())],
        'description': description,
        'references': references or [],
    }


def _rank(word: str, record: Record) -> int | None:
    wanted = _letters(word)
    names = [_letters(name) for name in (record['name'], *record['aliases'], *record['values'])]
    if not wanted:
        return None
    if wanted in names:
        return 0
    if len(wanted) > 2 and any(wanted in name for name in names):
        return 1
    if mentions(record['description'], word):
        return 2
    return 3 if mentions(' '.join(record['references']), word) else None


def _letters(name: str) -> str:
    return re.sub(r'[-_ ]', '', name.lower())
