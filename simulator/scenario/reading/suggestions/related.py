"""Point from an unknown key or name to related ones, when no fix is certain."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Any

from bosphorus.simulator.keys.document import Place
from bosphorus.simulator.keys.spelling import shape_at
from bosphorus.simulator.scenario.reading.suggestions.slots import category_of, slots_of, words
from bosphorus.simulator.signatures import Catalogue, format_path
from bosphorus.simulator.signatures.hints import mentions, synonym, valid

MAX_MATCHES = 3
"""A word that more descriptions mention is too common to be helpful."""


def pointers(key: str, place: Place) -> str:
    """Return the advice for the unknown *key* at *place*, for which there is no fix."""
    section = place[:-1]
    if component := _named_component(key, section):
        return component
    listing = valid('keys', shape_at(section).offered_names) or key_listing(section)
    return (_owners(key, place) or _related_keys(key, section)) + listing


def key_listing(section: Place) -> str:
    """Return a sentence with the command that lists the keys of *section*."""
    shape = shape_at(section)
    if not shape.names:
        return ' This component has no options.'
    catalogue = shape_at(section[:-1]).catalogue
    if catalogue is not None and category_of(catalogue) and section[-1] in catalogue:
        return f' See `bosphorus list {category_of(catalogue)} {section[-1]}`.'
    path = '.'.join(map(str, section)) or 'scenario'
    if not path.replace('.', '_').isidentifier():  # a selector such as `0>16` needs quotes
        return valid('keys', shape.offered_names)
    return f' See `bosphorus list {path}`.'


def name_listing(catalogue: Catalogue[Any]) -> str:
    """Return a sentence with the command that lists a registry, or else with its names."""
    category = category_of(catalogue)
    return f' See `bosphorus list {category}`.' if category else valid('names', catalogue.names)


def _named_component(key: str, section: Place) -> str:
    """Describe a component one level down whose name is part of *key*, or return ''."""
    for slot in slots_of(shape_at(section), key):
        for name in slot.catalogue:
            if not words(name) <= words(key):
                continue
            entry = slot.catalogue.entry(name)
            if words(name) != words(key) and not mentions(entry.doc.summary, key):
                continue
            required = [
                f' It requires {format_path((*section, slot.key, name, option))}: '
                f'{entry.doc.parameters.get(parameter.name, "")}'
                for option, parameter in entry.parameters.items()
                if parameter.default is parameter.empty
            ]
            return (
                f' `{name}` is a value of `{slot.key}`. {entry.doc.summary}{"".join(required)}'
                f' See `bosphorus list {category_of(slot.catalogue)} {name}`.'
            )
    return ''


def _related_keys(key: str, section: Place) -> str:
    """Quote the keys whose name or description mentions *key*, or return ''.

    The search covers *section*, then the components one level down, then all sections. Outside
    the key's top-level section, only names count: `dropout` in `cluster` is not that of a model.
    """
    for described in _keys(section), _inner_options(key, section), _section_keys(()):
        matches = {
            format_path(path[len(section) :] if path[: len(section)] == section else path): text
            for path, text in described
            if path != section
            and (
                _shares_name(key, path, section)
                or (section[:1] in ((), path[:1]) and mentions(text, key, whole=True))
            )
        }
        if 0 < len(matches) <= MAX_MATCHES:
            return _quoted(matches)
    return ''


def _shares_name(key: str, path: Place, section: Place) -> bool:
    """Return whether the name at *path* contains *key*, or is in *section* and part of *key*."""
    written, name = words(key), words(str(path[-1]))
    return written <= name or (path[:-1] == section and name <= written)


def related_names(name: str, options: Collection[str], catalogue: Catalogue[Any]) -> str:
    """Quote the components that take *options*, or whose summary mentions *name*, or return ''."""
    summaries = {other: catalogue.entry(other).doc.summary for other in catalogue.names}
    mentioning = [other for other, text in summaries.items() if mentions(text, name, whole=True)]
    for names in with_options(options, catalogue), mentioning:
        if 0 < len(names) <= MAX_MATCHES:
            return _quoted({other: summaries[other] for other in names})
    return ''


def with_options(options: Collection[str], catalogue: Catalogue[Any]) -> list[str]:
    """Return the components that take all *options*. There are none if *options* is empty."""
    spellings = {name: catalogue.entry(name).spellings for name in catalogue.names}
    return [
        name
        for name, known in spellings.items()
        if options and {*map(known.standard, options)} <= {*known.aliases, *known.alternatives}
    ]


def _quoted(descriptions: dict[str, str]) -> str:
    quotes = (
        f'`{name}` ({" ".join(text.split()).rstrip(".")})' for name, text in descriptions.items()
    )
    return f' Related: {"; ".join(quotes)}.'


def _keys(section: Place) -> Iterator[tuple[Place, str]]:
    """Yield the path and the first paragraph of the description of each key in *section*."""
    from bosphorus.simulator.signatures.schema import descriptions

    if (model := shape_at(section).model) is None:
        return
    texts = descriptions(model)
    for attribute, field in model.model_fields.items():
        key = field.alias or attribute
        yield (*section, key), (texts.get(key) or field.description or '').partition('\n\n')[0]


def _inner_options(key: str, section: Place) -> Iterator[tuple[Place, str]]:
    for slot in slots_of(shape_at(section), key):
        for name in slot.catalogue:
            doc = slot.catalogue.entry(name).doc
            yield (*section, slot.key, name), doc.summary
            if key in slot.catalogue.entry(name).parameters:
                yield (*section, slot.key, name, key), doc.parameters.get(key, '')


def _section_keys(section: Place) -> Iterator[tuple[Place, str]]:
    for path, text in _keys(section):
        yield path, text
        yield from _section_keys(path)


def _owners(key: str, place: Place) -> str:
    """Return a sentence that names the related components with the option *key*, or ''.

    These are the other components of the same category. For a key at the top level, in `learning`
    or in `cluster`, they are the training algorithms or topologies.
    """
    sections: dict[Place, list[Place]] = {
        (): [('training',), ('cluster', 'topology')],
        ('learning',): [('training',)],
        ('cluster',): [('cluster', 'topology')],
    }
    catalogues = [shape_at(path).catalogue for path in sections.get(place[:-1], [place[:-2]])]
    entries = [
        catalogue.entry(name)
        for catalogue in catalogues
        if catalogue is not None
        for name in catalogue
    ]
    names = [
        entry.name
        for entry in entries
        if entry.spellings.standard(key) in (*entry.parameters, *entry.spellings.alternatives)
    ]
    if names:
        return f' It is an option of {", ".join(names)}.'
    owners: dict[str, list[str]] = {}
    for entry in entries:
        if option := synonym(key, {name: name for name in entry.parameters}):
            owners.setdefault(option, []).append(entry.name)
    options = [f'`{option}` of {", ".join(names)}' for option, names in owners.items()]
    return f' See the option {", or ".join(options)}.' if options else ''
