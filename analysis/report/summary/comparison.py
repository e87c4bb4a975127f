"""The answer against a baseline, which is a variant or a value of a sweep."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from markupsafe import Markup

from analysis.groups import Group
from analysis.report.phrases import MAX_NAMES, bold, say, series
from analysis.report.study import Study
from analysis.report.summary.answer import UNTESTED, Answer, finish, first_that_fits, shorten
from analysis.report.summary.outcomes import (
    Comparison,
    caveat,
    compare_groups,
    effect_size,
    has_no_mean,
    variant_name,
    with_verb,
)
from analysis.report.summary.trend import change_verb
from analysis.significance import Evidence
from analysis.verdict import baseline_tests, reference_tests

__all__ = ['MOST', 'against_baseline', 'against_reference', 'caveat']

MOST: Final = MAX_NAMES


class _Pair(NamedTuple):
    """A group under one condition, the baseline group that it is compared with, and their test."""

    place: int
    group: Group
    baseline: Group
    test: Evidence


def against_baseline(study: Study) -> list[Markup]:
    """Return the sentence of `baseline_variant`, or [] if there is no baseline variant."""
    return _sentences(study, baseline_variant(study))


def against_reference(study: Study) -> list[Markup]:
    """Return the sentence of `baseline_condition`, or [] if there is no baseline condition."""
    return _sentences(study, baseline_condition(study))


def _sentences(study: Study, answer: Answer | None) -> list[Markup]:
    return [finish(study.design, answer.result)] if answer else []


def baseline_variant(study: Study) -> Answer | None:
    """Compare the best and the worst other variant with the baseline."""
    design, criterion = study.design, study.criterion
    if (baseline := design.baseline) is None:
        return None
    cells = {(group.index, 0): group for group in study.compared} or design.cells
    pairs = [
        _Pair(place, cells[variant, place], cells[baseline, place], test)
        for (variant, place), test in baseline_tests(criterion, design).items()
    ]
    if not pairs:
        return None
    ranked = _at_largest_effect(study, [p for p in pairs if not has_no_mean(criterion, p.group)])
    place, _, reference, _ = (ranked or pairs)[0]
    name, value = variant_name(study, reference), criterion.format_result(reference)
    where = '' if study.compared else f'{design.where(place)}, '
    metric = where + shorten(criterion.subject)
    if not ranked:
        result = say('{} was {} with the baseline, {}', metric, value, name)
        if not criterion.arrived(reference):
            result = say('{}no variant {} in every seed', where, shorten(criterion.arrives))
        comparisons = _comparisons(study, pairs)
        return Answer(result, [reference, pairs[0].group], comparisons[:1], comparisons[1:])
    versus = say(', versus {} with {}', value, name)
    if has_no_mean(criterion, reference):
        versus = say('; the baseline, {}, {}', name, with_verb(criterion, reference))

    def describe(shown: Sequence[_Pair]) -> Markup:
        results = [criterion.format_mean(pair.group) + _with_variant(study, pair) for pair in shown]
        if len(shown) == len(ranked) or len(shown) == 1:
            return say('{} was {}{}', metric, series(results), versus)
        return say('{} ranged from {} to {}{}', metric, *results, versus)

    return _extremes(study, ranked, pairs, describe)


def baseline_condition(study: Study) -> Answer | None:
    """Give the changes from the baseline value to an end, for the best and the worst there."""
    design, criterion = study.design, study.criterion
    if (reference := design.reference) is None:
        return None
    pairs = [
        _Pair(place, design.cells[variant, place], design.cells[variant, reference], test)
        for (variant, place), test in reference_tests(criterion, design).items()
        if place in design.ends
    ]
    finite = [p for p in pairs if not any(has_no_mean(criterion, g) for g in (p.group, p.baseline))]
    if not (ranked := _at_largest_effect(study, finite)):
        return None
    values = design.at(reference), design.label(ranked[0].place)

    def describe(shown: Sequence[_Pair]) -> Markup:
        first, *others = (_change(study, pair) for pair in shown)
        verb = first.split()[0] + ' '
        changes = series([first, *(change.removeprefix(verb) for change in others)])
        return say('from {} to {}, {} {}', *values, shorten(criterion.subject), changes)

    return _extremes(study, ranked, pairs, describe)


def _at_largest_effect(study: Study, pairs: Sequence[_Pair]) -> list[_Pair]:
    """Return the pairs under the condition with the largest effect, the best result first."""
    criterion = study.criterion
    if not pairs:
        return []
    place = max(pairs, key=lambda pair: effect_size(criterion, pair.group, pair.baseline)).place
    here = [pair for pair in pairs if pair.place == place]
    return sorted(here, key=lambda pair: criterion.key(criterion.mean(pair.group)))


def _extremes(
    study: Study,
    ranked: Sequence[_Pair],
    pairs: Sequence[_Pair],
    describe: Callable[[Sequence[_Pair]], Markup],
) -> Answer:
    """Describe the first and the last of *ranked*, or only the first for lack of room."""
    wordings = {
        describe(shown) + UNTESTED * any(map(_is_untested, shown)): shown
        for shown in ([ranked[0], *ranked[1:][-1:]], [ranked[0]])
    }
    result = first_that_fits([*wordings])
    shown = wordings[result]
    named = [group for pair in shown for group in (pair.group, pair.baseline)]
    others = [pair for pair in pairs if pair not in shown]
    return Answer(result, named, _comparisons(study, shown), _comparisons(study, others))


def _comparisons(study: Study, pairs: Sequence[_Pair]) -> list[Comparison]:
    return [compare_groups(study.criterion, p.group, p.baseline, p.test) for p in pairs]


def _is_untested(pair: _Pair) -> bool:
    return pair.test.too_few_seeds and not (pair.test.limit or pair.test.contrast.equal)


def _with_variant(study: Study, pair: _Pair, *, is_same: bool = False) -> Markup:
    """Name a variant, and mark its difference from the baseline if a test did not establish it."""
    name = study.design.variants[pair.group.index]
    note = '' if is_same or pair.test.contrast.equal or _is_untested(pair) else caveat([pair.test])
    return say(' with {}{}', bold(name), note) if name else say('{}', note)


def _change(study: Study, pair: _Pair) -> Markup:
    start, end = map(study.criterion.format_mean, (pair.baseline, pair.group))
    if start == end:
        return f'stayed at {start}' + _with_variant(study, pair, is_same=True)
    verb = change_verb(study.criterion, pair.baseline, pair.group, pair.test)
    return f'{verb} from {start} to {end}' + _with_variant(study, pair)
