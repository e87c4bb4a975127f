"""Generate the report sentences that compare results with a baseline."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np
from markupsafe import Markup

from analysis.groups import Group
from analysis.measures import Criterion
from analysis.report.study import Study
from analysis.report.words import MAX_NAMES, bold, by_how_much, say, series, shortlist
from analysis.significance import ALPHA, Evidence, paired_test, seeds_needed
from analysis.statistics import SEEDS
from analysis.text import share, times
from analysis.verdict import baseline_tests, reference_tests

__all__ = [
    'MOST',
    'against_baseline',
    'against_reference',
    'caveat',
    'certainty',
    'has_no_mean',
    'outcome',
]

MOST: Final = MAX_NAMES

_SUFFIXES: Final = (' times as much', ' % less', ' % more')

RETAINED: Final = 0.9
"""Fraction of its baseline accuracy that a variant must retain to count as robust."""

Tests = Mapping[tuple[int, int], Evidence]


def caveat(tests: Sequence[Evidence]) -> str:
    """Return a note such as ' (not significant)', or '' if all *tests* are significant."""
    significant = sum(test.significant for test in tests)
    if significant == len(tests):
        return ''
    if significant:
        return f' (significant in {significant} of {len(tests)} cases)'
    too_few = any(test.too_few_seeds for test in tests)
    return f' (not tested: needs {SEEDS} seeds)' if too_few else ' (not significant)'


def certainty(tests: Sequence[Evidence], *, mixed: bool = False) -> list[Markup]:
    """Return a sentence on the significance of the differences that carry no `caveat`.

    There is none if nothing was tested, as for deterministic results. Set *mixed* if some
    variant differs significantly under only some of its conditions.
    """
    tests = [test for test in tests if not (test.contrast.equal or np.isnan(test.contrast.value))]
    tested = [test for test in tests if test.contrast.drawn and not np.isnan(test.p_value)]
    if not tested:
        return []
    counts = sorted(test.contrast.seeds for test in tested)
    seeds = ' to '.join(dict.fromkeys(map(str, (counts[0], counts[-1]))))
    significant = sum(test.significant for test in tested)
    if significant and mixed:
        return [say('Differences without a remark are significant ({} seeds).', seeds)]
    if significant:
        other = 'other ' * (significant < len(tests))
        subject = 'difference is' if significant == 1 else 'differences are'
        return [say('The {}{} significant ({} seeds).', other, subject, seeds)]
    needed = min(filter(None, (seeds_needed(test, len(tested)) for test in tested)), default=None)
    if needed is None:
        return [say('The tests used {} seeds.', seeds)]
    template = 'At the observed effect size, confirming {} would take about {} seeds ({} were run).'
    return [say(template, 'it' if len(tested) == 1 else 'the clearest difference', needed, seeds)]


def against_baseline(study: Study) -> list[Markup]:
    """Describe how each variant differs from the baseline variant across all conditions."""
    design, criterion = study.design, study.criterion
    if (baseline := design.baseline) is None:
        return []
    if study.compared and not any(map(criterion.arrived, study.compared)):
        return [say('No variant {}.', criterion.arrives)]
    by_variant: dict[int, list[Evidence]] = {}
    for (variant, _), test in baseline_tests(criterion, design).items():
        by_variant.setdefault(variant, []).append(test)
    if not by_variant:
        return []

    def mean_difference(variant: int) -> float:
        values = [test.contrast.value for test in by_variant[variant]]
        return criterion.key(sum(values) / len(values))

    by_result: dict[str, list[Markup]] = {}
    for variant in sorted(by_variant, key=mean_difference):
        tests = by_variant[variant]
        result = _without_ratio(study, variant, baseline, tests) or _across_conditions(study, tests)
        by_result.setdefault(result, []).append(bold(design.variants[variant]))
    parts = []
    for result, names in by_result.items():
        size, bracket, remark = result.partition(' (')
        template = '{1} with {0}{2}' if study.compared else '{0} {1}{2}'
        parts.append(say(template, shortlist(names), size, bracket + remark))
    value = f' ({criterion.format_mean(study.compared[baseline])})' if study.compared else ''
    name = bold(design.variants[baseline])
    template = '{} compared with the baseline, {}{}: {}.'
    all_tests = [test for tests in by_variant.values() for test in tests]
    sentence = say(template, criterion.title, name, value, _join_parts(parts))
    mixed = any(len({test.significant for test in tests}) > 1 for tests in by_variant.values())
    return [sentence, *certainty(all_tests, mixed=mixed)]


def _without_ratio(study: Study, variant: int, baseline: int, tests: Sequence[Evidence]) -> str:
    """Describe a variant whose result cannot be expressed as a ratio to the baseline.

    This happens if runs diverged or missed the target, or if a mean is zero. Returns '' for any
    other variant.
    """
    criterion, pooled = study.criterion, study.design.pooled(variant)
    if criterion.diverged(pooled):
        return ('training diverged' if study.compared else 'diverged') + caveat(tests)
    if not study.compared:
        return ''
    value = criterion.format_mean(pooled)
    means = criterion.mean(pooled), criterion.mean(study.compared[baseline])
    if not np.isfinite(means[0]):
        result = f'{_success(study)} in {value}' if value != 'never' else _failure(study)
        return result + caveat(tests)
    has_zero = criterion.relative and 0 in means and any(means)
    return value + caveat(tests) if has_zero or not tests[0].contrast.finite else ''


def _success(study: Study) -> str:
    return 'target reached' if study.criterion.by.endswith('_to_target') else 'converged'


def _failure(study: Study) -> str:
    return 'target missed' if study.criterion.by.endswith('_to_target') else 'diverged'


def _across_conditions(study: Study, tests: Sequence[Evidence]) -> str:
    """Describe a variant's differences from the baseline across several conditions.

    The text gives the differences under the first and last conditions if they are the extremes or
    contradict each other, and otherwise the range of all differences.
    """
    design = study.design
    values = [test.contrast.value for test in tests]
    ends = tests[0], tests[-1]
    monotonic = (
        bool(design.axis)
        and {min(values), max(values)} == {values[0], values[-1]}
        and all(test.contrast.finite for test in tests)
        and all(test.significant for test in ends)
    )
    outcomes = {(test.significant, test.contrast.value > test.contrast.neutral) for test in ends}
    opposed = len(tests) == 2 and len(outcomes) == 2
    if len(tests) != len(design.conditions) or not (monotonic or opposed):
        return _range(study, tests)
    first, last = (_range(study, [test]) for test in ends)
    return first if first == last else f'{first} {design.where(0)}, {last} {design.where(-1)}'


def _range(study: Study, tests: Sequence[Evidence]) -> str:
    """Describe a variant's smallest and largest difference from the baseline.

    The text also states whether the differences are significant.
    """
    contrasts = [test.contrast for test in tests]
    if all(contrast.equal for contrast in contrasts):
        return 'no difference'
    if not all(contrast.finite for contrast in contrasts):
        return _censored_range(study, tests)
    ends = [pick(contrasts, key=lambda contrast: contrast.value) for pick in (min, max)]
    if ends[1].value < ends[1].neutral:  # the smaller difference first
        ends.reverse()
    text = ' to '.join(dict.fromkeys(map(by_how_much, ends)))
    if suffix := next((suffix for suffix in _SUFFIXES if text.count(suffix) > 1), ''):
        text = text.replace(f'{suffix} to ', ' to ')
    elif ' to ' in text and ends[0].relative:
        text = f'{times(ends[0].value)} to {times(ends[1].value)} times as much'
    elif ' to ' in text:
        text = text.replace('the same on average', '0')
    return text + caveat(tests)


def _censored_range(study: Study, tests: Sequence[Evidence]) -> str:
    """Describe a variant's differences from the baseline when some are infinite or undefined."""
    by_outcome: dict[str, list[Evidence]] = {}
    for test in tests:
        if not test.contrast.finite:
            by_outcome.setdefault(_outcome(study, test), []).append(test)
    parts = []
    for outcome, outcome_tests in by_outcome.items():
        cases = (
            f' in {len(outcome_tests)} of {len(tests)} cases'
            if len(outcome_tests) < len(tests)
            else ''
        )
        parts.append(
            outcome
            + cases
            + ('' if np.isnan(outcome_tests[0].contrast.value) else caveat(outcome_tests))
        )
    if finite := [test for test in tests if test.contrast.finite]:
        parts.append(f'otherwise {_range(study, finite)}')
    return ', '.join(parts)


