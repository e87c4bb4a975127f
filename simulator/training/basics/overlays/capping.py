"""Cap the `f` of a gossip rule at peers that have too few neighbors for it.

The cap follows from the graph, and never from the models that arrive. Otherwise a lost message
would lower `f` and let an attacker through.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from functools import cache

from bosphorus.simulator.robust.aggregation.application import largest_f, unwrap_rules
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.mixing import can_mix
from bosphorus.simulator.training.basics.overlays.neighbors import Neighborhood
from bosphorus.simulator.training.basics.run_info import RunInfo


def honest_degrees(info: RunInfo, near: Neighborhood, redraw_every: int | None) -> set[int]:
    """Return the in-degrees of the honest peers, which can have any place in a redrawn graph."""
    attackers = set() if redraw_every else {*info.byzantine_at, *info.adversary_at}
    honest = {degree for peer, degree in enumerate(near.in_degrees) if peer not in attackers}
    return honest or set(near.in_degrees)


def highest_f(choice: Choice) -> int:
    """Return the highest `f` of a gossip rule and the rules that it wraps, or 0."""
    return max(map(_own_f, unwrap_rules(choice)))


@cache
def cap_f(choice: Choice, n: int) -> Choice:
    """Return the gossip rule of a peer that mixes *n* models, including its own.

    Examples
    --------
    >>> from bosphorus.simulator.registry import MIXES
    >>> [highest_f(cap_f(MIXES.read({'krum': {'f': 2}}), n)) for n in (3, 5, 7, 9)]
    [0, 1, 2, 2]
    """
    while (f := highest_f(choice)) and not _fits(choice, n):
        choice = _with_limit(choice, min(f - 1, n))
    return choice


def suits_any_peer(choice: Choice, sizes: Collection[int]) -> bool:
    """Return whether `f` needs no cap in a neighborhood of one of these *sizes*.

    Otherwise it is not capped at all, because no peer would use the value that the scenario names.
    """
    return any(cap_f(choice, n) == choice for n in sizes)


def plugin_without_limit(choice: Choice) -> Choice | None:
    """Return a wrapped plug-in whose `f` has no known limit. Some, like IOS, take any value."""
    return next((rule for rule in _plugins_with_f(choice) if not rule.properties.tolerance), None)


def _own_f(rule: Choice) -> int:
    """Return a rule's `f`, unless it is a plug-in's option that can have another meaning."""
    f = rule.options.get('f')
    if rule.is_custom and not _requires_f(rule):
        return 0
    return f if isinstance(f, int) else 0


def _fits(choice: Choice, n: int) -> bool:
    # A plug-in can declare a tolerance without checking its `f` against it.
    declared = (rule for rule in _plugins_with_f(choice) if rule.properties.tolerance)
    return can_mix(choice, n) and all(_own_f(rule) <= largest_f(rule, n) for rule in declared)


def _plugins_with_f(choice: Choice) -> list[Choice]:
    rule = choice.properties.rule(**choice.options)
    rules = unwrap_rules(rule) if rule else []
    return [inner for inner in rules if inner.is_custom and _requires_f(inner)]


def _requires_f(rule: Choice) -> bool:
    return 'f' in rule.catalogue.inferred_options(rule.entry)


def _with_limit(rule: Choice, limit: int) -> Choice:
    options = dict(rule.options)
    if _own_f(rule) > limit:
        options['f'] = limit
    if isinstance(inner := options.get('rule'), Choice):
        options['rule'] = _with_limit(inner, limit)
    return replace(rule, name=rule.key, given=options)
