"""In-place SGD steps have the bits of a loop over the NumPy layers."""

import numpy as np
import pytest

from simulator.learning import Task
from simulator.learning.data import Samples
from simulator.learning.models.in_place import InPlaceMlp
from simulator.learning.models.mlp import mlp
from simulator.learning.models.network import Network
from simulator.learning.optimizers.descent import sgd
from simulator.learning.requests import GRADIENT, GradientRequest, compute_batch

STEPS = 9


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
def train_with_layers(model, samples, request):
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


def assert_same_results(options, disable_other_path):
    model, samples, requests = problem(**options)
    expected = [train_with_layers(model, samples, request) for request in requests]
    disable_other_path()
    for count in (1, 3):  # the second call also shows that the first left its request unchanged
        results = compute_batch(model, samples, requests[:count])
        np.testing.assert_equal([result[:2] for result in results], expected[:count])


@pytest.mark.parametrize(
    'options',
    [
        {'hidden': [32]},
        {'hidden': [45, 1, 9]},
        {'features': 1, 'batch': 2},
        {'features': 500, 'batch': 257},
        {'lr': 1e30},
    ],
    ids=str,
)
def test_steps_in_place_have_the_bits_of_the_layers(options, monkeypatch):
    assert_same_results(options, lambda: monkeypatch.delattr(Network, 'losses_and_gradients'))


@pytest.mark.parametrize(
    'options',
    [
        {'activation': 'tanh'},
        {'batch_norm': True},
        {'dropout': 0.5},
        {'loss': 'squared_error'},
        {'update': {'weight_decay': 0.1}},
        {'update': {'momentum': 0.9}},
        {'lowest_label': -1},
        {'dtype': np.float64},
        {'batch': 1},
    ],
    ids=str,
)
def test_other_steps_use_the_layers(options, monkeypatch):
    assert_same_results(options, lambda: monkeypatch.delattr(InPlaceMlp, 'step'))


@pytest.mark.parametrize('features', [13, 500], ids=['in place', 'compiled'])
def test_no_faster_path_bypasses_a_gradient_method_that_a_plugin_has_replaced(features):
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