def _outcome(study: Study, test: Evidence) -> str:
    """Describe a variant whose difference from the baseline is infinite or undefined."""
    contrast = test.contrast
    if np.isnan(contrast.value):
        return f'{_failure(study)} like the baseline'
    if study.criterion.by.endswith(('_to_target', '_loss', '_perplexity')):
        worse = contrast.value > contrast.neutral
        return f'{_failure(study) if worse else _success(study)} more often'
    return 'more than zero' if contrast.value > contrast.neutral else 'zero'


def against_reference(study: Study) -> list[Markup]:
    """Compare the results at the extremes of a sweep with those at its baseline value."""
    design, criterion = study.design, study.criterion
    if (reference := design.reference) is None:
        return []
    tests = reference_tests(criterion, design)
    ends = {end: _tested_variants(study, tests, end) for end in design.ends}
    if not any(ends.values()):
        return []
    is_accuracy = criterion.measure.kind == 'share' and criterion.measure.best == 'highest'
    if is_accuracy and len(design.conditions) > 2 > len(design.ends):
        return [_robustness(study, reference, design.ends[0])]
    changes, failures = [], []
    for end, variants in ends.items():
        parts = []
        for variant in variants:
            before, after = (design.cells[variant, place] for place in (reference, end))
            if has_no_mean(criterion, before) or has_no_mean(criterion, after):
                failures.append(_failed_change(study, tests[variant, end], variant, reference, end))
            else:
                parts.append(_change(study, tests[variant, end], before, after))
        if parts:
            values = design.at(reference), design.label(end)
            changes.append(
                say(
                    'From {} to {}, {} {}.',
                    *values,
                    criterion.title,
                    shortlist(parts, 2 * MAX_NAMES),
                )
            )
    shown = [tests[variant, end] for end, variants in ends.items() for variant in variants]
    return [*changes, *([_join_parts(failures) + '.'] if failures else []), *certainty(shown)]


