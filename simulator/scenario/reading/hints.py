"""Add suggested fixes to validation errors.

Each suggestion is tried on a copy of the scenario. This selects the best suggestion and reveals the
errors nested under a misspelled or misplaced key, which are then reported too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from simulator.diagnostics.messages import Diagnostic
from simulator.scenario.document import Node, parse
from simulator.scenario.reading.destinations import (
    SECTION_SYNONYMS,
    destinations,
    paths_in,
    selected,
)
from simulator.scenario.reading.merge import merge, nest_node
from simulator.scenario.reading.outer_options import outer_option
from simulator.scenario.spelling import scenario_shape, standard_key, standardize_names
from simulator.signatures import Shape, Violation, format_path
from simulator.signatures.hints import question, synonym, valid
from simulator.signatures.problems import unknown_key
from simulator.signatures.synonyms import CLIENT_FRACTIONS, NAME_SYNONYMS

Place = tuple[str | int, ...]
Validate = Callable[[Node], list[Violation]]

MAX_REPAIRS = 20
"""Maximum number of errors per run for which fixes are tried. The rest get no suggestion."""

_RELATED_CATEGORIES = {
    'training': ('optimizers', 'aggregation', 'sync', 'protocols', 'all_reduces', 'compressors'),
    'optimizers': ('training',),
    'aggregation': ('training', 'all_reduces'),
    'models': ('profiles',),
    'profiles': ('models',),
    'stragglers': ('faults',),
    'topologies': ('overlays',),
}
"""The categories whose components users look for in each category.

