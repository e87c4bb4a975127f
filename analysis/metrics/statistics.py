"""Compute means, confidence intervals and paired differences across random seeds.

All variants share the random streams of a seed: seed 3 slows down the same workers in each of them.
Variants are therefore compared seed by seed (paired). No interval is computed from fewer than
`SEEDS` seeds. P-values and corrections for multiple comparisons are in `significance`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from math import dist, floor, inf, isfinite, isnan, log, sqrt
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.simulator.results.measures import SEEDS

SAME = 1e-9
"""Largest difference that is treated as rounding error."""

SAME_RATIO = 1e-4
"""Largest relative difference that is treated as rounding error.

It allows for the reduced precision of the simulated clock in long runs.
"""

Floats = NDArray[np.float64]


class Estimate(NamedTuple):
    """Summary statistics of a metric over seeds.

    Attributes
    ----------
    mean : float
        NaN if there are no values; infinite if a run diverged or missed its target.
    deviation : float
        Sample standard deviation; NaN with fewer than two seeds.
    low, high : float
        Minimum and maximum.
    seeds : int
        Number of values.
    """

    mean: float
    deviation: float
    low: float
    high: float
    seeds: int


class Contrast(NamedTuple):
    """The paired difference between two variants in one metric.

    Attributes
    ----------
    value : float
        Mean difference, or the geometric mean of the ratios if `relative`. With censored runs, the
        median difference between any two runs; NaN if all runs are censored.
    low, high : float
        95 % confidence interval; NaN with fewer than `SEEDS` seeds, unless the values are equal.
    seeds : int
        Number of seeds that both variants have.
    relative : bool
        Whether `value` is a ratio rather than a difference.
    drawn : bool
        Whether results depend on the seed. Deterministic results are compared directly.
    """

    value: float
    low: float
    high: float
    seeds: int
    relative: bool
    drawn: bool = True

    @property
    def neutral(self) -> float:
        """The null value of the comparison: 1 for a ratio, otherwise 0."""
        return 1.0 if self.relative else 0.0

    @property
    def equal(self) -> bool:
        """Whether the two variants have identical values for every seed, up to rounding error."""
        return self.low == self.high == self.neutral

    @property
    def finite(self) -> bool:
        """Whether the difference is finite or, for a ratio, finite and positive.

        This requires that most runs converged or reached the target.
        """
        return bool(np.isfinite(self.value)) and (not self.relative or self.value > 0)

    @property
    def significant(self) -> bool:
        """Whether the difference is significant, without correction for multiple comparisons.

        That is the case if the confidence interval excludes `neutral`, or if deterministic results
        differ by more than their bounds allow.
        """
        if self.equal or np.isnan(self.value):
            return False
        if not self.drawn:
            return not self.low <= self.neutral <= self.high
        return self.low > self.neutral or self.high < self.neutral


def estimate(values: ArrayLike) -> Estimate:
    """Return the mean and spread of *values*, one per seed, ignoring NaNs.

    Examples
    --------
    >>> estimate([1.0, 3.0])
    Estimate(mean=2.0, deviation=1.4142135623730951, low=1.0, high=3.0, seeds=2)
    >>> estimate([5.0]).deviation
    nan
    >>> f'{estimate([1e300, 3e300]).deviation:.3}'  # perplexities of diverged runs
    '1.41e+300'
    """
    array = np.asarray(values, dtype=float)
    array = array[~np.isnan(array)]
    if not len(array):
        return Estimate(np.nan, np.nan, np.nan, np.nan, 0)
    exponent = np.frexp(np.abs(array).max())[1]  # squares of large numbers would overflow
    scaled = np.ldexp(array, -exponent)
    has_spread = len(array) > 1 and np.isfinite(array).all()
    deviation = float(np.ldexp(scaled.std(ddof=1), exponent)) if has_spread else np.nan
    mean = float(np.ldexp(scaled.mean(), exponent))
    return Estimate(mean, deviation, float(array.min()), float(array.max()), len(array))


def mean_of(values: Iterable[float]) -> float:
    """Return the mean of `estimate`, which this computes much faster for a few seeds."""
    known = [value for value in values if not isnan(value)]
    if known and isfinite(sum(map(abs, known))):
        return float(np.add.reduce(known)) / len(known)
    return estimate(known).mean


def paired_values(
    first: Mapping[int, float], second: Mapping[int, float], *, relative: bool = False
) -> tuple[list[float], list[float]]:
    """Return `pair_by_seed` as lists, which are faster than arrays for a few seeds."""
    lowest = 0 if relative else -inf  # a comparison with it also excludes NaN
    shared = sorted(first.keys() & second.keys())
    seeds = [seed for seed in shared if first[seed] >= lowest and second[seed] >= lowest]
    scale = _log if relative else float
    return [scale(first[seed]) for seed in seeds], [scale(second[seed]) for seed in seeds]


def _log(value: float) -> float:
    return log(value) if value else -inf


def contrast(
    first: Mapping[int, float],
    second: Mapping[int, float],
    *,
    relative: bool = False,
    drawn: bool = True,
    resolution: float = 0.0,
    ranks: bool = False,
) -> Contrast:
    """Return *first* minus *second*, or their ratio, with a 95 % confidence interval.

    The interval is Student's t interval of the paired differences (of the log ratios if
    *relative*). If any run is censored, that is, its value is infinite, the Hodges-Lehmann shift
    and its rank-based interval are returned instead.

    Parameters
    ----------
    first, second : mapping of int to float
        Values by seed; NaNs are ignored.
    relative : bool
        Compare by ratio. Use this for positive metrics such as times.
    drawn : bool
        Whether results depend on the seed.
    resolution : float
        Step size of a discrete metric (of its logarithm if *relative*); see `standard_deviation`.
    ranks : bool
        Use the rank-based estimate even if all values are finite.

    References
    ----------
    .. [1] Student, "The probable error of a mean", Biometrika 6, 1908.
    .. [2] Hodges & Lehmann, "Estimates of location based on rank tests", Annals of Mathematical
       Statistics 34, 1963.

    Examples
    --------
    >>> contrast({1: 5.0, 2: 7.0}, {1: 4.0, 2: 5.0, 3: 9.0}).value
    1.5
    >>> gap = contrast(dict(enumerate([2.0, 2.2, 1.8, 2.1, 1.9])), dict.fromkeys(range(5), 1.0))
    >>> round(gap.low, 3), round(gap.high, 3), gap.significant
    (0.804, 1.196, True)
    """
    a, b = paired_values(first, second, relative=relative)
    differences = [0.0 if x == y else x - y for x, y in zip(a, b, strict=True)]
    if min(a + b, default=inf) == inf:  # two censored variants are not equal
        result: tuple[float, ...] = (np.nan, np.nan, np.nan)
    elif max(map(abs, differences)) <= (SAME_RATIO if relative else SAME):
        result = (0.0, 0.0, 0.0)
    elif all(map(isfinite, differences)) and not ranks:
        mean = sum(differences) / len(differences)
        result = mean, *interval(differences, resolution if drawn else 0.0)
    else:
        result = _shift(a, b)
    value, low, high = np.exp(result).tolist() if relative else result
    return Contrast(value, low, high, len(differences), relative, drawn)


def standard_deviation(differences: Sequence[float] | Floats, resolution: float = 0.0) -> float:
    """Return the sample standard deviation, bounded below by the metric's quantization noise.

    A coarse metric, such as the number of epochs to a target, can differ by exactly one step in
    every seed by chance, and the sample standard deviation is then zero. The difference of two
    values that are rounded to *resolution* has a standard deviation of `resolution / sqrt(6)`.
    """
    if (count := len(differences)) < 2:
        return np.nan
    distance = dist(differences, [sum(differences) / count] * count)
    return max(distance / sqrt(count - 1), resolution / sqrt(6))


def interval(values: ArrayLike, resolution: float = 0.0) -> tuple[float, float]:
    """Return the 95 % confidence interval for the mean, based on Student's t distribution.

    Both bounds are NaN if there are fewer than `SEEDS` values or any value is infinite.
    """
    sample = np.asarray(values, dtype=float).tolist()
    count = len(sample)
    if count < SEEDS or not all(map(isfinite, sample)):
        return np.nan, np.nan
    mean = sum(sample) / count
    half_width = student_quantile(count - 1) * standard_deviation(sample, resolution) / sqrt(count)
    return mean - half_width, mean + half_width


def _shift(first: Sequence[float], second: Sequence[float]) -> tuple[float, float, float]:
    """Return the Hodges-Lehmann shift between two samples and its 95 % confidence interval.

    The interval inverts the normal approximation of the rank-sum test, which is conservative for
    samples of equal size.
    """
    ordered = sorted(0.0 if a == b else a - b for a in first for b in second)
    count = len(first)
    below, above = ordered[(count**2 - 1) // 2], ordered[count**2 // 2]
    # a median between -inf and +inf means that neither sample is ahead
    value = (below + above) / 2 if below > -inf or above < inf else 0.0
    if count < SEEDS:
        return value, np.nan, np.nan
    outside = floor(count**2 / 2 - 0.5 - 1.96 * sqrt(count**2 * (2 * count + 1) / 12))
    return value, ordered[outside], ordered[-1 - outside]


@cache
def student_quantile(freedom: int, level: float = 0.95) -> float:
    """Return the two-sided critical value of Student's t distribution at confidence *level*.

    Examples
    --------
    >>> [round(student_quantile(n), 3) for n in (1, 4, 9, 100)]
    [12.706, 2.776, 2.262, 1.984]
    """
    from scipy.special import stdtrit

    return float(stdtrit(freedom, (1 + level) / 2))


def student_p_value(t: float, freedom: int) -> float:
    """Return the two-sided p-value for a t statistic with the given degrees of freedom."""
    from scipy.special import stdtr

    return float(2 * stdtr(freedom, -abs(t)))


def interquartile_mean(values: ArrayLike) -> float:
    """Return the mean of the middle half of *values*.

    A quarter is trimmed from each end, fractionally if the count is not a multiple of 4. The result
    tolerates a failed seed like the median does, and has a lower variance with few seeds.

    References
    ----------
    .. [1] Agarwal, Schwarzer, Castro, Courville & Bellemare, "Deep reinforcement learning at the
       edge of the statistical precipice", NeurIPS 2021, arXiv:2108.13264.

    Examples
    --------
    >>> interquartile_mean([0.0, 1.0, 3.0, 100.0])
    2.0
    >>> interquartile_mean([1.0, 1.0, 1.0, 1.0, float('inf')])  # one seed missed the target
    1.0
    """
    ordered = np.sort(np.asarray(values, dtype=float))
    n = len(ordered)
    # the fraction of each value that lies between the quartiles
    weights = np.diff(np.clip(np.arange(n + 1), n / 4, 3 * n / 4))
    return float(ordered[weights > 0] @ weights[weights > 0] / (n / 2))


def probability_of_improvement(
    first: Mapping[int, float], second: Mapping[int, float], *, highest: bool = True
) -> float:
    """Return the probability that *first* outperforms *second* in a random pair of runs.

    Ties count half, including those between two runs that both missed the target.

    Parameters
    ----------
    first, second : mapping of int to float
        Values by seed; NaNs are ignored.
    highest : bool
        Whether higher values are better.

    References
    ----------
    .. [1] Mann & Whitney, "On a test of whether one of two random variables is stochastically
       larger than the other", Annals of Mathematical Statistics 18, 1947.

    Examples
    --------
    >>> probability_of_improvement({1: 3.0, 2: 5.0}, {1: 1.0, 2: 4.0})
    0.75
    """
    a, b = (np.array(list(values.values()), float) for values in (first, second))
    a = a[~np.isnan(a), None]
    b = b[~np.isnan(b)]
    wins = (a > b if highest else a < b) + 0.5 * (a == b)
    return float(wins.mean()) if wins.size else np.nan
