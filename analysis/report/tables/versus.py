"""The distance of each result from the baseline, or else from the best result."""

from __future__ import annotations

from collections.abc import Mapping
from math import floor, isclose, isfinite, log10
from typing import NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.statistics import SAME, Contrast, estimate
from bosphorus.analysis.ranking.default_metric import ROUNDING
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.significance import Evidence, seeds_needed
from bosphorus.analysis.ranking.verdict import (
    Verdict,
    baseline_tests,
    evaluate,
    reference_tests,
    verdicts,
)
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.answers.learning import CHANCE_MARGIN
from bosphorus.analysis.report.summary.outcomes import is_at_chance
from bosphorus.analysis.report.tables.results import Cell
from bosphorus.analysis.text import number, times

Place = tuple[int, int]
"""The index of a variant, and that of a condition."""

TIE = 'tie'
_EQUAL = 'same'
_AT_CHANCE = 'at chance'


class Distance(NamedTuple):
    """A ratio or a difference, if it has a size, and a remark such as 'tie' or 'diverged'."""

    contrast: Contrast | None = None
    remark: str = ''

    @property
    def interval(self) -> str:
        """The confidence interval, or '' if there is none or it is too narrow to print."""
        if not self.contrast or not self.contrast.drawn:
            return ''
        _, *ends = _format(self.contrast)
        return ' to '.join(ends) if len(set(ends)) > 1 else ''

    def cell(self) -> Cell:
        """Return a cell such as `1.04×, tie (0.91 to 1.20)`."""
        if not self.contrast:
            return Cell(self.remark)
        size = _format(self.contrast)[0] + '×' * self.contrast.relative
        text = ', '.join(filter(None, [size, self.remark]))
        interval = f' ({self.interval})' if self.interval else ''
        return Cell(text + interval, estimate([self.contrast.value]))


class Versus(NamedTuple):
    """The `distances` from a `rival`, which is 'best' or 'baseline'."""

    rival: str
    distances: Mapping[Place, Distance]

    def column(self) -> dict[str, dict[Place, Cell]]:
        """Return the cells under their heading, or {} if nothing is compared."""
        if len(self.distances) < 2:
            return {}
        has_intervals = any(gap.interval for gap in self.distances.values())
        cells = {at: gap.cell() for at, gap in self.distances.items()}
        return {f'versus {self.rival}' + ' (95 % CI)' * has_intervals: cells}

    @property
    def ties(self) -> dict[Place, Contrast]:
        """The differences that were tested and are not significant."""
        gaps = self.distances.items()
        return {at: gap.contrast for at, gap in gaps if gap.contrast and gap.remark.startswith(TIE)}

    @property
    def tie_note(self) -> str:
        """The meaning of "tie", if some difference was tested and is not significant."""
        for tie in self.ties.values():
            if tie.low > tie.neutral or tie.high < tie.neutral:
                return (
                    'Tie: not significant after correcting for multiple comparisons. The intervals '
                    f'are not corrected, so that of a tie can exclude {tie.neutral:g}.'
                )
        return 'Tie: the difference is not significant.' if self.ties else ''


def ranked_groups(study: Study) -> dict[Place, Group]:
    """Return the groups that have a result. In a worst case, each variant has one."""
    pooled = {(group.index, 0): group for group in study.compared}
    return pooled or dict(sorted(study.design.cells.items()))


def versus(study: Study) -> Versus:
    """Compare the `ranked_groups`, with the tests and corrections that the answer uses."""
    design, criterion, groups = study.design, study.criterion, ranked_groups(study)
    if study.unlike:
        return Versus('', {})
    if design.reference is not None and not design.worst:
        rivals = {place: (place[0], design.reference) for place in groups}
        return _from_baseline(study, rivals, reference_tests(criterion, design))
    if design.baseline is not None:
        rivals = {place: (design.baseline, place[1]) for place in groups}
        return _from_baseline(study, rivals, baseline_tests(criterion, design))
    if not design.has_contest or (study.swept and criterion.unlike(study.groups)):
        return Versus('', {})
    if study.compared or study.swept:
        by_condition = [evaluate(criterion, [*groups.values()])] * len(design.conditions)
    else:
        by_condition = verdicts(criterion, design)
    distances = {
        place: _from_best(criterion, group, verdict)
        for place, group in groups.items()
        if group in (verdict := by_condition[place[1]]).order
        and criterion.arrived(verdict.order[0])
    }
    if not (study.compared or study.swept):
        # A grid marks a leader that is at chance, whose rivals must not seem to have learned.
        for place, gap in distances.items():
            pair = groups[place], by_condition[place[1]].order[0]
            is_compared = gap.contrast or gap.remark == _EQUAL
            if is_compared and all(_scores_at_chance(criterion, group) for group in pair):
                distances[place] = Distance(remark=_AT_CHANCE)
    return Versus('best', distances)


