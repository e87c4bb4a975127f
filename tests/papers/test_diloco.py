"""Local training with rare or sparse synchronization: the DiLoCo family, DeMo and Moshpit SGD."""

import numpy as np
import pytest
from scipy.fft import dctn, idctn

from tests.papers.compressors import (
    SPARSE_LOCO_BYTES,
    e3m0,
    mean_over_senders,
    sparse_loco_packets,
)
from tests.papers.harness import UNEVEN, Problem, covers, timed_cluster, top_k
from tests.papers.optimizers import ADAMW, FULL, PLAIN, SCHEDULED, Setting, Sgd, local_steps

ROUNDS = 4  # the schedule halves the learning rate in the last one
SCHEDULED_ADAMW = ADAMW._replace(halving=True)


def one_chunk_problem():
    """Return a problem whose 4,096 parameters are one chunk of SparseLoCo and one block of DeMo."""
    return Problem(workers=4, inputs=63, outputs=64)


@covers('training', 'diloco')
@pytest.mark.parametrize(
    ('setting', 'options'), [(ADAMW, {}), (SCHEDULED_ADAMW, {'inner_steps': 3})]
)
def test_diloco_matches_its_reference_loop(simulate, setting, options):
    """Douillard et al. 2023, algorithm 1."""
    problem = Problem(workers=4)
    run = simulate(problem, {'diloco': options}, setting, rounds=ROUNDS, cluster=UNEVEN)
    H = options.get('inner_steps', 50)
    inner = setting.optimizer()
    outer = Sgd(0.7, 0.9, nesterov=True)

    theta = run.start
    for t in range(ROUNDS):
        delta = (theta - local_steps(problem, theta, inner, H, t)).mean(axis=0)
        theta = theta - outer(delta)

    run.assert_matches(theta)
    run.assert_bytes(ROUNDS * 2 * (problem.n - 1) * problem.model_bytes)


