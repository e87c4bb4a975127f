"""Generate a report's headline, the opening sentences that summarize the results."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise

import numpy as np
from markupsafe import Markup

from analysis.design import Design
from analysis.groups import Group
from analysis.measures import Criterion
from analysis.report.comparison import against_baseline, against_reference, has_no_mean, outcome
from analysis.report.margins import largest_lead, winning_leads
from analysis.report.privacy import epsilon_sentence, sweeps_epsilon
from analysis.report.scaling import scaling_sentence
from analysis.report.study import Study
from analysis.report.words import MAX_NAMES, bold, capital, format_test, say, series, shortlist
from analysis.significance import MAX_SEEDS, Evidence
from analysis.statistics import SAME, SEEDS
from analysis.text import count, quantity
from analysis.verdict import Lead, Verdict, evaluate, leads, verdicts

__all__ = ['headline']

ELSEWHERE = '; elsewhere, no variant was significantly ahead of all others'


def headline(study: Study) -> list[Markup]:
    """Return the sentences that summarize the results of a study."""
    if all(np.isnan(study.criterion.mean(group)) for group in study.groups):
        return [say('The runs are compared by {}, but no run recorded it.', study.criterion.title)]
    if study.unlike and study.criterion.unlike(study.groups):
        return [capital(say('{}.', study.unlike))]
    sentences = _joined(against_reference(study) or against_baseline(study))
    if not sentences and study.compared:
        sentences = _single_condition(study, study.compared)
    elif not sentences:
        sentences = _joined(_along_axis(study) if study.design.axis else _by_condition(study))
    if sweeps_epsilon(study):
        # For a single variant, the sentence on epsilon replaces the one on the swept option.
        compares = len(study.design.variants) > 1 or study.design.reference is not None
        sentences = [epsilon_sentence(study), *(sentences if compares else [])]
    if study.missed:
        sentences = [say('{}', study.missed), *sentences]
    if study.unlike:
        sentences = [say('{}.', study.unlike), *sentences]
    sentences += [*_worst_nodes(study), scaling_sentence(study)]
    return [capital(sentence) for sentence in sentences if sentence]


def _joined(sentences: Sequence[Markup]) -> list[Markup]:
    """Join a result and the sentences on its size and certainty into one item of the headline."""
    return [Markup(' ').join(map(capital, sentences))] if sentences else []


def _worst_nodes(study: Study) -> list[Markup]:
    """Report the lowest accuracy among honest nodes, if the primary metric averages over nodes."""
    design, criterion = study.design, study.criterion
    one_condition = len(design.conditions) == 1 or len(design.ends) == 1
    if criterion.by != 'final_accuracy' or not criterion.averaged or not one_condition:
        return []
    place = design.ends[0] if design.ends else 0
    lowest = Criterion(study.groups, 'lowest_accuracy')
    groups = [
        group
        for group in design.under(place)
        if 'lowest_accuracy' in group.first.summary and not lowest.diverged(group)
    ]
    if not 0 < len(groups) <= MAX_NAMES:
        return []
    template = '{} with {}' if len(design.variants) > 1 else '{}'
    values = [say(template, lowest.format_mean(g), bold(design.variants[g.index])) for g in groups]
    where = f'{design.where(place)}, ' if design.ends else ''
    return [say('{}the worst honest node reached {}.', where, series(values))]


def _single_condition(study: Study, groups: Sequence[Group]) -> list[Markup]:
    """Describe which variant is best in a study that has only one condition.

    Variants that diverged or missed the target in some seeds are mentioned too.
    """
    criterion = study.criterion
    verdict = evaluate(criterion, groups)
    if not any(map(criterion.arrived, verdict.order)):
        return [say('No variant {}.', criterion.arrives)]
    censored = [group for group in verdict.order if not np.isfinite(criterion.mean(group))]
    counts = _success_counts(criterion, censored)
    if len(verdict.order) == 1:
        return counts or [_single_variant(criterion, verdict.order[0], groups)]
    if verdict.winner is not None:
        return [_winner(criterion, verdict), *counts]
    return [*counts, _no_winner(criterion, verdict)]


def _single_variant(criterion: Criterion, group: Group, groups: Sequence[Group]) -> Markup:
    """Describe the result of a study in which only one variant recorded the primary metric."""
    value = criterion.format_mean(group)
    before = quantity(criterion.before(group), criterion.measure.kind)
    sentence = say('{}: {}', criterion.title, value)
    if before == value:
        sentence += ', the same as before training'
    elif before != '–':
        direction = 'up' if criterion.mean(group) > criterion.before(group) else 'down'
        sentence += f', {direction} from {before} before training'
    if (seeds := len({run.seed for run in group.runs})) > 1:
        sentence += f' (mean of {seeds} seeds)'
    if others := [bold(other) for other in groups if other is not group]:
        sentence += say(' for {}; not recorded for {}', bold(group), shortlist(others))
    return sentence + '.'


def _winner(criterion: Criterion, verdict: Verdict) -> Markup:
    first, second = verdict.order[:2]
    sentence = say('{} {}', bold(first), criterion.wins)
    if np.isfinite(criterion.mean(first)):
        sentence += f': {criterion.format_mean(first)}'
    if criterion.measure.kind == 'share' and all(map(criterion.diverged, verdict.order[1:])):
        # a difference from its accuracy of 0 would mean nothing
        return say('{}; {} diverged.', sentence, shortlist([*map(bold, verdict.order[1:])]))
    if np.isfinite(criterion.mean(second)):
        sentence += say(', versus {} for {}', criterion.format_mean(second), bold(second))
    return say('{}{}.', sentence, format_test(verdict.tests[second]))


def _no_winner(criterion: Criterion, verdict: Verdict) -> Markup:
    first, *rivals = verdict.level
    tests = [verdict.tests[group] for group in rivals]
    names = [_with_value(criterion, group) for group in verdict.level]
    beaten = [_with_value(criterion, group) for group in verdict.order if group in verdict.beaten]
    if all(test.contrast.equal for test in tests):
        equal = shortlist([bold(group) for group in verdict.level])
        sentence = say(
            '{} had the same {}: {}.', equal, criterion.title, criterion.format_mean(first)
        )
    elif seeds := [test.contrast.seeds for test in tests if test.too_few_seeds]:
        template = '{} had the {} {}, followed by {}; {}.'
        best = criterion.measure.best
        untested = _describe_untested(seeds[0])
        return say(template, names[0], best, criterion.title, shortlist(names[1:]), untested)
    elif verdict.contested:
        template = '{} had the better mean {}, but {} did better in the paired test, so {}.'
        better = shortlist([_with_value(criterion, group) for group in verdict.contested])
        sentence = say(template, names[0], criterion.title, better, 'there is no clear winner')
    elif len(tests) == 1:
        statistics = format_test(tests[0], interval=not tests[0].significant)
        template = '{} did not differ significantly in {}{}.'
        sentence = say(template, series(names), criterion.title, statistics)
    else:  # the rivals may still differ from each other
        template = '{} was not significantly ahead of {} in {}{}.'
        statistics = format_test(tests[0], interval=False)
        sentence = say(template, names[0], shortlist(names[1:]), criterion.title, statistics)
    if beaten:
        random = any(verdict.behind[group].drawn for group in verdict.beaten)
        label = say('Significantly behind {}', bold(first)) if random else 'Behind'
        sentence += say(' {}: {}.', label, shortlist(beaten))
    return sentence + _more_seeds([verdict])


def _describe_untested(seeds: int) -> str:
    if not seeds:
        return 'the variants share no seed, so significance was not tested'
    return f'with {count(str(seeds), "seeds")}, significance was not tested ({SEEDS} are needed)'


def _more_seeds(undecided: Sequence[Verdict]) -> str:
    """Return a sentence that estimates how many seeds are needed to determine a winner.

    Returns '' if more seeds would not help, or if no test was run.
    """
    candidates = [
        verdict
        for verdict in undecided
        if len(verdict.level) > 1
        and not verdict.contested
        and not any(np.isnan(verdict.tests[group].p_value) for group in verdict.level[1:])
    ]
    if not candidates:
        return ''
    seeds = min(filter(None, (verdict.seeds_needed for verdict in candidates)), default=None)
    amount = f'about {seeds}' if seeds else f'more than {MAX_SEEDS}'
    return f' At the observed effect size, naming a winner would take {amount} seeds.'


def _with_value(criterion: Criterion, group: Group) -> Markup:
    """Format a variant as `name (mean)`, omitting the mean if it is not finite."""
    if not np.isfinite(criterion.mean(group)):
        return bold(group)
    return say('{} ({})', bold(group), criterion.format_mean(group))


def _success_counts(criterion: Criterion, censored: Sequence[Group]) -> list[Markup]:
    """Describe how many seeds of each variant reached the target or converged."""
    verb = 'reached the target' if criterion.by.endswith('_to_target') else 'converged'
    by_count: dict[str, list[Markup]] = {}
    for group in censored:
        finite = np.isfinite([*criterion.values(group).values()])
        by_count.setdefault(f'{finite.sum()} of {len(finite)}', []).append(bold(group))
    parts = [
        say('{} {}in {} seeds', shortlist(names), f'{verb} ' * (index == 0), fraction)
        for index, (fraction, names) in enumerate(by_count.items())
    ]
    return [say('{}.', shortlist(parts))] if parts else []


def _along_axis(study: Study) -> list[Markup]:
    """Describe which variant is best in each range of the swept parameter."""
    design, criterion = study.design, study.criterion
    if len(design.variants) == 1 or _all_equal(study):
        return [_trend(study)]
    ranges = leads(criterion, design)
    if not ranges:
        return [_describe_undecided(study), *_best_value(study)]
    first = say('{} {}', bold(design.variants[ranges[0].variant]), criterion.wins)
    if ranges[0][1:] == (design.conditions[0].value, design.conditions[-1].value):
        return [say('{} at every {}.', first, design.axis_noun), *winning_leads(study)]
    shown = ranges if len(ranges) <= MAX_NAMES else [ranges[0], ranges[-1]]
    parts = [say('{} {}', first, _range(design, ranges[0], design.on))]
    for before, lead in pairwise(shown):
        name = '' if lead.variant == before.variant else bold(design.variants[lead.variant]) + ' '
        parts.append(say('{}{}', name, _range(design, lead)))
    omitted = len(ranges) - len(shown)
    between = f' (the winner changes {omitted} more times in between)' if omitted else ''
    undecided = any(verdict.winner is None for verdict in _rankings(study))
    return [say('{}{}{}.', series(parts), between, ELSEWHERE * undecided), *winning_leads(study)]


def _trend(study: Study) -> Markup:
    """Describe how the metric changes with the swept parameter when the variants do not differ."""
    design, criterion = study.design, study.criterion
    groups = [group for _, group in design.along(0)]
    values = [criterion.format_mean(group) for group in groups]
    if has_no_mean(criterion, groups[0]) or has_no_mean(criterion, groups[-1]):
        return _trend_with_failures(study)
    same = ' was the same for all variants' if len(design.variants) > 1 else ''
    if len(set(values)) == 1:
        template = '{}{} at every {}: {}.'
        return say(template, criterion.title, same or ' was the same', design.axis_noun, values[0])
    subject = f'{criterion.title}{same and f"{same}; it"}'
    ends = values[0], design.where(0), values[-1], design.where(-1)
    sentence = say('{} went from {} {} to {} {}', subject, *ends)
    winner = evaluate(criterion, groups).winner
    if winner is not None and winner in groups[1:-1]:
        optimum = design.where(groups.index(winner))
        sentence += say(' and was {} {}', criterion.measure.best, optimum)
    elif winner is None:
        sentence += _untested_optimum(study, groups)
    return sentence + '.'


def _trend_with_failures(study: Study) -> Markup:
    """Describe a sweep at one of whose ends training diverged or missed the target.

    The sentence gives the outcome at both ends, and at the value with the best mean.
    """
    design, criterion = study.design, study.criterion
    places = {
        group: place for (variant, place), group in sorted(design.cells.items()) if not variant
    }
    groups = list(places)
    if not any(criterion.arrived(group) and not criterion.diverged(group) for group in groups):
        return say('Training {} at every {}.', outcome(criterion, groups[0]), design.axis_noun)
    best = criterion.ranked(groups)[0]
    parts = [
        f'{outcome(criterion, group)} {design.where(places[group])}'
        for group in groups
        if group in (groups[0], best, groups[-1])
    ]
    return say('Training {}.', series(parts))


def _untested_optimum(study: Study, groups: list[Group]) -> Markup:
    """Describe a best mean between the ends of a sweep, if the seeds are too few to test it."""
    criterion, seeds = study.criterion, max(len(group.runs) for group in groups)
    means = [criterion.mean(group) for group in groups]
    if seeds >= SEEDS or not np.isfinite(means).all():
        return Markup('')
    best = means.index(max(means) if criterion.better(max(means), min(means)) else min(means))
    value = criterion.format_mean(groups[best])
    if value in (criterion.format_mean(groups[0]), criterion.format_mean(groups[-1])):
        return Markup('')
    where, caveat = study.design.where(best), _describe_untested(seeds)
    return say('. The {} value was {} {}; {}', criterion.measure.best, value, where, caveat)


def _rankings(study: Study) -> list[Verdict]:
    """Return the variant rankings, skipping conditions with fewer than two variants."""
    return [verdict for verdict in verdicts(study.criterion, study.design) if verdict.tests]


def _best_value(study: Study) -> list[Markup]:
    """Describe the optimal value of the swept parameter if it is the same for all variants."""
    design, criterion = study.design, study.criterion
    optima = set[float]()
    for variant in range(len(design.variants)):
        line = {group: x for x, group in design.along(variant)}
        winner = evaluate(criterion, list(line)).winner
        if winner is None:
            return []
        optima.add(line[winner])
    if len(optima) != 1:
        return []
    place = [condition.value for condition in design.conditions].index(optima.pop())
    template = 'For every variant, {} was {} {}.'
    return [say(template, criterion.title, criterion.measure.best, design.where(place))]


def _range(design: Design, lead: Lead, phrase: Callable[[str], str] = str) -> str:
    """Format the part of a sweep in which a variant wins, such as `up to 1 Gb/s`."""
    labels = {condition.value: condition.label for condition in design.conditions}
    start, end = labels[lead.start], labels[lead.end]
    if start == end:
        return f'at {phrase(start)}'
    if lead.start == design.conditions[0].value:
        return f'up to {phrase(end)}'
    if lead.end == design.conditions[-1].value:
        return f'at {phrase(start)} and above'
    return f'at {phrase(f"{start} to {end}")}'


def _describe_undecided(study: Study) -> Markup:
    title = study.criterion.title
    tests = _tests_against_best(study)
    if not tests:
        return Markup('Each condition has results for only one variant.')
    if all(test.too_few_seeds for test in tests):
        seeds = max(test.contrast.seeds for test in tests)
        return say('{}; {}.', _best_means(study), _describe_untested(seeds))
    if _all_equal(study):
        return say('All variants had the same {}.', title)
    where = f'at any {study.design.axis_noun}' if study.design.axis else 'under any condition'
    template = 'No variant was significantly ahead of all others in {} {}.{}'
    sentence = say(template, title, where, _more_seeds(_rankings(study)))
    return Markup(' ').join([*largest_lead(study), sentence])


def _best_means(study: Study) -> Markup:
    """Describe which variant has the best mean under each condition, without claiming a winner."""
    design, criterion = study.design, study.criterion
    by_variant: dict[int, dict[int, Group]] = {}
    for condition in range(len(design.conditions)):
        if (group := _best_mean(criterion, design.under(condition))) is not None:
            by_variant.setdefault(group.index, {})[condition] = group
    claim = f'had the {criterion.measure.best} {criterion.title}'
    if not by_variant:
        if not any(map(criterion.arrived, design.groups)):
            return say('No variant {}', criterion.arrives)
        return say('No single variant {} under any condition', claim)
    parts: list[Markup] = []
    for variant, groups in sorted(by_variant.items(), key=lambda item: -len(item[1])):
        by_mean = sorted(groups.values(), key=criterion.mean)
        values = ' to '.join(dict.fromkeys(map(criterion.format_mean, (by_mean[0], by_mean[-1]))))
        name = bold(design.variants[variant])
        subject = name if parts else say('{} {}', name, claim)
        parts.append(say('{} {} ({})', subject, _describe_conditions(design, list(groups)), values))
    return shortlist(parts)


def _best_mean(criterion: Criterion, groups: Sequence[Group]) -> Group | None:
    """Return the group with the best mean, or None if no group is ahead.

    The result is None for a tie, a non-finite mean, or fewer than two groups with results.
    """
    ranked = criterion.ranked(groups)
    if len(ranked) < 2 or not np.isfinite(criterion.mean(ranked[0])):
        return None
    lead = criterion.mean(ranked[0]) - criterion.mean(ranked[1])
    return None if abs(lead) <= SAME or criterion.contrast(*ranked[:2]).equal else ranked[0]


def _describe_conditions(design: Design, conditions: Sequence[int]) -> str:
    """Describe where a result holds, with a phrase such as `in 3 of 8 conditions`."""
    if len(conditions) == 1:
        return design.where(conditions[0])
    if len(conditions) < len(design.conditions):
        return f'in {len(conditions)} of {len(design.conditions)} conditions'
    return f'at every {design.axis_noun}' if design.axis else 'in all conditions'


def _tests_against_best(study: Study) -> list[Evidence]:
    return [test for verdict in _rankings(study) for test in verdict.tests.values()]


def _all_equal(study: Study) -> bool:
    tests = _tests_against_best(study)
    return bool(tests) and all(test.contrast.equal for test in tests)


def _by_condition(study: Study) -> list[Markup]:
    """Describe which variant is best for each value of a categorical parameter.

    If there is only one variant, its best condition is described instead.
    """
    design, criterion = study.design, study.criterion
    if len(design.variants) == 1:
        if reason := criterion.unlike(study.groups):
            return [say('{} is not comparable because {}.', criterion.title, reason)]
        return _single_condition(study, design.groups)
    won: dict[tuple[int, ...], list[str]] = {}
    for condition, verdict in enumerate(verdicts(criterion, design)):
        if 0 < len(verdict.leaders) <= MAX_NAMES:
            leaders = tuple(sorted(group.index for group in verdict.leaders))
            won.setdefault(leaders, []).append(design.phrase(condition))
    if not won:
        return [_describe_undecided(study)]
    parts = []
    for leaders, labels in sorted(won.items(), key=lambda item: -len(item[1])):
        names = series([bold(design.variants[variant]) for variant in leaders])
        where: str = say('with {}', series(labels))
        if len(labels) == len(design.conditions):
            where = 'under all conditions'
        elif len(labels) >= MAX_NAMES:
            where = f'under {len(labels)} of {len(design.conditions)} conditions'
        tied = ' (statistically tied)' if len(leaders) > 1 else ''
        parts.append(say('{}{} {} {}', names, tied, criterion.wins, where))
    if len(parts) > MAX_NAMES:
        parts[MAX_NAMES:] = [Markup('the table shows the other winners')]
    undecided = sum(map(len, won.values())) < len(_rankings(study))
    return [say('{}{}.', Markup('; ').join(parts), ELSEWHERE * undecided), *winning_leads(study)]
