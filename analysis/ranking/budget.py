"""Compare the time, traffic and samples that variants spent to reach their final values."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import isfinite, nan
from operator import itemgetter
from statistics import fmean
from typing import Final, NamedTuple

import numpy as np

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.metrics.curves import curve, curve_points, round_ends
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.significance import paired_test
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import count, format_range, number, quantity
from bosphorus.analysis.values.endings import TOTALS, ending, stop_limit
from bosphorus.simulator.results.metric_names import builtin_results

UNEQUAL: Final = 2.0
"""Ratio from which a report states that a variant had a larger budget than its rival."""

UNEQUAL_WORK: Final = 1.05
"""Ratio of tokens or samples from which two runs trained for different lengths."""

_SAME: Final = 1.1  # ratio up to which two budgets count as equal
_MAX_TIME_RATIO: Final = 100  # beyond it, equal time covers under 1 % of the longer run
_ROUNDING: Final = 1e-6  # relative, of a position on a curve
_NANOSECOND: Final = 1e-9  # the resolution of the traces

_RESOURCES: Final = {'time': 'simulated_seconds', 'traffic': 'bytes', 'samples': 'samples'}

_TO_TARGET: Final = {'time': 'time_to_target', 'traffic': 'bytes_to_target'}


class EqualTime(NamedTuple):
    """The results of two variants at the latest simulated time that both reached.

    Attributes
    ----------
    seconds : float
        That time, averaged over seeds.
    winner : Group or None
        The variant that is ahead then, whichever evaluation before or after that time applies.
    values : mapping of Group to float
        The worst mean that the winner can have had, and the best that its rival can have had.
        Without a winner, the means at the last evaluations up to that time.
    """

    seconds: float
    winner: Group | None
    values: Mapping[Group, float]


def is_final_value(criterion: Criterion) -> bool:
    """Return whether the metric scores the trained model, and so depends on the budget."""
    return bool(criterion.measure.score)


def is_time(criterion: Criterion) -> bool:
    """Return whether a metric is a simulated time or a rate per simulated second."""
    is_rate = criterion.by in ('throughput', 'mfu') or criterion.by.endswith('_per_second')
    is_timed = criterion.measure.kind in ('seconds', 'bus_bandwidth') or is_rate
    return is_timed and criterion.measure.basis != 'host'


def timed_by(criterion: Criterion) -> str:
    """Return the time whose rounds explain a metric: for any cost to a target, the time to it."""
    if criterion.to_target:
        return criterion.column.replace(criterion.by, 'time_to_target')
    return 'time_per_round'


def is_cost(criterion: Criterion) -> bool:
    """Return whether a metric measures time, traffic, memory or work."""
    is_amount = criterion.measure.kind == 'bytes' or criterion.by in TOTALS
    return is_time(criterion) or is_amount or criterion.to_target or bool(criterion.metered)


def have_equal_time(groups: Sequence[Group]) -> bool:
    """Return whether the same `stop.time` ended all runs that did not diverge."""
    runs = [run for group in groups for run in group.runs if ending(run)]
    limits = {stop_limit(run, 'time') for run in runs}
    return len(limits) == 1 and all(ending(run) == 'time' for run in runs)


def common_budget(groups: Sequence[Group]) -> str:
    """Return the training length that all runs share, such as `30 rounds`, or ''.

    Nearly equal numbers of epochs give a range. Diverged runs are ignored.
    """
    column = common_limit(groups)
    if not column:
        return ''
    spent = _amounts_spent(groups, column)
    if column == 'simulated_seconds':
        return quantity(min(spent), 'seconds')
    return count(format_range(number(min(spent), 2), number(max(spent), 2)), column)


def common_limit(groups: Sequence[Group]) -> str:
    """Return the summary key of the `common_budget`, or '' if there is none."""
    for column in ('rounds', 'simulated_seconds', 'epochs'):
        spent = _amounts_spent(groups, column)
        tolerance = _SAME if column == 'epochs' else 1.0  # the last round overshoots `stop.epochs`
        if spent and 0 < max(spent) <= tolerance * min(spent):
            return column
    return ''


def _amounts_spent(groups: Sequence[Group], column: str) -> list[float]:
    summaries = (run.summary for group in groups for run in group.runs)
    return [summary.get(column) or 0 for summary in summaries if 'diverged' not in summary]


def samples_per_round(group: Group) -> float:
    """Return the mean number of training samples in a round of a group's first run."""
    summary = group.first.summary
    return float((summary.get('samples') or 0) / (summary.get('rounds') or 1))


def budget_ratios(
    leader: Group, rival: Group, *, to_target: bool = False, minimum: float = UNEQUAL
) -> dict[str, float]:
    """Return the resources of which *leader* used at least *minimum* times as much as *rival*."""
    columns = _TO_TARGET if to_target else _RESOURCES
    ratios = {name: _ratio(leader, rival, column) for name, column in columns.items()}
    return {name: ratio for name, ratio in ratios.items() if ratio >= minimum}


def work_unit(groups: Sequence[Group]) -> str:
    """Return the summary key that measures the amount of training: `tokens` or `samples`."""
    summaries = (builtin_results(group.first.summary) for group in groups)
    return 'tokens' if all(summary.get('tokens') for summary in summaries) else 'samples'


def work_ratio(first: Group, second: Group) -> float:
    """Return how many times the tokens or samples of *second* the group *first* processed."""
    return _ratio(first, second, work_unit((first, second)))


def time_ratio(first: Group, second: Group) -> float:
    """Return how many times as long as *second* the group *first* ran."""
    return _ratio(first, second, 'simulated_seconds')