@covers('training', 'streaming_diloco')
@pytest.mark.parametrize(
    ('setting', 'options'),
    [
        (ADAMW, {}),
        (FULL, {'inner_steps': 8, 'fragments': 2, 'fragment_sync_delay': 3, 'exchange': 'gather'}),
    ],
)
def test_streaming_diloco_matches_its_reference_loop(simulate, setting, options):
    """Douillard et al. 2025, algorithm 2, with outer gradients in E3M0."""
    problem = Problem(workers=4, inputs=7, outputs=4)
    run = simulate(problem, {'streaming_diloco': options}, setting, rounds=ROUNDS, cluster=UNEVEN)
    H = options.get('inner_steps', 48)
    P = options.get('fragments', 4)
    tau = options.get('fragment_sync_delay', 1)
    alpha = 0.5
    inner = setting.optimizer()
    outer = [Sgd(0.4, 0.9, nesterov=True) for _ in range(P)]

    shared = run.start.copy()
    theta = run.starts
    for t in range(ROUNDS):
        for p, fragment in enumerate(np.array_split(np.arange(problem.d), P)):
            theta = local_steps(problem, theta, inner, H // P - tau, t)
            delta = e3m0(shared[fragment] - theta[:, fragment]).mean(axis=0)
            if 'exchange' not in options:  # declared: each worker rounds its slice of the mean
                delta = e3m0(delta.reshape(problem.n, -1)).ravel()
            theta = local_steps(problem, theta, inner, tau, t)
            shared[fragment] -= outer[p](delta)
            theta[:, fragment] = alpha * theta[:, fragment] + (1 - alpha) * shared[fragment]

    run.assert_matches(shared, skips=True)
    packet_bytes = problem.d / P / 2 + 4  # and one float32 scale
    packets = (problem.n - 1) * (problem.n if 'exchange' in options else 2)
    run.assert_bytes(ROUNDS * P * packets * packet_bytes)


@pytest.mark.parametrize(('tau', 'exposed'), [(0, 1.5), (1, 0.5), (2, 0.0)])
def test_streaming_diloco_hides_a_transfer_behind_tau_steps(simulate, tau, exposed):
    """A ring all-reduce of half the model takes 2 (n - 1) / n transfers of 1 s."""
    problem = Problem(workers=4, inputs=7, outputs=4)
    options = {'inner_steps': 6, 'fragments': 2, 'fragment_sync_delay': tau, 'compression': []}
    cluster = timed_cluster(problem, gradient=1, transfer=2)
    run = simulate(problem, {'streaming_diloco': options}, rounds=2, cluster=cluster)
    assert run.summary['simulated_seconds'] == pytest.approx(2 * (6 + 2 * exposed), rel=0.01)


@covers('training', 'decoupled_diloco')
@pytest.mark.parametrize(
    ('setting', 'H', 'P'), [(ADAMW, 24, 24), (FULL, 6, 2), (PLAIN, 4, 1), (PLAIN, 8, 4)]
)
def test_decoupled_diloco_matches_its_reference_loop(simulate, setting, H, P):
    """Douillard et al. 2026, with equal learners whose fragments return within one step."""
    problem = Problem(workers=4, inputs=7, outputs=6)
    options = {'inner_steps': H, 'fragments': P}
    cluster = timed_cluster(problem, gradient=1, transfer=0.01)
    run = simulate(
        problem, {'decoupled_diloco': options}, setting, rounds=ROUNDS, servers=1, cluster=cluster
    )
    fragments = np.array_split(np.arange(problem.d), P)
    inner = setting.optimizer()
    outer = [Sgd(0.7, 0.9, nesterov=True) for _ in range(P)]

    shared = run.start.copy()
    theta = run.starts
    for step in range(1, ROUNDS * H + 1):
        theta = local_steps(problem, theta, inner, 1, t=max(0, step - 2) // H)
        if step > 1 and (step - 1) % (H // P) == 0:  # the fragment of the previous step returns
            fragment = fragments[((step - 1) // (H // P) - 1) % P]
            theta[:, fragment] = shared[fragment]
        if step % (H // P) == 0:
            p = (step // (H // P) - 1) % P
            delta = (shared - theta)[:, fragments[p]].mean(axis=0)
            shared[fragments[p]] -= outer[p](delta)

    run.assert_matches(shared)
    assert run.summary['simulated_seconds'] == pytest.approx(ROUNDS * H, abs=1)  # nobody waits
    uploads = run.messages[run.messages.target == problem.n]
    metadata_bytes = 4 * 8
    assert uploads.bytes.sum() == ROUNDS * problem.n * (problem.model_bytes + P * metadata_bytes)


@covers('training', 'noloco')
@pytest.mark.parametrize(
    ('setting', 'options'),
    [(ADAMW, {}), (FULL, {'inner_steps': 3, 'group': 3, 'momentum': 0.3, 'lr': 0.4, 'pull': 0.2})],
)
def test_noloco_matches_its_reference_loop(simulate, setting, options):
    """Kolehmainen et al. 2025, as in the authors' code (gensyn-ai/noloco)."""
    problem = Problem()
    run = simulate(problem, {'noloco': options}, setting, rounds=ROUNDS, cluster=UNEVEN)
    defaults = {'inner_steps': 50, 'group': 2, 'momentum': 0.5, 'lr': 0.7, 'pull': 0.7}
    H, size, alpha, beta, gamma = (defaults | options).values()
    inner = setting.optimizer()

    phi = run.starts
    delta = 0
    for t in range(ROUNDS):
        group_mean = (run.links(t + 1) + np.eye(problem.n)) / size
        change = local_steps(problem, phi, inner, H, t) - phi
        delta = alpha * delta + beta * group_mean @ change - gamma * (phi - group_mean @ phi)
        phi = phi + delta

    run.assert_matches(phi.mean(axis=0))
    run.assert_bytes(ROUNDS * problem.n * (size - 1) * 2 * problem.model_bytes)


@covers('training', 'sparse_loco')
@pytest.mark.parametrize(('setting', 'options'), [(PLAIN, {}), (FULL, {'inner_steps': 3})])
def test_sparse_loco_matches_its_reference_loop(simulate, setting, options):
    """Sarfi et al. 2025, as in the authors' code (templar), with the declared quantizer."""
    problem = one_chunk_problem()
    run = simulate(problem, {'sparse_loco': options}, setting, rounds=ROUNDS)
    H = options.get('inner_steps', 30)
    inner = setting.optimizer()

    theta = run.start
    e = 0
    for t in range(ROUNDS):
        e = 0.95 * e + theta - local_steps(problem, theta, inner, H, t)
        sent = sparse_loco_packets(e)
        e = e - sent
        theta = theta - mean_over_senders(sent)

    run.assert_matches(theta)
    run.assert_bytes(ROUNDS * problem.n * (problem.n - 1) * SPARSE_LOCO_BYTES)


@covers('training', 'demo')
@pytest.mark.parametrize(
    'setting', [PLAIN, SCHEDULED, Setting('sgd', {'lr': 0.01, 'weight_decay': 0.1}, halving=True)]
)
def test_demo_matches_its_reference_loop(simulate, setting):
    """Peng et al. 2024, as in the authors' code (bloc97/DeMo)."""
    problem = one_chunk_problem()
    run = simulate(problem, 'demo', setting, rounds=6)
    blocks = {'axes': (-2, -1), 'norm': 'ortho'}

    x = run.start
    m = 0
    for t in range(6):
        m = 0.999 * m + setting.lr(t) * problem.gradients(x).reshape(-1, 64, 64)
        q = top_k(dctn(m, **blocks).reshape(problem.n, -1), 32).reshape(m.shape)
        m = m - idctn(q, **blocks)
        direction = np.sign(idctn(mean_over_senders(q), **blocks)).ravel()
        x = x - setting.lr(t) * (direction + setting.options.get('weight_decay', 0) * x)

    run.assert_matches(x)
    run.assert_bytes(6 * problem.n * (problem.n - 1) * 32 * (12 + 32) / 8)


@covers('training', 'moshpit')
@pytest.mark.parametrize(
    ('setting', 'workers', 'M', 'options'),
    [
        (PLAIN, 9, 3, {}),
        (FULL, 7, 3, {'inner_steps': 3}),
        (FULL, 6, 2, {'inner_steps': 3, 'axes': 3}),
    ],
)
def test_moshpit_matches_its_reference_loop(simulate, setting, workers, M, options):
    """Ryabinin et al. 2021, as in the authors' averaging experiments, also on incomplete grids."""
    problem = Problem(workers)
    run = simulate(problem, {'moshpit': options}, setting, rounds=ROUNDS, cluster=UNEVEN)
    axes = options.get('axes', 2)
    positions = np.arange(workers)[:, None] // M ** np.arange(axes) % M
    inner = setting.optimizer()

    theta = run.starts
    models_sent = 0
    for t in range(ROUNDS):
        theta = local_steps(problem, theta, inner, options.get('inner_steps', 50), t)
        for axis in range(axes):
            keys = np.delete(positions, axis, axis=1)
            same_group = (keys[:, None] == keys).all(axis=2)
            sizes = same_group.sum(axis=1, keepdims=True)
            theta = same_group @ theta / sizes
            models_sent += (2 * (sizes - 1) / sizes).sum()

    run.assert_matches(theta.mean(axis=0))
    run.assert_bytes(models_sent * problem.model_bytes)
