"""Test whether groups of training samples come from different distributions."""

from __future__ import annotations

from collections.abc import Sequence
from math import erfc, exp, lgamma, log, sqrt
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data import Dataset
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.learning.virtual_arrays import spaced_positions, virtual_indices

SIGNIFICANCE = 1e-3  # the probability that IID groups are reported as different
MAX_COLUMNS = 32  # of the inputs, and of the targets
MAX_SAMPLES = 20_000
MAX_READ_SAMPLES = 1_000  # of a dataset that reads its samples on demand
READ_AT_ONCE = 50
MAX_SUMMED_DEGREES = 10_000  # up to here, a sum is faster than importing SciPy
MIN_REPEATS = 4  # mean occurrences from which regression targets also count as classes


def is_heterogeneous(data: Dataset, groups: Sequence[Indices]) -> bool:
    """Return whether the labels or inputs of *groups* differ more than chance explains.

    Class labels get a chi-squared test. Other values get a Kruskal-Wallis test of their location
    and their spread, column by column, with a Bonferroni correction. Regression targets with few
    distinct values get both tests.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> data = digits()
    >>> is_even = data.train.targets % 2 == 0
    >>> is_heterogeneous(data, [np.flatnonzero(is_even), np.flatnonzero(~is_even)])
    True
    >>> is_heterogeneous(data, np.array_split(np.random.default_rng(0).permutation(1400), 7))
    False
    """
    groups = [
        group[spaced_positions(len(group), MAX_READ_SAMPLES)] if virtual_indices(group) else group
        for group in groups
    ]
    samples = np.concatenate(groups)
    owners = np.repeat(np.arange(len(groups)), [len(group) for group in groups])
    # Augmented copies of a sample are not independent evidence.
    originals = np.flatnonzero(samples < len(data.train.inputs) // data.copies)
    limit = MAX_SAMPLES if isinstance(data.train.inputs, np.ndarray) else MAX_READ_SAMPLES
    tested = np.random.default_rng(0).permutation(originals)[:limit]
    samples = samples[tested]
    _, owners = np.unique(owners[tested], return_inverse=True)
    if not owners.any():
        return False
    inputs, targets = (_columns(values, samples) for values in data.train)
    if data.task.labels:
        target_p_value = _label_p_value(targets[:, 0], owners)
    else:
        target_p_value = _rank_p_value(targets, owners)
        distinct, classes = np.unique(targets, axis=0, return_inverse=True)
        if MIN_REPEATS * len(distinct) <= len(targets):
            target_p_value = 2 * min(target_p_value, _label_p_value(classes.ravel(), owners))
    return min(target_p_value, _rank_p_value(inputs, owners)) < SIGNIFICANCE / 2


def _columns(values: NDArray[Any], samples: Indices) -> NDArray[Any]:
    """Return evenly spaced entries of the given samples, with shape (samples, columns)."""
    size = int(np.prod(values.shape[1:]))
    places = np.linspace(0, size - 1, min(size, MAX_COLUMNS)).round().astype(int)
    if lazy_inputs(values) is None:
        entries = np.unravel_index(places, values.shape[1:]) if values.ndim > 1 else ()
        return np.asarray(values[(samples[:, None], *entries)])
    parts = np.split(samples, range(READ_AT_ONCE, len(samples), READ_AT_ONCE))
    return np.concatenate([values[part].reshape(len(part), size)[:, places] for part in parts])


def _chi_squared_tail(degrees: int, statistic: float) -> float:
    """Return the upper tail probability, which is a finite sum for integer *degrees* of freedom."""
    if degrees > MAX_SUMMED_DEGREES:
        from scipy.special import chdtrc

        return float(chdtrc(degrees, statistic))
    if (half := statistic / 2) <= 0:
        return 1.0
    powers = (k / 2 for k in range(degrees % 2, degrees, 2))
    terms = (exp(power * log(half) - half - lgamma(power + 1)) for power in powers)
    return sum(terms, erfc(sqrt(half)) if degrees % 2 else 0.0)


def _label_p_value(labels: NDArray[Any], owners: Indices) -> float:
    _, classes, class_sizes = np.unique(labels, return_inverse=True, return_counts=True)
    group_sizes = np.bincount(owners)
    # Only the cells that occur are counted, because the full table can be huge.
    cells, counts = np.unique(owners * len(class_sizes) + classes, return_counts=True)
    group, label = np.divmod(cells, len(class_sizes))
    expected = group_sizes[group] * class_sizes[label] / len(labels)
    statistic = (counts**2 / expected).sum() - len(labels)
    degrees = (len(group_sizes) - 1) * (len(class_sizes) - 1)
    return _chi_squared_tail(degrees, max(statistic, 0.0)) if degrees else 1.0


def _rank_p_value(columns: NDArray[Any], owners: Indices) -> float:
    """Return the corrected p-value of the column that differs most between the groups.

    The statistic has no correction for ties, which keeps nearly constant columns from failing.
    """
    group_sizes = np.bincount(owners)
    count = len(owners)
    spreads = np.abs(columns - np.median(columns, axis=0))
    statistics = []
    for column in (*columns.T, *spreads.T):
        _, values, ties = np.unique(column, return_inverse=True, return_counts=True)
        centered_ranks = (ties.cumsum() - (ties + count) / 2)[values]
        sums = np.bincount(owners, centered_ranks)
        statistics.append(12 * (sums**2 / group_sizes).sum() / (count * (count + 1)))
    return len(statistics) * _chi_squared_tail(len(group_sizes) - 1, max(statistics))
