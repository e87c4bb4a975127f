"""Find candidate fixes for a validation error, each applied to a copy of the scenario."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from bosphorus.simulator.keys.document import Mark, Node, Place, node_of, parse
from bosphorus.simulator.keys.spelling import scenario_shape, shape_at, standardize_names
from bosphorus.simulator.registry import PROFILES
from bosphorus.simulator.scenario.reading.merge import merge, nest_node
from bosphorus.simulator.scenario.reading.suggestions.destinations import (
    SECTION_SYNONYMS,
    destinations,
    paths_in,
    selected,
)
from bosphorus.simulator.scenario.reading.suggestions.outer_options import outer_option
from bosphorus.simulator.scenario.reading.suggestions.related import (
    with_options,
)
from bosphorus.simulator.scenario.reading.suggestions.rewrites import (
    Rewrite,
    component_rewrites,
    key_rewrites,
)
from bosphorus.simulator.scenario.reading.suggestions.slots import words
from bosphorus.simulator.signatures import Catalogue, Violation
from bosphorus.simulator.signatures.hints import synonym

DottedKeys = Collection[tuple[Mark | None, str | int]]
"""The parts of the keys in `vary` and `--set`, each with its source position."""


class Repair(NamedTuple):
    """A candidate fix for a validation error, together with the corrected scenario."""

    tree: Node
    guess: str = ''
    destination: Place = ()
    is_occupied: bool = False
    setting: str = ''
    rewrite: Rewrite | None = None

    def cost(self, revealed: Sequence[Violation]) -> tuple[bool, int, bool, int]:
        """Return the sort key of this fix, where lower is better.

        It prefers an unset destination, then fewer new violations, then a rename or move to
        a rewrite, then a shorter path. Destinations that are already set tie, so all are named.
        """
        length = 0 if self.is_occupied else len(self.destination)
        return self.is_occupied, len(revealed), self.rewrite is not None, length


def written_path(tree: Node, place: Sequence[str | int]) -> Place:
    """Convert the path of a validation error to the corresponding path in the file.

    The two differ where the file omits the name of a default component.
    """
    shape = scenario_shape()
    written: Place = ()
    for key in place:
        kinds, shape = shape.catalogue, shape.at(key)
        node = tree.at(written)
        if not (kinds and key == kinds.unnamed and node and kinds.leaves_out_name(node.value)):
            written = (*written, key)
    return written


def in_dotted_key(tree: Node, place: Place, dotted: DottedKeys) -> bool:
    """Return whether the key at *place* comes from a dotted key in `vary` or `--set`."""
    return bool(place) and (tree.trail(place)[-1].key, place[-1]) in dotted


def repairs_for(tree: Node, violation: Violation, dotted: DottedKeys) -> Iterator[Repair]:
    """Yield the candidate fixes for *violation*."""
    place = written_path(tree, violation.place)
    node = tree.at(place)
    if node is None or not place:
        return
    key, parent = str(place[-1]), shape_at(violation.place[:-1])
    if violation.kind != 'unknown_key':
        yield from _component_repairs(tree, place, violation)
    elif key not in parent.without:
        yield from _try_renaming(tree, place, parent.closest(key))
        if not synonym(key, {name: name for name in parent.names}):
            yield from [*_try_moving(tree, place, node)] or _try_completing(tree, place, dotted)
        yield from _try_rewriting(tree, place, dotted)


def _component_repairs(tree: Node, place: Place, violation: Violation) -> Iterator[Repair]:
    """Yield fixes for a value that does not select a component."""
    is_name = violation.kind == 'unknown_name'
    slot = place[:-1] if is_name and violation.at_key else place
    node, catalogue = tree.trail(slot)[-1], shape_at(slot).catalogue
    if catalogue is None:
        return
    for rewrite in component_rewrites(tree, slot):
        yield _rewritten(tree, rewrite, node)
    if not is_name:
        return
    name, options = unknown_component(violation, tree)
    trains = tree.at(('learning', 'data')) or tree.at(('learning', 'simulate_as'))
    if slot == ('learning', 'model') and name in PROFILES and not trains:
        reason = 'Only its costs can be simulated.'
        rewrite = Rewrite(
            slot[:1], 'simulate_as', node.plain(), ('model',), reason, ('simulate_as',)
        )
        yield _rewritten(tree, rewrite, node)
    elif violation.at_key:
        yield from _try_renaming(tree, place, _guess(name, options, catalogue))
    elif guess := catalogue.closest(name):
        yield Repair(tree.with_node(place, replace(node, value=guess)), guess=guess)


def unknown_component(violation: Violation, tree: Node) -> tuple[str, list[str]]:
    """Return the name that an error reports as unknown, and the options written under it."""
    value = tree.trail(written_path(tree, violation.place))[-1].value
    if not violation.at_key:
        return str(value), []
    return str(violation.place[-1]), [*value] if isinstance(value, dict) else []


def _guess(name: str, options: Sequence[str], catalogue: Catalogue[Any]) -> str | None:
    """Return a similar name, or that of the only component with these options and a shared word."""
    names = with_options(options, catalogue) if len(options) > 1 else []
    is_identified = len(names) == 1 and words(name) & words(names[0]) and not catalogue.hint(name)
    return catalogue.closest(name) or (names[0] if is_identified else None)


def _try_rewriting(tree: Node, place: Place, dotted: DottedKeys) -> Iterator[Repair]:
    *_, parent, node = tree.trail(place)
    shape = shape_at(place[:-1])
    is_dotted = in_dotted_key(tree, place, dotted)
    # One line can only replace keys that are written in one mapping.
    unknown = {
        key: child.plain()
        for key, child in parent.value.items()
        if child is node or not (is_dotted or (child.key, key) in dotted or key in shape.names)
    }
    if shape.catalogue is not None or not (
        rewrite := next(key_rewrites(tree, place, unknown), None)
    ):
        return
    if is_dotted and len(rewrite.destination) == 1:  # the key moves, and its values stay
        rewrite = rewrite._replace(value=node.plain())
    yield _rewritten(tree, rewrite, node)


def _rewritten(tree: Node, rewrite: Rewrite, node: Node) -> Repair:
    section = tree.trail(rewrite.section)[-1]
    children = {key: child for key, child in section.value.items() if key not in rewrite.replaces}
    children[rewrite.key] = node_of(rewrite.value, node.mark)
    changed = tree.with_node(rewrite.section, replace(section, value=children))
    return Repair(standardize_names(changed, scenario_shape()), rewrite=rewrite)


def _try_renaming(tree: Node, place: Place, guess: str | None) -> Iterator[Repair]:
    parent = tree.trail(place)[-2]
    if guess is None:
        return
    if guess in parent.value:  # the intended key is also present, so there is nothing to retry
        yield Repair(tree, guess=guess)
        return
    children = {guess if key == place[-1] else key: child for key, child in parent.value.items()}
    changed = tree.with_node(place[:-1], replace(parent, value=children))
    yield Repair(standardize_names(changed, scenario_shape()), guess=guess)


def _try_moving(tree: Node, place: Place, node: Node) -> Iterator[Repair]:
    *section, key = map(str, place)
    rest = _without(tree, place)
    if not section and key in SECTION_SYNONYMS:
        yield Repair(
            with_setting(rest, SECTION_SYNONYMS[key], node), destination=SECTION_SYNONYMS[key]
        )
        return
    if any(isinstance(part, int) for part in place):  # the options of a list item are its own
        return
    paths = destinations(rest, tuple(section), key)
    algorithm = ('training', selected(rest, ('training',)))
    if not paths and tuple(section) in (algorithm, (), ('learning',)):
        options = rest.at(algorithm)
        written = options.plain() if options and isinstance(options.value, dict) else {}
        outer = outer_option(key, shape_at(algorithm), written)
        if outer and outer.option in shape_at(algorithm).names:  # it has its own outer update
            paths = [(*algorithm, outer.option)]
        elif outer and outer.key in written:
            paths = [*paths_in(rest, (*algorithm, outer.key), outer.option)]
        elif outer and outer.default is None:
            paths = destinations(rest, algorithm, outer.option)
        elif outer and isinstance(node.value, int | float):
            setting = outer.setting(node.value)
            yield Repair(
                with_setting(rest, algorithm, parse(setting)), '', algorithm, setting=setting
            )
    for path in paths:
        if rest.at(path) is not None:
            yield Repair(rest, destination=path, is_occupied=True)
        else:
            yield Repair(with_setting(rest, path, node), destination=path)


def _try_completing(tree: Node, place: Place, dotted: DottedKeys) -> Iterator[Repair]:
    """Complete a dotted key that skips levels, such as `alpha`, to a key that the scenario sets."""
    if not in_dotted_key(tree, place, dotted):
        return
    rest, node = _without(tree, place), tree.trail(place)[-1]
    paths = [*_written_places(rest, place[:-1], str(place[-1]))]
    for path in paths:
        changed = with_setting(rest, tuple(map(str, path)), node)
        yield Repair(changed, destination=path, is_occupied=len(paths) > 1)


def _without(tree: Node, place: Place) -> Node:
    parent = tree.trail(place)[-2]
    siblings = {name: child for name, child in parent.value.items() if name != place[-1]}
    return tree.with_node(place[:-1], replace(parent, value=siblings))


def _written_places(tree: Node, section: Place, key: str) -> Iterator[Place]:
    """Yield the places below *section* at which *key* is valid and set."""
    value, shape = tree.trail(section)[-1].value, shape_at(section)
    if isinstance(value, list):
        for index in range(len(value)):
            yield from _written_places(tree, (*section, index), key)
    elif isinstance(value, dict):
        for name in value:
            if name == shape.standard(key) and name in shape.names:
                yield (*section, name)
            yield from _written_places(tree, (*section, name), key)


def with_setting(tree: Node, path: tuple[str, ...], node: Node) -> Node:
    """Return *tree* with *node* merged in at *path*."""
    return merge(tree, nest_node(path, node, node.key or node.mark), scenario_shape())
