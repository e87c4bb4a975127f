"""Resolve short keys: dotted keys that leave out a component's name, such as `training.overlay`.

A short key sets the option of whichever component a run selects. A component's name takes
precedence over an option of the same name. The `f` of an aggregation rule also reaches the rules
that it wraps, because all of them count the same Byzantine inputs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from bosphorus.simulator.keys.document import Node, node_of
from bosphorus.simulator.keys.spelling import scenario_shape
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.signatures import Choice, Shape

TOLERATED = 'f'


class Gap(NamedTuple):
    """A place at which a dotted key has something else than the name of a component.

    Attributes
    ----------
    place : list of str
        The full path of the setting that selects the component.
    rest : list of str
        The remaining parts of the key, of which the first may be an option.
    node : Node
        The run's value at *place*, or else the default.
    shape : Shape
        The schema of one component at *place*.
    is_default : bool
        Whether *node* is the default.
    """

    place: list[str]
    rest: list[str]
    node: Node
    shape: Shape
    is_default: bool

    @property
    def selected(self) -> list[str]:
        """The names of the components that the run selects here."""
        return [name for name, _ in _components(self.node, self.shape)]

    @property
    def owners(self) -> list[str]:
        """The selected components that have the option."""
        return [name for name in self.selected if has_option(self.shape.at(name), self.rest[0])]

    @property
    def has_similar_option(self) -> bool:
        """Whether the key may be a misspelled option of a selected component."""
        return any(self.shape.at(name).closest(self.rest[0]) for name in self.selected)


def find_gaps(tree: Node, path: Sequence[str], shape: Shape | None = None) -> list[Gap]:
    """Return the gaps of *path* in the run *tree*, up to the first one without a single owner.

    A key that reaches several rules stands for the outermost of them.
    """
    shape = shape or scenario_shape()
    return _find_gaps(tree, reached_keys(tree, path, shape)[0], shape)


def reached_keys(tree: Node, path: Sequence[str], shape: Shape | None = None) -> list[list[str]]:
    """Return a key for each option that *path* sets, which is several only for nested rules.

    Examples
    --------
    >>> from bosphorus.simulator.keys.document import parse
    >>> tree = parse('training: {fedavg: {aggregation: {nnm: {rule: krum}}}}')
    >>> reached_keys(tree, ['training', 'aggregation', 'f'])
    [['training', 'aggregation', 'f'], ['training', 'aggregation', 'rule', 'f']]
    """
    if not path or path[-1] != TOLERATED:
        return [[*path]]
    gaps = _find_gaps(tree, path, shape or scenario_shape())
    if not gaps or gaps[-1].rest != [TOLERATED] or not _holds_rules(gaps[-1].shape):
        return [[*path]]
    return [*_keys_of_rules([*path[:-1]], gaps[-1].node, gaps[-1].shape)] or [[*path]]


def _keys_of_rules(place: list[str], node: Node, shape: Shape) -> Iterator[list[str]]:
    """Yield the key of `f` in the rules that *node* selects, and in the rules within those."""
    for position, (name, options) in enumerate(_components(node, shape)):
        prefix = [*place, str(position)] if isinstance(node.value, list) else place
        own = shape.at(name)
        if has_option(own, TOLERATED):
            yield [*prefix, TOLERATED]
        for slot in own.names:
            if _holds_rules(inner := _item_shape(own.at(slot))):
                rule = _child(options, slot, own)
                if rule.value is None:
                    rule = node_of(_written_default(own.default(slot)), node.mark)
                yield from _keys_of_rules([*prefix, slot], rule, inner)


def _holds_rules(shape: Shape) -> bool:
    return shape.catalogue is not None and RULES in (shape.catalogue, shape.catalogue.wrapped)


def _find_gaps(tree: Node, path: Sequence[str], shape: Shape) -> list[Gap]:
    gaps: list[Gap] = []
    place: list[str] = []
    node, is_default = tree, False
    for index, key in enumerate(path):
        names = []
        if leaves_out_name(key, shape):
            gap = Gap([*place], [*path[index:]], node, _item_shape(shape), is_default)
            if not _is_unnamed_option(gap):
                gaps.append(gap)
                names = gap.owners
                if len(names) != 1:
                    break
        for part in (*names, key):
            place.append(shape.standard(part))
            node = _child(node, place[-1], shape)
            if is_default := node.value is None:
                node = node_of(_written_default(shape.default(place[-1])), tree.mark)
            shape = shape.at(part)
    return gaps


def named_default(
    tree: Node, path: Sequence[str], shape: Shape | None = None
) -> tuple[list[str], Node] | None:
    """Return the place and the value of a default with options, which *path* names in *tree*.

    Examples
    --------
    >>> place, node = named_default(Node({}), 'training.diloco.outer_optimizer.sgd.lr'.split('.'))
    >>> place[-1], node.plain()['sgd']['nesterov']
    ('outer_optimizer', True)
    """
    shape = shape or scenario_shape()
    place: list[str] = []
    node = tree
    for key, name in pairwise(path):
        place.append(shape.standard(key))
        node, default = _child(node, place[-1], shape), shape.default(place[-1])
        shape = shape.at(key)
        if node.value is None and isinstance(default, Choice):
            # A stored scenario shows a shorthand, such as `nesterov`, in its expanded form.
            for choice in default, default.expanded:
                if choice.given and choice.key == shape.standard(name):
                    return place, node_of(_written_default(choice), tree.mark)
    return None


def full_path(tree: Node, path: Sequence[str], shape: Shape | None = None) -> list[str]:
    """Return *path* with the names that it leaves out, as far as the run *tree* has its options.

    Examples
    --------
    >>> from bosphorus.simulator.keys.document import parse
    >>> full_path(parse('learning: {optimizer: adam}'), ['learning', 'optimizer', 'learning_rate'])
    ['learning', 'optimizer', 'adam', 'lr']
    """
    filled = [gap for gap in find_gaps(tree, path, shape) if len(gap.owners) == 1]
    if not filled:
        return [*path]
    last = filled[-1]
    full, shape = [*last.place], last.shape
    for key in (*last.owners, *last.rest):
        full.append(shape.standard(key))
        shape = shape.at(key)
    return full


def short_part(tree: Node, path: Sequence[str]) -> list[str]:
    """Return *path* up to the last option whose component it leaves out.

    The result is [] if *path* is not short, or if the run *tree* lacks that option.

    Examples
    --------
    >>> from bosphorus.simulator.keys.document import parse
    >>> short_part(parse('training: gossip'), ['training', 'overlay', 'torus', 'rows'])
    ['training', 'overlay']
    """
    gaps = find_gaps(tree, path)
    if not gaps or len(gaps[-1].owners) != 1:
        return []
    return [*path[: len(path) - len(gaps[-1].rest) + 1]]


def component_keys(resolved: object, shape: Shape, prefix: str = '') -> Iterator[str]:
    """Yield the dotted key of each component that has options, without positions in lists.

    Examples
    --------
    >>> resolved = {'training': {'all_reduce': {'compression': [{'top_k': {'fraction': 0.1}}]}}}
    >>> [*component_keys(resolved, scenario_shape())]
    ['training.all_reduce', 'training.all_reduce.compression.top_k']
    """
    if isinstance(resolved, list) and expects_name(shape):
        for item in resolved:
            yield from component_keys(item, _item_shape(shape), prefix)
    for key, value in resolved.items() if isinstance(resolved, Mapping) else ():
        if value and isinstance(value, Mapping | list):
            if expects_name(shape) and not leaves_out_name(key, shape):
                yield f'{prefix}{key}'
            yield from component_keys(value, shape.at(key), f'{prefix}{key}.')


def is_short(path: Sequence[str]) -> bool:
    """Return whether the path of a scenario key leaves out the name of a component."""
    shape = scenario_shape()
    for key in path:
        if leaves_out_name(key, shape):
            return True
        shape = shape.at(key)
    return False


def expects_name(shape: Shape) -> bool:
    """Return whether a setting takes a component, or a list of components."""
    return _item_shape(shape).catalogue is not None


def leaves_out_name(key: str, shape: Shape) -> bool:
    """Return whether *key* is neither a name nor a position, although *shape* expects one."""
    registry = _item_shape(shape).catalogue
    return registry is not None and not key.isdecimal() and registry.resolve(key) is None


def has_option(options: Shape, key: str) -> bool:
    """Return whether a component with these *options* accepts *key*, in any spelling."""
    spellings = options.spellings
    return options.standard(key) in (*options.names, *spellings.parts, *spellings.alternatives)


def _components(node: Node, shape: Shape) -> Iterator[tuple[str, Node]]:
    """Yield the standard name and the written options of each component that *node* selects."""
    registry = _item_shape(shape).catalogue
    for item in node.value if isinstance(node.value, list) else [node]:
        written = {item.value: Node({})} if isinstance(item.value, str) else item.value
        if registry is not None and isinstance(written, dict) and len(written) == 1:
            [(key, options)] = written.items()
            if name := registry.resolve(key):
                yield name, options


def _item_shape(shape: Shape) -> Shape:
    return shape.at(0) if shape.is_list else shape


def _is_unnamed_option(gap: Gap) -> bool:
    """Return whether the key belongs to a component that is written without a name anyway."""
    registry = gap.shape.catalogue
    if registry is None or not registry.unnamed:
        return False
    return gap.owners in ([], [registry.unnamed])


def _child(node: Node, key: str, shape: Shape) -> Node:
    """Return the value under a key, a component's name or a list position, or else null."""
    children = dict(_components(node, shape))
    if isinstance(node.value, dict):
        children |= node.value
    if isinstance(node.value, list):
        children |= {str(position): item for position, item in enumerate(node.value)}
    elif expects_name(shape):  # one component stands for a list
        children['0'] = node
    return children.get(key, Node(None))


def _written_default(default: object) -> object:
    """Return a default component, or a list of them, as a scenario would write it."""
    if isinstance(default, list | tuple):
        return [*map(_written_default, default)]
    if isinstance(default, Choice):
        options = default.entry.write(default.options) if default.given else {}
        return {default.key: options}
    return default if isinstance(default, str) else None
