"""Give the samples, time or traffic behind a comparison, where its scores would hide them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from bosphorus.analysis.arrangement.factors import topic_of
from bosphorus.analysis.groups import Group, differences
from bosphorus.analysis.ranking.budget import budget_ratios, is_final_value, work_ratio, work_unit
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.answer import Answer
from bosphorus.analysis.report.summary.caveats.budgets import (
    MORE_WORK,
    find_costlier_lead,
    find_overshoot,
    is_reversed,
)
from bosphorus.analysis.report.summary.outcomes import (
    Comparison,
    has_no_mean,
    name_beside,
    summary_mean,
    ties,
    where_all,
)
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose, join_list, join_words
from bosphorus.analysis.report.summary.settings import find_cells
from bosphorus.analysis.text import quantity, times
from bosphorus.analysis.values.endings import ending

_COSTLIER: Final = 1.5  # ratio of time or traffic from which it decides between tied scores


def cost_clause(study: Study, answer: Answer) -> Phrase:
    """Give the costs behind one of the comparisons that *answer* states, with its condition."""
    clause, pair = describe_costs(study, answer.stated)
    if not pair or study.compared or pair.ahead.index == pair.behind.index:
        return clause
    (_, place), _ = find_cells(study.design, pair.groups)
    where = where_all(study.design, [place])
    result = str(answer.result)
    is_named = f'{where}:' in result or result.startswith(f'{where},')
    return join_words('there' if is_named else where, clause, separator=', ')


def describe_costs(
    study: Study, comparisons: Sequence[Comparison]
) -> tuple[Phrase, Comparison | None]:
    """State what a leader spent, or else what one of two tied groups saved. Return the pair too."""
    if pair := find_overshoot(study, comparisons):
        return _describe_overshoot(study, pair), pair
    if pair := find_costlier_lead(study, comparisons):
        return _describe_lead(study, pair), pair
    if pair := find_cheaper_tie(study, comparisons):
        return _describe_tie(study, pair), pair
    return EMPTY, None


def find_cheaper_tie(study: Study, comparisons: Iterable[Comparison]) -> Comparison | None:
    """Return the tie in a final value whose time or traffic differs most, if by half or more."""
    criterion = study.criterion
    factors = []
    for pair in comparisons if is_final_value(criterion) else ():
        is_scored = not any(has_no_mean(criterion, group) for group in pair.groups)
        is_tied = ties([pair]) or criterion.format.look_equal(*pair.groups)
        if is_scored and is_tied and _is_choice(pair) and not criterion.unlike(pair.groups):
            savings = [*_savings(*pair.groups).values(), *_savings(*pair.groups[::-1]).values()]
            factors += [(factor, pair) for factor in savings]
    return max(factors, key=lambda entry: entry[0])[1] if factors else None


def _is_choice(pair: Comparison) -> bool:
    """Return whether a user chooses between two groups. A faster network is not a saving."""
    keys = differences([group.scenario for group in pair.groups])
    return pair.ahead.index != pair.behind.index or all(topic_of(key).is_choice for key in keys)


def _savings(group: Group, rival: Group) -> dict[str, float]:
    """Return the factors by which *group* needed clearly less traffic and time than *rival*."""
    ratios = budget_ratios(rival, group, minimum=_COSTLIER)
    return {name: ratios[name] for name in ('traffic', 'time') if name in ratios}


def _describe_tie(study: Study, pair: Comparison) -> Phrase:
    cheaper, rival = pair.groups if _savings(*pair.groups) else pair.groups[::-1]
    amounts = [
        f'{times(factor)} times {direction} {name}'
        for direction, groups in (('less', (cheaper, rival)), ('more', (rival, cheaper)))
        for name, factor in _savings(*groups).items()
    ]
    names = name_beside(study, cheaper, rival), name_beside(study, rival, cheaper)
    return compose('{} needed {} than {}', names[0], join_list(amounts), names[1])


def _describe_overshoot(study: Study, pair: Comparison) -> Phrase:
    more, less = pair.groups if work_ratio(*pair.groups) > 1 else pair.groups[::-1]
    template = f'{{}}, because its last round passed `stop.{ending(more.first)}`'
    return compose(template, _describe_work(study, more, less))


def _describe_lead(study: Study, pair: Comparison) -> Phrase:
    ahead, behind = pair.groups
    own, other = (quantity(summary_mean(g, 'simulated_seconds'), 'seconds') for g in pair.groups)
    clause = name_beside(study, ahead, behind) + ' took'
    if work_ratio(ahead, behind) >= MORE_WORK:
        clause = _describe_work(study, ahead, behind) + ' in'
    clause = compose('{} {}, and {} took {}', clause, own, name_beside(study, behind, ahead), other)
    return clause + '; at equal time, the order reverses' * is_reversed(study, pair)


def _describe_work(study: Study, more: Group, less: Group) -> Phrase:
    name, ratio = name_beside(study, more, less), times(work_ratio(more, less))
    return compose('{} processed {} times the {}', name, ratio, work_unit((more, less)))
