"""Generate the component reference as Markdown, with one page per category."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import groupby
from typing import Any, get_args

from pydantic import BaseModel

from bosphorus.simulator.cli.citations import link_repeated_citations
from bosphorus.simulator.cli.markdown import (
    GENERATED,
    definitions,
    docstring,
    inline,
    join,
    prose,
    sections,
    table,
)
from bosphorus.simulator.registry import CATALOGUES, AttackProperties
from bosphorus.simulator.registry.kinds import kind_called
from bosphorus.simulator.registry.places import PLACES
from bosphorus.simulator.signatures import Catalogue, Entry, Shape, describe_component, example
from bosphorus.simulator.signatures.describe import described_keys, flow
from bosphorus.simulator.signatures.docs import CHECKS_SECTION

Row = tuple[str, str, str, str]
"""The name, type, default and description of an option, as Markdown."""

_HEADER = ('Option', 'Type', 'Default', 'Description')
_MIN_OVERVIEW = 7  # a page with fewer components needs no list of links
_MIN_SHARED = 3  # components that must have an identical option for it to be listed once
_MIN_SHARED_REQUIRED = 10  # a required option stays with its component unless it is this common
_MIN_LINKED_WORDS = 15  # a shorter description of an option is repeated, not linked
CHECKS_EXPLAINED = '../../validation.md#algorithms-against-their-papers'
_PYTHON_SECTIONS = ('Parameters', 'Other Parameters', 'Returns', 'Yields', 'Raises', 'Examples')
# Their docstrings describe step counts, node numbers or the vector that is sent under Returns.
_KINDS_WITH_RESULTS = ('all_reduces', 'attacks', 'collectives', 'topologies')


def index_page(kinds: Mapping[str, list[str]]) -> str:
    """Return the page that lists the component names of each category."""
    rows = [
        (f'[{kind}]({kind}.md)', ', '.join(f'`{name}`' for name in names))
        for kind, names in kinds.items()
    ]
    introduction = (
        'A scenario selects a component by name, as in `aggregation: median`, or with options, as '
        'in `aggregation: {krum: {f: 2}}`. `bosphorus list CATEGORY` describes each in one line.'
    )
    overview = table(('Category', 'Components'), rows)
    return join(['# Components', GENERATED, introduction, overview]) + '\n'


def kind_page(kind: str, entries: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the Markdown reference page for one category of components.

    The page has a section per component and a table of shared options. It describes the use in
    scenarios, and leaves Python arguments and examples to the docstrings.

    Parameters
    ----------
    kind : str
        Such as ``aggregation``.
    entries : mapping
        The result of `bosphorus.simulator.signatures.describe_component` for each component, by
        name.
    """
    kind = kind_called(kind)
    registry = CATALOGUES[kind]
    blocks = [f'# {kind}', GENERATED]
    topologies = _overlays_from_topologies(entries) if kind == 'overlays' else []
    entries = {name: entry for name, entry in entries.items() if name not in topologies}
    options = {
        name: list(_option_rows(registry.entry(name), entry)) for name, entry in entries.items()
    }
    shared = _shared_option_rows(options.values())
    bodies: dict[str, str] = {}
    checks: dict[str, str] = {}
    summaries: dict[str, list[str]] = {}
    families: dict[tuple[str, tuple[Row, ...]], str] = {}
    linked_options = _link_repeated_options(options, shared)
    first_with_details: dict[tuple[str, str], str] = {}
    for name, entry in entries.items():
        text = registry.entry(name).function.__doc__
        summary, _, details = prose(sections(text)['']).partition('\n\n')
        notes = join(_notes(kind, text, entry))
        checks[name] = join(_checks(text, entry))
        if kind == 'profiles' and notes and not details:
            # The sizes of one model, such as GPT-2, have the same options and references.
            smallest = families.setdefault((notes, tuple(options[name])), name)
            if smallest != name:
                summaries[smallest].append(f'- `{name}`: {summary}')
                continue
        summaries[name] = [summary]
        first = first_with_details.setdefault((details, notes), name)
        if details and first != name:
            details, notes = f'See {_link(first)} for the details, which are the same.', ''
            checks[name] = '' if checks[name] == checks[first] else checks[name]
        usage = _usage(kind, name, entry, linked_options[name], shared)
        bodies[name] = join([details, *usage, notes, checks[name]])
    plain_names = (name for name in bodies if isinstance(example(registry, name), str))
    if plain := next(plain_names, None):
        blocks.append(_in_scenario(kind, plain))
    if len(bodies) >= _MIN_OVERVIEW:
        blocks += _overview(kind, bodies, topologies)
    for name, body in link_repeated_citations(bodies).items():
        summary, *sizes = summaries[name]
        blocks += [f'## {name}', summary, body]
        if sizes:
            blocks += ['Other sizes, with the same options:', '\n'.join(sizes)]
    blocks += _attack_section('If nodes send models', _on_models, registry, entries)
    blocks += _attack_section('Under local steps', _under_local_steps, registry, entries)
    if shared:
        blocks += ['## Shared options', table(_HEADER, _merge_equal_options(shared))]
    return join(blocks) + '\n'


