"""Explain the time of parallel plans and placements by the breakdowns that their runs store."""

from __future__ import annotations

from collections.abc import Sequence
from math import isclose
from statistics import fmean
from typing import Final

from bosphorus.analysis.causes.plans import VISIBLE, Breakdown, break_down
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.scaling import gpus_per_worker
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.report.summary.outcomes import SAME_TIME, Comparison
from bosphorus.analysis.report.summary.sentence import Phrase, compose, join_list
from bosphorus.analysis.text import quantity, share

_LARGE: Final = 0.45  # of the gap, for the named parts: a third, and a margin for hidden parts
_USEFUL: Final = ('compute', 'kept')


def describe_bottleneck(group: Group) -> list[Phrase]:
    """Give the largest parts of a group's time, with its goodput and, in short, without it."""
    if not (breakdowns := break_down([group])):
        return []
    [time] = breakdowns
    parts = [
        f'{share(time.fraction(part))} for {time.noun(part)}'
        for part in sorted(time.parts, key=time.fraction, reverse=True)[:2]
        if time.fraction(part) >= VISIBLE
    ]
    duration = quantity(time.seconds, 'seconds')
    clause = compose('{} takes {}, with {}', time.whole, duration, join_list(parts))
    if 'kept' in time.parts or not (goodput := _goodput(group)):  # useful steps are the goodput
        return [clause]
    return [compose('{}, and the goodput is {}', clause, goodput), clause]


def _goodput(group: Group) -> str:
    values = [run.summary['goodput'] for run in group.runs if 'goodput' in run.summary]
    return share(fmean(values)) if values else ''


def explain_gap(criterion: Criterion, pair: Comparison, names: Sequence[Phrase]) -> list[Phrase]:
    """Give the parts in which two groups differ most, and their goodputs if they have any."""
    clauses = _differing_parts(criterion, pair, names)
    behind, ahead = _goodput(pair.behind), _goodput(pair.ahead)
    if not (ahead and behind) or criterion.by == 'goodput':
        return clauses
    goodputs = compose('the goodput is {} {} and {} {}', behind, names[1], ahead, names[0])
    if ahead == behind:
        goodputs = compose('both have a goodput of {}', ahead)
    return [*(compose('{}; {}', clause, goodputs) for clause in clauses), *clauses]


def _differing_parts(
    criterion: Criterion, pair: Comparison, names: Sequence[Phrase]
) -> list[Phrase]:
    """Give the parts in which two groups differ most, if they account for the gap."""
    if not (breakdowns := break_down(pair.groups)) or criterion.failed_seeds(pair.behind):
        return []
    ahead, behind = breakdowns
    if excess := _excess_seconds(criterion, pair, ahead, behind):
        parts = [
            f'{quantity(time, "seconds")} more on {behind.noun(part)}'
            for part, time in excess.items()
        ]
        clause = compose('{} spends {} {}', behind.whole, join_list(parts), names[1])
        return [compose('{} than {}', clause, names[0]), clause]
    if not (part := _telling_part(criterion, pair, ahead, behind)):
        return []
    first, second = (share(time.fraction(part)) for time in (behind, ahead))
    template = '{} spends {} on {} {}'
    clause = compose(template, behind.whole, first, behind.noun(part), names[1])
    larger = compose(template, behind.whole, second, ahead.noun(part), names[0])
    is_larger = ahead.fraction(part) > behind.fraction(part)
    return [compose('{}, versus {} {}', clause, second, names[0]), larger if is_larger else clause]


def _excess_seconds(
    criterion: Criterion, pair: Comparison, ahead: Breakdown, behind: Breakdown
) -> dict[str, float]:
    """Return the one or two parts that make up most of the gap, for equal work on as many GPUs."""
    low, high = sorted(map(criterion.mean, pair.groups))
    gap = behind.seconds - ahead.seconds
    # Batch sizes, failures or convergence can decide the result instead.
    is_decisive = isclose(behind.seconds * low, ahead.seconds * high, rel_tol=SAME_TIME)
    if gap < SAME_TIME * ahead.seconds or _differ_in_gpus(pair):
        return {}
    if criterion.measure.timing and not is_decisive:
        return {}
    excess = {part: time - ahead.parts.get(part, 0.0) for part, time in behind.parts.items()}
    first, second, *_ = sorted(excess, key=lambda part: -excess[part])
    is_alone = excess[first] >= _LARGE * gap > excess[second]
    return {part: excess[part] for part in ([first] if is_alone else [first, second])}


def _telling_part(
    criterion: Criterion, pair: Comparison, ahead: Breakdown, behind: Breakdown
) -> str:
    """Return the overhead whose fraction accounts for the gap, or changes most with the GPU count.

    For a tie or perfect scaling, this is the largest part. Otherwise it may be ''.
    """
    growth = {p: behind.fraction(p) - ahead.fraction(p) for p in behind.parts if p not in _USEFUL}
    largest = max(behind.parts, key=behind.fraction)
    if _differ_in_gpus(pair):
        part = max(growth, key=lambda part: abs(growth[part]))
        return part if abs(growth[part]) >= SAME_TIME else largest
    low, high = sorted(map(criterion.mean, pair.groups))
    if largest in growth and isclose(low, high, rel_tol=SAME_TIME):
        return largest
    part = max(growth, key=lambda part: growth[part])
    if low < high and growth[part] >= max(0.01, (1 - low / high) * (1 - ahead.fraction(part)) / 3):
        return part
    return largest if isclose(low, high, rel_tol=SAME_TIME) else ''


def _differ_in_gpus(pair: Comparison) -> bool:
    runs = [group.first for group in pair.groups if group.first.summary.get('parallelism')]
    gpus = {run.summary['parallelism']['workers'] * gpus_per_worker(run) for run in runs}
    return len(gpus) > 1
