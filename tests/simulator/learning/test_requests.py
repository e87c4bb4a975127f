"""Batched requests give the bits of a loop over one worker's gradients and updates."""

from dataclasses import replace

import numpy as np
import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.engine import compute_batch
from bosphorus.simulator.learning.gradients.layers import MEMORY
from bosphorus.simulator.learning.gradients.requests import GRADIENT, GradientRequest
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.network import Network, compiled_mlp
from bosphorus.simulator.learning.optimizers.descent import sgd

STEPS = 9
FEATURES = {'layers': 13, 'kernel': 100}


def problem(features=13, batch=7, lr=0.1, lowest_label=0, dtype=np.float32, update=(), **options):
    rng = np.random.default_rng(0)
    model, optimizer = mlp(Task((features,), 5), **options), sgd(lr=lr, **dict(update))
    samples = Samples(rng.standard_normal((50, features), dtype), rng.integers(lowest_label, 5, 50))
    requests = []
    for _ in range(3):
        start, batches = model.init(rng), rng.integers(50, size=(STEPS, batch))
        noise = rng.random((STEPS, batch, model.noise), np.float32) if model.noise else None
        state, factors = optimizer.init(start), rng.random(STEPS)
        requests.append(GradientRequest(start, batches, noise, optimizer, state, factors))
    return model, samples, requests


@np.errstate(all='ignore')
def train_in_a_loop(model, samples, request):
    parameters, state, total = request.parameters, request.state, np.float32(0)
    for step, batch in enumerate(request.batches):
        noise = None if request.noise is None else request.noise[None, step]
        [loss], [gradient], _ = model.losses_and_gradients(
            parameters[None], samples.inputs[None, batch], samples.targets[None, batch], noise
        )
        factor = float(request.factors[step])
        parameters, state = request.optimizer.update(gradient, state, parameters, factor)
        total += loss
    return parameters, float(total / STEPS)


@pytest.mark.parametrize('features', FEATURES.values(), ids=FEATURES)
@pytest.mark.parametrize(
    'options',
    [
        {},
        {'hidden': [55, 1, 9]},
        {'activation': 'tanh'},
        {'batch_norm': True},
        {'dropout': 0.5},
        {'loss': 'squared_error'},
        {'update': {'weight_decay': 0.1}},
        {'update': {'momentum': 0.9}},
        {'lr': 1e30},
        {'lowest_label': -1},
        {'dtype': np.float64},
        {'batch': 1},
        {'batch': 257},
    ],
    ids=str,
)
def test_local_steps_equal_a_plain_loop_for_any_number_of_workers(options, features):
    model, samples, requests = problem(features, **options)
    expected = [train_in_a_loop(model, samples, request) for request in requests]
    for count in (1, 3):  # the second call also shows that the first left its request unchanged
        results = compute_batch(model, samples, requests[:count])
        np.testing.assert_equal([result[:2] for result in results], expected[:count])


@pytest.mark.parametrize('features', FEATURES.values(), ids=FEATURES)
@pytest.mark.parametrize('options', [{}, {'batch_norm': True}], ids=str)
def test_a_gradient_request_returns_the_gradient_and_statistics_of_the_model(options, features):
    model, samples, [request, *_] = problem(features, **options)
    start, batch = request.parameters, request.batches[:1]
    [loss], [gradient], [statistics] = model.losses_and_gradients(
        start[None], samples.inputs[batch], samples.targets[batch]
    )
    request = GradientRequest(start, batch, None, GRADIENT, (), None)
    [result] = compute_batch(model, samples, [request])
    np.testing.assert_equal(result, (gradient, loss, (), (1 - MEMORY) * statistics, MEMORY))
    assert not result[0].flags.writeable


@pytest.mark.parametrize(
    ('features', 'hidden', 'is_compiled'),
    [(FEATURES['layers'], 64, False), (FEATURES['kernel'], 64, True), (784, 32, True)],
)
def test_small_mlps_use_the_kernel_and_tiny_ones_the_layers(features, hidden, is_compiled):
    model = mlp(Task((features,), 5), hidden=[hidden])
    for workers in (1, 100):
        kernel = compiled_mlp(model, np.float32, np.zeros((workers, 32), int))
        assert (kernel is not None) == is_compiled


@pytest.mark.parametrize('features', FEATURES.values(), ids=FEATURES)
def test_request_without_the_noise_for_dropout_is_rejected(features):
    model, samples, [request, *_] = problem(features, dropout=0.5)
    with pytest.raises(ValueError, match='Expected 64 random numbers'):
        list(compute_batch(model, samples, [replace(request, noise=None)]))


@pytest.mark.parametrize('features', FEATURES.values(), ids=FEATURES)
def test_gradient_method_that_a_plugin_replaced_is_not_bypassed(features):
    model, samples, [steps, *_] = problem(features)

    def zero_gradients(*arguments):
        result = Network.losses_and_gradients(model, *arguments)
        result.gradients[...] = 0
        return result

    model.losses_and_gradients = zero_gradients
    [(trained, *_)] = compute_batch(model, samples, [steps])
    np.testing.assert_array_equal(trained, steps.parameters)
    single = GradientRequest(steps.parameters, steps.batches[:1], None, GRADIENT, (), None)
    [(gradient, *_)] = compute_batch(model, samples, [single])
    assert not gradient.any()
