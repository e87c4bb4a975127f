from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.analysis.metrics.statistics import (
    contrast,
    estimate,
    interquartile_mean,
    interval,
    probability_of_improvement,
    student_quantile,
)

positive = st.dictionaries(st.integers(0, 9), st.floats(1e-3, 1e3), min_size=2, max_size=8)


@given(positive, positive)
@settings(max_examples=30)
def test_swapping_variants_inverts_their_ratio(first, second):
    there, back = (contrast(*pair, relative=True) for pair in ((first, second), (second, first)))

    assert there.seeds == back.seeds == len(first.keys() & second.keys())
    if there.seeds:
        assert there.value == pytest.approx(1 / back.value)
        assert there.significant == back.significant


def test_ratios_have_a_geometric_mean():
    found = contrast({1: 2.0, 2: 24.0}, {1: 1.0, 2: 3.0}, relative=True)
    assert found.value == pytest.approx(4.0)


def test_confidence_interval_has_its_nominal_coverage():
    rng = np.random.default_rng(0)
    covered = [low < 0 < high for low, high in (interval(rng.normal(size=5)) for _ in range(4000))]
    assert np.mean(covered) == pytest.approx(0.95, abs=0.012)


def test_spreads_of_few_values_match_a_hand_calculation():
    """Five values have four degrees of freedom: Student's quantile is 2.776."""
    half = 2.776 * 2.5**0.5 / 5**0.5
    assert interval([1.0, 2.0, 3.0, 4.0, 5.0]) == pytest.approx((3 - half, 3 + half), abs=1e-3)
    assert estimate([1.0, 2.0, 6.0]).deviation == pytest.approx(7**0.5)


def test_quantiles_and_tests_agree_with_scipy():
    stats = pytest.importorskip('scipy.stats')
    for freedom in (1, 2, 3, 4, 5, 10, 31, 200):
        assert student_quantile(freedom) == pytest.approx(stats.t.ppf(0.975, freedom), rel=1e-6)
    rng = np.random.default_rng(5)
    a, b = rng.normal(0.5, 1, 12), rng.normal(0, 1, 12)
    found, theirs = contrast(dict(enumerate(a)), dict(enumerate(b))), stats.ttest_rel(a, b)
    assert (found.low, found.high) == pytest.approx(tuple(theirs.confidence_interval()))
    assert found.significant == (theirs.pvalue < 0.05)
    u = stats.mannwhitneyu(a, b).statistic
    assert probability_of_improvement(*(dict(enumerate(x)) for x in (a, b))) == pytest.approx(
        u / 144
    )


def test_pairing_removes_noise_common_to_a_seed():
    luck = {seed: 100.0 * seed for seed in range(6)}
    slow = {seed: value + 2.0 + 0.1 * (seed % 2) for seed, value in luck.items()}

    difference = contrast(slow, luck)

    assert difference.value == pytest.approx(2.05)
    assert difference.significant


def test_nothing_is_claimed_from_fewer_than_five_seeds():
    first, second = {1: 9.0, 2: 9.1, 3: 9.2, 4: 9.0}, dict.fromkeys(range(1, 5), 1.0)
    few = contrast(first, second)

    assert not few.significant
    assert np.isnan(few.low)
    assert contrast(first, second, drawn=False).significant


def test_equal_values_tie_for_any_number_of_seeds():
    assert contrast({1: 2.0}, {1: 2.0}).equal
    assert contrast({1: 0.0}, {1: 0.0}, relative=True).equal
    late = 0.015999794006347656  # a call of 16 ms, timed after 30 years
    assert contrast({1: late}, {1: 0.016}, relative=True, drawn=False).equal
    assert not contrast({1: late}, {1: 0.016}, drawn=False).equal
    assert not contrast({1: 1.0, 2: -1.0}, {1: -1.0, 2: 1.0}).equal


def test_seeds_that_miss_the_target_rank_last():
    never = dict.fromkeys(range(5), np.inf)
    there = dict(enumerate([1.0, 2.0, 3.0, 4.0, 5.0]))

    assert contrast(never, there, relative=True).significant
    assert not contrast({**never, 0: 0.5}, there, relative=True).significant
    assert not contrast(never, never, relative=True).equal
    assert not contrast(never, never).significant
    assert estimate([1.0, np.inf]).mean == np.inf


def test_a_missed_target_switches_to_a_rank_test():
    """Being ahead in each of five pairs is luck in one case of 16: too often for 95 %."""
    there, late = {1: 1.0, 2: 2.0, 3: 3.0, 4: 4.0, 5: 5.0}, {1: 1.1, 2: 2.1, 3: 3.1, 4: 4.1}
    assert not contrast(there, {**late, 5: np.inf}, relative=True).significant
    clear = contrast(there, {seed: 9.0 * time for seed, time in late.items()} | {5: np.inf})
    assert clear.significant
    # ordered by size, the third of the 25 differences from either end
    assert (clear.low, clear.high) == (-np.inf, 3.0 - 9.9)
    assert contrast({1: 1.0, 2: np.inf}, {1: np.inf, 2: 1.0}).value == 0.0
    assert np.isnan(interval([1.0, 2.0, 3.0, 4.0, np.inf])).all()


def test_the_rank_test_is_no_more_liberal_than_scipy():
    stats = pytest.importorskip('scipy.stats')
    rng = np.random.default_rng(5)
    for count in (5, 6, 8, 13):
        for lead in np.linspace(0.5, 2, 40):
            a, b = rng.normal(0, 1, count), rng.normal(lead, 1, count)
            b[0] = np.inf
            sure = contrast(dict(enumerate(a)), dict(enumerate(b))).significant
            found = stats.mannwhitneyu(a, np.where(np.isinf(b), 1e9, b), method='exact')
            assert sure <= (found.pvalue <= 0.05)
            assert sure >= (found.pvalue <= 0.035)


def test_seeds_without_a_value_are_left_out():
    gap = {1: float('nan'), 2: 4.0, 3: 6.0}

    assert contrast(gap, {1: 1.0, 2: 3.0, 3: 5.0}).seeds == 2
    assert estimate(list(gap.values()))[::4] == (5.0, 2)
    assert np.isnan(estimate([]).mean)


@given(st.lists(st.floats(-1e3, 1e3), min_size=1, max_size=12))
def test_interquartile_mean_averages_the_middle_half_of_replicated_values(values):
    # four copies of each: the quartiles then fall between values
    middle = np.sort(np.repeat(values, 4))[len(values) : 3 * len(values)]
    assert interquartile_mean(values) == pytest.approx(middle.mean(), abs=1e-9)


def test_probability_of_improvement_is_one_for_dominance_and_half_for_ties():
    worse, better = {1: 1.0, 2: 2.0, 3: 1.5}, {1: 4.0, 2: 3.0, 3: 5.0}

    assert probability_of_improvement(better, worse) == 1.0
    assert probability_of_improvement(better, worse, highest=False) == 0.0
    assert probability_of_improvement(worse, worse) == 0.5
    assert np.isnan(probability_of_improvement({}, worse))
