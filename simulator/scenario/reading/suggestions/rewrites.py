"""Derive the line to write for an unknown key from its value and from the keys one level down.

A rewrite keeps the meaning of every value. `backup_workers: 2` gets none, because `wait_for: 2`
would be another experiment; `related` points to that option instead.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from pydantic import TypeAdapter

from bosphorus.simulator.keys.document import Node, Place, node_of, parse
from bosphorus.simulator.keys.spelling import shape_at, split_key
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.scenario.reading.list_items import (
    child_or_default,
    item_name,
    items_of,
    list_path,
)
from bosphorus.simulator.scenario.reading.merge import merge, nest_node, selected_variant
from bosphorus.simulator.scenario.reading.suggestions.slots import Slot, slots_of, words
from bosphorus.simulator.signatures import Choice, Shape
from bosphorus.simulator.signatures.synonyms import NAME_SYNONYMS

_SELECTORS = frozenset(('name', 'type', 'kind', 'mode', 'method', 'algorithm', 'strategy', 'rule'))
"""Keys that select something without stating what."""


class Rewrite(NamedTuple):
    """A line ``key: value`` that replaces some keys of one mapping.

    Attributes
    ----------
    section : tuple
        The path of the mapping.
    key : str
    value : plain data
    replaces : tuple of str
        The other keys to remove from the mapping.
    reason : str
        A sentence that explains the line, and that is useful without it.
    destination : tuple of str
        The path below *section* that takes the unknown key's value as it is, if there is one.
    """

    section: Place
    key: str
    value: Any
    replaces: tuple[str, ...] = ()
    reason: str = ''
    destination: tuple[str, ...] = ()


def as_yaml(value: Any) -> str:
    """Format plain data as YAML on one line.

    Examples
    --------
    >>> print(as_yaml({'links': '*', 'at': '1 s', 'names': ['7', None]}))
    {links: "*", at: 1 s, names: ["7", null]}
    """
    if isinstance(value, dict):
        return '{' + ', '.join(f'{as_yaml(k)}: {as_yaml(v)}' for k, v in value.items()) + '}'
    if isinstance(value, list):
        return f'[{", ".join(map(as_yaml, value))}]'
    if isinstance(value, str) and re.fullmatch(r'\w[\w ./%-]*', value, re.ASCII):
        return value if parse(value).value == value else json.dumps(value)
    return json.dumps(value, ensure_ascii=False)


def key_rewrites(tree: Node, place: Place, unknown: Mapping[str, Any]) -> Iterator[Rewrite]:
    """Yield the rewrites of the unknown key at *place*, best first.

    *unknown* holds this key and the unknown keys next to it, with their values.
    """
    section, key = place[:-1], str(place[-1])
    for other in unknown:
        selections = _selections(tree, section, other, unknown)
        yield from (rewrite for rewrite in selections if key in rewrite.replaces)
    yield from _as_inner_option(tree, section, key, unknown[key])
    yield from _as_next_item(tree, place)
    yield from _with_unit(tree, section, key, unknown[key])
    yield from _nested(tree, section, key, unknown[key])


def _selections(
    tree: Node, section: Place, key: str, unknown: Mapping[str, Any]
) -> Iterator[Rewrite]:
    """Rewrite a key that names a component, or whose value does, together with its options."""
    shape, parent, value = shape_at(section), tree.trail(section)[-1], unknown[key]
    matches: list[tuple[Slot, str, Any, tuple[str, ...]]] = []
    for slot in slots_of(shape, key):
        if (name := slot.catalogue.resolve(key)) and _is_switch(value, slot):
            if isinstance(value, dict):  # options for `all_reduce` must not replace `ddp`
                name = selected_variant(parent, name) or name
            matches.append((slot, name, value, ()))
        elif name := _named_by_value(key, parent.value[key], slot, parent):
            options = next(iter(value.values())) if isinstance(value, dict) else None
            matches.append((slot, name, options, (slot.key,)))
    if len(matches) != 1:
        return
    [(slot, name, options, destination)] = matches
    inner = shape.at(slot.key).at(name)
    own = {k: v for k, v in unknown.items() if k != key and inner.standard(k) in inner.names}
    if own and options is not False:
        options = {**(options if isinstance(options, dict) else {}), **own}
    line = _with_component(_selected(parent, slot, shape), slot, name, options)
    reason = f'`{name}` is a value of `{slot.key}`.'
    yield Rewrite(section, slot.key, line, (key, *own), reason, destination)


def _is_switch(value: Any, slot: Slot) -> bool:
    """Return whether *value* turns a component on or off, or holds its options."""
    return value is True or isinstance(value, dict) or (value is False and slot.is_list)


def _named_by_value(key: str, node: Node, slot: Slot, parent: Node) -> str | None:
    """Return the component that a value names, unless its key suggests another meaning."""
    if not isinstance(node.value, str | dict) or '[' in key:
        return None
    if isinstance(node.value, dict) and len(node.value) != 1:
        return None
    word = item_name(node)
    candidates = (word, *NAME_SYNONYMS.get(word.lower(), ()))
    name = next(filter(None, map(slot.catalogue.resolve, candidates)), None)
    is_similar = slot.key[:4] in {part[:4] for part in words(key)}
    if name is None or is_similar:
        return name
    if slot.key in parent.value and not slot.is_list:
        return None
    # `precision: float16` need not mean compression, nor `topology: ring` an all-reduce.
    is_distinctive = not slot.is_list and sum(name in other for other in CATALOGUES.values()) == 1
    return name if words(key) & _SELECTORS or (is_distinctive and name != 'none') else None


def _selected(parent: Node, slot: Slot, shape: Shape) -> list[Node]:
    """Return the components that a key selects, explicitly or by default."""
    items = items_of(child_or_default(parent, slot.key, shape, parent.mark))
    default = shape.default(slot.key)
    if items or not isinstance(default, Choice):
        return items
    return [Node(default.key) if default.given is None else node_of(default.plain(), parent.mark)]


def _with_component(selected: list[Node], slot: Slot, name: str, options: Any) -> Any:
    """Return a key's value with a component added, updated or, if *options* is false, removed."""
    items, names = [*map(Node.plain, selected)], [*map(item_name, selected)]
    standard = slot.catalogue.resolve(name) or name
    index = names.index(standard) if standard in names else len(items)
    earlier = next((item for item in items[index : index + 1] if isinstance(item, dict)), {})
    layers = [layer for layer in (*earlier.values(), options) if isinstance(layer, dict)]
    merged = {key: value for layer in layers for key, value in layer.items()}
    component = {name: merged} if merged else name
    items[index : index + 1] = [] if options is False else [component]
    return items if slot.is_list else component