def _tested_variants(study: Study, tests: Tests, place: int) -> list[int]:
    """Return the variants that were tested under a condition, from the best change to the worst."""
    variants = [variant for variant, condition in sorted(tests) if condition == place]
    return sorted(variants, key=lambda v: study.criterion.key(tests[v, place].contrast.value))


def has_no_mean(criterion: Criterion, group: Group) -> bool:
    """Return whether a group lacks a mean because runs diverged or missed the target."""
    return criterion.diverged(group) or not np.isfinite(criterion.mean(group))


def _change(study: Study, test: Evidence, before: Group, after: Group) -> Markup:
    """Describe how one variant's metric changes from the baseline condition to another."""
    criterion, contrast = study.criterion, test.contrast
    name = study.design.variants[before.index]
    variant = say(' with {}', bold(name)) if name else ''
    start, end = map(criterion.format_mean, (before, after))
    if contrast.equal:
        return say('stayed at {}{}', start, variant)
    rose = criterion.mean(after) > criterion.mean(before)
    verb = 'rose' if rose else 'fell'
    ratio = by_how_much(contrast) if contrast.relative and contrast.finite else ''
    if ratio and rose != (contrast.value > contrast.neutral):  # outliers dominate the mean
        verb, ratio = 'went', f'{ratio} when paired by seed'
    remark = ', '.join(filter(None, [ratio, caveat([test]).strip(' ()')]))
    change = f'stayed close to {start}' if start == end else f'{verb} from {start} to {end}'
    return say('{}{}{}', change, variant, remark and f' ({remark})')