def _overlays_from_topologies(entries: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Return the overlays that the page of topologies describes; none on a component's own page."""
    topologies = CATALOGUES['topologies']
    return [
        name
        for name, entry in entries.items()
        if len(entries) > 1
        and name in topologies
        and entry['summary'] == describe_component(topologies, name)['summary']
    ]


def _overview(kind: str, names: Iterable[str], topologies: list[str]) -> Iterator[str]:
    """Yield the links to the components of a page."""
    yield ', '.join(map(_link, names))
    if topologies:
        links = ', '.join(f'[`{name}`](topologies.md#{name})' for name in topologies)
        yield (
            'These topologies are overlays too, with one host per peer and without the options '
            f'`workers` and `servers`: {links}.'
        )
    if kind == 'collectives':
        links = ', '.join(f'`{name}`' for name in CATALOGUES['all_reduces'])
        yield f'The `all_reduces`, which can sum gradients, are {links}.'


def _link(name: str) -> str:
    return f'[`{name}`](#{name.lower()})'


def _in_scenario(kind: str, name: str) -> str:
    return f'In a scenario: `{flow(PLACES[kind](example(CATALOGUES[kind], name)))[1:-1]}`'


def _usage(
    kind: str, name: str, described: Mapping[str, Any], options: list[Row], shared: list[Row]
) -> Iterator[str]:
    """Yield a component's aliases and options, and an example if its name does not suffice."""
    if not isinstance(example(CATALOGUES[kind], name), str):
        yield _in_scenario(kind, name)
    yield _aliases(described, '`')
    yield table(_HEADER, _merge_equal_options(row for row in options if row not in shared))
    if accepted := [row[0] for row in options if row in shared and '.' not in row[0]]:
        yield f'[Shared options](#shared-options): {", ".join(accepted)}.'


def _merge_equal_options(rows: Iterable[Row]) -> Iterator[Row]:
    """Merge adjacent options with the same type, default and description, such as `up`, `down`."""
    for cells, group in groupby(rows, key=lambda row: row[1:]):
        yield ', '.join(row[0] for row in group), *cells


def _notes(kind: str, text: str | None, described: Mapping[str, Any]) -> Iterator[str]:
    """Yield a component's result, limits, departures and references."""
    parts = sections(text)
    if kind in _KINDS_WITH_RESULTS:
        for _, _, result in definitions(parts.get('Returns', '')):
            if result:
                yield f'**Result:** {result}'
    for _, _, condition in definitions(parts.get('Raises', '')):
        if condition:
            yield f'**Error:** {condition}'
    if departures := described['departures']:
        yield '**Departures from the paper**'
        yield '\n'.join(f'- {key.capitalize()}: {inline(note)}' for key, note in departures.items())
    yield docstring(text, skip=['', CHECKS_SECTION, *_PYTHON_SECTIONS])


def _checks(text: str | None, described: Mapping[str, Any]) -> Iterator[str]:
    """Yield the sources that a component was checked against."""
    if described.get('checked_against'):
        checks = definitions(sections(text)[CHECKS_SECTION])
        yield f'**{CHECKS_SECTION}** ([model-labelled]({CHECKS_EXPLAINED}))'
        yield '\n'.join(f'- {source.capitalize()}: {note}' for source, _, note in checks)


def _attack_section(
    title: str,
    describe: Callable[[AttackProperties], str],
    registry: Catalogue[Any],
    names: Iterable[str],
) -> Iterator[str]:
    """Yield a table of the attacks among *names*, grouped by their description."""
    groups: dict[str, list[str]] = {}
    for name in names:
        properties = registry.entry(name).properties
        if isinstance(properties, AttackProperties):
            groups.setdefault(describe(properties), []).append(_link(name))
    if groups:
        rows = [(', '.join(links), text[0].upper() + text[1:]) for text, links in groups.items()]
        yield f'## {title}'
        yield table(('Attacks', 'Behavior'), rows)


def _on_models(attack: AttackProperties) -> str:
    """Describe what an attack does by default if its nodes send models."""
    if attack.acts_on != 'values':
        return 'it replaces no vectors, so `applied_to` does not affect it.'
    if attack.on_updates:
        return (
            'it gets the updates of the models, and its result is sent as a model. With '
            '`applied_to: models`, it gets whole models.'
        )
    return (
        'whole models take the place of gradients in its definition. With `applied_to: updates`, '
        'it gets their updates.'
    )


def _under_local_steps(attack: AttackProperties) -> str:
    """Describe what an attack does if its workers take several local steps per round."""
    if attack.acts_on == 'time':
        return 'it acts on whole computations and messages, not on single steps.'
    if attack.acts_on == 'data':
        return 'every step trains on the poisoned data, and the result is sent unchanged.'
    steps = 'every step trains on poisoned data' if attack.poisons else 'the steps are honest'
    text = f'{steps}, and the attack acts once, on the update or model that is sent.'
    has_option = attack.gradient_factor is not AttackProperties().gradient_factor
    return f'by default, {text}' if has_option else text


def _shared_option_rows(components: Iterable[list[Row]]) -> list[Row]:
    """Return the table rows of the options that several components have in common.

    Most required options are excluded. The keys of a section are shared only together with it.
    If an option has several descriptions, the most common is used.
    """
    counts = Counter(row for rows in components for row in rows)
    commonest: dict[str, Row] = {}
    for row, count in counts.most_common():
        is_required = row[2] == 'required' and '.' not in row[0]
        if count >= (_MIN_SHARED_REQUIRED if is_required else _MIN_SHARED):
            commonest.setdefault(row[0], row)
    options = {name.strip('`') for name in commonest}
    rows = [row for row in commonest.values() if row[0].strip('`').partition('.')[0] in options]
    return sorted(rows, key=lambda row: row[0].strip('`'))


def _link_repeated_options(
    options: Mapping[str, list[Row]], shared: list[Row]
) -> dict[str, list[Row]]:
    """Replace long option descriptions that appear elsewhere on the page with links.

    Each row keeps its own type and default.
    """
    links = {(row[0], row[3]): '[Shared options](#shared-options)' for row in shared}
    linked: dict[str, list[Row]] = {name: [] for name in options}
    for name, rows in options.items():
        for row in rows:
            option, kind, default, description = row
            link = links.setdefault((option, description), _link(name))
            is_long = len(description.split()) >= _MIN_LINKED_WORDS
            if is_long and link != _link(name) and row not in shared:
                description = f'See {link}.'
            linked[name].append((option, kind, default, description))
    return linked


def _option_rows(entry: Entry[Any], described: Mapping[str, Any]) -> Iterator[Row]:
    for option in described['options']:
        annotation = entry.parameters[option['name']].annotation
        yield _row(option, annotation)
        for model in nested_models(annotation):
            yield from field_rows(model, prefix=f'{option["name"]}.').values()


def field_rows(model: type[BaseModel], *, prefix: str = '', folder: str = '') -> dict[str, Row]:
    """Return a table row for each key of a scenario section.

    Parameters
    ----------
    model : type
        The section.
    prefix : str
        Text to put before each key.
    folder : str
        The relative path to the component pages, ending in a slash.
    """
    shape = Shape(model)
    return {
        key['name']: _row(key, shape.at(key['name']).annotation, prefix, folder)
        for key in described_keys(shape)
    }


def _row(option: Mapping[str, Any], annotation: Any, prefix: str = '', folder: str = '') -> Row:
    default = 'required' if option['required'] else _value(option['default'])
    description = f'{inline(option["description"])} {_aliases(option, "`")}'.strip()
    kind = _with_links(option['type'], annotation, folder)
    return f'`{prefix}{option["name"]}`', kind, default, description


def nested_models(annotation: Any) -> list[type[BaseModel]]:
    """Return the Pydantic models nested in a type annotation."""
    return [
        part
        for part in _parts(annotation)
        if isinstance(part, type) and issubclass(part, BaseModel)
    ]


def _parts(annotation: Any) -> Iterator[Any]:
    yield annotation
    for argument in get_args(annotation):
        yield from _parts(argument)


def _with_links(description: str, annotation: Any, folder: str) -> str:
    """Turn component categories in a type description into links to their reference pages."""
    registries = [
        registry
        for part in _parts(annotation)
        if isinstance(registry := getattr(part, 'catalogue', part), Catalogue)
    ]
    text = inline(description)
    for registry in dict.fromkeys(registries):
        # a registry specialized to one unit, such as time distributions, has the same components
        kinds = (kind for kind, known in CATALOGUES.items() if [*known] == [*registry])
        if kind := next(kinds, None):
            label = registry.kind
            page = 'collectives' if kind == 'all_reduces' else kind
            link = f'[{label}]({folder}{page}.md)'
            text = text.replace(label, link, 1) if label in text else link
    return text


def with_aliases(item: Mapping[str, Any]) -> str:
    """Return the description of a component, option or key, followed by its aliases."""
    description = item.get('summary') or item.get('description', '')
    return f'{description} {_aliases(item, "")}'.strip()


def _aliases(item: Mapping[str, Any], quote: str) -> str:
    aliases = [f'{quote}{alias}{quote}' for alias in item['aliases']]
    aliases += [
        f'{quote}{alias}{quote} for {quote}{value}{quote}'
        for alias, value in item.get('value_aliases', {}).items()
    ]
    return f'Also accepted: {", ".join(aliases)}.' if aliases else ''


def _value(value: Any) -> str:
    return '' if value is None or value == '' else f'`{flow(value)}`'
