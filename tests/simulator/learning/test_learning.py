from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import dirichlet, iid, shared
from bosphorus.simulator.seeds import Seeds
from tests.computed import gradient_on, next_gradient, next_steps


def draw(seed=7, workers=4, model=linear, **options):
    return Learning.draw(digits, iid, model, workers=workers, seeds=Seeds(seed), **options)


def test_the_same_seed_gives_the_same_training():
    one, same, other = draw(1), draw(1), draw(2)
    assert (one.initial == same.initial).all()
    assert not (one.initial == other.initial).all()
    for worker in (2, 0, 2):
        ours = next_gradient(one, worker, one.initial)
        assert (ours == next_gradient(same, worker, same.initial)).all()


def test_a_worker_s_batches_do_not_depend_on_the_others():
    busy, idle = draw(), draw()
    for worker in (1, 2, 3, 1, 1):
        next_gradient(busy, worker, busy.initial)
    ours, theirs = (next_gradient(learning, 0, learning.initial) for learning in (busy, idle))
    assert (ours == theirs).all()


@pytest.mark.parametrize(
    ('model', 'batch'), [(linear, 32), (partial(mlp, hidden=[16], dropout=0.5), None)]
)
def test_workers_with_the_same_samples_get_different_batches(model, batch):
    """Neither batches nor, where a batch is all there is, the units that dropout leaves out."""
    learning = Learning.draw(digits, shared, model, workers=2, seeds=Seeds(7), batch=batch)
    one, other = learning.gradients(range(2), learning.initial)
    assert (one != other).any()


def test_learning_reports_sizes_and_flops():
    learning = draw(batch=16)
    assert learning.samples_per_epoch == 1442
    assert learning.batch(3) == 16
    assert learning.gradient_flops(3) == 3 * 1280 * 16
    assert learning.model.bytes == 2600
    assert learning.initial.nbytes == 2600


def test_a_batch_may_be_the_whole_shard():
    learning = draw(batch=None)
    assert learning.batch(0) == 361
    first, second = (next_gradient(learning, 0, learning.initial) for _ in range(2))
    assert (first == second).all()


def test_local_steps_draw_the_batches_that_gradients_would():
    stepping, walking = draw(), draw()
    parameters, descent = stepping.initial, sgd(lr=0.5)
    for _ in range(5):
        gradient = next_gradient(stepping, 1, parameters)
        parameters, _ = descent.update(gradient, (), parameters)
    assert (next_steps(walking, 1, walking.initial, 5, descent).value == parameters).all()


def test_an_mlp_learns_digits_from_heterogeneous_workers():
    learning = Learning.draw(
        digits, partial(dirichlet, alpha=0.5), partial(mlp, hidden=[64]), workers=8, seeds=Seeds(3)
    )
    descent, parameters = sgd(lr=0.3), learning.initial
    for _ in range(200):
        mean = np.mean(learning.gradients(range(8), parameters), axis=0)
        parameters, _ = descent.update(mean, (), parameters)
    assert learning.evaluate(parameters).accuracy > 0.93
    assert learning.training_loss(parameters) < 0.2
    both = learning.evaluate(np.stack([learning.initial, parameters]))
    assert both.accuracy[1] == learning.evaluate(parameters).accuracy
    assert both.loss[0] == pytest.approx(np.log(10), rel=0.4)


def test_dropout_draws_from_the_worker_s_own_stream():
    model = partial(mlp, hidden=[16], dropout=0.5)
    busy, idle = draw(model=model), draw(model=model)
    for worker in (1, 2, 1):
        next_gradient(busy, worker, busy.initial)
    ours, theirs = (next_gradient(learning, 0, learning.initial) for learning in (busy, idle))
    assert (ours == theirs).all()
    deaf = gradient_on(busy.pool, 0, busy.initial, np.arange(4), np.zeros((4, 16)))
    assert deaf.loss == pytest.approx(np.log(10))  # all hidden units silent


def test_batch_normalized_models_are_evaluated_with_running_statistics():
    learning = draw(model=partial(mlp, hidden=[32], batch_norm=True))
    descent, parameters = sgd(lr=0.3), learning.initial
    for _ in range(60):
        mean = np.mean(learning.gradients(range(4), parameters), axis=0)
        parameters, _ = descent.update(mean, (), parameters)
    assert learning.evaluate(parameters).accuracy > 0.9
    assert learning.model.evaluate(parameters, *learning.data.test).accuracy < 0.9
    each = learning.evaluate(np.stack([parameters] * 2), workers=[0, 3])
    assert each.loss[0] != each.loss[1]
    mean = np.mean([learning.pool.running(worker) for worker in range(4)], axis=0)
    assert learning.statistics() == pytest.approx(mean, rel=1e-6)


def test_common_batch_size_is_none_if_workers_differ():
    assert draw(batch=16).common_batch == 16
    assert draw(batch=[16, 8, 16, 16]).common_batch is None
