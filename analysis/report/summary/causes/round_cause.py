"""Explain a time by the number of rounds, the work in each, or the cause of their duration.

The *names* of a pair are phrases such as 'with ring' or 'at 8 workers', the better group's first.
A gap has several wordings, the longest first.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf, isclose
from typing import Final

import numpy as np
import pandas as pd

from bosphorus.analysis.causes.places import describe_cause
from bosphorus.analysis.causes.selection import bottlenecks, costly_part, main_causes
from bosphorus.analysis.causes.split import Split, format_count, reaches_target, split_rounds
from bosphorus.analysis.causes.work import (
    bubble_fraction,
    is_due_to_bubble,
    is_due_to_overlap,
    is_due_to_work,
    work_ratio,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import curve, round_ends
from bosphorus.analysis.metrics.statistics import student_p_value
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.significance import ALPHA
from bosphorus.analysis.report.summary.outcomes import SAME_TIME, Comparison, leads
from bosphorus.analysis.report.summary.sentence import EMPTY, Phrase, compose
from bosphorus.analysis.text import count, quantity, times
from bosphorus.simulator.results.measures import SEEDS

_VISIBLE_BUBBLE: Final = 0.1  # of a round
_CANCELED: Final = 0.9  # of the logarithm of a gain in samples, which longer rounds take back


def describe_bottleneck(criterion: Criterion, group: Group) -> Phrase:
    """Give the duration of a group's round and its main cause, or '' without the traces."""
    if not (split := split_rounds(group, criterion.column)):
        return EMPTY
    return compose(
        'a {} takes {}, {}', _unit(split), _duration(criterion, split), _because(_bottleneck(split))
    )


def explain_gap(criterion: Criterion, pair: Comparison, names: Sequence[Phrase]) -> list[Phrase]:
    """Give the larger factor of the gap between two groups, or [] if the traces show none."""
    ahead, behind = (split_rounds(group, criterion.column) for group in (pair.ahead, pair.behind))
    if not ahead or not behind:
        return []
    is_miss = bool(criterion.failed_seeds(pair.behind))
    is_lead = bool(leads([pair])) and not is_miss
    if is_lead and _rounds_decide(criterion, ahead, behind):
        subject = (
            'reaching the target' if reaches_target(pair.ahead, criterion.column) else 'the run'
        )
        more, fewer = count(format_count(behind.rounds), 'rounds'), format_count(ahead.rounds)
        clause = compose('{} takes {} {}, versus {} {}', subject, more, names[1], fewer, names[0])
        larger = compose('{}, whose rounds have {}', clause, _more_samples(ahead, behind))
        return [larger, clause] if work_ratio(ahead, behind) > 1 else [clause]
    is_per_sample = criterion.measure.timing not in ('total', 'round')
    work = work_ratio(ahead, behind)
    if is_lead and is_per_sample and work > max(1.0, behind.seconds / ahead.seconds):
        clause = compose('{}, a round processes {}', names[0], _more_samples(ahead, behind))
        slowdown = ahead.seconds / behind.seconds
        if slowdown > work**_CANCELED:
            reason = _supported_reason(pair, ahead, behind)
            longer = compose('{} but takes {} times as long', clause, times(slowdown))
            return [compose('{}, {}', longer, reason), longer] if reason else [longer]
        return [
            compose(
                '{}, in {} versus {}',
                clause,
                _duration(criterion, ahead),
                _duration(criterion, behind),
            ),
            clause,
        ]
    if isclose(ahead.seconds, behind.seconds, rel_tol=SAME_TIME):
        return [] if is_miss else _equal_rounds(ahead, behind, names)
    slowdown = behind.seconds / ahead.seconds
    if not (is_lead or is_miss) or slowdown < (_extra_rounds(criterion, pair) if is_miss else 1):
        return []
    unit, reason = _unit(behind), _supported_reason(pair, behind, ahead)
    durations = _duration(criterion, behind), names[1], _duration(criterion, ahead), names[0]
    comparison = compose('a {} takes {} {}, versus {} {}', unit, *durations)
    if not reason:
        return [comparison + _asynchrony(pair, names), comparison]
    return [
        compose('{}{}, {}', comparison, _asynchrony(pair, names), reason),
        compose('{}, {}', comparison, reason),
        compose('{}s take longer {}, {}', unit, names[1], reason),
    ]


def _supported_reason(pair: Comparison, slower: Split, faster: Split) -> str:
    """Word the cause of longer rounds as far as the evidence goes, or return ''."""
    cause = _cause_of_gap(slower, faster)
    if not cause:  # a single cause may still exist, within the error of its estimate
        return ''
    groups = slower.group, faster.group
    test = Criterion(groups, 'time_per_round').test(*groups)
    if pair.test.significant or (test.significant and test.effect > 0):
        return _because(cause)
    # The parts of a run share all that its seed samples once, such as the speeds of devices.
    if test.too_few_seeds and _has_longer_rounds(*groups):
        return f'in these runs {_because(cause)}'
    return ''