def leader_remark(study: Study, gaps: Versus, place: Place) -> str:
    """Return the remark on the first result of a condition, which is 'best' only if it leads."""
    rivals = [gap for at, gap in gaps.distances.items() if at[1] == place[1] and at != place]
    if not rivals:
        return '–'
    if _scores_at_chance(study.criterion, ranked_groups(study)[place]):
        return _AT_CHANCE
    return _EQUAL if all(gap.remark == _EQUAL for gap in rivals) else gaps.rival


def _scores_at_chance(criterion: Criterion, group: Group) -> bool:
    return criterion.by == 'final_accuracy' and is_at_chance(group, CHANCE_MARGIN)


def _from_baseline(
    study: Study, rivals: Mapping[Place, Place], tests: Mapping[Place, Evidence]
) -> Versus:
    groups = ranked_groups(study)
    distances = {place: Distance(remark='baseline') for place in groups if rivals[place] == place}
    undecided = sum(test.p_value > 0 and not test.significant for test in tests.values())
    for place, test in tests.items():
        gap = _distance(study.criterion, groups[place], groups[rivals[place]], test)
        if study.compared and gap.remark == TIE and (n := seeds_needed(test, max(1, undecided))):
            gap = gap._replace(remark=f'{TIE}; needs about {n} seeds')
        distances[place] = gap
    return Versus('baseline', distances)


def _from_best(criterion: Criterion, group: Group, verdict: Verdict) -> Distance:
    if group is verdict.order[0]:
        return Distance()
    test = verdict.tests[group]
    if group in verdict.contested:
        return Distance(remark='better in most seeds')
    if test.significant and group not in verdict.beaten:  # after the correction
        test = test._replace(p_value=1.0)
    return _distance(criterion, group, verdict.order[0], test)


def _distance(criterion: Criterion, group: Group, rival: Group, test: Evidence) -> Distance:
    has_means = isfinite(criterion.mean(group)) and isfinite(criterion.mean(rival))
    if has_means and (test.contrast.equal or _differ_by_rounding(criterion, group, rival)):
        return Distance(remark=_EQUAL)
    if has_means and test.contrast.finite:
        is_tie = not (test.significant or test.too_few_seeds)
        return Distance(test.contrast, 'undecided' if test.limit else TIE * is_tie)
    if test.limit:
        has_failed = not criterion.arrived(group) and is_at_chance(group, CHANCE_MARGIN)
        return Distance(remark=_AT_CHANCE if has_failed else 'undecided')
    if criterion.failed_seeds(group):
        return Distance(remark=criterion.names.failure)
    if test.significant:  # the difference has a direction, but no size
        return Distance(remark='worse' if criterion.is_worse(test) else 'better')
    return Distance(remark='–')


def _differ_by_rounding(criterion: Criterion, group: Group, rival: Group) -> bool:
    """Return whether two models score alike in each seed, except for the order of their sums."""
    if not criterion.curve:
        return False
    own, other = group.by_seed(criterion.figure), rival.by_seed(criterion.figure)
    return own.keys() == other.keys() and all(
        isclose(own[seed], other[seed], rel_tol=ROUNDING) for seed in own
    )


def _format(contrast: Contrast) -> list[str]:
    """Format a contrast and the ends of its interval, so that none rounds to "no difference".

    Examples
    --------
    >>> _format(Contrast(3.31, 2.98, 3.7, 5, True)), _format(Contrast(1.02, 1.002, 1.04, 5, True))
    (['3.3', '3.0', '3.7'], ['1.020', '1.002', '1.040'])
    >>> _format(Contrast(-0.02802, -0.0526, 0.00341, 5, False))
    ['−0.028', '−0.053', '+0.003']
    """
    values = [contrast.value]
    if contrast.drawn and isfinite(contrast.low) and isfinite(contrast.high):
        values += [contrast.low, contrast.high]
    gaps = [gap for value in values if (gap := abs(value - contrast.neutral)) > SAME]
    decimals = -floor(log10(2 * min(gaps, default=1.0)))
    if contrast.relative:
        if not 0.1 <= contrast.value < 10:
            return [times(value) if value > 1 else number(value, 2) for value in values]
        return [f'{value:.{max(decimals, 1 + (contrast.value < 2))}f}' for value in values]
    is_fixed = decimals <= 5 and max(gaps, default=0.0) < 1
    sizes = [f'{abs(v):.{max(3, decimals)}f}' if is_fixed else number(abs(v)) for v in values]
    return [f'{"−" if v < -SAME else "+"}{size}' for v, size in zip(values, sizes, strict=True)]
