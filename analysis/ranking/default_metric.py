"""Choose the metric and the baseline of a study from its stored runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from math import isfinite
from typing import Any, Final

import numpy as np

from bosphorus.analysis.arrangement.factors import (
    Factors,
    Topic,
    find_attack_factors,
    find_factors,
    find_topics,
    settings_of,
)
from bosphorus.analysis.groups import Group, plain, request_order
from bosphorus.analysis.values.run_values import even, value_of
from bosphorus.simulator.results.measures import default_measure
from bosphorus.simulator.results.schema.entries import Best
from bosphorus.simulator.results.what_if import index_file

ROUNDING: Final = 1e-5  # relative effect of summing float32 values in another order

_SAME_TOKENS = 1.001  # ratio up to which the total times give the times per token to three digits


def latest_comparisons(groups: Sequence[Group]) -> list[Mapping[str, Any]]:
    """Return the `compare` section of the latest request for each scenario."""
    runs = sorted((run for group in groups for run in group.runs), key=request_order)
    return [*{run.name: run.manifest.get('compare') or {} for run in runs}.values()]


def stated_direction(by: str, groups: Sequence[Group]) -> Best | None:
    """Return the direction that `compare.best` states for the metric *by*, if any."""
    defaults = [
        name for group in groups for name in group.first.manifest.get('compared_by', {}).values()
    ]
    for section in latest_comparisons(groups):
        if 'best' in section and by in ([section['by']] if 'by' in section else defaults):
            best: Best = section['best']
            return best
    return None


def choose_metric(groups: Sequence[Group], *, allow_equal: bool = False) -> str:
    """Return the requested metric, or else a default that the study changes.

    With *allow_equal*, the default stays the final score even if all variants have the same.
    """
    requested = {str(section.get('by') or '') for section in latest_comparisons(groups)}
    if len(requested) == 1 and (by := requested.pop()):
        return by
    scored = 'loss'
    for key, name in (('test_perplexity', 'perplexity'), ('test_accuracy', 'accuracy')):
        if any(group.first.summary.get(key) is not None for group in groups):
            scored = name
            break
    factors = find_factors(groups)
    varied = {key for group in groups for key in group.vary}
    for factor in find_attack_factors(factors, groups):
        varied.update(settings_of(factor, factors, groups))
    declared: dict[str, str] = {}
    for group in groups:
        declared |= group.first.manifest.get('compared_by', {})
    scenarios = [group.scenario for group in groups]
    tokens = [value for group in groups if (value := value_of('tokens', group.first)) > 0]
    equal_tokens = max(tokens, default=0) <= _SAME_TOKENS * min(tokens, default=0)
    by = default_measure(
        scenarios, scored, varied, even=even(groups), equal_tokens=equal_tokens, declared=declared
    ).by
    # A what-if analysis selected its changes for the metric that was expected before the runs.
    is_fixed = allow_equal or any(index_file(group.first.folder).exists() for group in groups)
    if by == f'final_{scored}' and not is_fixed and (sets := _differing_in_time(groups, factors)):
        return 'time_per_round' if all(map(even, sets)) else 'time_per_epoch'
    return by


def _differing_in_time(groups: Sequence[Group], factors: Factors) -> list[list[Group]]:
    """Return the groups to compare by time, if the conditions or the choices change no model.

    The result has one list per condition if only the choices leave the model as it is.
    """
    topics = find_topics(factors, groups)
    if Topic.ADVERSARY in topics.values():  # an attack without effect is a finding
        return []
    if not any(isfinite(value_of('final_loss', group.first)) for group in groups):
        return []

    def split_by(keys: Sequence[str]) -> list[list[Group]]:
        parts: dict[str, list[Group]] = {}
        for index, group in enumerate(groups):
            parts.setdefault(plain([factors[key][index] for key in keys]), []).append(group)
        return [*parts.values()]

    choices = [factor for factor in factors if topics[factor].is_choice]
    if _changes_only_time(split_by(choices)) or _changes_only_time([groups]):
        return [[*groups]]
    # The first choice is ranked under the others, as algorithms are under each batch size.
    first = ['variant'] if 'variant' in factors else sorted(choices, key=topics.__getitem__)[:1]
    for ranked in (choices, first):
        by_condition = split_by([factor for factor in factors if factor not in ranked])
        if _changes_only_time(by_condition):
            return by_condition
    return []


def _changes_only_time(sets: Sequence[Sequence[Group]]) -> bool:
    is_same_model = all(_agree('final_loss', s) and _agree('final_accuracy', s) for s in sets)
    return is_same_model and not all(_agree('time_per_round', groups) for groups in sets)


def _agree(metric: str, groups: Sequence[Group]) -> bool:
    """Return whether *groups* share seeds, and have the same value of a metric in each."""
    first, *others = (group.by_seed(partial(value_of, metric)) for group in groups)
    return all(
        (seeds := first.keys() & other.keys())
        and all(np.isclose(first[s], other[s], ROUNDING, 0, equal_nan=True) for s in seeds)
        for other in others
    )
