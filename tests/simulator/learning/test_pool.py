from dataclasses import dataclass

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from threadpoolctl import threadpool_limits

from bosphorus.simulator.learning import GradientPool, Optimizer, freeze_array
from bosphorus.simulator.learning.arrays import CACHE
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.registry import OPTIMIZERS
from tests.computed import gradient_on, steps_on, steps_request

DIGITS = digits()
MODEL = mlp(DIGITS.task, hidden=[16])
POINTS = [freeze_array(MODEL.init(np.random.default_rng(seed))) for seed in range(3)]


@pytest.fixture(autouse=True, scope='module')
def one_thread():
    with threadpool_limits(1):
        yield


@pytest.fixture
def pool():
    return GradientPool(MODEL, DIGITS.train)


def alone(parameters, batch):
    """Return the loss and gradient of one worker, computed without the pool."""
    inputs, targets = DIGITS.train.inputs[batch], DIGITS.train.targets[batch]
    result = MODEL.losses_and_gradients(parameters[None], inputs[None], targets[None])
    return result.losses[0], result.gradients[0]


requests = st.lists(st.tuples(st.integers(0, 2), st.integers(1, 9)), min_size=1, max_size=40)


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(requests, st.integers(0, 2**32))
def test_batched_requests_match_single_worker_results_bitwise(asked, seed):
    rng = np.random.default_rng(seed)
    pool = GradientPool(MODEL, DIGITS.train)
    batches = [rng.integers(0, 1442, size) for _, size in asked]
    points = [POINTS[point] for point, _ in asked]
    pairs = [
        (0, pool.request(0, *pair)) for pair in zip(points, (b[None] for b in batches), strict=True)
    ]
    for result, point, batch in zip(pool.compute(pairs), points, batches, strict=True):
        loss, gradient = alone(point, batch)
        assert result.loss == loss
        assert (result.value == gradient).all()


def test_each_gradient_owns_its_memory(pool):
    request = pool.request(0, POINTS[1], np.arange(4)[None])
    values = [result.value for result in pool.compute([(k, request) for k in range(3)])]
    # A straggler's gradient does not keep the others' alive
    assert all(value.base is None and not value.flags.writeable for value in values)
    lone = gradient_on(pool, 0, POINTS[1], np.arange(4)).value
    assert lone.base.size == lone.size
    assert not lone.flags.writeable


@pytest.mark.parametrize('name', OPTIMIZERS)
def test_local_steps_are_bitwise_those_taken_one_by_one(pool, name):
    rng = np.random.default_rng(3)
    optimizer = OPTIMIZERS[name](lr=0.05)
    factors = np.array([1.0, 0.5, 0.25])
    batches = rng.integers(0, 1442, (4, 2, 3, 8))  # worker, request, step, sample
    walks = pool.compute(
        [
            steps_request(
                pool, worker, POINTS[worker % 3], batches[worker, 0], optimizer, None, factors
            )
            for worker in range(4)
        ]
    )
    walks = pool.compute(
        [
            steps_request(pool, worker, walk.value, batches[worker, 1], optimizer, walk.state)
            for worker, walk in enumerate(walks)
        ]
    )
    for worker, walk in enumerate(walks):
        parameters, losses = POINTS[worker % 3], []
        state = optimizer.init(parameters)
        for batch, factor in zip(batches[worker].reshape(6, 8), [*factors, 1, 1, 1], strict=True):
            loss, gradient = alone(parameters, batch)
            parameters, state = optimizer.update(gradient, state, parameters, factor)
            losses.append(loss)
        assert (walk.value == parameters).all()
        assert walk.loss == pytest.approx(np.mean(losses[3:]))
        assert all((a == b).all() for a, b in zip(walk.state, state, strict=True))


