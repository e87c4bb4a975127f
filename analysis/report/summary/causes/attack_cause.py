"""State what the runs measured about their aggregation rules under attack."""

from __future__ import annotations

from collections.abc import Mapping
from math import degrees, inf, isnan
from statistics import fmean
from typing import Final

from analysis.arrangement.groups import Group
from analysis.metrics.robustness import byzantine, configured_f, counted_inputs
from analysis.ranking.measures import Criterion
from analysis.report.summary.outcomes import Comparison, leads, summary_mean
from analysis.report.summary.sentence import (
    Phrase,
    compose,
    join_words,
)
from analysis.wording.text import share

_OFTEN: Final = 0.1  # fraction of the aggregations, or of the selected updates
_MOSTLY: Final = 0.5  # fraction of the selected updates
_WIDER: Final = 10.0  # degrees by which two angles must differ


def explain_attack(criterion: Criterion, names: Mapping[Group, Phrase]) -> list[Phrase]:
    """Give the measurements that agree with the results of some groups, the most telling first.

    *names* has a phrase such as 'with median' for each group, the best first.
    """
    best, worst = next(iter(names)), [*names][-1]
    is_lost = criterion.arrived(best) and not criterion.arrived(worst)
    is_beaten = is_lost or leads([Comparison(best, worst, criterion.test(worst, best))])

    def stands_out(values: Mapping[Group, float], margin: float) -> bool:
        if best is worst:
            return values[worst] >= margin
        return bool(is_beaten) and values[worst] >= values[best] + margin

    def listed(texts: Mapping[Group, str]) -> Phrase:
        return join_words(*(join_words(texts[g], names[g]) for g in texts), separator=', versus ')

    clauses = []
    exceeded = {group: _exceeded_fraction(group) for group in (worst, best)}
    if configured_f(worst.first) is not None and stands_out(exceeded, _OFTEN):
        often = listed({worst: f'{share(exceeded[worst])} of the aggregations'})
        clauses.append(compose('the rule received more attackers than it tolerates in {}', often))
    attacked = [group for group in (worst, best) if byzantine(group.first)]
    selected = {g: part for g in attacked if not isnan(part := summary_mean(g, 'byzantine_share'))}
    is_fooled = max(selected.values(), default=0.0) > _MOSTLY  # this also qualifies a good result
    # Without a rival's selection, the yardstick is a selection at random.
    yardstick = {best: _input_fraction(worst), worst: 0.0}
    if is_fooled or stands_out(yardstick | selected, _OFTEN):
        texts = {group: share(part) for group, part in selected.items()}
        texts[next(iter(texts))] += ' of the selected updates'
        clauses.append(compose('attackers sent {}', listed(texts)))
    angles = {group: degrees(summary_mean(group, 'aggregate_angle')) for group in (worst, best)}
    if stands_out(angles, _WIDER):
        sizes = listed({group: f'{angle:.0f}°' for group, angle in angles.items()})
        clauses.append(compose('the aggregate deviated from the honest mean by {}', sizes))
    return clauses


def _input_fraction(group: Group) -> float:
    """Return the attackers' fraction of the rule's inputs, or 0 if the runs did not count them."""
    counts = [counted_inputs(run) for run in group.runs]
    return fmean(c.get('max_byzantine', 0) / (c.get('inputs_at_max') or inf) for c in counts)


def _exceeded_fraction(group: Group) -> float:
    counts = [counted_inputs(run) for run in group.runs]
    return fmean(count['exceeded'] / count['aggregations'] if count else 0.0 for count in counts)