def _has_longer_rounds(group: Group, rival: Group) -> bool:
    """Test over successive parts of the runs whether *group* has longer rounds than *rival*."""
    parts = min(SEEDS, *(len(round_ends(run).loc[1:]) for run in (*group.runs, *rival.runs)))
    if parts < 2:
        return False
    gaps = np.subtract(_round_times(group, parts), _round_times(rival, parts))
    mean, error = float(gaps.mean()), float(gaps.std(ddof=1) / np.sqrt(parts))
    return mean > 0 and (not error or student_p_value(mean / error, parts - 1) <= ALPHA)


def _round_times(group: Group, parts: int) -> list[float]:
    """Return the mean time per round in successive parts of a group's runs."""
    by_run = [round_ends(run).loc[1:] for run in group.runs]
    durations = [np.diff(ends, prepend=0.0) / np.diff(ends.index, prepend=0) for ends in by_run]
    means = [[part.mean() for part in np.array_split(seconds, parts)] for seconds in durations]
    return [*np.mean(means, axis=0)]


def _asynchrony(pair: Comparison, names: Sequence[Phrase]) -> str:
    """Return a remark if only the leader is asynchronous, and the names do not show that."""
    ahead, behind = (group.first.manifest.get('asynchronous') for group in pair.groups)
    is_named = any('sync' in str(name).lower() for name in names)
    return ' (asynchronous)' if ahead and not behind and not is_named else ''


def _rounds_decide(criterion: Criterion, ahead: Split, behind: Split) -> bool:
    """Return whether the number of rounds accounts for more of a gap than their duration."""
    differ = format_count(ahead.rounds) != format_count(behind.rounds)
    is_larger = behind.rounds / ahead.rounds > max(1.0, behind.seconds / ahead.seconds)
    return criterion.measure.timing == 'total' and differ and is_larger


def _extra_rounds(criterion: Criterion, pair: Comparison) -> float:
    """Return the rounds of a group that missed the target, relative to the leader's for its score.

    The result is at least 1, and infinite if the curves do not show it.
    """
    target, column = criterion.target, criterion.target_curve
    leaders, rivals = ([curve(run) for run in group.runs] for group in pair.groups)
    if target is None or not all(column in records for records in (*leaders, *rivals)):
        return inf
    last = pd.DataFrame([records.dropna(subset=column).iloc[-1] for records in rivals]).mean()
    is_met = target._replace(value=last[column]).is_met
    needed = np.mean([records['rounds'][records[column].map(is_met)].min() for records in leaders])
    return float(max(1.0, last['rounds'] / max(1.0, needed)))


def _equal_rounds(ahead: Split, behind: Split, names: Sequence[Phrase]) -> list[Phrase]:
    first, second = map(_bottleneck, (ahead, behind))
    clause = compose('a {} takes about as long', _unit(ahead))
    if first == second:
        return [
            compose('{} {} as {}, {}', clause, names[1], names[0], _because(first)),
            compose('{} in both cases, {}', clause, _because(first)),
        ]
    return [compose('{} {} as {}', clause, names[1], names[0])]


def _bottleneck(split: Split) -> str:
    causes = bottlenecks(split)
    part = costly_part(causes[0], [split]) if len(causes) == 1 else None
    if causes == ('compute',) and not part and bubble_fraction(split) >= _VISIBLE_BUBBLE:
        return 'computing and the pipeline bubble'
    return _describe([*causes, part] if part else causes, split)


def _cause_of_gap(slower: Split, faster: Split) -> str:
    causes = main_causes(slower, faster)
    if is_due_to_work(causes, slower, faster):
        return 'more work per round'
    if is_due_to_bubble(causes, slower, faster):
        return 'the pipeline bubble'
    if is_due_to_overlap(causes, slower, faster):
        return 'less overlap between computing and communication'
    return _describe(causes, slower)


def _because(cause: str) -> str:
    return f'largely because of {cause}' if cause else 'and no single cause dominates'


def _describe(causes: Sequence[str], split: Split) -> str:
    return ' and '.join(describe_cause(cause, split) for cause in causes)


def _more_samples(large: Split, small: Split) -> str:
    return f'{times(work_ratio(large, small)).removesuffix(".0")} times the samples'


def _duration(criterion: Criterion, split: Split) -> str:
    if criterion.by in ('time_per_round', 'time_per_call'):  # in the unit of the table
        return criterion.format.value(split.group, split.seconds)
    return quantity(split.seconds, 'seconds')


def _unit(split: Split) -> str:
    return 'call' if 'collective' in split.group.first.summary else 'round'