Elsewhere, an equal name is a coincidence: a `linear` schedule is not the `linear` model.
"""


class _Repair(NamedTuple):
    """A candidate fix for a validation error, together with the corrected scenario."""

    tree: Node
    guess: str = ''
    destination: tuple[str, ...] = ()
    is_occupied: bool = False
    setting: str = ''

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
            if not synonym(key, {name: name for name in parent.names}):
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
    *section, key = map(str, place)
    parent = tree.trail(place)[-2]
    siblings = {name: child for name, child in parent.value.items() if name != key}
    rest = _with_node(tree, place[:-1], replace(parent, value=siblings))
    if not section and key in SECTION_SYNONYMS:
        yield _Repair(_moved(rest, SECTION_SYNONYMS[key], node), destination=SECTION_SYNONYMS[key])
        return
    if any(isinstance(part, int) for part in place):  # the options of a list item are its own
        return
    paths = destinations(rest, tuple(section), key)
    algorithm = ('training', selected(rest, ('training',)))
    if not paths and tuple(section) in (algorithm, (), ('learning',)):
        options = _node_at(rest, algorithm)
        written = options.plain() if options and isinstance(options.value, dict) else {}
        outer = outer_option(key, _shape_at(algorithm), written)
        if outer and outer.option in _shape_at(algorithm).names:  # it has its own outer update
            paths = [(*algorithm, outer.option)]
        elif outer and outer.key in written:
            paths = [*paths_in(rest, (*algorithm, outer.key), outer.option)]
        elif outer and outer.default is None:
            paths = destinations(rest, algorithm, outer.option)
        elif outer and isinstance(node.value, int | float):
            setting = outer.setting(node.value)
            yield _Repair(_moved(rest, algorithm, parse(setting)), '', algorithm, setting=setting)
    for path in paths:
        if _node_at(rest, path) is not None:
            yield _Repair(rest, destination=path, is_occupied=True)
        else:
            yield _Repair(_moved(rest, path, node), destination=path)


def _moved(tree: Node, path: tuple[str, ...], node: Node) -> Node:
    return merge(tree, nest_node(path, node, node.key or node.mark), scenario_shape())


def _with_suggestion(violation: Violation, tree: Node, repairs: Sequence[_Repair]) -> Violation:
    """Return a copy of a validation error with suggested fixes added to its message."""
    if violation.kind != 'unknown_key':
        return _with_other_category(violation, tree)
    key, parent = str(violation.place[-1]), _shape_at(violation.place[:-1])
    if key in parent.without:
        return violation
    paths = ' or '.join(preferred_path(repair.destination) for repair in repairs)
    if not repairs:
        advice = _owners(key, violation.place)
    elif repairs[0].guess:
        advice = question(repairs[0].guess)
        node = _node_at(tree, written_path(tree, violation.place))
        if key.lower() in CLIENT_FRACTIONS.split() and node and node.value == 1:
            advice += ' For all clients, write 100%, because 1 is one client.'
    elif repairs[0].setting:
        advice = f' Set `{repairs[0].setting}` in {paths}.'
    elif repairs[0].is_occupied:
        advice = f' It belongs in {paths}, which is already set.'
    else:
        advice = f' Move it to {paths}.'
    if violation.place[0] == 'training' and key in ('lr', 'learning_rate', 'momentum', 'optimizer'):
        outer = parent.standard('outer_optimizer')
        if paths.startswith('learning') and outer in parent.names:
            advice += f' For the outer update, use `{outer}` instead.'
    listing = valid('keys', parent.preferred_names) or ' This component has no options.'
    return violation._replace(message=unknown_key(f'{advice}{listing}'))


def preferred_path(place: Place) -> str:
    """Format the path of a key, with the name that listings offer for that key."""
    last = [_shape_at(place[:-1]).spellings.preferred(str(key)) for key in place[-1:]]
    return format_path((*place[:-1], *last))


def _owners(key: str, place: Place) -> str:
    """Return a sentence that names the related components with the option *key*, or ''.

    These are the other components of the same category. For a key at the top level, in `learning`
    or in `cluster`, they are the training algorithms or topologies.
    """
    sections: dict[Place, list[Place]] = {
        (): [('training',), ('cluster', 'topology')],
        ('learning',): [('training',)],
        ('cluster',): [('cluster', 'topology')],
    }
    catalogues = [_shape_at(path).catalogue for path in sections.get(place[:-1], [place[:-2]])]
    entries = [
        catalogue.entry(name)
        for catalogue in catalogues
        if catalogue is not None
        for name in catalogue
    ]
    if names := [e.name for e in entries if e.spellings.standard(key) in e.parameters]:
        return f' It is an option of {", ".join(names)}.'
    owners: dict[str, list[str]] = {}
    for entry in entries:
        if option := synonym(key, {name: name for name in entry.parameters}):
            owners.setdefault(option, []).append(entry.name)
    options = [f'`{option}` of {", ".join(names)}' for option, names in owners.items()]
    return f' See the option {", or ".join(options)}.' if options else ''


def _with_other_category(violation: Violation, tree: Node) -> Violation:
    """Add a hint if an unknown component name is registered in a different category."""
    from simulator.registry import CATALOGUES
    from simulator.registry.places import key_of

    node = _node_at(tree, written_path(tree, violation.place))
    if violation.kind != 'unknown_name' or node is None:
        return violation
    name = str(violation.place[-1] if violation.at_key else node.value)
    catalogue = _shape_at(violation.place[:-1] if violation.at_key else violation.place).catalogue
    own = next((category for category, other in CATALOGUES.items() if other is catalogue), '')
    related = _RELATED_CATEGORIES.get(own, ())
    sections = [standard_key(key_of(other)) for other in related if name in CATALOGUES[other]]
    if catalogue is None or not sections or catalogue.hint(name):
        return violation
    if name in NAME_SYNONYMS and catalogue.closest(name):  # as a rule, `fedavg` is the mean
        return violation
    advice = f' It belongs in {" or ".join(sections)}.'
    if 'learning.simulate_as' in sections and violation.place[:2] == ('learning', 'model'):
        advice = (
            f' To simulate its costs, set `learning.simulate_as: {name}`. Then train a small '
            'model here, such as mlp, or remove `data` and `model` for a timing-only run.'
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
