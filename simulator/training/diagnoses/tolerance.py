"""Judge from the counted inputs whether attackers exceeded what a rule tolerates."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.robust.aggregation.advice import RISK, advise_f, advise_inner_rule
from bosphorus.simulator.robust.aggregation.application import weakest_rule
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.runtime.aggregation.byzantine_inputs import (
    ByzantineInputs,
    CountsByNode,
    InputCount,
    declared_tolerance,
    exceeds_tolerance,
    rule_limited_by_f,
    tolerated_weight,
)

SIGNIFICANCE: Final = 0.01
MAX_ADVISED_INPUTS: Final = 100  # ends the search for a rule that tolerates nothing, like the mean


def tolerance_warnings(inputs: ByzantineInputs) -> Iterator[str]:
    """Yield a warning for each rule that too often had more corrupted inputs than it tolerates."""
    exceeded = {
        use.rule: counts
        for use, counts in inputs.counts.items()
        if claims_tolerance(use.rule, counts)
        and _is_frequent(counts, partial(exceeds_tolerance, use.rule))
    }
    for rule, counts in exceeded.items():
        yield _warning(rule, _pooled(counts))
    yield from _too_few_inputs_warnings(inputs)


def _too_few_inputs_warnings(inputs: ByzantineInputs) -> Iterator[str]:
    """Yield a warning for each attacked rule that never had the inputs to tolerate an attacker."""
    for use, counts in inputs.counts.items():
        rule = use.rule
        pooled = _pooled(counts)
        if claims_tolerance(rule, counts) or not any(count.corrupted for count in pooled):
            continue
        most = max(count.total for count in pooled)
        enough = (n for n in range(most + 1, MAX_ADVISED_INPUTS) if declared_tolerance(rule, n))
        least = next(enough, None)
        # A rule that equals the mean has warned during the run.
        if least is not None and most >= rule.properties.equals_mean_below:
            yield Diagnostic(
                f'aggregation: {rule.name} received fewer than {least} vectors in every update. '
                'It then tolerates no Byzantine node. Aggregate more vectors per update, for '
                'example with `buffer`, `quorum` or a denser `overlay`.',
                'rule_bypassed',
            )


def rare_excess_warnings(inputs: ByzantineInputs) -> Iterator[str]:
    """Yield a warning for a run whose loss rose, if a rule was exceeded, but only rarely."""
    if any(tolerance_warnings(inputs)):
        return
    for use, counts in inputs.counts.items():
        pooled = _pooled(counts)
        if claims_tolerance(use.rule, counts) and any(
            map(partial(exceeds_tolerance, use.rule), pooled)
        ):
            yield Diagnostic(
                'The training loss rose, which a single corrupted aggregate can cause. '
                f'{_warning(use.rule, pooled)}',
                'assumption_violated',
            )
            return


def absent_attack_warnings(inputs: ByzantineInputs, *, is_filtered: bool) -> Iterator[str]:
    """Yield a warning for each role whose attack has entered no aggregation."""
    for party in inputs.absent_attackers(is_filtered=is_filtered):
        remedy = f'Check that the Byzantine {party.role} are selected and answer in time'
        if party.period.start or party.period.end:
            remedy += ', and that the run covers the period of `from` and `until`'
        yield Diagnostic(
            f'adversary.{party.role}: No attacked input entered an aggregation, so the results do '
            f'not show the effect of the attack. {remedy}.',
            'ineffective_attack',
        )


def summarize_inputs(inputs: ByzantineInputs) -> dict[str, float]:
    """Return the manifest's `byzantine_inputs`, which is empty if the scenario's rule never ran."""
    summaries = [
        _summarize(use.rule, counts)
        for use, counts in inputs.counts.items()
        if use.is_scenario_rule
    ]
    return max(summaries, key=lambda summary: summary['corrupted'], default={})


def _summarize(rule: Choice, counts: CountsByNode) -> dict[str, float]:
    pooled = _pooled(counts)
    worst = max(pooled, key=lambda count: (count.byzantine, -count.total))

    def is_often_reached(level: int) -> bool:
        return _is_frequent(counts, lambda count: count.corrupted >= level)

    summary: dict[str, float] = {
        'aggregations': pooled.total(),
        'exceeded': _occurrences(pooled, partial(exceeds_tolerance, rule)),
        'max_byzantine': worst.byzantine,
        'inputs_at_max': worst.total,
        'corrupted': max(filter(is_often_reached, {count.corrupted for count in pooled})),
    }
    if any(count.weight is not None for count in pooled):
        summary['max_weight'] = max(map(_corrupted_weight, pooled))
        summary['tolerated_weight'] = tolerated_weight(rule, worst.total)
    return summary


def _corrupted_weight(count: InputCount) -> float:
    return count.corrupted / count.total if count.weight is None else count.weight


def claims_tolerance(rule: Choice, counts: CountsByNode) -> bool:
    """Return whether a rule has an `f`, or tolerates an attacker among the most inputs it got."""
    most_inputs = max(count.total for count in _pooled(counts))
    return bool(weakest_rule(rule) or declared_tolerance(rule, most_inputs))


def _pooled(counts: CountsByNode) -> Counter[InputCount]:
    return sum(counts.values(), Counter())


def _occurrences(counts: Counter[InputCount], event: Callable[[InputCount], bool]) -> int:
    return sum(times for count, times in counts.items() if event(count))


def _is_frequent(counts: CountsByNode, event: Callable[[InputCount], bool]) -> bool:
    """Return whether *event* is significantly more frequent than `RISK`, overall or at one node."""
    return _is_significant(_pooled(counts), event, SIGNIFICANCE) or any(
        _is_significant(at_node, event, SIGNIFICANCE / len(counts)) for at_node in counts.values()
    )


def _is_significant(
    counts: Counter[InputCount], event: Callable[[InputCount], bool], level: float
) -> bool:
    """Apply a one-sided binomial test."""
    occurrences = _occurrences(counts, event)
    if occurrences in (0, counts.total()):  # the usual cases need no SciPy
        return RISK**occurrences <= level
    from scipy.special import bdtrc

    return bool(bdtrc(occurrences - 1, counts.total(), RISK) <= level)


def _warning(rule: Choice, counts: Counter[InputCount]) -> str:
    exceeds = partial(exceeds_tolerance, rule)
    worst = max(filter(exceeds, counts), key=lambda count: (count.corrupted, -count.total))
    how_often = f'{_occurrences(counts, exceeds):,} of {counts.total():,} aggregations'
    if worst.weight is not None and not exceeds(worst._replace(weight=None)):
        return Diagnostic(
            f'Corrupted inputs held up to {100 * max(map(_corrupted_weight, counts)):.0f} % of the '
            f'weight. The rule {rule.name} tolerates less than '
            f'{100 * tolerated_weight(rule, worst.total):.0f} %, so its guarantee does not hold in '
            f'{how_often}. Give the inputs equal weights: set `weighting: uniform` in a federated '
            'algorithm, or else `weighted: false`.',
            'tolerance_exceeded',
        )
    name = rule.name
    limit = 'it tolerates'
    remedy = 'Aggregate more honest inputs, or use a rule that tolerates more.'
    if worst.capped_f is not None:
        limit = "a peer's neighborhood lets it tolerate"
        remedy = 'Use a denser `overlay`, or a rule that tolerates more.'
    elif weakest := rule_limited_by_f(rule, worst.total):
        name = weakest.name
        limit = f'its `f: {weakest.options["f"]}`'
        remedy = advise_f(worst.corrupted, declared_tolerance(rule, worst.total))
    elif weakest_rule(rule):
        remedy = advise_inner_rule(rule, declared_tolerance(rule, worst.total) or 0)
    return Diagnostic(
        f'The rule {name} received more corrupted inputs than {limit} in {how_often} (up to '
        f'{worst.corrupted} of {worst.total}), so its guarantee does not hold. {remedy}',
        'tolerance_exceeded',
    )
