"""Significance tests between pairs of variants, with corrections for multiple comparisons."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache, partial
from math import erfc, inf, isfinite, isnan, nan, sqrt
from typing import Final, Literal, NamedTuple, TypeVar

import numpy as np
from numpy.typing import NDArray

from bosphorus.analysis.metrics.statistics import (
    SAME,
    SAME_RATIO,
    Contrast,
    contrast,
    paired_values,
    standard_deviation,
    student_p_value,
)
from bosphorus.simulator.results.measures import SEEDS

ALPHA: Final = 0.05
"""Family-wise error rate of each sentence in a report."""

MAX_SEEDS: Final = 200
"""Largest number of seeds that `seeds_needed` suggests."""

_MAX_EXACT: Final = 20  # seeds up to which the rank-sum test is exact

Floats = NDArray[np.float64]
Key = TypeVar('Key')
SeedBounds = Mapping[int, tuple[float, float]]


class Evidence(NamedTuple):
    """The result of testing whether two variants differ.

    Attributes
    ----------
    contrast : Contrast
        The size of the difference.
    p_value : float
        Two-sided. It is 0 for deterministic results that differ, and NaN if nothing was tested:
        the values are equal, all runs are censored, or there are too few seeds.
    effect : float
        Standardized effect size, positive if the first variant has the larger values.
    censored : bool
        Whether the rank-sum test replaced the paired t-test.
    limit : {'', 'stop', 'evaluation'}
        What leaves a comparison of costs to a target undecided: runs that were stopped before they
        reached it, or the gap between two evaluations. See `bounded_test`.
    """

    contrast: Contrast
    p_value: float = nan
    effect: float = nan
    censored: bool = False
    limit: Literal['', 'stop', 'evaluation'] = ''

    @property
    def significant(self) -> bool:
        """Whether the p-value is at most `ALPHA`."""
        return self.p_value <= ALPHA

    @property
    def too_few_seeds(self) -> bool:
        """Whether the test was skipped because there are too few seeds."""
        return self.contrast.drawn and self.contrast.seeds < SEEDS


def paired_test(
    first: Mapping[int, float],
    second: Mapping[int, float],
    *,
    relative: bool = False,
    drawn: bool = True,
    resolution: float = 0.0,
    ranks: bool = False,
) -> Evidence:
    """Test whether two variants differ significantly.

    The test is the paired t-test. If any run is censored, it is the Wilcoxon rank-sum test, in
    which censored runs tie for the worst rank. The arguments are those of `statistics.contrast`.

    Examples
    --------
    >>> times = dict(enumerate([1.0, 2.0, 3.0, 4.0, 5.0]))
    >>> round(paired_test(times, dict.fromkeys(times, float('inf'))).p_value, 4)
    0.0079
    """
    gap = contrast(
        first, second, relative=relative, drawn=drawn, resolution=resolution, ranks=ranks
    )
    if gap.equal or isnan(gap.value) or (drawn and gap.seeds < SEEDS):
        return Evidence(gap)
    if not drawn:
        return Evidence(gap, 0.0, inf if gap.value > gap.neutral else -inf)
    a, b = paired_values(first, second, relative=relative)
    if ranks or not all(map(isfinite, a + b)):
        p_value, z = _rank_sum_test(a, b)
        return Evidence(gap, p_value, z / sqrt(gap.seeds), censored=True)
    differences = [x - y for x, y in zip(a, b, strict=True)]
    mean = sum(differences) / len(differences)
    deviation = standard_deviation(differences, resolution)
    effect = mean / deviation if deviation else mean * inf
    return Evidence(gap, student_p_value(effect * sqrt(gap.seeds), gap.seeds - 1), effect)


def bounded_test(
    first: SeedBounds,
    second: SeedBounds,
    *,
    relative: bool = False,
    drawn: bool = True,
    resolution: float = 0.0,
) -> Evidence:
    """Test whether two variants differ in a cost that is known only to lie between two bounds.

    A variant is ahead only if its upper bounds are significantly below both the upper and the lower
    bounds of the other. The confidence interval covers all costs within the bounds. With exact
    values, this is `paired_test`.

    Examples
    --------
    A run that was stopped after 0.4 s may be faster than one that reached the target after 2 s.

    >>> reached = {1: (2.0, 2.0)}
    >>> [bounded_test(reached, {1: (stop, inf)}, drawn=False).significant for stop in (0.4, 3.0)]
    [False, True]
    """
    compare = partial(paired_test, relative=relative, drawn=drawn, resolution=resolution)
    (first_low, first_high), (second_low, second_high) = map(_split_bounds, (first, second))
    test = compare(first_high, second_high)
    bounds = [*first.values(), *second.values()]
    if not any(low < high for low, high in bounds):
        return test
    ranks = any(high == inf for _, high in bounds)
    smallest = compare(first_low, second_high, ranks=ranks)
    largest = compare(first_high, second_low, ranks=ranks)
    # Without a test, a variant is ahead only if none of its own runs was stopped early.
    is_above = smallest.contrast.value > smallest.contrast.neutral and not _has_stopped(second)
    is_below = largest.contrast.value < largest.contrast.neutral and not _has_stopped(first)
    is_stopped = _has_stopped(first) or _has_stopped(second)
    cause: Final = 'stop' if is_stopped else 'evaluation'
    if test.contrast.equal:
        return test._replace(limit=cause)
    if isnan(test.p_value):
        return test._replace(limit='' if is_above or is_below else cause)
    if test.effect > 0:
        bounded_p_value = smallest.p_value if smallest.effect > 0 else 1.0
    else:
        bounded_p_value = largest.p_value if largest.effect < 0 else 1.0
    p_value = max(test.p_value, bounded_p_value)
    is_open = p_value > ALPHA and (test.significant or is_stopped)
    low = smallest.contrast.low if drawn else smallest.contrast.value
    high = largest.contrast.high if drawn else largest.contrast.value
    widened = test.contrast._replace(
        low=float(np.fmin(low, test.contrast.low)), high=float(np.fmax(high, test.contrast.high))
    )
    return Evidence(widened, p_value, test.effect, test.censored, cause if is_open else '')


def _has_stopped(bounds: SeedBounds) -> bool:
    return any(low < high == inf for low, high in bounds.values())


def _split_bounds(bounds: SeedBounds) -> tuple[dict[int, float], dict[int, float]]:
    lower = {seed: low for seed, (low, _) in bounds.items()}
    upper = {seed: high for seed, (_, high) in bounds.items()}
    return lower, upper


def _rank_sum_test(first: Sequence[float], second: Sequence[float]) -> tuple[float, float]:
    """Run a Wilcoxon rank-sum test on two samples of equal size.

    Returns the two-sided p-value and the z score.
    """
    count = len(first)
    pooled = sorted([*first, *second])
    # twice the midrank, centered on zero, so that ties have integer scores too
    scores = [
        bisect_left(pooled, x) + bisect_right(pooled, x) - 2 * count for x in (*first, *second)
    ]
    total = sum(scores[:count])
    variance = sum(score**2 for score in scores) * count / (2 * (2 * count - 1))
    z = total / sqrt(variance) if variance else 0.0
    if count > _MAX_EXACT:
        return erfc(abs(z) / sqrt(2)), z
    sums, probabilities = _sum_distribution(tuple(sorted(scores)))
    return min(1.0, float(probabilities[np.abs(sums) >= abs(total)].sum())), z


@lru_cache(maxsize=256)
def _sum_distribution(scores: tuple[int, ...]) -> tuple[NDArray[np.int64], Floats]:
    """Return the exact null distribution of the rank sum, as values and probabilities.

    It is the distribution of the sum of a random half of *scores*.
    """
    half = len(scores) // 2
    limit = sum(map(abs, scores))
    subsets = np.zeros((half + 1, 2 * limit + 1))  # counts by subset size and sum
    subsets[0, limit] = 1
    for score in scores:
        subsets[1:] += np.roll(subsets[:-1], score, axis=1)
    return np.arange(-limit, limit + 1), subsets[half] / subsets[half].sum()


def resolution_of(samples: Iterable[Iterable[float]], *, relative: bool = False) -> float:
    """Estimate the quantization step of a discrete metric from its observed values.

    *samples* holds the values of each variant. A metric counts as discrete if a variant has the
    same value in two seeds. Its step size is the smallest gap between any two values (between their
    logarithms if *relative*). Otherwise the result is 0.

    Examples
    --------
    >>> resolution_of([[10, 10, 15], [20, 30, 35]]), resolution_of([[1.2, 1.3], [1.2, 1.5]])
    (5.0, 0.0)
    """
    lowest = 0 if relative else -inf
    finite = [[value for value in sample if lowest < value < inf] for sample in samples]
    if all(len(set(sample)) == len(sample) for sample in finite):
        return 0.0
    pooled = np.sort(np.array([value for sample in finite for value in sample], float))
    gaps = np.diff(np.log(pooled) if relative else pooled)
    gaps = gaps[gaps > (SAME_RATIO if relative else SAME)]
    return float(gaps.min()) if len(gaps) else 0.0


def hochberg(p_values: Sequence[float]) -> list[float]:
    """Adjust p-values with Hochberg's step-up procedure, ignoring NaNs.

    References
    ----------
    .. [1] Hochberg, "A sharper Bonferroni procedure for multiple tests of significance",
       Biometrika 75, 1988.

    Examples
    --------
    >>> hochberg([0.01, float('nan'), 0.5, 0.02])
    [0.03, nan, 0.5, 0.04]
    """
    tested = [index for index, p_value in enumerate(p_values) if not isnan(p_value)]
    adjusted = list(p_values)
    smallest = 1.0
    for rank, index in enumerate(sorted(tested, key=lambda index: -p_values[index]), 1):
        smallest = min(smallest, rank * p_values[index])
        adjusted[index] = smallest
    return adjusted


def adjust_p_values(tests: Mapping[Key, Evidence], families: int = 1) -> dict[Key, Evidence]:
    """Adjust the p-values of a family of tests for multiple comparisons.

    If one claim is based on several *families* of tests, `ALPHA` is split evenly among them.
    """
    adjusted = hochberg([test.p_value for test in tests.values()])
    return {
        key: test if isnan(p_value) else test._replace(p_value=min(1.0, families * p_value))
        for (key, test), p_value in zip(tests.items(), adjusted, strict=True)
    }


def seeds_needed(test: Evidence, comparisons: int = 1) -> int | None:
    """Estimate the number of seeds required to detect the observed effect with 80 % power.

    The significance level is `ALPHA / comparisons`. The result is None if there is no effect or it
    needs more than `MAX_SEEDS` seeds.
    """

    def suffices(seeds: int) -> bool:
        # 0.842 + 0.4 / df approximates the 80 % quantile of the t distribution
        t = abs(test.effect) * sqrt(seeds) - (0.842 + 0.4 / (seeds - 1))
        return t > 0 and student_p_value(t, seeds - 1) <= ALPHA / comparisons

    candidates = range(max(SEEDS, test.contrast.seeds + 1), MAX_SEEDS + 1)
    index = bisect_left(candidates, True, key=suffices)
    return candidates[index] if index < len(candidates) else None
