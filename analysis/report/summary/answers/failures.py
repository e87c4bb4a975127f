"""The answer if training stalled, diverged or ended at chance."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from math import isnan

from analysis.arrangement.groups import Group
from analysis.metrics.robustness import byzantine
from analysis.ranking.measures import Criterion
from analysis.ranking.statistics import mean_of
from analysis.report.phrases import MAX_NAMES
from analysis.report.study import Study
from analysis.report.summary.answer import Answer
from analysis.report.summary.answers.learning import AT_CHANCE, Failure, Learning, finished
from analysis.report.summary.answers.ranking import about_training
from analysis.report.summary.answers.sweep import target_range
from analysis.report.summary.answers.winners import doubt_on_lead
from analysis.report.summary.outcomes import (
    Comparison,
    has_no_mean,
    subject,
    summary_mean,
    where_all,
)
from analysis.report.summary.sentence import (
    EMPTY,
    Phrase,
    compose,
    disambiguate,
    join_few,
    join_list,
    join_words,
)
from analysis.wording.text import format_range, join_items

Cell = tuple[int, int]
Rank = Callable[[Sequence[Group]], Answer]


class Failures:
    """The cells of a study in which training failed, including those whose runs all stalled.

    *rank* gives the ordinary answer about some of the study's groups.
    """

    def __init__(self, study: Study, rank: Rank):
        self._study, self._rank = study, rank
        self._design = study.design_with_stalls
        self._learning = Learning(study)
        pooled = {} if study.stalled else {(group.index, 0): group for group in study.compared}
        self._cells: Mapping[Cell, Group] = pooled or dict(sorted(self._design.cells.items()))
        self._places = sorted({place for _, place in self._cells})
        failures = {cell: self._learning.failure(group) for cell, group in self._cells.items()}
        self._failures = {cell: failure for cell, failure in failures.items() if failure}

    def answer(self) -> Answer | None:
        """State the failures and then the other results, or return None without a failure."""
        if not self._failures or self._is_accuracy_uninformative():
            return None
        study = self._study
        failed = [self._cells[cell].first for cell in self._failures]
        others = [g for g in study.compared or study.design.groups if g.first not in failed]
        places = [place for place in self._places if self._survivors(place)]
        # The study's own design lacks the runs that stalled, so it cannot name their conditions.
        if places and (study.stalled or any(map(self._failed, places))):
            hardest = max(places, key=lambda place: (len(self._failed(place)), place))
            rest = self._compare_survivors(hardest)
        elif others or not any(map(study.criterion.arrived, study.groups)):
            rest = self._rank(study.compared or others)
        else:  # no failure wins against another
            metric = study.sentence_criterion
            scored = [g for g in study.compared or study.groups if not has_no_mean(metric, g)]
            values = scored and _format_range(metric, scored)
            rest = Answer(compose('{} was {}', metric.subject, values) if scored else EMPTY)
        return rest._replace(failure=self._describe(), failed=[*rest.failed, *failed])

    def _is_accuracy_uninformative(self) -> bool:
        """Return whether another metric is ranked, and no accuracy shows any learning."""
        return (
            all(failure.verb == AT_CHANCE for failure in self._failures.values())
            and self._study.criterion.by not in ('final_accuracy', 'worst_accuracy')
            and not any(map(self._learning.has_learned, self._study.groups))
        )

    def _compare_survivors(self, place: int) -> Answer:
        survivors = [*self._survivors(place).values()]
        pairs = self._against(survivors[0], [self._cells[v, place] for v in self._failed(place)])
        named = pairs[0].groups if pairs else ()
        answer = self._ranking(survivors) or self._results(place)._replace(named=named)
        is_attack = bool(pairs) and bool(byzantine(pairs[0].behind.first))
        return answer._replace(
            quoted=[*filter(answer.quotes, self._cells.values())],
            named=named if is_attack else answer.named,
            unstated=[*answer.unstated, *pairs],
            explained=pairs[:1] if is_attack else answer.stated[:1],
        )

    def _under(self, place: int) -> dict[int, Group]:
        return {variant: group for (variant, at), group in self._cells.items() if at == place}

    def _failed(self, place: int) -> list[int]:
        return [variant for variant, at in self._failures if at == place]

    def _survivors(self, place: int) -> dict[int, Group]:
        """Return the finished runs of the variants that did not fail, the best first."""
        failed = self._failed(place)
        groups = {v: finished(g) for v, g in self._under(place).items() if v not in failed}
        groups = {variant: group for variant, group in groups.items() if group.runs}
        if {self._failures[variant, place].verb for variant in failed} == {AT_CHANCE}:
            groups = {v: g for v, g in groups.items() if self._learning.has_learned(g)}
        variants = {group: variant for variant, group in groups.items()}
        ranked = self._metric([*variants]).ranked(variants) if groups else []
        return {variants[group]: group for group in ranked}

    def _metric(self, groups: Sequence[Group]) -> Criterion:
        """Return the primary metric, or the final score if that cannot describe *groups*."""
        criterion, score = self._study.sentence_criterion, self._learning.score
        is_pooled = criterion.by == 'worst_accuracy' and bool(self._study.stalled)
        has_values = not is_pooled and not any(has_no_mean(criterion, group) for group in groups)
        return criterion if has_values or isnan(score.score(groups[0])) else score

    def _results(self, place: int) -> Answer:
        """Give the results of the survivors under a condition."""
        study, survivors = self._study, self._survivors(place)
        groups = [*survivors.values()]
        metric = self._metric(groups)
        result = _format_results(
            metric, {g: subject(self._design, v) for v, g in survivors.items()}
        )
        result += ', short of the target' * bool(study.missed)
        if len(self._places) == 1:
            return Answer(result, quoted=groups)
        is_only_place = {at for _, at in self._failures} == {place}
        where = 'there' if is_only_place else self._where([place])
        is_ranked = metric is study.sentence_criterion and not study.stalled
        doubt = doubt_on_lead(study, place) if is_ranked and groups[1:] else EMPTY
        answer = Answer(compose('{}, {}', where, result), quoted=groups, doubt=doubt)
        return answer.with_additions(target_range(study)) if is_ranked else answer

    def _ranking(self, survivors: Sequence[Group]) -> Answer | None:
        """Compare the survivors under a single condition, unless a failed variant ranks first."""
        study, firsts = self._study, {group.first for group in survivors}
        groups = [group for group in study.compared if group.first in firsts]
        if len(self._places) > 1 or len(groups) < 2 or study.missed:
            return None
        return self._rank(groups) if study.criterion.ranked(study.compared)[0] in groups else None

    def _against(self, best: Group, failed: Sequence[Group]) -> list[Comparison]:
        """Test a survivor against the failed groups, the worst first, to check their settings."""
        if self._study.stalled:  # the groups do not belong to the study's own design
            return []
        criterion = self._study.criterion
        pairs = [
            Comparison(best, g, criterion.test(g, best)) for g in criterion.ranked(failed)[::-1]
        ]
        return [
            # Longer runs will not help a variant that has had as many rounds as one that learned.
            pair._replace(test=pair.test._replace(limit=''))
            if summary_mean(pair.behind, 'rounds') >= summary_mean(best, 'rounds')
            else pair
            for pair in pairs
        ]

    def _where(self, places: Sequence[int]) -> str:
        if len(self._places) > 1:
            return where_all(self._design, places)
        return 'under an attack' * self._design.worst

    def _describe(self) -> Phrase:
        """Give one clause for each of up to two outcomes, or else one clause for all."""
        variants = [*dict.fromkeys(variant for variant, _ in self._failures)]
        by_outcome: dict[tuple[str, str], list[int]] = {}
        for variant in variants:
            own = {at: failure for (v, at), failure in self._failures.items() if v == variant}
            by_outcome.setdefault((_verb(own.values()), self._where([*own])), []).append(variant)
        if len(by_outcome) > 2:
            places = {where for _, where in by_outcome}
            where = places.pop() if len(places) == 1 else 'under some conditions'
            by_outcome = {(_verb(self._failures.values()), where): variants}
        clauses = [
            join_words(self._names(alike), *outcome) for outcome, alike in by_outcome.items()
        ]
        return about_training(join_list(clauses), [*self._under(self._places[0]).values()])

    def _names(self, variants: Sequence[int]) -> Phrase:
        if 1 < len(variants) == len(self._design.variants):
            return compose('every variant')
        return join_few([subject(self._design, variant) for variant in variants], 2)


def _format_results(metric: Criterion, names: Mapping[Group, Phrase]) -> Phrase:
    """Give the results of a few named groups in their order, or else the best and the worst."""
    value, *others = dict.fromkeys(map(metric.format_result, names))
    results = {g: compose('{} for {}', metric.format_result(g), name) for g, name in names.items()}
    if others and len(names) < MAX_NAMES:
        return compose('{} was {}', metric.subject, join_list([*results.values()]))
    if others:
        best, *_, worst = sorted(names, key=lambda g: metric.key(mean_of(metric.completed(g))))
        return compose('{} ranged from {} to {}', metric.subject, results[best], results[worst])
    listed = join_few([*names.values()], 2)
    if metric.by == 'final_accuracy' and metric.curve == 'test_accuracy':
        return disambiguate(compose('{} reached an accuracy of {}', listed, value))
    result = compose('{} was {}', metric.subject, value)
    return compose('{} for {}', result, listed) if listed.starts_with_name else result


def _format_range(metric: Criterion, groups: Iterable[Group]) -> str:
    ordered = sorted(groups, key=lambda group: mean_of(metric.completed(group)))
    return format_range(*map(metric.format_completed, (ordered[0], ordered[-1])))


def _verb(failures: Iterable[Failure]) -> str:
    """Describe one or several failures, as in `diverged in 3 of 5 seeds`."""
    distinct = [*dict.fromkeys(failures)]
    verbs = join_items([*dict.fromkeys(failure.verb for failure in distinct)], 'or')
    if all(failure.failed == failure.seeds for failure in distinct):
        return verbs
    if len(distinct) > 1:
        return f'{verbs} in some or all seeds'
    return f'{verbs} in {distinct[0].failed} of {distinct[0].seeds} seeds'
