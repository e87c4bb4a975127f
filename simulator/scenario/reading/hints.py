"""Add suggested fixes to validation errors.

Each suggestion is tried on a copy of the scenario. This selects the best suggestion and reveals the
errors nested under a misspelled or misplaced key, which are then reported too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from simulator._diagnostics import Diagnostic
from simulator.catalogue import Shape, Violation, format_path
from simulator.catalogue.hints import question, valid
from simulator.catalogue.problems import unknown_key
from simulator.scenario.document import Node
from simulator.scenario.reading.merge import merge, nest_node
from simulator.scenario.spelling import scenario_shape, standardize_names

__all__ = ['preferred_path', 'with_suggestions', 'written_path']

Place = tuple[str | int, ...]
Validate = Callable[[Node], list[Violation]]

MAX_REPAIRS = 20
"""Maximum number of errors per run for which fixes are tried. The rest get no suggestion."""

_KNOWN_MOVES: dict[str, tuple[str, ...]] = {
    'byzantine': ('adversary', 'workers'),
    'attackers': ('adversary', 'workers'),
    'algorithm': ('training',),
    'network': ('cluster', 'link'),
}
"""Top-level keys that users often try, mapped to the section that holds those settings."""

_NOT_PART_OF_A_RUN = ('variants', 'vary', 'search', 'compare')


class _Repair(NamedTuple):
    """A candidate fix for a validation error, together with the corrected scenario."""

    tree: Node
    guess: str = ''
    destination: tuple[str, ...] = ()
    is_occupied: bool = False

    def cost(self, revealed: Sequence[Violation]) -> tuple[bool, int, int]:
        """Return the sort key of this fix, where lower is better.

        It prefers an unset destination, then fewer new violations, then a shorter path.
        """
        return self.is_occupied, len(revealed), len(self.destination)


def with_suggestions(tree: Node, validate: Validate) -> Iterator[tuple[Node, Violation]]:
    """Yield a run's validation errors with suggested fixes added to their messages.

    Each error is paired with the scenario tree that its path refers to.

    Parameters
    ----------
    tree : Node
        A run that does not validate, in standard spelling.
    validate : callable
        Returns the violations of a tree.
    """
    pending = validate(tree)
    seen = set(pending)
    repaired = tree
    origins = dict.fromkeys(pending, tree)
    reworded = {}
    for count, violation in enumerate(pending):  # the list grows as nested violations are found
        repairs = list(_repairs(repaired, violation)) if count < MAX_REPAIRS else []
        revealed = [[new for new in validate(repair.tree) if new not in seen] for repair in repairs]
        costs = [
            repair.cost(violations) for repair, violations in zip(repairs, revealed, strict=True)
        ]
        best = [index for index, cost in enumerate(costs) if cost == min(costs)]
        reworded[violation] = _with_suggestion(
            violation, repaired, [repairs[index] for index in best]
        )
        if best:
            repaired = repairs[best[0]].tree
            pending.extend(revealed[best[0]])
            seen.update(revealed[best[0]])
            origins |= dict.fromkeys(revealed[best[0]], repaired)
    remaining = validate(repaired)
    for violation in pending:
        # a key that is only missing because it is misspelled or misplaced is reported once
        if violation in remaining or violation.kind != 'missing_key':
            yield origins[violation], reworded[violation]


def written_path(tree: Node, place: Sequence[str | int]) -> Place:
    """Convert the path of a validation error to the corresponding path in the file.

    The two differ where the file omits the name of a default component.
    """
    shape = scenario_shape()
    written: Place = ()
    for key in place:
        kinds, shape = shape.catalogue, shape.at(key)
        node = _node_at(tree, written)
        if not (kinds and key == kinds.unnamed and node and kinds.leaves_out_name(node.value)):
            written = (*written, key)
    return written


def _repairs(tree: Node, violation: Violation) -> Iterator[_Repair]:
    place = written_path(tree, violation.place)
    node = _node_at(tree, place)
    if node is None or not place:
        return
    key, parent = str(place[-1]), _shape_at(violation.place[:-1])
    if violation.kind == 'unknown_key':
        if key not in parent.without:
            yield from _try_renaming(tree, place, parent.closest(key))
            yield from _try_moving(tree, place, node)
    elif violation.kind == 'unknown_name' and violation.at_key and parent.catalogue is not None:
        yield from _try_renaming(tree, place, parent.catalogue.closest(key))
    elif violation.kind == 'unknown_name' and isinstance(node.value, str):
        catalogue = _shape_at(violation.place).catalogue
        if guess := catalogue and catalogue.closest(node.value):
            yield _Repair(_with_node(tree, place, replace(node, value=guess)), guess=guess)


def _try_renaming(tree: Node, place: Place, guess: str | None) -> Iterator[_Repair]:
    parent = tree.trail(place)[-2]
    if guess is None:
        return
    if guess in parent.value:  # the intended key is also present, so there is nothing to retry
        yield _Repair(tree, guess=guess)
        return
    children = {guess if key == place[-1] else key: child for key, child in parent.value.items()}
    changed = _with_node(tree, place[:-1], replace(parent, value=children))
    yield _Repair(standardize_names(changed, scenario_shape()), guess=guess)


def _try_moving(tree: Node, place: Place, node: Node) -> Iterator[_Repair]:
    key = str(place[-1])
    parent = tree.trail(place)[-2]
    siblings = {name: child for name, child in parent.value.items() if name != key}
    rest = _with_node(tree, place[:-1], replace(parent, value=siblings))
    known = [_KNOWN_MOVES[key]] if len(place) == 1 and key in _KNOWN_MOVES else []
    destinations = known or list(_valid_paths(key, rest, scenario_shape(), ()))
    # prefer a destination in the same section
    nearby = [path for path in destinations if len(place) > 1 and path[0] == place[0]]
    # the keys of an adversary, such as `rounds`, mean something else in other sections
    for path in nearby if nearby or place[0] == 'adversary' else destinations:
        if not known and _node_at(rest, path) is not None:
            yield _Repair(rest, destination=path, is_occupied=True)
        else:
            moved = merge(rest, nest_node(path, node, node.key or node.mark), scenario_shape())
            yield _Repair(moved, destination=path)


def _valid_paths(
    key: str, node: Node | None, shape: Shape, path: tuple[str, ...]
) -> Iterator[tuple[str, ...]]:
    """Yield the paths at which *key* would be valid, given the run's selected components."""
    value = node.value if node is not None else None
    children = value if isinstance(value, dict) else {}
    if shape.catalogue is not None:
        name = value if isinstance(value, str) else next(iter(children), '')
        if name and shape.catalogue.resolve(name):
            yield from _valid_paths(key, children.get(name), shape.at(name), (*path, name))
        # an option of the unnamed component
        elif shape.spellings.standard(key) in shape.spellings.aliases:
            yield (*path, shape.spellings.standard(key))
        return
    for name in shape.names:
        if not path and name in _NOT_PART_OF_A_RUN:
            continue
        if name == shape.standard(key):
            yield (*path, name)
        # assume Byzantine workers; consider other roles only if the run mentions them
        elif path != ('adversary',) or name in (children or ('workers',)):
            yield from _valid_paths(key, children.get(name), shape.at(name), (*path, name))