def overshoots(first: Group, second: Group) -> bool:
    """Return whether the last round of *first* went clearly further beyond a common limit."""
    runs = (*first.runs, *second.runs)
    key, *others = {*map(ending, runs)}
    if others or key not in ('steps', 'epochs', 'tokens'):
        return False
    limit, *other_limits = {stop_limit(run, key) for run in runs}
    if other_limits or not limit or not work_ratio(first, second) > UNEQUAL_WORK:
        return False
    if not all(key in curve(run) for run in runs):  # early releases did not record this axis
        return common_limit((first, second)) != 'rounds'
    more, less = (fmean(curve(run)[key].max() for run in g.runs) for g in (first, second))
    return more > UNEQUAL_WORK * max(less, limit)


def _ratio(leader: Group, rival: Group, column: str) -> float:
    more, less = (fmean(run.summary.get(column) or 0 for run in g.runs) for g in (leader, rival))
    return more / less if less else nan


def reversal_at_equal_time(criterion: Criterion, leader: Group, rival: Group) -> EqualTime | None:
    """Return the results at equal time if *leader* ran longer, and *rival* is ahead there."""
    ran_longer = time_ratio(leader, rival) > _SAME
    result = lead_at_equal_time(criterion, leader, rival) if ran_longer else None
    return result if result and result.winner is rival else None


def lead_at_equal_time(criterion: Criterion, first: Group, second: Group) -> EqualTime | None:
    """Compare two variants at the end of the shorter one's runs.

    The winner must be significantly ahead, or ahead in every seed if there are too few for a test.
    The result is None if the runs are about equally long, if the longer ones have hardly begun by
    then, or if their curves cannot be compared.
    """
    pair = first, second
    is_unequal = any(
        _SAME < time_ratio(a, b) <= min(_MAX_TIME_RATIO, a.first.summary.get('rounds') or 0)
        for a, b in (pair, pair[::-1])
    )
    if not is_unequal or any(map(criterion.failed_seeds, pair)):
        return None
    metric = criterion.curve or criterion.by
    runs = (*first.runs, *second.runs)
    if not all(_contains(run, metric, criterion.figure(run)) for run in runs):
        return None
    seconds = {
        seed: min(float(run.summary['simulated_seconds']) for run in runs if run.seed == seed)
        for seed in {run.seed for run in first.runs} & {run.seed for run in second.runs}
    }
    best, worst = (min, max) if criterion.measure.best == 'lowest' else (max, min)

    def values(group: Group, choose: Callable[[list[float]], float]) -> dict[int, float]:
        # a group that is pooled over attacks has several runs per seed, of which the worst counts
        return {
            seed: worst(
                choose(_values_around(r, metric, end)) for r in group.runs if r.seed == seed
            )
            for seed, end in seconds.items()
        }

    if not seconds:
        return None
    for winner, loser in (pair, pair[::-1]):
        low, high = values(winner, worst), values(loser, best)
        if not all(map(isfinite, [*low.values(), *high.values()])):
            return None
        if _is_ahead(criterion, pair, low, high):
            means = {winner: fmean(low.values()), loser: fmean(high.values())}
            return EqualTime(fmean(seconds.values()), winner, means)
    latest = {group: fmean(values(group, itemgetter(0)).values()) for group in pair}
    return EqualTime(fmean(seconds.values()), None, latest)


def leads_at_equal_work(criterion: Criterion, leader: Group, rival: Group) -> bool:
    """Return whether *leader* was already ahead when it had trained as much as *rival* in all.

    Of the two evaluations around that point, the worse one counts.
    """
    metric, ratio = criterion.curve or criterion.by, work_ratio(leader, rival)
    worst = max if criterion.measure.best == 'lowest' else min
    values: dict[int, float] = {}
    for run in leader.runs:
        if not _contains(run, metric, criterion.figure(run)) or 'epochs' not in curve(run):
            return False
        epochs, scores = curve_points(curve(run), 'epochs', metric).T
        end = epochs.max(initial=0) / ratio
        if not (before := scores[epochs <= end * (1 + _ROUNDING)][-1:]).size:
            return False
        around = *before, *scores[epochs >= end * (1 - _ROUNDING)][:1]
        values[run.seed] = worst(*around, values.get(run.seed, around[0]))
    return _is_ahead(criterion, (leader, rival), values, criterion.values(rival))


def _is_ahead(
    criterion: Criterion,
    pair: tuple[Group, Group],
    own: Mapping[int, float],
    other: Mapping[int, float],
) -> bool:
    """Return whether *own* is significantly better, or with too few seeds, better in each."""
    test = paired_test(other, own, drawn=any(map(criterion.drawn, pair)))
    if test.too_few_seeds:
        return all(criterion.better(own[seed], other[seed]) for seed in own.keys() & other.keys())
    return test.significant and criterion.is_worse(test)


@once
def _contains(run: Run, metric: str, value: float) -> bool:
    """Return whether the curve of *metric* has the final *value*, and so has its meaning."""
    records = curve(run)
    return metric in records and bool(np.isclose(records[metric], value).any())


@once
def _values_around(run: Run, metric: str, seconds: float) -> list[float]:
    """Return a metric at the last evaluation up to *seconds*, and at the first one from then on."""
    times, values = curve_points(curve(run), 'seconds', metric).T
    if 'clients' in run.summary:  # a federated model stays the same until its round ends
        ends = round_ends(run)
        seconds = float(ends[ends <= seconds + _NANOSECOND].max()) if ends.min() <= seconds else 0.0
    before = values[times <= seconds + _NANOSECOND][-1:]
    after = values[times >= seconds - _NANOSECOND][:1]
    return [*before.tolist(), *after.tolist()]
