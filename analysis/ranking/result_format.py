"""Format the results of groups of runs, with enough digits to show significant differences."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import combinations
from math import isclose, isfinite
from typing import TYPE_CHECKING, Final

import numpy as np

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.statistics import mean_of
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import Unit, in_unit
from bosphorus.analysis.values.metered import place_of

if TYPE_CHECKING:
    from bosphorus.analysis.ranking.measures import Criterion

_DIGITS: Final = 3
_MAX_DIGITS: Final = 7
_FLOAT32_ERROR: Final = 1e-6  # a smaller relative gap can come from the order of a sum
_TINY: Final = 1e-3  # relative; a smaller lead is below the three digits of most results


class ResultFormat:
    """The values of a *criterion* as text. A group has the unit of its first run in *units*."""

    def __init__(self, criterion: Criterion, units: Mapping[Run, Unit | None]):
        self._criterion = criterion
        self._units = units
        self._by_text: dict[str, list[Group]] = {}  # by their mean in the default digits
        self._digits: dict[str, int] = {}

    def mean(self, g: Group) -> str:
        """Format a group's mean for a report.

        If some runs diverged or missed the target, the result is a short label instead: 'diverged',
        '2 of 5 diverged', 'never', or '3 of 5 seeds' for those that reached the target.
        """
        criterion = self._criterion
        if criterion.diverged(g):
            return 'diverged'
        values = [*criterion.values(g).values()]
        if (failed := criterion.failed_seeds(g)) and not criterion.to_target:
            count = f'{len(failed)} of {len(values)}'
            return f'{count} diverged' if criterion.arrived(g) else 'diverged'
        return _finite_count_label(values, 'seeds') or self.completed(g)

    def result(self, g: Group) -> str:
        """Format a group's mean for a sentence, as in '0.910 (2 of 5 seeds diverged)'."""
        criterion = self._criterion
        if criterion.failed_seeds(g) and criterion.arrived(g):
            return f'{self.completed(g)} ({self.failures(g)})'
        return self.mean(g)

    def completed(self, g: Group) -> str:
        """Format the mean of the seeds that neither diverged nor missed the target."""
        return self.value(g, mean_of(self._criterion.completed(g)))

    def value(self, g: Group, value: float) -> str:
        """Format a value of the metric that belongs to a group."""
        criterion = self._criterion
        text = in_unit(value, criterion.measure.kind, self._units.get(g.first), self.digits(g))
        return f'{text} {criterion.names.unit}'.rstrip()

    def failures(self, g: Group) -> str:
        """Count a group's failures, as in '2 of 5 seeds diverged', or return '' if it has none."""
        criterion = self._criterion
        failed, seeds = len(criterion.failed_seeds(g)), len(criterion.values(g))
        return f'{failed} of {seeds} seeds {criterion.names.fails}' if failed else ''

    def lacking(self, runs: Sequence[Run]) -> str:
        """Return the label to show in place of the mean if some runs failed.

        Examples are 'diverged', 'never' and '3 of 5 seeds'. Returns '' if no label is needed.
        """
        criterion = self._criterion
        if criterion.diverged(Group('', tuple(runs), 0)):
            return 'diverged'
        noun = 'seeds' if len({run.seed for run in runs}) == len(runs) else 'runs'
        return _finite_count_label([*map(criterion.figure, runs)], noun)

    def place(self, g: Group) -> str:
        """Return the node or link behind a group's value, or '' unless all seeds agree."""
        criterion = self._criterion
        has_place = criterion.metered and not criterion.failed_seeds(g)
        return place_of(criterion.by, g.runs) if has_place else ''

    def look_equal(self, first: Group, second: Group) -> bool:
        """Return whether two groups have means that print alike, or are too close for a winner."""
        criterion = self._criterion
        means = criterion.mean(first), criterion.mean(second)
        texts = {self._rounded(group, self.digits(group)) for group in (first, second)}
        return all(map(isfinite, means)) and (len(texts) == 1 or isclose(*means, rel_tol=_TINY))

    def digits(self, g: Group) -> int:
        """Return the digits to show of a group's mean, so that significant differences show."""
        criterion = self._criterion
        if not isfinite(criterion.mean(g)):
            return _DIGITS
        if not self._by_text:
            for group in criterion.metric.groups:
                self._by_text.setdefault(self._rounded(group, _DIGITS), []).append(group)
        text = self._rounded(g, _DIGITS)
        if text not in self._digits:
            groups = self._by_text.get(text, [])
            enough = (n for n in range(_DIGITS, _MAX_DIGITS) if not self._hides_gap(groups, n))
            self._digits[text] = next(enough, _MAX_DIGITS)
        return self._digits[text]

    def _rounded(self, g: Group, digits: int) -> str:
        criterion = self._criterion
        return in_unit(criterion.mean(g), criterion.measure.kind, digits=digits)

    def _hides_gap(self, groups: Sequence[Group], digits: int) -> bool:
        """Return whether two of *groups* differ significantly, but agree in *digits* digits."""
        criterion = self._criterion
        means = [(group, criterion.mean(group), self._rounded(group, digits)) for group in groups]
        return any(
            text == other_text
            and abs(mean - other_mean) > _FLOAT32_ERROR * abs(mean)
            and criterion.test(group, other).significant
            for (group, mean, text), (other, other_mean, other_text) in combinations(means, 2)
        )


def _finite_count_label(values: Sequence[float], noun: str) -> str:
    """Summarize how many runs succeeded, as in '3 of 5 seeds' or 'never'.

    A run succeeded if its value is finite. Returns '' if all values are finite or all are NaN.
    """
    finite = int(np.isfinite(values).sum())
    if finite == len(values) or np.isnan(values).all():
        return ''
    return f'{finite} of {len(values)} {noun}' if finite else 'never'