def _as_inner_option(tree: Node, section: Place, key: str, value: Any) -> Iterator[Rewrite]:
    """Rewrite a component's key that only one of its own components has, or requires."""
    if shape_at(section[:-1]).catalogue is None:
        return
    shape, parent = shape_at(section), tree.trail(section)[-1]
    written, others = [], []
    for slot in slots_of(shape, key):
        names = [*map(item_name, _selected(parent, slot, shape))]
        for name in slot.catalogue.names:
            entry = slot.catalogue.entry(name)
            option = entry.parameters.get(entry.spellings.standard(key))
            if option and name in names:
                written.append((slot, name, True))
            elif option:
                is_free = slot.key not in parent.value and not slot.is_list
                others.append((slot, name, is_free and option.default is option.empty))
    owners = written or others
    if len(owners) == 1 and owners[0][2]:
        [(slot, name, _)] = owners
        line = _with_component(_selected(parent, slot, shape), slot, name, {key: value})
        reason = f'It is an option of `{slot.key}: {name}`.'
        yield Rewrite(section, slot.key, line, (key,), reason, (slot.key, name, key))


def _as_next_item(tree: Node, place: Place) -> Iterator[Rewrite]:
    """Rewrite an option of a list item that names another item, such as `error_feedback: true`."""
    if len(place) < 4 or not isinstance(place[-3], int):
        return
    catalogue, key = shape_at(place[:-2]).catalogue, str(place[-1])
    if catalogue is None or not (name := catalogue.resolve(key)):
        return
    slot, options = Slot(str(place[-4]), catalogue, is_list=True), tree.trail(place)[-2]
    if _is_switch(value := options.value[key].plain(), slot):
        rest = {other: node for other, node in options.value.items() if other != key}
        item = Node({place[-2]: Node(rest)} if rest else place[-2])
        items = tree.with_node(place[:-2], item).trail(place[:-3])[-1].value
        line = _with_component(items, slot, name, value)
        yield Rewrite(place[:-4], slot.key, line, (), f'`{name}` is an item of `{slot.key}`.')


