"""Compare CS+ and BALANCE with literal implementations of their definitions."""

import math

import numpy as np
import pytest
from numpy.linalg import norm

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.robust.aggregation import Context
from bosphorus.simulator.training.basics.overlays.mixing import balance, cs_plus


@pytest.mark.parametrize('f', [0, 1, 2, 4])
@pytest.mark.parametrize('equal_weights', [True, False])
def test_cs_plus_matches_its_definition(f, equal_weights):
    rng = np.random.default_rng(f)
    own, *received = rng.standard_normal((8, 5)) * rng.uniform(0.2, 5, (8, 1))
    weights = [0.125] * 7 if equal_weights else rng.uniform(0.08, 0.14, 7).tolist()
    neighbors = [(w, x - own) for w, x in zip(weights, received, strict=True)]
    b = sum(sorted(weights, reverse=True)[:f])
    radii = [norm(z) for _, z in neighbors]
    fitting = [r for r in radii if sum(w for w, z in neighbors if norm(z) > r) >= 2 * b]
    radius = max(fitting, default=0)
    expected = own + 0.5 * sum(w * z * min(1, radius / norm(z)) for w, z in neighbors)
    np.testing.assert_allclose(cs_plus(own, received, weights, f=f, step=0.5), expected)


@pytest.mark.parametrize(('round_', 'accepted'), [(1, 4), (6, 2), (10, 1), (30, 0)])
def test_balance_matches_its_definition(round_, accepted):
    own = np.array([6.0, 8.0])
    received = [own + np.array([0, distance]) for distance in (0.5, -1.5, 2.5, 3.9, 4.1)]
    radius = 0.4 * math.exp(-1.5 * (round_ - 1) / 10) * norm(own)
    close = [x for x in received if norm(own - x) <= radius]
    assert len(close) == accepted
    expected = 0.25 * own + 0.75 * np.mean(close, axis=0) if close else own
    context = Context(round=round_, rounds=10)
    result = balance(own, received, [0.1] * 5, context, gamma=0.4, kappa=1.5, alpha=0.25)
    np.testing.assert_allclose(result, expected)


def test_balance_needs_the_length_of_the_run():
    with pytest.raises(ScenarioError, match=r'Set `stop\.rounds`'):
        balance(np.ones(2), [np.ones(2)], [0.5])
