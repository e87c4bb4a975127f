"""Add suggested fixes to validation errors.

Each suggestion is tried on a copy of the scenario. This selects the best suggestion and reveals the
errors nested under a misspelled or misplaced key, which are then reported too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.keys.document import Node, Place
from bosphorus.simulator.keys.spelling import shape_at, standard_key
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.places import key_of
from bosphorus.simulator.scenario.reading.suggestions.related import (
    key_listing,
    name_listing,
    pointers,
    related_names,
)
from bosphorus.simulator.scenario.reading.suggestions.repairs import (
    DottedKeys,
    Repair,
    in_dotted_key,
    repairs_for,
    unknown_component,
    with_setting,
    written_path,
)
from bosphorus.simulator.scenario.reading.suggestions.rewrites import Rewrite, as_yaml
from bosphorus.simulator.scenario.reading.suggestions.slots import category_of
from bosphorus.simulator.signatures import Catalogue, Violation, format_path
from bosphorus.simulator.signatures.describe import example, flow
from bosphorus.simulator.signatures.hints import question
from bosphorus.simulator.signatures.problems import unknown_key
from bosphorus.simulator.signatures.synonyms import CLIENT_FRACTIONS, NAME_SYNONYMS

Validate = Callable[[Node], list[Violation]]

MAX_REPAIRS = 20
"""Maximum number of errors per run for which fixes are tried. The rest get no suggestion."""

_OPTIMIZER = ('learning', 'optimizer')

_RELATED_CATEGORIES = {
    'training': ('optimizers', 'aggregation', 'sync', 'protocols', 'all_reduces', 'compressors'),
    'optimizers': ('training',),
    'aggregation': ('training', 'all_reduces'),
    'models': ('profiles',),
    'stragglers': ('faults',),
    'topologies': ('overlays',),
}
"""The categories whose components users look for in each category.

