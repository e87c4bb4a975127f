"""Estimate how likely client sampling is to exceed a rule's tolerance with another seed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import partial
from math import lgamma, log
from typing import Final

import numpy as np

from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.diagnoses.tolerance import claims_tolerance
from bosphorus.simulator.training.measurement.counters import Population
from bosphorus.simulator.training.runtime.aggregation.byzantine_inputs import (
    ByzantineInputs,
    InputCount,
    exceeds_tolerance,
    tolerated_weight,
)

_ORDERS: Final = 1000  # random orders of the clients, whose prefixes stand for cohorts


def summarize_risk(inputs: ByzantineInputs, populations: Iterable[Population]) -> dict[str, float]:
    """Return the manifest's `sampling_risk`, which is empty if no cohort can exceed a rule."""
    survival = 1.0
    exceeded = 0
    for population in populations:
        risks = [0.0]
        for use, by_node in inputs.counts.items():
            counts = by_node.get(population.server, Counter())
            if any(count.corrupted for count in counts) and claims_tolerance(use.rule, by_node):
                is_byzantine = inputs.are_byzantine(population.clients)
                risks.append(_run_risk(use.rule, counts, population, is_byzantine))
                excesses = filter(partial(exceeds_tolerance, use.rule), counts)
                exceeded += sum(counts[count] for count in excesses)
        survival *= 1 - max(risks)  # the vectors of one message come from the same cohort
    return {'probability': 1 - survival, 'exceeded': exceeded} if survival < 1 else {}


def _run_risk(
    rule: Choice, counts: Counter[InputCount], population: Population, is_byzantine: list[bool]
) -> float:
    """Return the probability of an excess in new cohorts of the counted sizes."""
    cohorts = Counter(min(count.total, len(is_byzantine)) for count in counts.elements())
    is_weighted = any(count.weight is not None for count in counts)
    # Sampling by size takes the place of weighting by size.
    is_weighted &= not population.sampler.properties.proportional_to_size
    if is_weighted:
        rng = np.random.default_rng(0)  # a stream of the run would mark its times as random
        mask = np.array(is_byzantine)
        byzantine = _sample_weights(population.sizes[mask], max(cohorts), rng)
        honest = _sample_weights(population.sizes[~mask], max(cohorts), rng)

    def excess_probability(total: int, attackers: int) -> float:
        if not is_weighted:
            return exceeds_tolerance(rule, InputCount(total, attackers, attackers))
        weight = byzantine[attackers] + honest[total - attackers]
        return float(np.mean(byzantine[attackers] > tolerated_weight(rule, total) * weight))

    log_odds = _log_odds_ratio(counts, population, sum(is_byzantine))
    survival = 1.0
    for total, rounds in cohorts.items():
        distribution = _attacker_distribution(population, sum(is_byzantine), total, log_odds)
        risk = sum(p * excess_probability(total, count) for count, p in distribution.items())
        survival *= max(0.0, 1 - risk) ** rounds
    return 1 - survival


def _log_odds_ratio(counts: Counter[InputCount], population: Population, byzantine: int) -> float:
    """Measure how much a sampler prefers an attacker to an honest client, as a log odds ratio."""
    sampler = population.sampler
    properties = sampler.properties
    if not (sampler.is_custom or properties.favors or properties.proportional_to_size):
        return 0.0

    def log_odds(selections: int, clients: int) -> float:
        omissions = max(0, clients * counts.total() - selections)
        return log((selections + 0.5) / (omissions + 0.5))  # Haldane's correction keeps it finite

    attackers = sum(count.byzantine for count in counts.elements())
    honest = sum(count.total for count in counts.elements()) - attackers
    return log_odds(attackers, byzantine) - log_odds(honest, len(population.clients) - byzantine)


def _attacker_distribution(
    population: Population, byzantine: int, total: int, log_odds: float
) -> dict[int, float]:
    """Return the probability of each number of attackers in a cohort of *total* clients.

    Unless the sampler declares this number, it has Fisher's noncentral hypergeometric distribution.
    """
    honest = len(population.clients) - byzantine
    possible = range(max(0, total - honest), min(byzantine, total) + 1)
    if bound := population.sampler.properties.max_byzantine:
        declared = bound(byzantine, **population.sampler.options)
        return {int(np.clip(declared, possible[0], possible[-1])): 1.0}
    log_weights = [
        _log_binomial(byzantine, count) + _log_binomial(honest, total - count) + count * log_odds
        for count in possible
    ]
    probabilities = np.exp(log_weights - np.logaddexp.reduce(log_weights))
    return dict(zip(possible, probabilities.tolist(), strict=True))


def _log_binomial(n: int, k: int) -> float:
    """Return log C(n, k). Importing `scipy.stats` would take longer than a small run."""
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)


def _sample_weights(sizes: Integers, limit: int, rng: np.random.Generator) -> Integers:
    """Return in row k the total sizes of random sets of k clients, for k up to *limit*."""
    orders = [rng.choice(sizes, min(limit, len(sizes)), replace=False) for _ in range(_ORDERS)]
    return np.pad(np.cumsum(orders, axis=1).T, ((1, 0), (0, 0)))
