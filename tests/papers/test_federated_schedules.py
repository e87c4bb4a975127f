"""Federated algorithms with all clients, weight decay and a schedule, and their traffic.

`test_federated.py` has the loops with sampled clients, mini-batches and unequal datasets.
"""

import numpy as np
import pytest

from tests.papers.harness import ROUNDS, Problem
from tests.papers.optimizers import FULL, Setting

K = 3  # local steps


@pytest.mark.parametrize(
    ('name', 'options'),
    [('fedavg', {}), ('fedprox', {'mu': 0.5}), ('fednova', {}), ('fedbuff', {'buffer_size': 1})],
)
def test_clients_restart_their_optimizer_in_each_round(simulate, name, options):
    """With equal clients, FedNova is FedAvg, and so is FedBuff with a single client."""
    problem = Problem(1 if name == 'fedbuff' else 6)
    run = simulate(problem, {name: {'local_steps': K, **options}}, FULL, servers=1)
    mu = options.get('mu', 0)

    x = run.start
    for t in range(ROUNDS):
        step = FULL.optimizer()
        y = x
        for _ in range(K):
            y = y - step(problem.gradients(y) + mu * (y - x), y, t)
        x = y.mean(axis=0)

    run.assert_matches(x)
    sent = run.messages[run.messages.step <= ROUNDS]
    step_counts = ROUNDS * problem.n * 8 * (name == 'fednova')
    assert sent.bytes.sum() == ROUNDS * problem.n * 2 * problem.model_bytes + step_counts


def test_scaffold_with_a_schedule_matches_its_reference_loop(simulate):
    """Karimireddy et al. 2020, algorithm 1 with option II."""
    problem = Problem()
    setting = Setting('sgd', {'lr': 0.05, 'weight_decay': 0.1}, halving=True)
    run = simulate(problem, {'scaffold': {'local_steps': K}}, setting, servers=1)
    step = setting.optimizer()

    x = run.start
    c_i = np.zeros((problem.n, problem.d))
    for t in range(ROUNDS):
        c = c_i.mean(axis=0)
        y = x
        for _ in range(K):
            y = y - step(problem.gradients(y) - c_i + c, y, t)
        c_i = c_i - c + (x - y) / (K * setting.lr(t))
        x = y.mean(axis=0)

    run.assert_matches(x)
    run.assert_bytes(ROUNDS * problem.n * (4 * problem.model_bytes + 8))  # and a round number