def test_the_mean_loss_of_many_steps_does_not_depend_on_the_other_workers(pool):
    batches = np.random.default_rng(0).integers(0, 1442, (8, 30, 4))
    optimizer = sgd()

    def request(worker):
        return steps_request(pool, worker, POINTS[0], batches[worker], optimizer)

    together = [result.loss for result in pool.compute([*map(request, range(8))])]
    assert together == [pool.compute([request(worker)])[0].loss for worker in range(8)]


def test_gradients_and_steps_may_be_computed_together(pool):
    sgd = OPTIMIZERS['sgd'](lr=0.1)
    batches = np.arange(6)[None]
    pairs = [
        (0, pool.request(0, POINTS[0], batches)),
        steps_request(pool, 1, POINTS[0], batches, sgd),
    ]
    gradient, step = pool.compute(pairs)
    assert (step.value == POINTS[0] - np.float32(0.1) * gradient.value).all()


def test_each_model_has_a_separate_pool():
    pool = GradientPool(linear(DIGITS.task), DIGITS.train)
    assert gradient_on(pool, 0, np.zeros(650, np.float32), np.arange(5)).loss == pytest.approx(
        np.log(10)
    )


NORMALIZED = mlp(DIGITS.task, hidden=[8], batch_norm=True)


def ask_normalized(pool, worker, seed):
    batch = np.random.default_rng(seed).integers(0, 1442, 16)
    return gradient_on(pool, worker, NORMALIZED.init(np.random.default_rng(0)), batch)


def test_running_statistics_follow_the_evaluated_batches():
    pool = GradientPool(NORMALIZED, DIGITS.train)
    assert (pool.running(0) == NORMALIZED.statistics).all()
    first, second = (ask_normalized(pool, 0, seed) for seed in range(2))
    ask_normalized(pool, 1, 0)
    expected = NORMALIZED.statistics
    for handle in (first, second):
        expected = 0.9 * expected + handle.statistics
    assert (pool.running(0) == expected).all()
    assert (pool.running(1) == 0.9 * NORMALIZED.statistics + first.statistics).all()


def test_local_steps_move_running_statistics_as_gradients_would():
    sgd = OPTIMIZERS['sgd'](lr=0.1)
    parameters = NORMALIZED.init(np.random.default_rng(0))
    batches = np.random.default_rng(1).integers(0, 1442, (3, 16))
    together, apart = (GradientPool(NORMALIZED, DIGITS.train) for _ in range(2))
    steps_on(together, 0, parameters, batches, sgd)
    for batch in batches:
        gradient = gradient_on(apart, 0, parameters, batch).value
        parameters, _ = sgd.update(gradient, (), parameters)
    assert together.running(0) == pytest.approx(apart.running(0), rel=1e-5)


@pytest.mark.slow
def test_large_models_are_computed_on_all_processors_to_the_same_bits():
    model = mlp(DIGITS.task, hidden=[9000])
    assert 2 * model.footprint(4) > CACHE  # no two workers fit
    start, descent = freeze_array(model.init(np.random.default_rng(0))), OPTIMIZERS['momentum']()
    batches = np.random.default_rng(1).integers(0, 1000, (3, 2, 4))

    def ends(workers):
        pool = GradientPool(model, DIGITS.train)
        asked = [steps_request(pool, worker, start, batches[worker], descent) for worker in workers]
        return [result.value for result in pool.compute(asked)]

    for worker, together in enumerate(ends(range(3))):
        assert (together == ends([worker])[0]).all()


def test_the_pool_accepts_an_unhashable_optimizer(pool):
    @dataclass
    class Descent:
        lr: float

        def __call__(self, gradient, state, parameters, factor=1.0):
            return parameters - self.lr * gradient, state

    optimizer, batch = Optimizer(lambda _: (), Descent(0.5)), np.arange(8)
    handles = pool.compute(
        [steps_request(pool, k, POINTS[k], batch[None], optimizer) for k in range(2)]
    )
    for handle, start in zip(handles, POINTS, strict=False):
        np.testing.assert_array_equal(handle.value, start - 0.5 * alone(start, batch)[1])