def _failed_change(study: Study, test: Evidence, variant: int, reference: int, end: int) -> Markup:
    """Describe a variant that diverged or missed the target under one of two conditions."""
    design = study.design
    states = {
        place: outcome(study.criterion, group)
        for (row, place), group in design.cells.items()
        if row == variant
    }
    subject = bold(design.variants[variant]) if design.variants[variant] else 'training'
    if states[reference] == states[end]:
        both = series([design.at(reference), design.label(end)])
        return say('{} {} at both {}', subject, states[end], both)
    step, first = (-1 if end else 1), end
    while states.get(first + step) == states[end]:  # extend to the values with the same outcome
        first += step
    labels = [design.label(place) for place in sorted({first, end})]
    values = (' and ' if abs(end - first) == 1 else ' to ').join(labels)
    baseline = f'{states[reference]} {design.where(reference)}'
    return say('{} {} but {} at {}{}', subject, baseline, states[end], values, caveat([test]))


def outcome(criterion: Criterion, group: Group) -> str:
    """Describe a group's result as a predicate, such as `missed the target`."""
    value = criterion.format_mean(group)
    to_target = criterion.by.endswith('_to_target')
    if not has_no_mean(criterion, group):
        if to_target:
            return f'reached {criterion.target or "the target"} after {value}'
        return f'had a{"n" * (criterion.title[0] in "aeiou")} {criterion.title} of {value}'
    if criterion.diverged(group) or not criterion.arrived(group):
        return 'missed the target' if to_target else 'diverged'
    return f'{criterion.arrives} in {value}'


def _robustness(study: Study, reference: int, end: int) -> Markup:
    """Describe the range of the sweep over which each variant retains 90 % of its accuracy."""
    design = study.design
    direction = -1 if reference else 1
    places = range(reference + direction, end + direction, direction)
    variants = [v for v in range(len(design.variants)) if (v, reference) in design.cells]
    limits = {
        variant: _tolerated_steps(study, variant, reference, places, ALPHA / len(variants))
        for variant in variants
    }
    by_limit: dict[str, list[Markup]] = {}
    for variant in sorted(variants, key=lambda variant: -limits[variant][0]):
        by_limit.setdefault(limits[variant][1], []).append(bold(design.variants[variant]))
    template = '{} with {}' if any(design.variants) else '{}'
    parts = [say(template, limit, shortlist(names)) for limit, names in by_limit.items()]
    extreme = 'Smallest' if reference else 'Largest'
    template = '{} {} that retained {} of the accuracy {}: {}.'
    baseline = design.where(reference)
    parameter = design.axis_noun or 'value'
    return say(template, extreme, parameter, share(RETAINED), baseline, _join_parts(parts))


def _tolerated_steps(
    study: Study, variant: int, reference: int, places: range, alpha: float
) -> tuple[int, str]:
    """Count the swept values before a variant's accuracy first falls below 90 % of baseline.

    Returns the count and the label of the last value counted. This is a fixed-sequence test: the
    conditions in *places* are tested in order until one fails, is inconclusive or was not run, so
    no correction for multiple comparisons is needed.
    """
    design, criterion = study.design, study.criterion
    start = design.cells[variant, reference]
    threshold = {seed: RETAINED * value for seed, value in criterion.values(start).items()}
    passed = 0
    qualifier = ''
    for place in places:
        group = design.cells.get((variant, place))
        if group is None:
            qualifier = qualifier or f' (not run at {design.label(place)})'
            break
        drawn = criterion.drawn(group) or criterion.drawn(start)
        test = paired_test(criterion.values(group), threshold, drawn=drawn)
        if test.too_few_seeds:
            qualifier = caveat([test])
        elif not (test.p_value <= alpha or test.contrast.equal):
            qualifier = f' (inconclusive at {design.label(place)})'
            break
        if not test.contrast.value >= 0:
            break
        passed += 1
    return passed, design.label(places[passed - 1] if passed else reference) + qualifier


def _join_parts(parts: Sequence[Markup]) -> Markup:
    limit = 2 * MAX_NAMES
    more = [say('{} more in the table', len(parts) - limit)] if len(parts) > limit else []
    return Markup('; ').join([*parts[:limit], *more])
