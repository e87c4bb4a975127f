"""Find the list item that a dotted key addresses, by its position or its component's name."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.keys.document import Mark, Node, node_of
from bosphorus.simulator.signatures import Choice, Shape


def addresses_item(key: str, value: Any, shape: Shape) -> bool:
    """Return whether *key* selects an item of *value*, which may be a list of one or a default."""
    if shape.is_list:
        return True
    if key.isdecimal():
        return isinstance(value, list) or shape.at(0).annotation is not None
    return isinstance(value, list) and key in map(item_name, value)


def list_path(path: Sequence[str], shape: Shape) -> Sequence[str]:
    """Return the path of the first list into which *path* reaches. It is empty if there is none."""
    for length, key in enumerate(path):
        if addresses_item(key, None, shape):
            return path[:length]
        shape = shape.at(key)
    return []


def items_of(node: Node) -> list[Node]:
    """Return the items of a list, or of the single value that stands for one."""
    return [*node.value] if isinstance(node.value, list) else [node] * (node.value is not None)


def child_or_default(node: Node, key: str, shape: Shape, mark: Mark) -> Node:
    """Return the value under *key*. If it is not set, return its default list, or null."""
    child: Node | None = node.value.get(key) if isinstance(node.value, dict) else None
    if child is not None and child.value is not None:
        return child
    default = shape.default(key)
    if not isinstance(default, list | tuple):
        return Node(None, mark)
    return node_of([item.plain() if isinstance(item, Choice) else item for item in default], mark)


def item_name(item: Node) -> str:
    """Return the name of the component that a list item selects."""
    return str(next(iter(item.value), '') if isinstance(item.value, dict) else item.value)


def positions(items: Sequence[Node], key: str) -> list[int]:
    """Return the positions of the items that *key* matches."""
    if key.isdecimal():
        return [index for index in range(len(items)) if str(index) == key]
    return [index for index, item in enumerate(items) if item_name(item) == key]


def no_single_item(items: Sequence[Node], key: str, name: str) -> str:
    """Explain why *key* does not select exactly one item of the list called *name*."""
    if matches := positions(items, key):
        keys = ' or '.join(f'`{name}[{index}].{key}`' for index in matches)
        return f'The list has {key} {len(matches)} times. Write {keys}.'
    if key.isdecimal():
        return (
            f'The list has {plural(len(items), "item")}, so it has no position {key}. Positions '
            'start at 0. To add an item, set the whole list.'
        )
    names = ', '.join(map(item_name, items))
    return f'The list has no {key!r}, only {names}. To add an item, set the whole list.'
