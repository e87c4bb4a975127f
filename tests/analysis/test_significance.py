from __future__ import annotations

import numpy as np
import pytest
from scipy import stats

from bosphorus.analysis.metrics.statistics import probability_of_improvement
from bosphorus.analysis.ranking.significance import (
    hochberg,
    paired_test,
    resolution_of,
    seeds_needed,
)

NEVER = float('inf')


def by_seed(values):
    return dict(enumerate(values))


@pytest.mark.parametrize('seeds', [5, 6, 30])
def test_the_paired_test_agrees_with_scipy(seeds):
    a, b = np.random.default_rng(seeds).lognormal([[0.4], [0]], 1, (2, seeds))
    assert paired_test(by_seed(a), by_seed(b)).p_value == pytest.approx(
        stats.ttest_rel(a, b).pvalue
    )
    assert paired_test(by_seed(a), by_seed(b), relative=True).p_value == pytest.approx(
        stats.ttest_rel(np.log(a), np.log(b)).pvalue
    )


@pytest.mark.parametrize(
    ('a', 'b'),
    [
        ([1, 2, 3, 4, 5], [NEVER] * 5),
        ([1, 2, 3, 4, NEVER], [NEVER] * 5),
        ([1, 2, 2, NEVER, NEVER, 1], [2, 3, NEVER, NEVER, NEVER, 9]),
    ],
)
def test_censored_runs_get_the_exact_rank_sum_test_with_ties(a, b):
    ranks = stats.rankdata([*a, *b])
    exact = stats.permutation_test(np.split(ranks, 2), lambda x, y: x.sum(), n_resamples=np.inf)
    test = paired_test(by_seed(a), by_seed(b), relative=True)
    assert test.censored
    assert test.p_value == pytest.approx(exact.pvalue)


def test_many_censored_seeds_get_the_normal_approximation():
    a, b = np.random.default_rng(0).lognormal([[0.5], [0]], 1, (2, 40)).clip(max=3)
    expected = stats.mannwhitneyu(a, b, use_continuity=False, method='asymptotic').pvalue
    a, b = (by_seed(np.where(x == 3, NEVER, x)) for x in (a, b))
    assert paired_test(a, b).p_value == pytest.approx(expected)


@pytest.mark.filterwarnings('error')
def test_ties_between_censored_runs_count_half():
    once, never = by_seed([1.0] + [NEVER] * 4), by_seed([NEVER] * 5)
    assert probability_of_improvement(once, never, highest=False) == 0.6
    assert probability_of_improvement(never, never, highest=False) == 0.5


def test_hochberg_correction_matches_a_hand_calculation():
    assert hochberg([0.04, 0.001, 0.03, 0.2]) == pytest.approx([0.08, 0.004, 0.08, 0.2])
    assert hochberg([0.04] * 10) == [0.04] * 10


def test_a_constant_difference_of_one_step_is_not_certain():
    early, late = [2.0] * 5, [3.0] * 5
    test = paired_test(by_seed(early), by_seed(late), resolution=resolution_of([early, late]))
    # with two equally likely values, this happens in 2 of 1,024 studies
    assert 2 / 1024 < test.p_value < 0.01


@pytest.mark.parametrize(('effect', 'expected'), [(0.5, 34), (0.8, 15), (1.0, 10), (0.1, None)])
def test_the_seeds_needed_are_those_of_the_noncentral_t_distribution(effect, expected):
    noise = np.array([-2.0, -1.0, 0.0, 1.0, 2.0]) / 2.5**0.5
    test = paired_test(by_seed(noise + effect), by_seed([0.0] * 5))
    assert seeds_needed(test) == expected
    if expected:
        power = [
            stats.nct.sf(stats.t.ppf(0.975, n - 1), n - 1, effect * n**0.5)
            for n in (expected - 1, expected)
        ]
        assert power[0] < 0.8 <= power[1]