def _with_suggestion(violation: Violation, tree: Node, repairs: Sequence[_Repair]) -> Violation:
    """Return a copy of a validation error with suggested fixes added to its message."""
    if violation.kind != 'unknown_key':
        return _with_other_category(violation, tree)
    key, parent = str(violation.place[-1]), _shape_at(violation.place[:-1])
    if key in parent.without:
        return violation
    destinations = ' or '.join(preferred_path(repair.destination) for repair in repairs)
    if not repairs:
        owners = _components_with(key, violation.place)
        advice = f' It is an option of {", ".join(owners)}.' if owners else ''
    elif repairs[0].guess:
        advice = question(repairs[0].guess)
    elif repairs[0].is_occupied:
        advice = f' It belongs in {destinations}, which is already set.'
    else:
        advice = f' Move it to {destinations}.'
    listing = valid('keys', parent.preferred_names) or ' This component has no options.'
    return violation._replace(message=unknown_key(f'{advice}{listing}'))


def preferred_path(place: Place) -> str:
    """Format the path of a key, with the name that listings offer for that key."""
    last = [_shape_at(place[:-1]).spellings.preferred(str(key)) for key in place[-1:]]
    return format_path((*place[:-1], *last))


def _components_with(key: str, place: Place) -> list[str]:
    """Return the names of the components in the same category that have the option *key*.

    For a key at the top level or in `learning`, return the training algorithms that have it.
    """
    catalogue = _shape_at(place[:-2]).catalogue
    if place[:-1] in ((), ('learning',)):
        catalogue = scenario_shape().at('training').catalogue
    entries = map(catalogue.entry, catalogue) if catalogue is not None else ()
    return [entry.name for entry in entries if entry.spellings.standard(key) in entry.parameters]


def _with_other_category(violation: Violation, tree: Node) -> Violation:
    """Add a hint if an unknown component name is registered in a different category."""
    from simulator.registry import CATALOGUES
    from simulator.registry.places import key_of

    node = _node_at(tree, written_path(tree, violation.place))
    if violation.kind != 'unknown_name' or node is None:
        return violation
    name = str(violation.place[-1] if violation.at_key else node.value)
    catalogue = _shape_at(violation.place[:-1] if violation.at_key else violation.place).catalogue
    sections = {key_of(category): None for category, other in CATALOGUES.items() if name in other}
    if catalogue is None or not sections or catalogue.hint(name):
        return violation
    advice = f' It belongs in {" or ".join(sections)}.'
    if 'learning.simulate_as' in sections and violation.place[:2] == ('learning', 'model'):
        advice = (
            f' To simulate its costs, set `learning.simulate_as: {name}` and train a small '
            'model here, such as mlp.'
        )
    message = f'Unknown {catalogue.kind} {name!r}.{advice}{valid("names", catalogue.names)}'
    return violation._replace(message=Diagnostic(message, violation.kind))


def _shape_at(place: Place) -> Shape:
    shape = scenario_shape()
    for key in place:
        shape = shape.at(key)
    return shape


def _node_at(tree: Node, place: Place) -> Node | None:
    trail = tree.trail(place)
    return trail[-1] if len(trail) > len(place) else None


def _with_node(tree: Node, path: Place, node: Node) -> Node:
    """Return a copy of *tree* with the node at *path* replaced by *node*."""
    if not path:
        return node
    children = tree.value.copy()
    children[path[0]] = _with_node(children[path[0]], path[1:], node)
    return replace(tree, value=children)
