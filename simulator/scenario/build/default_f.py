"""Choose the default `f` (number of tolerated Byzantine inputs) for aggregation rules."""

from __future__ import annotations

from math import ceil, comb
from typing import Final

from simulator.catalogue import Choice
from simulator.errors import BosphorusError
from simulator.notices import warn
from simulator.registry import MIXES
from simulator.robust.aggregation import tolerance
from simulator.scenario.build.setup import build_run_info
from simulator.scenario.schema import Scenario
from simulator.training.gossip.neighbors import first_round
from simulator.training.run_info import RunInfo

__all__ = ['default_f', 'exceedance']

RISK: Final = 0.01
"""Largest probability that a sampled round contains more than f Byzantine clients."""

COUNT: Final = 'the number of Byzantine workers'


def default_f(scenario: Scenario) -> tuple[int, str]:
    """Choose how many Byzantine inputs a scenario's aggregation rules tolerate by default.

    Return this number, `f`, and a noun phrase that describes it in reports.
    """
    training = scenario.training
    if training.builtin == 'resilience':
        return training.options['byzantine'], COUNT
    try:
        info = build_run_info(scenario)
        if training.builtin == 'guanyu':
            return _declared_by_guanyu(info, training)
        if scenario.adversary is None:
            warn(
                'aggregation: `f` defaults to 0 because the scenario has no adversary. Set '
                '`f` to tolerate Byzantine inputs.',
                kind='default_f_zero',
            )
        if not info.byzantine:
            return 0, COUNT
        aggregation = training.options.get('aggregation')
        if training.properties.federated:
            return _per_round(info, training)
        if training.builtin == 'gossip' and aggregation is not None:
            return _per_neighborhood(info, training, aggregation)
    except BosphorusError:  # reported by the scenario checks, with its source position
        return 0, COUNT
    return info.byzantine, COUNT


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


def _declared_by_guanyu(info: RunInfo, training: Choice) -> tuple[int, str]:
    from simulator.training.algorithms.guanyu import numbers_of

    f, _ = numbers_of(info.workers, 'workers', **training.options)
    return f, 'the number of Byzantine workers that the quorums allow for'


def _per_round(info: RunInfo, training: Choice) -> tuple[int, str]:
    """Return a bound on the number of Byzantine clients per round under uniform sampling."""
    updates = training.properties.aggregated(info, **training.options)
    # Byzantine clients can answer first, so all selected clients count
    sampled = ceil(round(updates * training.options.get('over_selection', 1), 9))
    if sampled >= info.workers:
        return info.byzantine, COUNT

    def risk(f: int) -> float:
        return exceedance(f, clients=info.workers, byzantine=info.byzantine, sampled=sampled)

    bound = next(f for f in range(sampled + 1) if risk(f) <= RISK)
    limit = _largest_f(training.options['aggregation'], updates)
    if bound <= limit:
        return (
            bound,
            f'a bound on the Byzantine clients that holds in {_percent(1 - RISK)} of rounds',
        )
    warn(
        f'aggregation: `f` defaults to {limit}, the maximum that the rule allows for '
        f'{updates} updates, but {_percent(risk(limit))} of rounds have more Byzantine '
        'clients. Sample more clients per round, or set `f`.',
        kind='tolerance_exceeded',
    )
    return limit, f'the maximum that the rule allows; {_percent(risk(limit))} of rounds exceed it'


def _per_neighborhood(info: RunInfo, training: Choice, aggregation: Choice) -> tuple[int, str]:
    """Return the maximum number of Byzantine neighbors of any honest peer."""
    options = training.options
    protocol = options['protocol']
    neighborhood = first_round(info, options['overlay'])
    attackers = set(info.byzantine_at)
    honest = [peer for peer in range(info.workers) if peer not in attackers]
    sources = [neighborhood.sources(peer) for peer in honest]
    if options['redraw_every']:  # any peers may become neighbors
        counts = [min(info.byzantine, len(neighbors)) for neighbors in sources]
    else:
        counts = [len(attackers.intersection(neighbors)) for neighbors in sources]
    f = max(counts, default=0)
    received = min(neighborhood.in_degrees)
    if (partners := protocol.properties.partners) is not None:
        max_partners = partners(info.workers, **protocol.options)
        f, received = int(min(f, max_partners)), int(min(received, max_partners))
    is_mix = aggregation.catalogue is MIXES
    rule = aggregation.properties.rule(**aggregation.options) if is_mix else aggregation
    limit = f if rule is None else _largest_f(rule, 1 + received)
    if f <= limit:
        return f, 'the largest number of Byzantine neighbors of an honest peer'
    warn(
        f'aggregation: `f` defaults to {limit}, the maximum that the rule allows for '
        f'{1 + received} models, but a peer can have {f} Byzantine neighbors. Use a denser '
        'graph, or set `f`.',
        kind='tolerance_exceeded',
    )
    return limit, 'the maximum that the rule allows in the smallest neighborhood'


def _largest_f(rule: Choice, count: int) -> int:
    """Return how many of *count* inputs can be Byzantine without breaking *rule*.

    A rule that declares no tolerance is assumed to tolerate fewer than half.
    """
    declared = tolerance(rule, count)
    return (count - 1) // 2 if declared is None else max(0, declared)


def _percent(fraction: float) -> str:
    return f'{100 * fraction:.3g} %'
