"""Keep the varied values that label a run short, and true when later keys override them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.short_keys import full_path
from bosphorus.simulator.keys.spelling import scenario_shape, shape_at, standardize_names
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.scenario.reading.list_items import addresses_item, items_of, positions
from bosphorus.simulator.scenario.reading.merge import long_form, nest_node, null_keys
from bosphorus.simulator.signatures import Choice, Shape
from bosphorus.simulator.signatures.names import BUILTIN

Change = tuple[Sequence[str], Node]
"""A key path in standard spelling, and its value."""


def without_builtin_prefix(value: Any) -> Any:
    """Drop ``builtin:`` from the names in a varied value, unless a plug-in has the same name.

    Examples
    --------
    >>> without_builtin_prefix(['label_flip', {'builtin:boost': {'factor': 5}}])
    ['label_flip', {'boost': {'factor': 5}}]
    """
    if isinstance(value, list):
        return [*map(without_builtin_prefix, value)]
    if isinstance(value, dict):
        return {
            without_builtin_prefix(key): without_builtin_prefix(item) for key, item in value.items()
        }
    if not isinstance(value, str) or not value.startswith(BUILTIN):
        return value
    name = value.removeprefix(BUILTIN)
    is_taken = any(name in catalogue.plugin_sources for catalogue in CATALOGUES.values())
    return value if is_taken else name


def in_effect(path: Sequence[str], node: Node, later: Iterable[Change]) -> Node | None:
    """Return the part of a varied value that the *later* changes leave, or None.

    Examples
    --------
    >>> from bosphorus.simulator.keys.document import parse
    >>> later = [(['cluster', 'link', 'latency'], Node('1 ms'))]
    >>> in_effect(['cluster', 'link'], parse('{latency: 5 ms, loss: 0.1}'), later).plain()
    {'loss': 0.1}
    """
    shape = scenario_shape()
    for other, value in later:
        if other[0] != path[0]:
            continue
        # If one key is short, it refers to the components that the other one selects.
        named = full_path(standardize_names(nest_node(path, node, node.mark), shape), other)
        over = standardize_names(nest_node(named, value, value.mark), shape)
        path = full_path(over, path)
        rest = _remainder(nest_node(path, node, node.mark), over, shape)
        trail = rest.trail(tuple(path)) if rest else []
        if len(trail) <= len(path):
            return None
        if trail[-1].plain() != node.plain():
            node = _short_form(trail[-1], shape_at(path))
    return node


def _remainder(base: Node, over: Node, shape: Shape, default: object = None) -> Node | None:
    """Return *base*, in its own spelling, without the values that *over* replaces."""
    if over.merging == 'default':
        return base
    if over.merging == 'path' and base.merging != 'path' and _reaches_into(base, over, shape):
        return _remaining_items(base, over, shape.at(0))
    if shape.catalogue is not None and over.merging != 'replace' and not _is_position(over):
        selected = Node(default.key) if base.value is None and isinstance(default, Choice) else base
        selected = long_form(standardize_names(selected, shape), shape)
        over = long_form(over, shape)
        if _keys(selected) != _keys(over):
            return None
        if shape.catalogue.leaves_out_name(base.value):
            over = over.value[shape.catalogue.unnamed]
    if over.merging == 'replace' or not isinstance(over.value, dict):
        return None
    if not isinstance(base.value, dict):  # a name or null, to which `over` adds options
        is_renamed = getattr(shape.model, 'shorthand', None) in over.value
        return None if is_renamed else base
    return _remaining_keys(base, over, shape)


def _remaining_keys(base: Node, over: Node, shape: Shape) -> Node:
    kept = {}
    displaced = shape.spellings.displaced_by(over.value, unset=null_keys(over.value))
    for key, child in base.value.items():
        standard = shape.standard(key)
        rest = None if standard in displaced else child
        if standard in over.value:
            rest = _remainder(child, over.value[standard], shape.at(key), shape.default(standard))
        if rest is not None:
            kept[key] = rest
    return replace(base, value=kept)


def _is_position(over: Node) -> bool:
    return over.merging == 'path' and _keys(over)[0].isdecimal()


def _reaches_into(base: Node, over: Node, shape: Shape) -> bool:
    return addresses_item(_keys(over)[0], standardize_names(base, shape).value, shape)


def _remaining_items(base: Node, over: Node, shape: Shape) -> Node:
    """Return a list without the options that *over* replaces, or with the item that it sets."""
    [(key, child)] = over.value.items()
    items, change = items_of(base), child if key.isdecimal() else over
    for index in positions([standardize_names(item, shape) for item in items], key)[:1]:
        rest = _short_form(_remainder(items[index], change, shape) or change, shape)
        items[index : index + 1] = [] if child.value is None else [rest]
    return base if items == items_of(base) else replace(base, value=items)


def _keys(node: Node) -> list[str]:
    return [*node.value] if isinstance(node.value, dict) else []


def _short_form(node: Node, shape: Shape) -> Node:
    """Write a component without options as its name."""
    names = _keys(node)
    is_bare = shape.catalogue is not None and len(names) == 1 and node.plain() == {names[0]: {}}
    return replace(node, value=names[0]) if is_bare else node
