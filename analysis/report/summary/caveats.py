"""The caveats of a verdict: runs that stopped too early, unequal budgets, and failed runs."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from math import inf
from statistics import fmean
from typing import Final

from markupsafe import Markup

from analysis.budget import UNEQUAL, budget_ratios, is_final_value, reversal_at_equal_time
from analysis.groups import Group
from analysis.load import Run
from analysis.report.phrases import message, say, series, shortlist
from analysis.report.study import Study
from analysis.report.summary.outcomes import (
    Comparison,
    stopped_after,
    subject,
    variant_name,
    where_all,
    where_group,
    with_verb,
)
from analysis.text import quantity, times
from simulator.units import Seconds, parse_quantity

LONGER: Final = 10
"""Factor by which the suggested command raises the limits in `stop`."""

_PER_ROUND: Final = ('rounds_to_target', 'time_per_round', 'rounds_per_second')


def stopped_early(study: Study, comparisons: Sequence[Comparison]) -> Markup:
    """Describe the first variant whose runs were stopped too early to decide a comparison."""
    criterion = study.criterion
    group = next(_stopped_groups(study, comparisons), None)
    if group is None:
        return Markup('')
    name, where = _name_and_place(study, group)
    template = '{} {}{}, but was stopped after {} and might still be ahead.'
    if not any(pair.test.limit == 'stop' and _may_lead(study, pair, group) for pair in comparisons):
        template = '{} {}{} within {}; longer runs might decide the comparison.'
    return say(template, name, with_verb(criterion, group), where, stopped_after(criterion, group))


def _stopped_groups(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Group]:
    for pair in comparisons:
        if pair.test.limit == 'stop':
            yield from (g for g in (pair.behind, pair.ahead) if _stopped_runs(study, g))


def _stopped_runs(study: Study, group: Group) -> list[Run]:
    """Return the runs that missed the target without diverging."""
    bounds = map(study.criterion.bounds, group.runs)
    return [run for run, (low, high) in zip(group.runs, bounds, strict=True) if low < high == inf]


def _may_lead(study: Study, pair: Comparison, group: Group) -> bool:
    """Return whether *group* has spent less on average than its rival in *pair* needed."""
    if group is not pair.behind:
        return False
    spent = fmean(low for low, _ in study.criterion.seed_bounds(group).values())
    return spent < study.criterion.mean(pair.ahead) < inf


def _name_and_place(study: Study, group: Group) -> tuple[Markup, str]:
    return subject(study.design, group.index), where_group(study, group)


def extension_notice(settings: Sequence[str]) -> Markup:
    """Return the advice to repeat a command with the `extension_settings`, if there are any."""
    if not settings:
        return Markup('')
    options = shlex.join(word for setting in settings for word in ('--set', setting))
    return message(f'To extend the runs, repeat your command with `{options}`.')


def extension_settings(study: Study, comparisons: Sequence[Comparison]) -> list[str]:
    """Return the `KEY=VALUE` settings that continue the runs to the target, if any need it."""
    groups = study.groups if study.missed else _stopped_groups(study, comparisons)
    runs = [run for group in groups for run in _stopped_runs(study, group)]
    stops = [run.scenario.get('stop') or {} for run in study.runs]
    limits = {
        key: max(_limit(run, key) for run in study.runs)
        for key in ('rounds', 'steps', 'epochs', 'time')
        if any(stop.get(key) is not None for stop in stops)
    }
    if not runs or not limits:
        return []
    settings = [
        f'stop.{key}={LONGER * limit:.12g}{"s" * (key == "time")}' for key, limit in limits.items()
    ]
    if target := study.criterion.target:
        settings.append(f'stop.{target.figure.removeprefix("test_")}={target.value}')
    return settings


def _limit(run: Run, key: str) -> float:
    """Return one limit in a run's `stop` as a number, or 0 if it is not set."""
    limit = (run.scenario.get('stop') or {}).get(key) or 0
    return parse_quantity(limit, Seconds) if key == 'time' and limit else float(limit)


def coarse_evaluation(comparisons: Sequence[Comparison]) -> Markup:
    """State that the target was checked too rarely to decide the first comparison."""
    if not comparisons or comparisons[0].test.limit != 'evaluation':
        return Markup('')
    return message(
        'Some runs reached the target between two evaluations, which hides the difference; set '
        '`evaluate.every: 1 round`.'
    )


