"""FedNova warns if its cohorts are too small to remove the bias of unequal local steps."""

from itertools import combinations

import numpy as np
import pytest

from bosphorus.simulator.training.algorithms.federated.cohort_bias import misplaced_weight
from bosphorus.simulator.training.algorithms.federated.sampling import (
    Clients,
    by_size,
    certain_size,
)

SIZES = np.array([90, 30, 30, 20, 10, 10, 5, 5, 5, 5, 5, 5])
STEPS = SIZES / 5


def misplaced_in(cohorts, weights, intended, steps=STEPS):
    """Add up the coefficients of FedNova's update rule over *cohorts*."""
    actual = np.zeros(len(SIZES))
    for cohort in map(list, cohorts):
        fractions = weights[cohort] / weights[cohort].sum()
        actual[cohort] += fractions * (fractions @ steps[cohort])
    return np.abs(actual / actual.sum() - intended / intended.sum()).sum() / 2


@pytest.mark.slow
@pytest.mark.parametrize('count', [1, 2, 4, 11])
@pytest.mark.parametrize('steps', [STEPS, STEPS[::-1]], ids=['by size', 'reversed'])
@pytest.mark.parametrize('weights', [SIZES, np.ones_like(SIZES)], ids=['samples', 'uniform'])
def test_the_estimate_matches_all_uniform_cohorts(weights, steps, count):
    expected = misplaced_in(combinations(range(len(SIZES)), count), weights, weights, steps)
    estimate = misplaced_weight(weights, steps, count, by_size=False)
    assert estimate == pytest.approx(expected, abs=0.02)


@pytest.mark.slow
@pytest.mark.parametrize('count', [1, 2, 4])
def test_the_estimate_matches_cohorts_that_are_sampled_by_size(count):
    rng = np.random.default_rng(0)
    clients = Clients(np.arange(len(SIZES)), SIZES, None, None, 1)
    cohorts = [by_size(clients, count, rng) for _ in range(1500)]
    expected = misplaced_in(cohorts, np.maximum(1, SIZES / certain_size(SIZES, count)), SIZES)
    assert misplaced_weight(SIZES, STEPS, count, by_size=True) == pytest.approx(expected, abs=0.03)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'batch_size', 'warns'),
    [
        ({}, 2, True),
        ({'clients_per_round': 7}, 2, False),
        ({'local_steps': 2}, 2, False),
        ({}, 'full', False),
        ({'weighting': 'samples'}, 2, False),  # one client's steps are in proportion to its size
    ],
)
def test_fednova_warns_about_small_cohorts_with_unequal_steps(simulate, options, batch_size, warns):
    training = {'fednova': {'clients_per_round': 1, 'weighting': 'uniform'} | options}
    learning = {'batch_size': batch_size, 'partition': {'dirichlet': {'alpha': 0.3}}}
    result = simulate(training, rounds=1, learning=learning)
    assert ('FedNova still favors' in result.warnings) == warns
