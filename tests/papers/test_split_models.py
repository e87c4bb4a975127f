"""Algorithms that split one model over devices. Their papers promise the steps of plain SGD."""

import numpy as np
import pytest

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.seeds import Seeds
from tests.papers.harness import FLOAT_BYTES, ROUNDS, Problem, assert_close, covers
from tests.papers.optimizers import FULL, PLAIN

HIDDEN = 4
SETTINGS = pytest.mark.parametrize('setting', [PLAIN, FULL])


def gradient(problem, model):
    """Backpropagate the mean loss over all samples through a network with one ReLU layer."""
    inputs, outputs = problem.shape
    w1, b1, w2, b2 = np.split(model, np.cumsum([inputs * HIDDEN, HIDDEN, HIDDEN * outputs]))
    w1 = w1.reshape(inputs, HIDDEN)
    w2 = w2.reshape(HIDDEN, outputs)
    features = np.concatenate(problem.inputs)
    hidden = np.maximum(features @ w1 + b1, 0)
    error = (hidden @ w2 + b2 - np.concatenate(problem.targets)) / len(features)
    below = error @ w2.T * (hidden > 0)
    parts = features.T @ below, below.sum(axis=0), hidden.T @ error, error.sum(axis=0)
    return np.concatenate([part.ravel() for part in parts])


@pytest.fixture
def assert_sgd(simulate):
    """Return a function that runs an algorithm, compares it with SGD, and returns the run."""

    def compare(problem, training, setting, devices=2, cluster=(), learning=(), **sections):
        cluster = {'topology': {'complete': {'workers': devices}}, **dict(cluster)}
        learning = {'model': {'mlp': {'hidden': [HIDDEN]}}, **dict(learning)}
        run = simulate(problem, training, setting, cluster=cluster, learning=learning, **sections)
        step = setting.optimizer()

        scenario = Scenario.model_validate(run.scenario)
        network = build_setup(scenario).learning.model
        x = network.init(Seeds(scenario.seed).stream('initial')).astype(float)
        for t in range(ROUNDS):
            x = x - step(gradient(problem, x), x, t)

        assert_close(run.model, x)
        return run

    return compare


@covers('training', 'pipeline')
@pytest.mark.parametrize(
    ('setting', 'schedule', 'replicas'),
    [(PLAIN, 'fill_drain', 1), (FULL, 'one_forward_one_backward', 2)],
)
def test_pipeline_matches_its_reference_loop(assert_sgd, setting, schedule, replicas):
    """Huang et al. 2019: activations and their gradients cross the boundary between stages."""
    problem = Problem(replicas)
    options = {'stages': 2, 'micro_batches': 4, 'schedule': schedule}
    run = assert_sgd(problem, {'pipeline': options}, setting, devices=2 * replicas)
    activations = replicas * 2 * problem.samples * HIDDEN
    all_reduce = 2 * (replicas - 1) * len(run.model)
    run.assert_bytes(ROUNDS * FLOAT_BYTES * (activations + all_reduce))


@covers('training', 'tensor_parallel')
@SETTINGS
def test_tensor_parallel_matches_its_reference_loop(assert_sgd, setting):
    """Shoeybi et al. 2019: split by columns, then by rows, and all-reduce the outputs.

    The inputs need no gradient, so the backward pass has no all-reduce.
    """
    problem = Problem(1)
    run = assert_sgd(problem, {'tensor_parallel': {'degree': 2}}, setting)
    run.assert_bytes(ROUNDS * FLOAT_BYTES * 2 * problem.samples * problem.shape[1])


@covers('training', 'model_parallel')
@SETTINGS
def test_model_parallel_matches_its_reference_loop(assert_sgd, setting):
    """Mirhoseini et al. 2017: a placement changes only the time."""
    assert_sgd(Problem(1), {'model_parallel': {'placement': 'hash'}}, setting)


@covers('training', 'single_worker')
@SETTINGS
def test_single_worker_matches_its_reference_loop(assert_sgd, setting):
    """Rajbhandari et al. 2020: sharding changes only the time and the memory."""
    assert_sgd(
        Problem(1),
        {'single_worker': {}},
        setting,
        devices=8,
        cluster={'device': 'h100_80gb'},
        learning={'simulate_as': 'gpt2'},
        parallelism={'zero': 3, 'global_batch_size': 8},
    )