def _with_unit(tree: Node, section: Place, key: str, value: Any) -> Iterator[Rewrite]:
    """Rewrite a number whose key ends with its unit, such as `latency_ms` or `until_round`."""
    shape = shape_at(section)
    option, _, unit = ('at_round' if key == 'round' else key).rpartition('_')
    option, unit = shape.standard(option), 'rounds' if unit == 'round' else unit
    is_free = option in shape.names and tree.at((*section, option)) is None
    # The `b` of `size_kb` may stand for bytes.
    has_unit = type(value) in (int, float) and not unit.endswith('b')
    if is_free and has_unit and _is_quantity(f'{value} {unit}', shape.at(option)):
        reason = f'The unit belongs in the value of `{option}`.'
        yield Rewrite(section, option, f'{value} {unit}', (key,), reason)


def _is_quantity(text: str, shape: Shape) -> bool:
    """Return whether a field accepts *text*, and reads it as something other than a string."""
    try:
        return not isinstance(TypeAdapter(shape.annotation).validate_python(text), str)
    except ValueError:
        return False


def _nested(tree: Node, section: Place, key: str, value: Any) -> Iterator[Rewrite]:
    """Rewrite a dotted key as nested mappings."""
    first, *rest = split_key(key)
    shape = shape_at(section)
    if not rest or shape.standard(first) not in shape.names or list_path([first, *rest], shape):
        return
    first, parent = shape.standard(first), tree.trail(section)[-1]
    if first == 'training':
        rest[0] = selected_variant(parent, rest[0]) or rest[0]
    own = nest_node(rest, node_of(value, parent.mark), parent.mark)
    line = merge(tree.at((*section, first)) or Node(None), own, shape.at(first)).plain()
    reason = 'Dotted keys work only in `vary`, `search` and `--set`.'
    yield Rewrite(section, first, line, (key,), reason)


def component_rewrites(tree: Node, place: Place) -> Iterator[Rewrite]:
    """Rewrite a mapping at *place* that has a component's options next to its name.

    Examples are ``{name: sgd, lr: 0.1}``, and ``{top_k: {}, error_feedback: true}`` for a list.
    """
    node, catalogue = tree.at(place), shape_at(place).catalogue
    if catalogue is None or node is None or not isinstance(node.value, dict):
        return
    components: dict[str, dict[str, Any]] = {}
    options = {}
    for key, value in node.plain().items():
        if any(key in catalogue.entry(name).parameters for name in components):
            options[key] = value
        elif key in _SELECTORS and isinstance(value, str) and catalogue.resolve(value):
            components[value] = {}
        elif catalogue.resolve(key) and (value is True or isinstance(value, dict | None)):
            components[key] = value if isinstance(value, dict) else {}
        else:
            options[key] = value
    if not components or node.plain() in ({name: own} for name, own in components.items()):
        return
    next(iter(components.values())).update(options)
    items = [{name: own} if own else name for name, own in components.items()]
    if isinstance(index := place[-1], int):
        line = tree.trail(place)[-2].plain()
        yield Rewrite(place[:-2], str(place[-2]), [*line[:index], *items, *line[index + 1 :]])
    elif len(items) == 1:
        yield Rewrite(place[:-1], index, items[0])
