"""Estimate the bias that FedNova keeps with small cohorts."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.runtime import Node

MAX_MISPLACED_WEIGHT = 0.15  # total variation distance from the intended client weights
COHORTS = 200  # random cohorts from which the clients' weights under FedNova are estimated


def warn_of_cohort_bias(node: Node, options: RoundOptions) -> None:
    """Warn if FedNova's cohorts are too small to remove the bias of unequal local steps."""
    sizes = node.shard_sizes
    count = options.cohort_size(len(sizes))
    by_size = options.sampling.properties.proportional_to_size
    by_samples = options.weighting == 'samples'
    if options.local_epochs is None or count == len(sizes):
        return
    if options.sampling.is_custom or options.sampling.properties.favors or (by_size and by_samples):
        return  # the objective is not known
    steps = np.ceil(sizes / np.maximum(1, node.batch_sizes))
    if steps.min() == steps.max():
        return
    weights = sizes if by_size or by_samples else np.ones_like(sizes)
    if misplaced_weight(weights, steps, count, by_size=by_size) > MAX_MISPLACED_WEIGHT:
        warn(
            f'With only {count:,} of {len(sizes):,} clients per round, FedNova still favors the '
            'clients that take more local steps. Increase `clients_per_round`, or set '
            '`local_steps`.',
            kind='biased_objective',
        )


def misplaced_weight(weights: Integers, steps: Floats, count: int, *, by_size: bool) -> float:
    """Approximate the total variation distance between *weights* and the weights under FedNova.

    FedNova scales a round by the mean steps of its *count* clients, which are sampled uniformly or
    in proportion to *weights*.

    Examples
    --------
    With one client per round, FedNova is FedAvg, and the weights 1:1 become 1:3.

    >>> round(misplaced_weight(np.array([1, 1]), np.array([1.0, 3.0]), 1, by_size=False), 2)
    0.25
    """
    intended = weights / weights.sum()
    estimate = _weights_in_cohorts_by_size if by_size else _weights_in_uniform_cohorts
    actual = estimate(intended, steps, count)
    return float(np.abs(actual / actual.sum() - intended).sum() / 2)


def _weights_in_uniform_cohorts(weights: Floats, steps: Floats, count: int) -> Floats:
    """Return each client's weight in its cohort times the cohort's mean steps, up to a factor.

    Cohorts are sampled, because an average cohort is far from typical if a few clients hold most
    of the weight.
    """
    rng = np.random.default_rng(0)
    weighted_steps = weights * steps
    total = np.zeros(len(weights))
    for _ in range(COHORTS):
        cohort = rng.choice(len(weights), count, replace=False)
        # Each client outside the cohort takes the place of its first member.
        cohort_weights = weights + weights[cohort[1:]].sum()
        cohort_steps = weighted_steps + weighted_steps[cohort[1:]].sum()
        cohort_weights[cohort] = weights[cohort].sum()
        cohort_steps[cohort] = weighted_steps[cohort].sum()
        total += weights * cohort_steps / cohort_weights**2
    return total


def _weights_in_cohorts_by_size(weights: Floats, steps: Floats, count: int) -> Floats:
    """Return the same for sampling by size, if each client shares its rounds with average ones."""
    own = np.maximum(weights, 1 / count)  # selection is certain from a weight of 1 / count
    other_steps = (weights @ steps - weights * steps) / (1 - weights)
    return np.asarray(weights * (own * steps + (1 - own) * other_steps))
