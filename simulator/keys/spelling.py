"""Translate the keys and component names of a scenario into their standard spelling."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, reduce
from typing import Any

from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.schema import ScenarioFile
from bosphorus.simulator.signatures import Shape


@cache
def scenario_shape() -> Shape:
    """Return the schema of a scenario file as a `Shape`."""
    return Shape(ScenarioFile)


def shape_at(place: Iterable[str | int]) -> Shape:
    """Return the schema of the value at a key path of a scenario file."""
    return reduce(Shape.at, place, scenario_shape())


def split_key(key: str) -> list[str]:
    """Split a dotted key into its parts, keeping ranges such as `0..7` intact.

    Examples
    --------
    >>> split_key('cluster.overrides.devices.0..7.speed')
    ['cluster', 'overrides', 'devices', '0..7', 'speed']
    >>> split_key('cluster.faults[0].churn')
    ['cluster', 'faults', '0', 'churn']
    """
    return re.split(r'(?<!\.)\.(?!\.)', re.sub(r'\[([0-9]+)\](?=$|[.[])', r'.\1', key))


def standardize_names(node: Node, shape: Shape) -> Node:
    """Return a copy of *node* with all aliases replaced by their standard names.

    Unknown keys, and a second spelling of a key in one mapping, are left for validation to report.
    """
    if node.merging != 'path' and shape.is_single_item(node.value):
        node = replace(node, value=[node])
    if isinstance(node.value, list):
        items = [standardize_names(item, shape.at(index)) for index, item in enumerate(node.value)]
        return replace(node, value=items)
    if isinstance(node.value, dict):
        renamed = shape.rename(node.value)
        children = {key: standardize_names(child, shape.at(key)) for key, child in renamed.items()}
        return replace(node, value=children)
    if isinstance(node.value, str):
        return replace(node, value=shape.standard_value(node.value))
    return node


def standard_path(path: Sequence[str]) -> list[str]:
    """Convert each key of a scenario path to its standard spelling."""
    shape = scenario_shape()
    standard = []
    for key in path:
        standard.append(shape.standard(key))
        shape = shape.at(key)
    return standard


def key_path(key: str) -> list[str]:
    """Return the parts of a dotted key, in standard spelling."""
    return standard_path(split_key(key))


def standard_key(key: str) -> str:
    """Return a dotted key in its standard spelling.

    Examples
    --------
    >>> standard_key('learning.optimizer.AdamW.weight_decay')
    'learning.optimizer.adamw.weight_decay'
    """
    return '.'.join(key_path(key))


def standard_value(key: str, node: Node) -> Any:
    """Convert the YAML node for a dotted key to a Python value, resolving aliases."""
    return standardize_names(node, shape_at(split_key(key))).plain()


def same_key(key: str, known: Iterable[str]) -> str:
    """Return the key in *known* that is an alias of *key*, or *key* itself if there is none."""
    standard = standard_key(key)
    return next((other for other in known if standard_key(other) == standard), key)


def written_keys(layers: Iterable[Node]) -> tuple[str, ...]:
    """Return every dotted key set by the scenario or its overrides, without resolving aliases."""
    return tuple('.'.join(path) for layer in layers for path in _leaves(layer) if path)


def _leaves(node: Node) -> Iterator[tuple[str, ...]]:
    if not isinstance(node.value, dict):
        yield ()
        return
    for key, child in node.value.items():
        yield from ((key, *path) for path in _leaves(child))
