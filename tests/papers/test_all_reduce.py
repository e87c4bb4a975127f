"""Data-parallel SGD with an all-reduce, and its variants with local steps and partial rounds."""

from bisect import bisect_right

import numpy as np
import pytest

from tests.papers.harness import ROUNDS, UNEVEN, Problem, covers, timed_cluster
from tests.papers.optimizers import ADAMW, FULL, NESTEROV, PLAIN, local_steps


def ring_bytes(problem):
    """Patarasuk & Yuan 2009: each of n workers sends 2 (n - 1) / n models."""
    return ROUNDS * 2 * (problem.n - 1) * problem.model_bytes


@covers('training', 'all_reduce', 'ddp')
@pytest.mark.parametrize('name', ['all_reduce', 'ddp'])
@pytest.mark.parametrize(
    ('setting', 'options'),
    [
        (PLAIN, {}),
        (FULL, {'algorithm': 'tree'}),
        (NESTEROV, {'buckets': 3}),
        (ADAMW, {'worker_momentum': 0.5}),
    ],
)
def test_synchronous_sgd_matches_its_reference_loop(simulate, name, setting, options):
    """Goyal et al. 2017, equation 2."""
    problem = Problem()
    run = simulate(problem, {name: options}, setting, cluster=UNEVEN)
    beta = options.get('worker_momentum', 0)
    step = setting.optimizer()

    x = run.start
    m = 0
    for t in range(ROUNDS):
        m = beta * m + (1 - beta) * problem.gradients(x)
        x = x - step(m.mean(axis=0), x, t)

    run.assert_matches(x)
    run.assert_bytes(ring_bytes(problem))


def test_round_time_is_a_gradient_plus_a_ring_all_reduce(simulate):
    problem = Problem(5, samples=400)
    cluster = timed_cluster(problem, gradient=1, transfer=0.5)
    run = simulate(problem, {'all_reduce': {}}, cluster=cluster)
    run.assert_round_seconds(1 + 2 * 4 / 5 * 0.5)


@pytest.mark.parametrize(('setting', 'steps', 'growth'), [(FULL, 3, 1), (PLAIN, 1, 2)])
def test_local_sgd_matches_its_reference_loop(simulate, setting, steps, growth):
    """Stich 2019, algorithm 1. Each worker keeps its momentum across rounds."""
    problem = Problem()
    options = {'local_steps': steps, 'local_growth': growth}
    run = simulate(problem, {'all_reduce': options}, setting, rounds=5)
    step = setting.optimizer()

    x = run.start
    for t in range(5):
        x = local_steps(problem, x, step, steps * growth**t, t).mean(axis=0)

    run.assert_matches(x)
    run.assert_bytes(ring_bytes(problem) * 5 / ROUNDS)


def test_slowmo_matches_its_reference_loop(simulate):
    """Wang et al. 2020, algorithm 1, over local SGD with a constant learning rate."""
    problem = Problem()
    alpha, beta, gamma = 0.8, 0.6, PLAIN.lr()
    options = {'local_steps': 3, 'server_optimizer': {'sgd': {'lr': alpha, 'momentum': beta}}}
    run = simulate(problem, {'all_reduce': options})

    x = run.start
    u = 0
    for _ in range(ROUNDS):
        u = beta * u + (x - local_steps(problem, x, PLAIN.optimizer(), 3).mean(axis=0)) / gamma
        x = x - alpha * gamma * u

    run.assert_matches(x)


@pytest.mark.parametrize('setting', [PLAIN, FULL])
@pytest.mark.parametrize('late', ['drop', 'apply'])
def test_partial_all_reduce_matches_its_reference_loop(simulate, late, setting):
    """Chen et al. 2016 drop late gradients, and divide by the number that they use.

    Eager-SGD (Li et al. 2020, as in the authors' code) adds them, and divides by all workers.
    """
    problem = Problem()
    options = {'wait_for': 2, 'late': late}
    run = simulate(problem, {'all_reduce': options}, setting, cluster=UNEVEN)
    arrivals = run.table('metrics').query('metric in ("staleness", "dropped_staleness")')
    arrivals = arrivals[arrivals.device >= 0]
    step = setting.optimizer()

    x = [run.start]
    for t in range(ROUNDS):
        arrived = arrivals[arrivals.step == t]
        assert (arrived.value == 0).sum() == 2
        used = arrived if late == 'apply' else arrived[arrived.value == 0]
        gradients = [
            problem.gradient(row.device, x[t - int(row.value)]) for row in used.itertuples()
        ]
        divisor = problem.n if late == 'apply' else len(gradients)
        x.append(x[t] - step(np.sum(gradients, axis=0) / divisor, x[t], t))

    assert arrivals.value.max() > 0
    run.assert_matches(x[-1], skips=True)


STEP_SECONDS = np.array([1, 1.31, 2.17, 3.73])


def eager(simulate, mode, rounds, setting=PLAIN):
    problem = Problem(len(STEP_SECONDS))
    devices = {i: {'step_time': f'{seconds} s'} for i, seconds in enumerate(STEP_SECONDS)}
    training = {'all_reduce': {'wait_for': mode, 'late': 'apply'}}
    cluster = {'overrides': {'devices': devices}}
    return problem, simulate(problem, training, setting, rounds=rounds, cluster=cluster)


@pytest.mark.parametrize('setting', [PLAIN, FULL])
def test_solo_eager_sgd_matches_its_reference_loop(simulate, setting):
    """Li et al. 2020: the fastest worker starts each round, and the others never wait."""
    problem, run = eager(simulate, 'solo', ROUNDS, setting)
    step = setting.optimizer()

    x = [run.start]
    steps = np.zeros(problem.n, int)
    for t in range(ROUNDS):
        total = 0
        for i, seconds in enumerate(STEP_SECONDS):
            while (steps[i] + 1) * seconds <= t + 1:
                total = total + problem.gradient(i, x[int(steps[i] * seconds)])
                steps[i] += 1
        x.append(x[t] - step(total / problem.n, x[t], t))

    run.assert_matches(x[-1], skips=True)
    assert run.summary['simulated_seconds'] == pytest.approx(ROUNDS, rel=0.01)


@pytest.mark.parametrize('setting', [PLAIN, FULL])
def test_majority_eager_sgd_matches_its_reference_loop(simulate, setting):
    """Li et al. 2020: a round starts when a random worker reaches it, and no worker skips a step.

    The loop takes only the initiators from the run, which it recognizes by the rounds' start times.
    """
    rounds = 24
    problem, run = eager(simulate, 'majority', rounds, setting)
    started = run.messages.query('kind == "go"').groupby('step').sent_ns.min().to_numpy() / 1e9
    step = setting.optimizer()

    x = [run.start]
    ends = [0.0]  # the time at which each model exists
    finish = np.zeros(problem.n)
    unsent = []  # gradients, as (start, finish, worker)
    initiators = []
    for t in range(rounds):
        start = np.maximum(finish, ends[t])
        finish = start + STEP_SECONDS
        unsent += zip(start, finish, range(problem.n), strict=True)
        initiators.append(np.abs(finish - started[t]).argmin())
        ends.append(finish[initiators[t]])
        total = sum(
            problem.gradient(i, x[bisect_right(ends, began) - 1])
            for began, finished, i in unsent
            if finished <= ends[-1]
        )
        unsent = [gradient for gradient in unsent if gradient[1] > ends[-1]]
        x.append(x[t] - step(total / problem.n, x[t], t))

    assert set(initiators) == set(range(problem.n))
    np.testing.assert_allclose(started[:rounds], ends[1:], rtol=1e-3)
    run.assert_matches(x[-1], skips=True)
