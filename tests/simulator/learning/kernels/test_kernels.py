"""Compiled kernels against the NumPy layers, finite differences and PyTorch."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients.pool import GradientPool
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.convolution import convolution, pool
from bosphorus.simulator.learning.models.kernels import convolution as convolution_kernels
from bosphorus.simulator.learning.models.kernels import lstm as lstm_kernels
from bosphorus.simulator.learning.models.kernels import mlp as mlp_kernels
from bosphorus.simulator.learning.models.kernels import updates
from bosphorus.simulator.learning.models.kernels.layer_fusion import fuse_layers
from bosphorus.simulator.learning.models.kernels.recurrence import CompiledRecurrence
from bosphorus.simulator.learning.models.layer import Context, sequence
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.recurrent_networks import lstm
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.sums import (
    COMPILED_FROM,
    mean_by_chunk,
    mean_in_float64,
    sum_in_order,
)
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch
from tests.computed import steps_request

IMAGES = Task((13, 10, 3), 4)
SERIES = Task((6, 3), 4)
TOKENS = Task((7,), 9, tokens=9, steps=7, causal=True)
PAIRS = Task((7,), 9, tokens=9, steps=4, source=3)

MODELS = {
    'lenet': (cnn, Task((28, 28), 10), {'channels': [6, 16], 'kernel_size': 5, 'padding': 'valid'}),
    'odd channels': (cnn, IMAGES, {'channels': [5, 19, 33], 'hidden': [7]}),
    'stride': (cnn, IMAGES, {'channels': [8, 24], 'kernel_size': 4, 'stride': 2, 'pool_size': 1}),
    'pointwise': (
        cnn,
        IMAGES,
        {'channels': [1, 2], 'kernel_size': 1, 'pool_size': 3, 'activation': 'tanh'},
    ),
    'wide pooling': (cnn, IMAGES, {'channels': [9], 'pool_size': 8, 'activation': 'elu'}),
    'mean pooling': (cnn, IMAGES, {'pooling': 'mean', 'activation': 'leaky_relu'}),
    'batch norm': (cnn, IMAGES, {'batch_norm': True}),
    'prelu': (cnn, IMAGES, {'activation': 'prelu'}),
    'mlp': (mlp, Task((28, 28), 10), {'hidden': [48, 32]}),
    'mlp with odd units': (mlp, Task((131,), 3), {'hidden': [203, 25, 1, 7]}),
    'linear': (linear, Task((33,), 1001), {}),
    'lstm': (lstm, SERIES, {'hidden': [16, 8]}),
    'lstm with odd units': (lstm, SERIES, {'hidden': [5, 21]}),
    'lstm on padded tokens': (lstm, TOKENS, {'hidden': [24, 3], 'embedding': 4}),
    'encoder and decoder': (lstm, PAIRS, {'hidden': [12], 'arrangement': 'encoder_decoder'}),
}


def problem(name, workers=3, batch=7):
    """Return a model, and parameters, inputs and targets for it."""
    build, task, options = MODELS[name]
    model, rng = build(task, **options), np.random.default_rng(0)
    parameters = np.stack([model.init(rng) for _ in range(workers)])
    parameters += 0.05 * rng.standard_normal(parameters.shape, np.float32)  # nonzero biases
    inputs = rng.standard_normal((workers, batch, *task.inputs), np.float32)
    if task.tokens:
        inputs = rng.integers(-1, task.tokens, inputs.shape)  # -1 is an absent step
    shape = (workers, batch, task.steps) if task.steps else (workers, batch)
    return model, parameters, inputs, rng.integers(task.outputs, size=shape)


@pytest.mark.slow
@pytest.mark.parametrize('batch', [1, 7, 11])
@pytest.mark.parametrize('name', MODELS)
def test_float32_kernels_agree_with_float64_numpy_layers(name, batch):
    model, parameters, *data = problem(name, batch=batch)
    compiled = model.losses_and_gradients(parameters, *data)
    reference = model.losses_and_gradients(parameters.astype(np.float64), *data)
    assert compiled.losses == pytest.approx(reference.losses, rel=1e-5)
    error = np.abs(compiled.gradients - reference.gradients).max()
    assert error < 1e-5 * np.abs(reference.gradients).max()


@pytest.mark.slow
@pytest.mark.parametrize('name', MODELS)
def test_each_layer_s_gradient_agrees_with_finite_differences(name):
    model, parameters, *data = problem(name, workers=1)
    gradient = model.losses_and_gradients(parameters, *data).gradients[0]
    rng = np.random.default_rng(1)
    for layer in model.layers:
        step = np.zeros(model.dimension)
        step[layer.place] = 1e-7 * rng.standard_normal(layer.parameters)
        ahead, behind = (
            model.losses_and_gradients(parameters + shift, *data).losses[0]
            for shift in (step, -step)
        )
        assert gradient @ step == pytest.approx((ahead - behind) / 2, rel=1e-3, abs=1e-12)


@pytest.mark.torch
@pytest.mark.parametrize('name', MODELS)
def test_gradients_agree_with_pytorch(name):
    pytest.importorskip('torch', reason='for `make test-torch`')
    model, *arguments = problem(name)
    expected = by_torch(model).losses_and_gradients(*arguments).gradients
    error = np.abs(model.losses_and_gradients(*arguments).gradients - expected).max()
    assert error < 1e-5 * np.abs(expected).max()


@pytest.mark.slow
@pytest.mark.parametrize('name', MODELS)
def test_bits_do_not_depend_on_other_workers_or_on_threads(name):
    model, parameters, inputs, targets = problem(name, workers=4)
    parameters[1] = np.nan  # must not leak into its neighbors
    together = model.losses_and_gradients(parameters, inputs, targets).gradients

    def alone(worker):
        own = slice(worker, worker + 1)
        vector = np.broadcast_to(parameters[worker], (1, model.dimension))
        return model.losses_and_gradients(vector, inputs[own], targets[own]).gradients[0]

    assert np.isfinite(together[[0, 2, 3]]).all()
    for threads in (1, 4):
        with ThreadPoolExecutor(threads) as executor:
            np.testing.assert_array_equal([*executor.map(alone, range(4))], together)


def test_each_kernel_is_compiled_for_one_signature():
    for name in MODELS:
        model, parameters, *data = problem(name)
        for stack in (parameters, np.broadcast_to(parameters[0], parameters.shape)):
            model.losses_and_gradients(stack, *data)
            sgd().update(stack[0], (), stack[0])
    for vector in (np.ones(COMPILED_FROM, np.float32), np.ones(2 * COMPILED_FROM, np.float32)[::2]):
        mean_in_float64([vector, vector])
        sum_in_order([vector, vector])
        mean_by_chunk([vector, vector], np.array([0, len(vector)]), np.array([[1, 0]]), 2)
    kernels = [
        function
        for module in (convolution_kernels, lstm_kernels, mlp_kernels, updates)
        for function in vars(module).values()
        if getattr(function, 'targetoptions', {}).get('nogil')
    ]
    assert [len(function.signatures) for function in kernels] == [1] * 10


@pytest.mark.parametrize('shared', [True, False], ids=['one start', 'own starts'])
@pytest.mark.parametrize('name', ['mlp', 'mlp with odd units'])
def test_fused_sgd_steps_are_bitwise_gradient_then_update(name, shared):
    model, parameters, inputs, targets = problem(name)
    starts = [freeze_array(parameters[0])] * 3 if shared else [*freeze_array(parameters)]
    before = parameters.copy()
    samples = Samples(np.concatenate(inputs), targets.ravel())
    batches, factors = np.arange(21).reshape(3, 7), np.array([[1, 0.5, 0.3], [2, 1, 1], [1, 1, 0]])
    pool, optimizer = GradientPool(model, samples), sgd(lr=0.01)
    requests = [
        steps_request(pool, worker, starts[worker], batches, optimizer, factors=factors[worker])
        for worker in range(3)
    ]
    for expected, own_factors, result in zip(starts, factors, pool.compute(requests), strict=True):
        vector = expected[None]
        for step, factor in enumerate(own_factors):
            batch = inputs[step, None], targets[step, None]
            gradient = model.losses_and_gradients(vector, *batch).gradients
            vector = vector - np.float32(0.01 * factor) * gradient
        np.testing.assert_array_equal(result.value, vector[0])
    np.testing.assert_array_equal(parameters, before)


def test_the_mlp_kernel_ignores_samples_without_a_label():
    model, parameters, inputs, targets = problem('mlp', batch=9)
    targets[:, 7:] = -1
    padded = model.losses_and_gradients(parameters, inputs, targets)
    plain = model.losses_and_gradients(parameters, inputs[:, :7], targets[:, :7])
    assert padded.losses == pytest.approx(plain.losses)
    np.testing.assert_allclose(padded.gradients, plain.gradients, atol=1e-7)


@pytest.mark.parametrize('options', [{}, {'momentum': 0.9, 'nesterov': True, 'weight_decay': 0.1}])
def test_a_compiled_update_has_the_bits_of_numpy_on_its_slices(options):
    optimizer = sgd(lr=0.3, **options)
    parameters, *gradients = np.random.default_rng(0).standard_normal((3, 40_001), np.float32)

    def train(part):
        vector, state = parameters[part], optimizer.init(parameters[part])
        for gradient in gradients:
            vector, state = optimizer.update(gradient[part], state, vector, 0.7)
        return vector

    halves = [train(slice(20_000)), train(slice(20_000, None))]
    np.testing.assert_array_equal(train(slice(None)), np.concatenate(halves))


def identity_with_pooling(pixels):
    """Return output and input gradient of a fused 1x1 identity convolution on a 2x2 image."""
    chain = fuse_layers(
        [convolution((2, 2, 1), 1, 1, 1, 'same', 'zeros'), pool((2, 2, 1), 2, 'max')]
    )
    weights = [np.ones((1, 1, 1, 1, 1), np.float32), np.zeros((1, 1), np.float32)]
    image = np.array(pixels, np.float32).reshape(1, 1, 2, 2, 1)
    output, vjp = sequence(chain).forward(weights, image, Context(training=True))
    gradient = vjp(np.full_like(output, 7), [np.empty_like(array) for array in weights], True)
    return output.item(), gradient.ravel().tolist()


def test_the_first_of_equal_maxima_takes_the_gradient():
    assert identity_with_pooling([-1, 2, 2, 2]) == (2, [0, 7, 0, 0])


@pytest.mark.parametrize('position', range(4))
def test_pooling_propagates_nan(position):
    assert np.isnan(identity_with_pooling(np.roll([np.nan, 1, 2, 3], position))[0])


def test_lstm_activations_are_accurate_from_tiny_to_infinite_inputs():
    """With the input gate open, the cell state after one step is tanh of the input."""
    magnitudes = np.append(np.geomspace(1e-20, 50, 5000), [0, np.inf, np.nan])
    x = np.concatenate([magnitudes, -magnitudes]).astype(np.float32)
    bias = np.zeros((len(x), 4, 1), np.float32)
    bias[:, 0], bias[:, 3, 0] = 100, x
    zeros = np.zeros((len(x), 1, 4), np.float32)
    state = zeros[..., :1]
    run = CompiledRecurrence(
        lstm_kernels.compiled_lstm(),
        [zeros, bias[..., 0], zeros],
        state[..., None],
        [state, state],
        None,
    )
    np.testing.assert_allclose(run.final[1].ravel(), np.tanh(x.astype(np.float64)), rtol=4e-7)


DIGEST = """
import hashlib, runpy, sys
tests = runpy.run_path(sys.argv[1])
for name in ('odd channels', 'lstm with odd units', 'mlp'):
    model, *arguments = tests['problem'](name)
    print(hashlib.sha256(model.losses_and_gradients(*arguments).gradients).hexdigest())
"""


@pytest.mark.slow
def test_freshly_compiled_and_cached_kernels_give_the_same_bits(tmp_path):
    command = [sys.executable, '-c', DIGEST, __file__]
    environment = {**os.environ, 'NUMBA_CACHE_DIR': str(tmp_path)}
    fresh, cached = (subprocess.check_output(command, env=environment) for _ in range(2))
    assert len([*tmp_path.rglob('convolution.*.nbc'), *tmp_path.rglob('lstm.*.nbc')]) == 5
    assert fresh == cached


SMALL_MLP = """
import sys
from dataclasses import replace
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.seeds import Seeds
learning = Learning.draw(digits, iid, mlp, workers=16, seeds=Seeds(1))
batches = [learning.next_batches(worker, 2)[0] for worker in range(16)]
requests = [learning.pool.request(0, learning.initial, rows) for rows in batches]
learning.pool.compute([(0, replace(request, optimizer=sgd(), state=())) for request in requests])
# Every model's kernel imports it.
print('bosphorus.simulator.learning.models.kernels.jit' in sys.modules)
"""


@pytest.mark.slow
def test_the_quickstart_s_model_loads_no_kernel():
    assert subprocess.check_output([sys.executable, '-c', SMALL_MLP], text=True) == 'False\n'