def reversals(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Markup]:
    """Describe each lead in a final value that is reversed at equal simulated time."""
    criterion = study.criterion
    bound = 'at least' if criterion.measure.best == 'lowest' else 'at most'
    for ahead, behind in _leads(study, comparisons):
        if result := reversal_at_equal_time(criterion, ahead, behind):
            budget = _larger_budget(study, ahead, behind)
            yield say(
                '{}; after {} each, {} was ahead, with {} versus {} {}.',
                budget or say('{} ran longer', _name(study, ahead, behind)),
                quantity(result.seconds, 'seconds'),
                _name(study, behind, ahead),
                quantity(result.rival, criterion.measure.kind),
                bound,
                quantity(result.leader, criterion.measure.kind),
            )


def unequal_budgets(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Markup]:
    """Describe each lead in a final value that was gained with a much larger budget."""
    for ahead, behind in _leads(study, comparisons):
        if clause := _larger_budget(study, ahead, behind):
            yield say('{} of {}.', clause, _name(study, behind, ahead))


def cost_without_lead(study: Study, comparisons: Sequence[Comparison]) -> Markup:
    """Describe a much larger budget if no final value is ahead, since the cost then decides."""
    criterion = study.criterion
    if not is_final_value(criterion) or _leads(study, comparisons):
        return Markup('')
    pairs = [pair[:2] for pair in comparisons if not any(map(criterion.failed_seeds, pair[:2]))]
    pairs += [(second, first) for first, second in pairs]
    if not (unequal := [pair for pair in pairs if budget_ratios(*pair)]):
        return Markup('')
    more, less = max(unequal, key=lambda pair: max(budget_ratios(*pair).values()))
    return say('{} of {}.', _larger_budget(study, more, less), _name(study, less, more))


def _leads(study: Study, comparisons: Sequence[Comparison]) -> list[tuple[Group, Group]]:
    """Return the pairs in which a report names one group as ahead in a final value."""
    if not is_final_value(study.criterion):
        return []
    pairs = [
        (ahead, behind)
        for ahead, behind, test in comparisons
        if test.significant or (test.too_few_seeds and not test.contrast.equal)
        if not study.criterion.failed_seeds(behind)
    ]
    return [*dict.fromkeys(pairs)]


def _name(study: Study, group: Group, other: Group) -> Markup:
    """Name a group by its variant, or by its condition if *other* is the same variant."""
    if group.index != other.index:
        return variant_name(study, group)
    name, where = _name_and_place(study, group)
    return name + where


def _larger_budget(study: Study, ahead: Group, behind: Group) -> Markup:
    """Return a clause such as `A had 8.4 times the time and 9.6 times the traffic`, or ''."""
    ratios = sorted(budget_ratios(ahead, behind).items(), key=lambda item: item[0] != 'time')
    if not ratios:
        return Markup('')
    amounts = series([f'{times(ratio)} times the {resource}' for resource, ratio in ratios[:2]])
    clause = say('{} used {}', _name(study, ahead, behind), amounts)
    where = where_group(study, ahead) if ahead.index != behind.index else ''
    return say('{}, {}', where.strip(), clause) if where else clause


def unequal_rounds(study: Study, comparisons: Sequence[Comparison]) -> Markup:
    """State that a metric per round compares rounds of different size."""
    pairs = [pair[:2] for pair in comparisons]
    if study.criterion.by not in _PER_ROUND or not pairs:
        return Markup('')
    summaries = [group.first.summary for pair in pairs for group in pair]
    sizes = [(summary.get('samples') or 0) / (summary.get('rounds') or 1) for summary in summaries]
    if not 0 < UNEQUAL * min(sizes) <= max(sizes):
        return Markup('')
    return say(
        'The rounds differ in size: {:,.0f} to {:,.0f} samples per round.', min(sizes), max(sizes)
    )


def failures(study: Study) -> Markup:
    """Name the variants that diverged or missed the target, apart from a failed baseline."""
    design, criterion = study.design, study.criterion
    cells = {(group.index, 0): group for group in study.compared} or design.cells
    failed = {place: g for place, g in sorted(cells.items()) if criterion.failed_seeds(g)}
    if study.compared:  # the first sentence describes the baseline
        failed = {place: g for place, g in failed.items() if g.index != design.baseline}
    if not failed:
        return Markup('')
    names = [subject(design, variant) for variant in dict.fromkeys(v for v, _ in failed)]
    verbs = {with_verb(criterion, group) for group in failed.values()}
    verb = verbs.pop() if len(verbs) == 1 else f'{criterion.fails} in some or all seeds'
    if criterion.by == 'worst_accuracy':
        verb += ' under the worst attack'
    places = {frozenset(p for v, p in failed if v == variant) for variant, _ in failed}
    if not study.compared:
        is_shared = len(places) == 1
        verb += (
            f' {where_all(design, sorted(places.pop()))}' if is_shared else ' under some conditions'
        )
    return say('{} {}.', shortlist(names, 2), verb)