Elsewhere, an equal name is a coincidence: a `linear` schedule is not the `linear` model.
Profiles have no entry, because training a model and simulating its costs are different experiments.
"""


class Explanation(NamedTuple):
    """The errors of a run, and the run with all suggested fixes if these make it valid.

    Each error is paired with the scenario tree that its path refers to.
    """

    errors: list[tuple[Node, Violation]]
    repaired: Node | None


def with_suggestions(tree: Node, validate: Validate, dotted: DottedKeys = ()) -> Explanation:
    """Return a run's validation errors with suggested fixes added to their messages.

    An error is left out if the fix for another error also fixes it.

    Parameters
    ----------
    tree : Node
        A run that does not validate, in standard spelling.
    validate : callable
        Returns the violations of a tree.
    dotted : collection
        See `DottedKeys`.
    """
    remaining = validate(tree)
    # Names come first, because they decide which keys are valid.
    pending = sorted(remaining, key=lambda violation: violation.kind != 'unknown_name')
    origins = dict.fromkeys(pending, tree)
    fixes: dict[Violation, list[Repair]] = {}
    for count, violation in enumerate(pending):  # the list grows as nested violations are found
        is_open = count < MAX_REPAIRS and violation in remaining
        repairs = list(repairs_for(tree, violation, dotted)) if is_open else []
        results = [validate(repair.tree) for repair in repairs]
        revealed = [[new for new in result if new not in origins] for result in results]
        costs = [*map(Repair.cost, repairs, revealed)]
        if best := [index for index, cost in enumerate(costs) if cost == min(costs)]:
            fixes[violation] = [repairs[index] for index in best]
            tree, remaining = repairs[best[0]].tree, results[best[0]]
            pending.extend(revealed[best[0]])
            origins |= dict.fromkeys(revealed[best[0]], tree)
    errors = []
    for violation, origin in origins.items():
        repairs = fixes.get(violation, [])
        if repairs and (rewrite := repairs[0].rewrite):
            advice = _line(rewrite, origin, violation, remaining, dotted)
            errors.append((origin, _with_line(violation, origin, advice)))
        elif repairs or violation in remaining:
            errors.append((origin, _with_suggestion(violation, origin, repairs, dotted)))
    if [(other.kind, other.place) for other in remaining] == [('missing_key', _OPTIMIZER)]:
        # Unlike a topology or an algorithm, the suggested optimizer causes no errors of its own.
        tree = with_setting(tree, _OPTIMIZER, Node('sgd'))
        remaining = validate(tree)
    is_certain = not remaining and not any(repairs[0].is_occupied for repairs in fixes.values())
    return Explanation(errors, tree if is_certain else None)


def _line(
    rewrite: Rewrite,
    tree: Node,
    violation: Violation,
    remaining: list[Violation],
    dotted: DottedKeys,
) -> str:
    """Return the advice for a rewrite. It offers the line only if that has no *remaining* error."""
    reason = f' {rewrite.reason}'.rstrip()
    path, value = (*rewrite.section, rewrite.key), as_yaml(rewrite.value)
    is_dotted = in_dotted_key(tree, violation.place, dotted)
    is_valid = not any(other.place[: len(path)] == path for other in remaining)
    if rewrite.destination and (is_dotted or not is_valid):
        return f'{reason} Move it to {format_path((*rewrite.section, *rewrite.destination))}.'
    if not is_valid:
        return reason
    if is_dotted:
        return f'{reason} Set {format_path(path)} to `{value}` instead.'
    replaced = [*rewrite.replaces, rewrite.key] if tree.at(path) else rewrite.replaces
    keys = ' and '.join(f'`{key}`' for key in replaced)
    return f'{reason} Write `{rewrite.key}: {value}` in place of {keys}.'


def _with_line(violation: Violation, tree: Node, advice: str) -> Violation:
    if violation.kind == 'unknown_key':
        return violation._replace(message=unknown_key(advice + key_listing(violation.place[:-1])))
    if violation.kind == 'unknown_name':
        return _with_name_advice(violation, tree, advice)
    return violation._replace(message=Diagnostic(violation.message + advice, violation.kind))


def _with_suggestion(
    violation: Violation, tree: Node, repairs: Sequence[Repair], dotted: DottedKeys
) -> Violation:
    """Return a copy of a validation error with suggested fixes added to its message."""
    if violation.kind == 'unknown_name':
        return _with_name_advice(violation, tree, guess=repairs[0].guess if repairs else '')
    if (
        violation.kind != 'unknown_key'
        or violation.place[-1] in shape_at(violation.place[:-1]).without
    ):
        return violation
    key, parent = str(violation.place[-1]), shape_at(violation.place[:-1])
    paths = ' or '.join(format_path(repair.destination) for repair in repairs)
    if not repairs:
        return violation._replace(message=unknown_key(pointers(key, violation.place)))
    if repairs[0].guess:
        advice = question(repairs[0].guess)
        node = tree.at(written_path(tree, violation.place))
        if key.lower() in CLIENT_FRACTIONS.split() and node and node.value == 1:
            advice += ' For all clients, write 100%, because 1 is one client.'
    elif repairs[0].setting:
        advice = f' Set `{repairs[0].setting}` in {paths}.'
    elif repairs[0].is_occupied and not in_dotted_key(tree, violation.place, dotted):
        advice = f' It belongs in {paths}, which is already set.'
    else:
        advice = f' Move it to {paths}.'
    if violation.place[0] == 'training' and key in ('lr', 'learning_rate', 'momentum', 'optimizer'):
        outer = parent.standard('outer_optimizer')
        if paths.startswith('learning') and outer in parent.names:
            advice += f' For the outer update, use `{outer}` instead.'
    return violation._replace(message=unknown_key(advice + key_listing(violation.place[:-1])))


def _with_name_advice(
    violation: Violation, tree: Node, line: str = '', guess: str = ''
) -> Violation:
    """Add the best available advice to the error for an unknown component name."""
    catalogue = shape_at(violation.place[:-1] if violation.at_key else violation.place).catalogue
    if catalogue is None or tree.at(written_path(tree, violation.place)) is None:
        return violation
    name, options = unknown_component(violation, tree)
    hint = f' {catalogue.hint(name) or ""}'.rstrip()
    if name.lower() == 'none' and shape_at(violation.place[:-1]).is_list:
        line = ' For none, write the empty list `[]`.'
    advice = line or hint or _other_category(name, catalogue, violation.place) or question(guess)
    if advice:
        message = f'Unknown {catalogue.kind} {name!r}.{advice}{name_listing(catalogue)}'
    else:
        message = violation.message + related_names(name, options, catalogue)
    return violation._replace(message=Diagnostic(message, violation.kind))


def _other_category(name: str, catalogue: Catalogue[Any], place: Place) -> str:
    """Return a hint if *name* is registered in a related category, or ''."""
    related = _RELATED_CATEGORIES.get(category_of(catalogue), ())
    sections = [standard_key(key_of(other)) for other in related if name in CATALOGUES[other]]
    if not sections or (name in NAME_SYNONYMS and catalogue.closest(name)):
        return ''  # as a rule, `fedavg` is the mean
    if 'learning.simulate_as' in sections and place[:2] == ('learning', 'model'):
        return (
            f' To simulate its costs, set `learning.simulate_as: {name}`. Then train a small '
            'model here, such as mlp, or remove `data` and `model` for a timing-only run.'
        )
    return f' It belongs in {" or ".join(sections)}.'


def with_example(violation: Violation) -> Violation:
    """Add a component's example to the error that one of its required options is missing."""
    if violation.kind != 'missing_key' or len(violation.place) < 2:
        return violation
    *path, component, _ = map(str, violation.place)
    registry = shape_at(path).catalogue
    if registry is None or (name := registry.resolve(component)) is None:
        return violation
    message = f'{violation.message} Example: `{flow(example(registry, name))}`.'
    return violation._replace(message=Diagnostic(message, violation.kind))
