"""Carry the merge rules of Python objects, which YAML cannot express, into the parsed scenario.

A function, class or `functools.partial` is a complete value, but its YAML is that of a mapping,
which would inherit the options of the component that it overrides.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Self

from bosphorus.simulator.keys.document import Node


class ReplacingName(str):
    """The name of a component that inherits no options from the one that it overrides."""

    __slots__ = ()


class DefaultKey(str):
    """The name of an option that the user has not set, so that an inherited value wins."""

    __slots__ = ()


class ConvertedText(str):
    """The text of a scenario or an override, with the data that it was written from."""

    __slots__ = ('data',)
    data: Any

    def __new__(cls, text: str, data: Any = None) -> Self:
        """Attach *data* to *text*."""
        converted = super().__new__(cls, text)
        converted.data = data
        return converted


def replacing(component: str | dict[str, Any]) -> Any:
    """Mark a component's name, or its mapping ``{name: options}``, as a complete value."""
    if isinstance(component, str):
        return ReplacingName(component)
    return {ReplacingName(name): options for name, options in component.items()}


def with_merge_rules(node: Node, text: str) -> Node:
    """Return the tree that was parsed from *text*, with the merge rules of its Python objects."""
    return _marked(node, text.data) if isinstance(text, ConvertedText) else node


def _marked(node: Node, data: Any) -> Node:
    if isinstance(data, ReplacingName):
        return replace(node, merging='replace')
    if isinstance(data, list):
        return replace(node, value=list(map(_marked, node.value, data)))
    if not isinstance(data, dict):
        return node
    children = dict(node.value)
    for key, item in data.items():
        if isinstance(key, ReplacingName):
            node = replace(node, merging='replace')
        if isinstance(key, DefaultKey):
            children[key] = replace(children[key], merging='default')
        elif key in children:  # the parser drops an invalid key
            children[key] = _marked(children[key], item)
    return replace(node, value=children)
