"""A server's mean is computed in stages, which change no result and keep the threads busy."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Barrier

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from bosphorus.simulator.compression.selection import top_k
from bosphorus.simulator.learning.gradients import layers
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.training.lazy import graph, linear, stages
from bosphorus.simulator.training.runtime.recovery import restart_round
from tests.simulator.resume.conftest import (
    ALWAYS,
    _default_sigint_handler,  # noqa: F401 - a fixture
    assert_same_results,
    attempt,
    digits,
    parameters_in,
    uninterrupted,
)

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]

WORKERS = 9
UNEQUAL = {'partition': {'dirichlet': {'alpha': 1}}, 'batch_size': 64}
BATCH_NORM = {'model': {'mlp': {'hidden': [8], 'batch_norm': True, 'dropout': 0.2}}}
STEPS = {'local_steps': 2}
FEEDBACK = [{'random_k': {'scaled': False}}, 'error_feedback']


@pytest.fixture
def use_stages(monkeypatch):
    """Return a function that stages tiny models for some threads, and lists the stages' workers."""
    close_stage = stages._Plan.close_stage

    def use(threads):
        sizes = []

        def recorded(plan):
            sizes.append(len(plan.samples))
            close_stage(plan)

        monkeypatch.setattr(graph, 'STAGED_FROM', 0)
        monkeypatch.setattr(linear, 'FUSED_FROM', 0)
        monkeypatch.setattr(stages, 'workers_per_thread', lambda _: 2)
        monkeypatch.setattr(stages, 'thread_count', lambda: threads)
        monkeypatch.setattr(stages._Plan, 'close_stage', recorded)
        return sizes

    return use


def scenario(training, learning=None, rounds=3, **sections):
    # The stragglers make the workers send in another order than the server adds.
    cluster = {'stragglers': {'lognormal': {'sigma': 1}}}
    return digits(training, rounds, workers=WORKERS, learning=learning, cluster=cluster, **sections)


def run(scenario, out):
    [folder] = bosphorus.run(scenario, out=out, progress=False, jobs=1).folders
    return folder


def counting_compressor():
    """Scale each vector by a factor that depends on the number of earlier calls."""
    calls, inner = count(), top_k(fraction=0.5)

    def apply(vector, state, rng):
        return inner.apply(vector * np.float32(1 + next(calls) % 7 / 10), state, rng)

    return inner._replace(apply=apply, stack=None)


def send_model(node, options):
    while node.running:
        task = yield node.receive('task')
        node.reply(task, 'update', model=(yield node.train(task.model, 2)))


@federated(RoundOptions, client=send_model)
def model_averaging(node, options):
    """Average the clients' models with equal weights."""
    server = Server(node, options)
    for _ in node.rounds():
        updates = yield server.collect(model=node.model)
        node.model = yield node.aggregate(updates, 'model')


CASES = {
    'epochs': scenario({'fedavg': {'local_epochs': 2}}, UNEQUAL),
    'uniform': scenario({'fedavg': STEPS | {'weighting': 'uniform'}}, BATCH_NORM),
    'private': scenario({'fedavg': STEPS | {'privacy': {'clip': 0.1, 'noise_multiplier': 0.1}}}),
    'feedback': scenario({'fedprox': STEPS | {'compression': FEEDBACK}}),
    'hidden_state': scenario({'fedavg': STEPS | {'compression': [counting_compressor]}}),
    'noise': scenario({'fedavg': STEPS}, adversary={'workers': {'count': 4, 'attack': 'gaussian'}}),
    'two_trainings': scenario({'ditto': STEPS}, BATCH_NORM),
    'two_sums': scenario({'scaffold': STEPS}),
    'shards': scenario('parameter_server', servers=2),
    'models': scenario(model_averaging),
    'optimizer_state': scenario({'diloco': {'inner_steps': 2}}, {'optimizer': 'adam'}),
}


def assert_stages_change_nothing(scenario, tmp_path, use_stages):
    expected = run(scenario, tmp_path / 'whole')
    for threads in 1, 2:
        sizes = use_stages(threads)
        assert_same_results(run(scenario, tmp_path / str(threads)), expected)
        assert sizes


@pytest.mark.parametrize('name', CASES)
def test_stages_change_no_result(name, tmp_path, use_stages):
    assert_stages_change_nothing(CASES[name], tmp_path, use_stages)


def stock_layers():
    """Return a module whose workers share one call of `vmap`, if there are at least five."""
    from torch import nn

    return nn.Sequential(nn.Flatten(), nn.Linear(64, 8), nn.Softsign(), nn.Linear(8, 10))


def counting_module():
    """Return a module whose copies share a counter."""
    from torch import nn

    calls = count()

    class Counting(nn.Linear):
        def forward(self, inputs):
            factor = 1 + next(calls) % 7 / 10 if self.training else 1
            return super().forward(factor * inputs.flatten(1))

    return Counting(64, 10)


def stateful_module():
    """Return a module of which each copy has its own counter."""
    from torch import nn

    class Stateful(nn.Linear):
        calls = 0

        def forward(self, inputs):
            self.calls += self.training
            return super().forward((1 + self.calls / 10) * inputs.flatten(1))

    return Stateful(64, 10)


