"""Compare results with the published or measured values of `compare.reference`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf, isclose, isnan, nan
from statistics import fmean
from typing import Any, NamedTuple

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import curve_before_divergence, has_diverged, round_ends
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.values.round_values import value_in_round
from bosphorus.simulator.results.measures import standard_name
from bosphorus.simulator.results.traces import last_requested


def agrees(mean: float, reference: Sequence[float], tolerance: Mapping[str, float]) -> bool:
    """Return whether *mean* lies in the range of *reference*, widened by the larger tolerance.

    Examples
    --------
    >>> [agrees(mean, [90, 110], {'absolute': 1, 'relative': 0.03}) for mean in (86, 87, 113)]
    [False, True, True]
    """
    relative = tolerance.get('relative', 0.0) * abs(fmean(reference))
    margin = max(tolerance.get('absolute', 0.0), relative)
    low, high = min(reference) - margin, max(reference) + margin
    return low <= mean <= high or isclose(mean, low) or isclose(mean, high)


class ReferenceCell(NamedTuple):
    """A group's values and their reference values, in one round or (None) at the end.

    `values` has one per seed: NaN if it was not measured, and infinite if the run failed.
    """

    group: Group
    round: int | None
    values: Sequence[float]
    reference: Sequence[float]
    tolerance: Mapping[str, float]

    @property
    def mean(self) -> float:
        """The mean over the seeds."""
        return fmean(self.values)

    @property
    def agrees(self) -> bool | None:
        """Whether the mean agrees with the reference, or None if either is missing."""
        if not self.reference or isnan(self.mean):
            return None
        return agrees(self.mean, self.reference, self.tolerance)


def stored_reference(runs: Sequence[Run], criterion: Criterion) -> dict[str, Any]:
    """Return the reference and tolerance of the latest request, if it is of the same metric."""
    latest = max(runs, key=lambda run: last_requested(run.manifest))
    compare = latest.manifest.get('compare') or {}
    by = compare.get('by') or criterion.by
    # Without several attacks, the worst accuracy is reported as the final one.
    names = {by, standard_name(by), by.replace('worst_accuracy', 'final_accuracy')}
    if 'reference' not in compare or names.isdisjoint({criterion.by, criterion.column}):
        return {}
    return {**compare['reference'], 'tolerance': compare.get('tolerance', {})}


def reference_cells(group: Group, criterion: Criterion) -> list[ReferenceCell]:
    """Return one cell per round that has reference values, or a single one without any."""
    stored = stored_reference(group.runs, criterion)
    by_round: dict[int | None, list[float]] = {}
    for row in stored.get('rows', ()):
        by_round.setdefault(row['round'], []).append(row['value'])
    tolerance = stored.get('tolerance', {})
    return [
        ReferenceCell(group, number, seed_values(group, criterion, number), values, tolerance)
        for number, values in (by_round or {None: []}).items()
    ]


def seed_values(group: Group, criterion: Criterion, number: int | None) -> list[float]:
    """Return one value per seed. In a group that is pooled over attacks, it is the worst."""
    by_seed: dict[int, list[float]] = {}
    for run in group.runs:
        by_seed.setdefault(run.seed, []).append(_value(run, criterion, number))
    return [inf if inf in values else max(values, key=criterion.key) for values in by_seed.values()]


def is_per_round(criterion: Criterion) -> bool:
    """Return whether the metric is a mean over rounds, so that each round has its own value."""
    return criterion.measure.timing in ('round', 'sample')


def _value(run: Run, criterion: Criterion, number: int | None) -> float:
    if number is not None:
        records, column = curve_before_divergence(run), criterion.curve or criterion.column
        if column in records:
            values = records.loc[records['rounds'] == number, column].dropna()
            if len(values):
                return float(values.iloc[-1])
        last = run.summary.get('rounds', 0)
        if has_diverged(run) and number >= run.summary.get('diverged', last):
            return inf
        if is_per_round(criterion) and last != 1:
            return value_in_round(criterion.by, run, number)
        if number != last and criterion.by == 'simulated_seconds':
            return float(round_ends(run).get(number, nan))
        if number != last:
            return nan
    return inf if criterion.failed(run) else criterion.figure(run)
