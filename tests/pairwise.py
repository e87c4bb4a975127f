"""Test cases that cover each pair of parameter values, where the full product is too expensive."""

import itertools
from collections import Counter

import pytest


def pairwise(*axes, valid=lambda *case: True):
    """Return cases from the product of `axes` that cover each pair of values of different axes.

    Only cases for which `valid(*case)` holds are used. The result depends on the arguments alone.
    """
    axes = [list(axis) for axis in axes]

    def values(indices):
        return tuple(axis[index] for axis, index in zip(axes, indices, strict=True))

    product = itertools.product(*(range(len(axis)) for axis in axes))
    pairs = {
        indices: set(itertools.combinations(enumerate(indices), min(2, len(axes))))
        for indices in product
        if valid(*values(indices))
    }
    cases_with = {}
    for indices, its_pairs in pairs.items():
        for pair in its_pairs:
            cases_with.setdefault(pair, []).append(indices)

    uncovered, uses, chosen = set(cases_with), Counter(), []

    def merit(indices):
        """Prefer the case with the most new pairs, then the one whose pairs were used least."""
        return len(pairs[indices] & uncovered), -sum(uses[pair] for pair in pairs[indices])

    for pair in sorted(cases_with, key=lambda pair: (len(cases_with[pair]), pair)):
        if pair in uncovered:
            best = max(cases_with[pair], key=merit)
            chosen.append(best)
            uncovered -= pairs[best]
            uses.update(pairs[best])
    return [values(indices) for indices in sorted(chosen)]


def parametrize_pairwise(**axes):
    """Parametrize a test by each keyword, covering pairs of values instead of the full product."""
    return pytest.mark.parametrize(tuple(axes), pairwise(*axes.values()))
