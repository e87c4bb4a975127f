"""Compare a few rounds of federated training with the update rules in the papers.

The workers differ in curvature and in their number of steps, and the run stops far from the
optimum. These tests therefore catch mistakes that change only the path to it.
"""

import numpy as np
import pytest

from bosphorus.simulator.contracts.optimum.features import FEATURES, set_up
from bosphorus.simulator.contracts.optimum.lab import open_lab
from bosphorus.simulator.contracts.optimum.problem import SIZES, WORKERS, Problem
from bosphorus.simulator.contracts.optimum.setup import BATCH, Subject

ROUNDS = 4
LR = 4e-4
PROBLEM = Problem(curved=True)
INPUTS = np.column_stack([PROBLEM.inputs, np.ones(WORKERS)])  # the second multiplies the bias
TARGETS = PROBLEM.targets * PROBLEM.inputs[:, None]
STEPS = SIZES // BATCH
SHARES = SIZES / SIZES.sum()
START = np.zeros((2, WORKERS))


def simulate(algorithm, *features, **options):
    subject = Subject(algorithm, options, servers=1)
    setup = set_up(subject, [FEATURES[name] for name in ('epochs', 'curvature', *features)], ROUNDS)
    setup.optimizer_options['lr'] = LR
    setup.learning['model'] = {'linear': {'init': 'zeros'}}
    with open_lab() as lab:
        outcome = lab.run(setup)
    assert not (outcome.refusal or outcome.failure)
    return outcome


def assert_ends_at(outcome, model):
    np.testing.assert_allclose(outcome.model['parameters'], model.ravel(), rtol=1e-4, atol=1e-7)


def gradient(worker, model):
    return np.outer(INPUTS[worker], INPUTS[worker] @ model - TARGETS[worker])


def local_sgd(worker, model, extra=lambda _: 0, factors=None):
    for factor in np.ones(STEPS[worker]) if factors is None else factors:
        model = model - LR * factor * (gradient(worker, model) + extra(model))
    return model


def proximal(strength, anchor):
    return lambda model: strength * (model - anchor)


def average(models, weights=SHARES):
    return np.average(list(models), axis=0, weights=weights)


def test_fedprox_pulls_local_steps_toward_the_global_model():
    model = START
    for _ in range(ROUNDS):
        model = average(local_sgd(i, model, proximal(300, model)) for i in range(WORKERS))
    assert_ends_at(simulate('fedprox', mu=300), model)


def test_ditto_trains_personal_models_beside_fedavg():
    model, personal = START, [START] * WORKERS
    for _ in range(ROUNDS):
        personal = [local_sgd(i, personal[i], proximal(300, model)) for i in range(WORKERS)]
        model = average(local_sgd(i, model) for i in range(WORKERS))
    losses = [((INPUTS @ own - TARGETS)[i] ** 2).sum() / 2 for i, own in enumerate(personal)]
    outcome = simulate('ditto', regularization=300)
    assert_ends_at(outcome, model)
    assert outcome.summary['test_loss'] == pytest.approx(np.mean(losses), rel=1e-4)


@pytest.mark.parametrize('feature', ['momentum', 'nesterov'])
def test_fednova_divides_by_the_sum_of_the_gradient_coefficients(feature):
    def descend(steps, position, gradient_at):
        velocity = 0
        for _ in range(steps):
            slope = gradient_at(position)
            velocity = 0.5 * velocity + slope
            position = position - LR * (
                slope + 0.5 * velocity if feature == 'nesterov' else velocity
            )
        return position

    coefficients = np.array([-descend(steps, 0.0, lambda _: 1.0) / LR for steps in STEPS])
    model = START
    for _ in range(ROUNDS):
        changes = [
            (descend(STEPS[i], model, lambda at, i=i: gradient(i, at)) - model) / coefficients[i]
            for i in range(WORKERS)
        ]
        model = model + (SHARES @ coefficients) * average(changes)
    assert_ends_at(simulate('fednova', feature), model)


def test_scaffold_divides_by_the_scheduled_learning_rates():
    model, controls = START, np.zeros((WORKERS, *START.shape))
    for done in range(ROUNDS):
        corrections = controls.mean(axis=0) - controls
        trained = []
        for i, correction in enumerate(corrections):
            factors = (1 + np.cos(np.pi * (done + np.arange(STEPS[i]) / STEPS[i]) / ROUNDS)) / 2
            trained.append(local_sgd(i, model, lambda _, drift=correction: drift, factors))
            controls[i] = (model - trained[i]) / (LR * factors.sum()) - correction
        model = average(trained, None)
    assert_ends_at(simulate('scaffold', 'schedule'), model)


def test_clients_restart_adam_in_every_round():
    def local_adam(worker, model):
        first = second = 0
        for step in range(1, STEPS[worker] + 1):
            slope = gradient(worker, model)
            first = 0.5 * first + 0.5 * slope
            second = 0.999 * second + 0.001 * slope**2
            model = model - LR * first / (1 - 0.5**step) / np.sqrt(second / (1 - 0.999**step))
        return model

    model = START
    for _ in range(ROUNDS):
        model = average(local_adam(i, model) for i in range(WORKERS))
    # So far from the optimum, Adam's steps hardly depend on the targets, which `adam` changes.
    outcome = simulate('fedavg', 'adam')
    np.testing.assert_allclose(outcome.model['parameters'], model.ravel(), rtol=1e-3)


def test_private_fedavg_clips_each_change_and_weights_clients_equally():
    model = START
    for _ in range(ROUNDS):
        changes = [local_sgd(i, model) - model for i in range(WORKERS)]
        clipped = [change * min(1, 0.5 / np.linalg.norm(change)) for change in changes]
        model = model + average(clipped, None)
    assert_ends_at(simulate('fedavg', privacy={'clip': 0.5, 'noise_multiplier': 0.0}), model)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('features', 'warns'),
    [(['weight_decay'], True), (['adam'], True), ([], False), (['adam', 'local_steps'], False)],
)
def test_a_server_optimizer_that_replaces_more_than_plain_sgd_warns(features, warns):
    subject = Subject('parameter_server', servers=1, applies_gradients=True)
    enabled = [FEATURES[name] for name in (*features, 'server_momentum')]
    with open_lab() as lab:
        warnings = lab.run(set_up(subject, enabled, ROUNDS)).warnings
    assert ('`learning.optimizer` has no effect' in warnings.get('no_effect', '')) == warns
