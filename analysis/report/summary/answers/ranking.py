"""The answer under one condition: a winner, a tie, or a single result."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations

from bosphorus.analysis.groups import Group, differences
from bosphorus.analysis.ranking.budget import common_budget, is_cost, is_final_value
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.significance import adjust_p_values
from bosphorus.analysis.ranking.verdict import Verdict, evaluate
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.answer import NOT_SIGNIFICANT, UNTESTED, Answer, qualifier
from bosphorus.analysis.report.summary.answers.backdoor import max_results
from bosphorus.analysis.report.summary.outcomes import (
    Comparison,
    against_best,
    has_no_mean,
    placed_result,
    sameness,
)
from bosphorus.analysis.report.summary.sentence import (
    EMPTY,
    Phrase,
    as_name,
    compose,
    join_few,
    join_list,
)
from bosphorus.analysis.text import quantity


def ranking(study: Study, groups: Sequence[Group]) -> Answer:
    """Name the best of *groups* and the next one, or those that tie for first place."""
    verdict = evaluate(study.sentence_criterion, groups)
    if not verdict.tests:
        return _single_result(study.sentence_criterion, verdict.order[0], groups)
    answer = _describe(study.sentence_criterion, verdict, max_results(study))
    pairs = against_best(verdict)
    return answer._replace(
        result=about_training(answer.result, groups),
        stated=[pair for pair in pairs if pair.behind in answer.named],
        unstated=[pair for pair in pairs if pair.behind not in answer.named],
        quoted=[group for group in groups if group.label in answer.result.texts('name')],
    )


def value_range(study: Study, groups: Sequence[Group]) -> Answer | None:
    """Give the extremes of results that have no winner, such as partitions, unless they agree."""
    criterion = study.sentence_criterion
    ranked = criterion.ranked(group for group in groups if not has_no_mean(criterion, group))
    if not ranked or criterion.format.look_equal(ranked[0], ranked[-1]):
        return None
    best, worst = ranked[0], ranked[-1]
    # The results selected these two, so all pairs are one family.
    tests = adjust_p_values({(a, b): criterion.test(b, a) for a, b in combinations(ranked, 2)})
    extremes = sorted((best, worst), key=criterion.mean)
    values = join_list([f'{criterion.format.mean(g)} with {g.label}' for g in extremes])
    result = compose('{} was {}', criterion.names.subject, 'between ' * (len(ranked) > 2) + values)
    pair = Comparison(best, worst, tests[best, worst])
    return Answer(result, pair.groups, [pair], doubt=qualifier(pair.test))


def _describe(criterion: Criterion, verdict: Verdict, max_tied: int) -> Answer:
    """Describe the first variant and its closest rivals."""
    first, second, *_ = verdict.order
    shown = verdict.order if len(verdict.order) <= max_tied else verdict.order[:2]
    if verdict.winner and not criterion.format.look_equal(first, second):
        return Answer(_lead(criterion, criterion.names.wins, shown), [first, second])
    alike = [group for group in verdict.tests if criterion.format.look_equal(first, group)]
    tests = {g: test for g, test in verdict.tests.items() if g in (*verdict.level, *alike)}
    if rivals := [group for group, test in tests.items() if test.limit][:1]:
        return Answer(_undecided(criterion, [first, *rivals]), [first, *rivals])
    if rivals := [group for group in verdict.contested if group not in alike][:1]:
        how = 'in most seeds' if has_no_mean(criterion, rivals[0]) else 'in the paired test'
        results = list_results(criterion, [first, *rivals])
        return Answer(results, [first, *rivals], doubt=compose('the latter did better {}', how))
    equal = [group for group, test in tests.items() if test.contrast.equal or group in alike]
    is_untested = any(test.too_few_seeds for g, test in tests.items() if g not in equal)
    if equal and (is_untested or len(equal) == len(tests)):
        is_all = len(equal) == len(verdict.tests)
        same = f'had {sameness(criterion, [first, *equal])}the same {criterion.names.title}'
        claim = same if is_all else f'shared the {criterion.names.superlative}'
        names = join_few([*map(as_name, (first, *equal))], 2)
        result = compose('{} {}: {}', names, claim, criterion.format.result(first))
        return Answer(result, [first, *equal], doubt=UNTESTED if is_untested else EMPTY)
    if is_untested:
        claim = f'had the {criterion.names.superlative}'
        return Answer(_lead(criterion, claim, shown), [first, second], doubt=UNTESTED)
    rivals = [group for group in tests if not has_no_mean(criterion, group)] or [*tests]
    tied = [first, *rivals]
    if len(tied) > max_tied or any(has_no_mean(criterion, group) for group in tied):
        return _counted_tie(criterion, tied)
    return _tie(criterion, tied, verdict.order)


def _lead(criterion: Criterion, claim: str, groups: Sequence[Group]) -> Phrase:
    first, *others = groups
    result = compose('{} {}: {}', as_name(first), claim, placed_result(criterion, first))
    rivals = [group for group in others if not has_no_mean(criterion, group)]
    return compose('{}, versus {}', result, _results(criterion, rivals)) if rivals else result


def _tie(criterion: Criterion, tied: list[Group], order: Sequence[Group]) -> Answer:
    """Give the variants that the first does not beat."""
    result = list_results(criterion, tied)
    if len(tied) < len(order) and tied == order[: len(tied)]:
        names = join_list([*map(as_name, tied)])
        values = join_list([*map(criterion.format.mean, tied)])
        result = compose('{} {}: {}', names, criterion.names.wins, values)
    doubt = compose('none of them is significantly ahead') if tied[2:] else NOT_SIGNIFICANT
    return Answer(result, tied, doubt=doubt)


def _counted_tie(criterion: Criterion, tied: list[Group]) -> Answer:
    """Give only the best result of a tie."""
    first, *rivals = tied
    best = f'the {criterion.names.superlative}: {criterion.format.result(first)}'
    if alike := [as_name(group) for group in rivals if criterion.format.look_equal(first, group)]:
        result = compose('{} shared {}', join_few([as_name(first), *alike], 2), best)
        return Answer(result, tied, doubt=compose('no variant is significantly ahead'))
    doubt = compose('it is not significantly ahead of {}', join_few([*map(as_name, rivals)], 3))
    return Answer(compose('{} had {}', as_name(first), best), tied, doubt=doubt)


def list_results(criterion: Criterion, groups: Sequence[Group]) -> Phrase:
    """Give the results of *groups* without ranking them."""
    return compose('{} was {}', criterion.names.subject, _results(criterion, groups))


def _results(criterion: Criterion, groups: Sequence[Group]) -> Phrase:
    return join_list(
        [compose('{} for {}', placed_result(criterion, g), as_name(g)) for g in groups]
    )


def _undecided(criterion: Criterion, groups: Sequence[Group]) -> Phrase:
    """Say that the bounds of their costs to the target do not separate two groups."""
    results = [
        as_name(group) + f' ({criterion.format.mean(group)})' * (not has_no_mean(criterion, group))
        for group in groups
    ]
    return compose('{} is undecided between {}', criterion.names.subject, join_list(results))


def _single_result(criterion: Criterion, group: Group, groups: Sequence[Group]) -> Answer:
    """Describe the only group that recorded the primary metric."""
    result = compose('{} was {}', criterion.names.subject, placed_result(criterion, group))
    if others := [as_name(other) for other in groups if other is not group]:
        doubt = compose('it was not recorded for {}', join_few(others, 2))
        return Answer(compose('{} for {}', result, as_name(group)), [group], doubt=doubt)
    if is_final_value(criterion) and (budget := common_budget([group])):
        result += f' after {budget}'
    before = quantity(criterion.before(group), criterion.measure.kind)
    if before != '–' and not is_cost(criterion):
        result += f', versus {before} before training'
    return Answer(result, [group])


def about_training(sentence: Phrase, groups: Sequence[Group]) -> Phrase:
    """Make training the subject if *groups* are attacks, of which the weakest does not win."""
    is_attack = sentence.starts_with_name and are_attacks(groups)
    return compose('training with {}', sentence) if is_attack else sentence


def are_attacks(groups: Sequence[Group]) -> bool:
    """Return whether *groups* differ only in their adversary."""
    keys = differences([group.scenario for group in groups])
    return {key.partition('.')[0] for key in keys if not key.endswith('.f')} == {'adversary'}
