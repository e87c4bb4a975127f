"""Check whether peers lose only because their own models are scored, and not the average."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from math import inf, isfinite
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import curve
from bosphorus.analysis.metrics.statistics import mean_of
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.significance import paired_test
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.outcomes import (
    Comparison,
    leads,
    name_and_place,
    name_beside,
)
from bosphorus.analysis.report.summary.sentence import Phrase, as_code, compose

_OF_AVERAGE: Final = {'test_accuracy': 'average_model_accuracy', 'test_loss': 'average_model_loss'}
_REMAINING_GAP: Final = 0.25  # fraction of a lead below which the scoring explains it


def average_model_agrees(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Phrase]:
    """Name the variants whose average model would overtake or match a variant that is ahead."""
    criterion = study.sentence_criterion
    metric = _OF_AVERAGE.get(criterion.target_curve if criterion.measure.axis else criterion.curve)
    if metric is None or criterion.worst or study.unlike:
        return
    for pair in comparisons:
        ahead, behind = pair.groups
        is_contest = study.design.has_contest and ahead.index != behind.index
        if (
            is_contest
            and metric in behind.first.summary
            and _changes_order(criterion, metric, pair)
        ):
            rival, own = (mean_of(_values(criterion, metric, g).values()) for g in pair.groups)
            yield compose(
                'Peers are scored separately: the average model of {}{} {} {}, versus {} for {}; '
                '{}',
                *name_and_place(study, behind), 'needs' if criterion.to_target else 'scores',
                criterion.format.value(behind, own), criterion.format.value(ahead, rival),
                name_beside(study, ahead, behind), _remedy(criterion, metric),
            )  # fmt: skip


def _changes_order(criterion: Criterion, metric: str, pair: Comparison) -> bool:
    rival, own = (_values(criterion, metric, group) for group in pair.groups)
    gap = criterion.key(mean_of(own.values())) - criterion.key(mean_of(rival.values()))
    if not isfinite(gap):
        return False
    test = paired_test(own, rival, relative=criterion.relative, drawn=criterion.drawn(pair.behind))
    if test.significant:
        return gap < 0
    # The average models of two gossip variants often tie, and their consensus is the finding.
    if metric in pair.ahead.first.summary or not (leads([pair]) or pair.test.limit == 'stop'):
        return False
    lead = abs(criterion.mean(pair.behind) - criterion.mean(pair.ahead))
    return gap <= (_REMAINING_GAP * lead if isfinite(lead) else 0.0)


def _values(criterion: Criterion, metric: str, group: Group) -> dict[int, float]:
    return group.by_seed(partial(_value, criterion, metric))


def _value(criterion: Criterion, metric: str, run: Run) -> float:
    """Return the primary metric of a run's average model, or of its only model."""
    if run.summary.get(metric) is None:
        return criterion.figure(run)
    if criterion.target is None or not criterion.to_target:
        return float(run.summary[metric])
    records = curve(run)
    axis = criterion.measure.axis
    costs = records[axis][records[metric].map(criterion.target.is_met)]
    if costs.empty:
        return inf
    if axis != 'epochs':
        return float(costs.iloc[0])
    samples = run.summary.get('samples') or inf  # the earliest runs did not count them
    return float(costs.iloc[0] * samples / (run.summary['epochs'] or 1))


def _remedy(criterion: Criterion, metric: str) -> Phrase:
    if criterion.target is None or not criterion.to_target:
        return compose('to rank by it, set {}', as_code(f'compare.by: {metric}'))
    setting = f'stop.metric: {{{metric}: {criterion.target.value:g}}}'
    return compose('to rank by it, replace the target with {}', as_code(setting))
