"""A fused linear combination has the bits of NumPy's separate operations."""

import numpy as np
import pytest

from bosphorus.simulator.training.lazy import linear
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.linear import FUSED_FROM, MAX_OPERANDS, WeightedSum
from bosphorus.simulator.training.lazy.vectors import FUSED
from bosphorus.simulator.training.nodes.held_vectors import vectors_in
from tests.simulator.resume.conftest import assert_resumes, digits, parameters_in, uninterrupted
from tests.simulator.training.runtime.lazy.test_vectors import drawn

pytestmark = pytest.mark.slow  # compiles a kernel


def operands(dtype=np.float32):
    """Return three arrays with huge and non-finite values, and the same as vectors."""
    rng = np.random.default_rng(0)
    arrays = rng.standard_normal((3, FUSED_FROM + 5)).astype(dtype)
    arrays[:, :2000] = rng.choice([3e38, -3e38, np.inf, -np.inf, np.nan, 0, 1, 1e-42], (3, 2000))
    graph = Graph(drawn())
    return arrays, [graph.constant(array, common=False) for array in arrays]


@pytest.mark.parametrize('dtype', [np.float32, np.float64])
@pytest.mark.parametrize(
    'expression',
    [
        lambda a, b, c: a + (b - c),
        lambda a, b, c: (a - a) * 0.0 + b,
        lambda a, b, c: (a + b) / 3.0 - (b - c) * 0.1,
        lambda a, b, c: -(a * 1e30) / 1e30 + c,
        lambda a, b, c: (a - b) * c + (a + 2.0) * 0.3,
        lambda a, b, c: (a - b) / 0.0 + c,
        lambda a, b, c: a * 1e40 - b / 1e40 + c * 1e-50,
        lambda a, b, c: sum([a, b, c] * 7),
    ],
)
def test_an_expression_equals_numpy(expression, dtype):
    arrays, vectors = operands(dtype)
    with np.errstate(all='ignore'):
        np.testing.assert_array_equal(expression(*vectors).value, expression(*arrays), strict=True)


def test_intermediate_vectors_are_computed_only_if_they_are_read():
    (x, y, z), (a, b, c) = operands()
    mixed = a.graph.derive(WeightedSum((0.2, 0.3, 0.5)), a, b, c, like=a)
    change = b - c
    with np.errstate(all='ignore'):
        np.testing.assert_array_equal((mixed + change).value, x * 0.2 + y * 0.3 + z * 0.5 + (y - z))
        assert (mixed.status, change.status) == (FUSED, FUSED)
        np.testing.assert_array_equal((c + change).value, z + (y - z))
        np.testing.assert_array_equal(change.value, y - z)


def test_a_running_sum_that_is_never_read_keeps_few_vectors_alive():
    _, (total, term, _) = operands()
    alive = []
    for _ in range(4 * MAX_OPERANDS):
        total = total + term
        total.graph.settle([total / 2])
        alive.append(sum(vector.status != FUSED for vector in vectors_in([total])))
    assert 1 < max(alive) <= MAX_OPERANDS


@pytest.mark.parametrize('attack', [None, 'infinite', {'constant': {'value': 3e38}}])
def test_fused_gossip_resumes_and_ends_with_the_same_model(attack, tmp_path, monkeypatch):
    scenario = digits({'gossip': {'overlay': 'ring'}}, servers=0)
    if attack:
        scenario['adversary'] = {'peers': {'count': 1, 'attack': attack}}
    separate = uninterrupted(scenario, tmp_path / 'separate')
    monkeypatch.setattr(linear, 'FUSED_FROM', 1)
    fused = assert_resumes(scenario, tmp_path)
    np.testing.assert_array_equal(parameters_in(fused.folder), parameters_in(separate.folder))
