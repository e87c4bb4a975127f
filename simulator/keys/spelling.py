"""Translate the keys and component names of a scenario into their standard spelling."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, reduce
from typing import Any, NamedTuple

from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.schema import ScenarioFile
from bosphorus.simulator.signatures import Shape


@dataclass(frozen=True, slots=True)
class Implied(Node):
    """An option that follows from a component's alias, such as `buckets: auto` from `ddp`.

    An option that follows only on GPU nodes is null, and has its value there in *on_gpus*.
    """

    on_gpus: Any = None


@dataclass(frozen=True, slots=True)
class LibraryOptions(Node):
    """The options of a component whose *alias* implies defaults, as `ddp` does buckets and gloo."""

    cpu_messaging: str = ''
    alias: str = ''
    implied: Mapping[str, Implied] = field(default_factory=dict)

    def with_resets(self) -> LibraryOptions:
        """Return the options with the alias's default in place of each written null."""
        resets = {
            key: replace(self.implied[key], merging='replace')
            for key, option in self.value.items()
            if key in self.implied and option.value is None and not isinstance(option, Implied)
        }
        return replace(self, value=self.value | resets)


class AliasDefaults(NamedTuple):
    """The defaults that the alias of a run's algorithm implies on some clusters.

    Attributes
    ----------
    on_gpus : mapping
        The training options on GPU nodes.
    cpu_messaging : str
        The `cluster.messaging` under TCP without GPUs, or ''.
    """

    on_gpus: Mapping[str, Any]
    cpu_messaging: str = ''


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
    node = _with_implied_options(node, shape)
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


def _with_implied_options(node: Node, shape: Shape) -> Node:
    """Write out the options that the alias of a component implies, before that alias is lost."""
    is_name = isinstance(node.value, str)
    selected = {node.value: Node({}, node.mark, node.mark)} if is_name else node.value
    if shape.catalogue is None or not isinstance(selected, dict) or len(selected) != 1:
        return node
    [(name, options)] = selected.items()
    implied = shape.catalogue.implied_options(name)
    if not implied or not isinstance(options.value, dict | None):
        return node
    written = {key: Implied(value, options.mark, options.key) for key, value in implied.items()}
    for key, value in shape.catalogue.implied_options(name, on_gpus=True).items():
        written[key] = Implied(None, options.mark, options.key, value)
    values = {**written, **(options.value or {})}
    messaging = shape.catalogue.implied_messaging(name)
    if options.value is None:  # null resets all options
        options = replace(options, merging='replace')
    options = LibraryOptions(
        values, options.mark, options.key, messaging, name, written, merging=options.merging
    ).with_resets()
    return replace(node, value={name: options})


def with_aliases(node: Node) -> Any:
    """Return *node* as plain data, with an alias such as `ddp` in place of what it implies."""
    if isinstance(node, Implied):
        return None  # the null that restored it
    if not isinstance(node.value, dict):
        return node.plain()
    return {
        child.alias if isinstance(child, LibraryOptions) else key: with_aliases(child)
        for key, child in node.value.items()
        if not isinstance(child, Implied) or child.merging == 'replace'
    }


def alias_defaults(tree: Node) -> AliasDefaults:
    """Return the defaults that the alias of a run's algorithm implies, such as `ddp` does."""
    training = tree.value.get('training')
    components = training.value.values() if training and isinstance(training.value, dict) else ()
    on_gpus = {
        key: option.on_gpus
        for component in components
        if isinstance(component.value, dict)
        for key, option in component.value.items()
        if isinstance(option, Implied) and option.on_gpus is not None
    }
    libraries = (node.cpu_messaging for node in components if isinstance(node, LibraryOptions))
    return AliasDefaults(on_gpus, next(libraries, ''))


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
