"""Choose the default `f` (number of tolerated Byzantine inputs) for aggregation rules."""

from __future__ import annotations

from math import ceil, comb
from typing import Final

from bosphorus.simulator.assembly.adversary import configured_roles
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import ATTACKS, SAMPLERS
from bosphorus.simulator.robust.aggregation.advice import RISK
from bosphorus.simulator.robust.aggregation.application import largest_f
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.run_info import RunInfo

COUNT: Final = 'the number of Byzantine workers'


def default_f(scenario: Scenario) -> tuple[int, str]:
    """Choose how many Byzantine inputs a scenario's aggregation rules tolerate by default.

    Return this number, `f`, and a noun phrase that describes it in reports.
    """
    for _, section in configured_roles(scenario.adversary):
        if section.assumed_count is not None:
            return section.assumed_count, 'the assumed number of attackers, `assumed_count`'
    training = scenario.training
    try:
        info = build_run_info(_as_attacked(scenario))
        declared: tuple[int, str] | None = training.properties.default_f(info, **training.options)
        if declared is not None:
            return declared
        if not info.byzantine:
            return 0, COUNT
        if training.properties.federated:
            return _per_round(info, training)
    except (BosphorusError, ValueError):  # reported by the scenario checks, with its position
        return 0, COUNT
    return info.byzantine, COUNT


def _as_attacked(scenario: Scenario) -> Scenario:
    """Replace `attack: none` by an attack, because a rule cannot know that the nodes are honest."""
    attacked = {
        role: section.model_copy(update={'attack': (ATTACKS.choice('sign_flip'),)})
        for role, section in configured_roles(scenario.adversary)
        if not section.attacks
    }
    adversary = scenario.adversary and scenario.adversary.model_copy(update=attacked)
    return scenario.model_copy(update={'adversary': adversary})


def exceedance(f: int, *, clients: int, byzantine: int, sampled: int) -> float:
    """Return the probability that a uniform sample contains more than *f* Byzantine clients.

    Examples
    --------
    >>> exceedance(1, clients=5, byzantine=2, sampled=2)
    0.1
    """
    samples = sum(
        comb(byzantine, count) * comb(clients - byzantine, sampled - count)
        for count in range(f + 1, min(byzantine, sampled) + 1)
    )
    return samples / comb(clients, sampled)


def likely_bound(*, clients: int, byzantine: int, sampled: int) -> int:
    """Return the number of Byzantine clients that a uniform sample exceeds with at most `RISK`."""
    if sampled >= clients:
        return byzantine
    risks = (
        exceedance(f, clients=clients, byzantine=byzantine, sampled=sampled)
        for f in range(sampled + 1)
    )
    return next(f for f, risk in enumerate(risks) if risk <= RISK)


def clients_sampled(info: RunInfo, training: Choice) -> int:
    """Return the clients selected per round. All count, because attackers can answer first."""
    updates: int = training.properties.aggregated(info, **training.options)
    factor = training.options.get('over_selection')
    return ceil(round(updates * factor, 9)) if isinstance(factor, int | float) else updates


def sampler_bound(training: Choice, byzantine: int) -> int | None:
    """Return the most Byzantine clients that the sampler selects per round, if it declares that."""
    sampler = training.options.get('sampling')
    if not isinstance(sampler, Choice) or sampler.catalogue is not SAMPLERS:
        return None
    bound = sampler.properties.max_byzantine
    return None if bound is None else int(bound(byzantine, **sampler.options))


def _per_round(info: RunInfo, training: Choice) -> tuple[int, str]:
    """Return a bound on the number of Byzantine clients per round."""
    bound = sampler_bound(training, info.byzantine)
    meaning = 'the number of Byzantine clients that the sampler selects'
    if bound is None:
        sampled = clients_sampled(info, training)
        if sampled >= info.workers:
            return info.byzantine, COUNT
        bound = likely_bound(clients=info.workers, byzantine=info.byzantine, sampled=sampled)
        meaning = f'the {1 - RISK:g} quantile of the Byzantine clients in a uniform sample'
    updates: int = training.properties.aggregated(info, **training.options)
    limit = largest_f(training.options['aggregation'], updates)
    return (bound, meaning) if bound <= limit else (limit, 'the maximum that the rule allows')