@pytest.mark.torch
@pytest.mark.parametrize(
    'model', [stock_layers, counting_module, stateful_module, {'mlp': {'hidden': [8]}}]
)
def test_stages_change_no_result_in_pytorch(model, tmp_path, use_stages):
    learning = {'model': model, 'backend': 'torch'}
    assert_stages_change_nothing(scenario({'fedavg': STEPS}, learning), tmp_path, use_stages)


@pytest.mark.parametrize('weights', [None, [1, 2, 3, 4, 5, 6, 7, 8, 9]])
def test_a_large_mean_has_the_bits_of_a_plain_loop(weights, tmp_path):
    """The model has two million parameters, so it is staged at the default settings."""
    means = []

    def worker(node):
        task = yield node.receive('model')
        node.send(node.servers, gradient=(yield node.gradient(task.model)))

    @algorithm(worker=worker)
    def compare(node):
        """Compute the mean in both ways."""
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            messages = yield node.collect('gradient', senders=node.workers)
            mean = yield node.aggregate(messages, weights=weights)
            staged = mean.value
            terms = [message.gradient.value for message in messages]
            if weights:
                plain = sum(term * (k / 45) for term, k in zip(terms, weights, strict=True))
            else:
                plain = sum(terms) / len(terms)
            means.append((staged, plain))
            node.apply(mean)

    run(scenario(compare, {'model': {'mlp': {'hidden': [1400, 1400]}}}, rounds=1), tmp_path)
    staged, plain = means[-1]
    assert np.count_nonzero(plain) > 100_000
    np.testing.assert_array_equal(staged, plain)


@pytest.mark.parametrize('name', ['epochs', 'feedback', 'optimizer_state'])
def test_a_run_resumes_within_a_stage_on_other_threads(name, tmp_path, use_stages):
    whole = uninterrupted(CASES[name], tmp_path)
    use_stages(1)
    calls = attempt(CASES[name], tmp_path / 'count', signal_at=float('inf')).calls
    skipped = set()
    for tenths in 3, 4, 8, 9:
        use_stages(1)
        attempt(CASES[name], tmp_path / str(tenths), signal_at=calls * tenths // 10)
        use_stages(2)
        resumed = attempt(CASES[name], tmp_path / str(tenths))
        assert_same_results(resumed.folder, whole.folder)
        assert resumed.resumed_round
        skipped.add(whole.trainings - resumed.trainings)
    assert any(trainings % (whole.trainings // 3) for trainings in skipped), 'none was in a stage'


def test_a_killed_run_resumes_twice_on_other_threads(tmp_path, use_stages):
    long = scenario({'fedavg': STEPS}, rounds=6)
    whole = uninterrupted(long, tmp_path)
    for threads, kill in (2, 3), (1, 5), (3, None):
        use_stages(threads)
        resumed = attempt(long, tmp_path / 'cut', ALWAYS, kill=kill)
    assert resumed.trainings <= 2 * WORKERS
    np.testing.assert_array_equal(parameters_in(resumed.folder), parameters_in(whole.folder))


def test_every_thread_trains_in_every_stage(tmp_path, use_stages, monkeypatch):
    threads = 6
    sizes = use_stages(threads)
    compute_chunk, together = layers.LayerEngine._compute, Barrier(threads)

    def with_all_others(*arguments):
        together.wait(timeout=120)
        return compute_chunk(*arguments)

    with ThreadPoolExecutor(threads) as pool:
        monkeypatch.setattr(gradient_threads, 'THREAD_FLOPS', 0)
        monkeypatch.setattr(layers, 'chunks', lambda n, _: (slice(k, k + 1) for k in range(n)))
        monkeypatch.setattr(gradient_threads, '_threads', lambda: pool)
        monkeypatch.setattr(layers.LayerEngine, '_compute', with_all_others)
        run(digits({'fedavg': STEPS}, rounds=1, workers=36), tmp_path)
    assert sizes == [12, 12, 12]


@pytest.mark.parametrize(
    ('batch_sizes', 'expected'),
    [
        ([24] + [4] * 13, [6, 4, 4]),  # five small clients nearly last as long as the large one
        ([64] + [1] * 19, [16, 4]),  # waiting for enough small ones would take too much memory
    ],
)
def test_a_stage_grows_until_others_balance_a_large_client(
    batch_sizes, expected, tmp_path, use_stages
):
    sizes = use_stages(2)
    learning = {'batch_size': batch_sizes}
    run(digits({'fedavg': STEPS}, 1, workers=len(batch_sizes), learning=learning), tmp_path)
    assert sizes == expected


def test_a_departure_restarts_its_round_although_no_crash_needs_snapshots(tmp_path, monkeypatch):
    @algorithm
    def departing(node):
        """DiLoCo, which one worker leaves while the others wait for it."""
        for _ in node.rounds():
            trained = yield node.train(node.model, 2)
            if (node.id, node.round) == (1, 2):
                node.leave()
                return
            node.apply((yield node.all_reduce(trained - node.model)))

    adam = scenario(departing, {'optimizer': 'adam'})
    expected = run(adam, tmp_path / 'small')
    monkeypatch.setattr(restart_round, 'STAGED_FROM', 0)
    assert_same_results(run(adam, tmp_path / 'large'), expected)
