"""The compiled transformer sublayers, against the NumPy layers and PyTorch."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from simulator.learning import Task
from simulator.learning.data import Samples
from simulator.learning.kernels import attention_fusion, sublayers
from simulator.learning.models.transformer import transformer
from simulator.learning.optimizers.descent import sgd
from simulator.learning.pool import GradientPool
from simulator.learning.torch_backend.network import by_torch

pytestmark = pytest.mark.slow  # the kernels take ten seconds to compile


def next_token(steps):
    return Task((steps,), 11, tokens=11, steps=steps, causal=True)


ODD = {'hidden_size': 21, 'num_heads': 3, 'ffn_size': 37}
MODELS = {
    'pre-norm': (next_token(32), {'norm': 'before', 'num_layers': 2, 'ffn_size': 256}),
    'post-norm': (next_token(13), {**ODD, 'num_layers': 2, 'activation': 'tanh'}),
    'pre-norm with dropout': (next_token(19), {**ODD, 'norm': 'before', 'dropout': 0.2}),
    'post-norm with dropout': (next_token(7), {**ODD, 'dropout': 0.2, 'activation': 'elu'}),
    'long': (next_token(70), {'hidden_size': 38, 'ffn_size': 5, 'activation': 'sigmoid'}),
    'one step': (next_token(1), {'hidden_size': 5, 'num_heads': 5, 'ffn_size': 1}),
    'encoder': (Task((17,), 4, tokens=11), {**ODD, 'activation': 'leaky_relu'}),
    'features': (Task((9, 3), 4), {**ODD, 'norm': 'before'}),
    'encoder and decoder': (Task((15,), 11, tokens=11, steps=9, source=6), {**ODD, 'dropout': 0.1}),
}


def problem(name, workers=2, batch=5):
    """Return a model with compiled sublayers, and parameters, inputs, targets and noise for it."""
    (task, options), rng = MODELS[name], np.random.default_rng(0)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(attention_fusion, 'MIN_FLOPS', 0)
        model = transformer(task, **options)
    parameters = np.stack([model.init(rng) for _ in range(workers)])
    parameters += 0.05 * rng.standard_normal(parameters.shape, np.float32)  # nonzero biases
    inputs = rng.standard_normal((workers, batch, *task.inputs), np.float32)
    if task.tokens:
        inputs = rng.integers(-1, task.tokens, inputs.shape)  # -1 is padding
        inputs[..., [0, task.source]] = 1  # every query has a key
    shape = (workers, batch, task.steps) if task.steps else (workers, batch)
    noise = rng.random((workers, batch, model.noise), np.float32) if model.noise else None
    return model, parameters, inputs, rng.integers(task.outputs, size=shape), noise


def assert_close(actual, expected):
    for found, wanted in zip(actual, expected, strict=True):
        scale = np.nanmax(np.abs(wanted), initial=0)
        np.testing.assert_allclose(found, wanted, atol=2e-5 * scale)


@pytest.fixture
def passes(monkeypatch):
    """Return the list of sublayers that the kernel has computed."""
    computed, construct = [], sublayers.SublayerPass

    def record(sublayer, *arguments):
        computed.append(sublayer)
        return construct(sublayer, *arguments)

    monkeypatch.setattr(sublayers, 'SublayerPass', record)
    return computed


@pytest.mark.parametrize('batch', [1, 11])
@pytest.mark.parametrize('name', MODELS)
def test_gradients_agree_with_float64_numpy_layers(name, batch, passes):
    model, parameters, *data = problem(name, workers=1, batch=batch)
    expected = model.losses_and_gradients(parameters.astype(np.float64), *data)
    assert not passes
    assert_close(model.losses_and_gradients(parameters, *data), expected)
    names = [layer.name for layer in model.chain]
    assert len(passes) == names.count('self_attention') + names.count('feed_forward')


@pytest.mark.parametrize('name', MODELS)
def test_evaluation_agrees_with_float64_numpy_layers(name):
    model, parameters, inputs, *_ = problem(name, batch=11)
    expected = model.outputs(parameters.astype(np.float64), inputs)
    assert_close(model.outputs(parameters, inputs), expected)


def test_a_prefix_of_a_sequence_gives_the_first_outputs():
    model, parameters, inputs, *_ = problem('post-norm')
    expected = model.outputs(parameters, inputs)[:, :, :6]
    assert_close(model.outputs(parameters, inputs[:, :, :6]), expected)


@pytest.mark.torch
@pytest.mark.parametrize('name', MODELS)
def test_gradients_agree_with_pytorch(name):
    pytest.importorskip('torch', reason='for `make test-torch`')
    model, *arguments = problem(name)
    expected = by_torch(model).losses_and_gradients(*arguments)
    assert_close(model.losses_and_gradients(*arguments), expected)


def test_local_steps_from_a_shared_start_agree_with_float64_numpy_layers():
    model, parameters, inputs, targets, noise = problem('pre-norm with dropout', batch=15)
    pool = GradientPool(model, Samples(np.concatenate(inputs), np.concatenate(targets)))
    batches, optimizer = np.arange(30).reshape(2, 3, 5), sgd(momentum=0.9)

    def train(start):
        start.setflags(write=False)
        pending = [
            pool.request_steps(
                worker, start, batches[worker], optimizer, noise=own.reshape(3, 5, -1)
            )
            for worker, own in enumerate(noise)
        ]
        return [result.value - start for result in pending]

    assert_close(train(parameters[0]), train(parameters[0].astype(np.float64)))


@pytest.mark.parametrize('name', MODELS)
def test_bits_do_not_depend_on_other_workers_or_on_threads(name):
    model, parameters, *data = problem(name, workers=4)
    parameters[1] = np.nan  # must not leak into its neighbors
    together = model.losses_and_gradients(parameters, *data).gradients

    def alone(worker):
        own = [None if array is None else array[worker, None] for array in (parameters, *data)]
        return model.losses_and_gradients(*own).gradients[0]

    assert np.isfinite(together[[0, 2, 3]]).all()
    with ThreadPoolExecutor(4) as executor:
        np.testing.assert_array_equal([*executor.map(alone, range(4))], together)
    assert len(sublayers._forward.signatures) == len(sublayers._backward.signatures) == 1


@pytest.mark.parametrize('value', [np.nan, np.inf, -np.inf])
@pytest.mark.parametrize('name', ['pre-norm with dropout', 'post-norm', 'encoder'])
def test_nan_and_infinity_spread_as_in_numpy(name, value):
    model, clean, *data = problem(name, workers=1)
    for layer in model.layers:
        for place, _ in layer.arrays.values():
            parameters = clean.copy()
            parameters[0, place.stop - 1] = value
            expected = model.losses_and_gradients(parameters.astype(np.float64), *data)
            for found, wanted in zip(
                model.losses_and_gradients(parameters, *data), expected, strict=True
            ):
                np.testing.assert_array_equal(np.isnan(found), np.isnan(wanted))
                np.testing.assert_array_equal(np.isinf(found), np.isinf(wanted))


def test_a_sequence_of_padding_alone_affects_no_other_sequence():
    model, parameters, inputs, *_ = problem('encoder')
    inputs[0, 2] = -1
    expected = model.outputs(parameters.astype(np.float64), inputs)
    assert_close([model.outputs(parameters, inputs)], [expected])


@pytest.mark.parametrize(
    ('steps', 'options', 'compiled'),
    [
        (32, {}, 0),
        (32, {'num_layers': 2}, 4),
        (2, {'hidden_size': 128, 'ffn_size': 1024}, 0),
        (8, {'hidden_size': 128, 'ffn_size': 1024}, 1),
        (257, {}, 0),
    ],
)
def test_tiny_and_large_sublayers_are_left_to_numpy(steps, options, compiled, passes):
    model = transformer(next_token(steps), **options)
    model.outputs(model.init(np.random.default_rng(0))[None], np.ones((1, 1, steps), int))
    assert len(passes) == compiled
