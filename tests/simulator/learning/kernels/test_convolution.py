"""The compiled layers of CNNs against the NumPy layers and PyTorch, on awkward shapes."""

from itertools import product

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.models.activations import activation
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.convolution import convolution, pool
from bosphorus.simulator.learning.models.kernels import convolution as convolution_kernels
from bosphorus.simulator.learning.models.kernels import dense_gradients, feature_maps
from bosphorus.simulator.learning.models.kernels.layer_fusion import fuse_layers
from bosphorus.simulator.learning.models.layer import Context, sequence
from bosphorus.simulator.learning.models.normalization import batch_norm
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch

CONVOLUTIONS = [  # inputs, channels, kernel size, stride, padding
    ((1, 1, 1), 1, 1, 1, 'same'),
    ((2, 3, 5), 7, 5, 1, 'same'),
    ((9, 7, 3), 16, 3, 1, 'same'),
    ((9, 7, 16), 32, 3, 1, 'valid'),
    ((11, 8, 17), 49, 3, 2, 'same'),
    ((11, 8, 2), 8, 4, 3, 'valid'),
    ((7, 12, 33), 6, 2, 3, 'same'),
]
FEATURE_MAPS = [  # batch norm, activation, pooling, pool size
    (True, None, None, 1),
    (True, 'relu', None, 1),
    (True, 'relu', 'max', 2),
    (True, 'relu', 'mean', 3),
    (True, 'elu', 'max', 3),
    (True, 'tanh', 'mean', 2),
    (True, 'prelu', 'max', 2),
    (True, None, 'max', 9),
    (False, 'relu', 'mean', 2),
    (False, 'relu', 'max', 2),
    (False, None, 'mean', 9),
    (False, None, 'max', 3),
]


def feature_map_chain(shape, normalizes, name, pooling, size):
    chain = [batch_norm(shape)] if normalizes else []
    chain += [activation(name, shape)] if name else []
    return chain + ([pool(shape, size, pooling)] if pooling else [])


def operands(chain, shape, workers=2, batch=3):
    """Return random float32 weights, running statistics, samples and an upstream gradient."""
    rng, layer = np.random.default_rng(0), sequence(chain)

    def normal(*sizes):
        return rng.standard_normal((workers, *sizes), np.float32)

    weights = [normal(*weight.shape) for weight in layer.weights]
    running = [np.exp(normal(*statistic.shape)) for statistic in layer.statistics]
    return weights, running, normal(batch, *shape), normal(batch, *layer.outputs)


def results(chain, weights, running, samples, upstream, dtype=np.float32):
    """Return the outputs in both modes, the input and weight gradients, and the statistics."""
    layer = sequence(chain)
    weights, running = ([array.astype(dtype) for array in group] for group in (weights, running))
    samples, upstream = (freeze_array(array.astype(dtype)) for array in (samples, upstream))
    gradients, measured = ([np.empty_like(a) for a in group] for group in (weights, running))
    with np.errstate(all='ignore'):
        predictions = layer.forward(weights, samples, Context(False, statistics=running))[0]
        outputs, vjp = layer.forward(weights, samples, Context(True, statistics=measured))
        return [predictions, outputs, vjp(upstream, gradients, True), *gradients, *measured]


def assert_matches_numpy(chain, arguments, tolerance=1e-5):
    """Compare with the float64 layers; NaN and infinities must be in the same places."""
    fused = fuse_layers(chain)
    assert fused[0] is not chain[0]
    expected = results(chain, *arguments, dtype=np.float64)
    for actual, reference in zip(results(fused, *arguments), expected, strict=True):
        assert actual.dtype == np.float32
        largest = np.abs(reference[np.isfinite(reference)]).max(initial=1)
        np.testing.assert_allclose(actual, reference, rtol=0, atol=tolerance * largest)


@pytest.mark.parametrize('batch', [1, 5])
@pytest.mark.parametrize('geometry', CONVOLUTIONS, ids=str)
def test_an_unpooled_convolution_matches_numpy(geometry, batch):
    chain = [convolution(*geometry, 'zeros')]
    assert_matches_numpy(chain, operands(chain, geometry[0], batch=batch))


@pytest.mark.parametrize('geometry', CONVOLUTIONS[1:], ids=str)
def test_a_convolution_with_relu_and_max_pooling_matches_numpy(geometry):
    first = convolution(*geometry, 'zeros')
    chain = [first, *feature_map_chain(first.outputs, False, 'relu', 'max', 2)]
    assert_matches_numpy(chain, operands(chain, geometry[0], batch=5))


@pytest.mark.parametrize('size', range(1, 6))
@pytest.mark.parametrize(
    'geometry', [((11, 13, 3), 32, 3, 1, 'same'), ((21, 19, 17), 19, 2, 2, 'same')], ids=str
)
def test_a_convolution_with_relu_and_mean_pooling_matches_numpy(geometry, size):
    first = convolution(*geometry, 'zeros')
    chain = [first, *feature_map_chain(first.outputs, False, 'relu', 'mean', size)]
    assert_matches_numpy(chain, operands(chain, geometry[0], batch=5))


@pytest.mark.slow
@pytest.mark.parametrize(('channels', 'batch'), [(1, 2), (16, 1), (37, 3)])
@pytest.mark.parametrize('steps', FEATURE_MAPS, ids=str)
def test_batch_norm_relu_and_pooling_match_numpy(steps, channels, batch):
    shape = 11, 10, channels
    chain = feature_map_chain(shape, *steps)
    assert_matches_numpy(chain, operands(chain, shape, batch=batch))


def test_batch_norm_of_a_single_value_matches_numpy():
    chain = [batch_norm((1, 1, 3))]
    weights, running, samples, upstream = operands(chain, (1, 1, 3), batch=1)
    assert_matches_numpy(chain, (weights, running, samples, upstream), tolerance=1e-4)


def test_a_scale_of_zero_has_a_gradient():
    chain = feature_map_chain((6, 6, 4), True, 'relu', 'max', 2)
    weights, *others = operands(chain, (6, 6, 4))
    weights[0][...], weights[1][...] = 0, 1
    assert_matches_numpy(chain, (weights, *others))


def test_a_large_mean_does_not_cancel_the_variance():
    chain = [batch_norm((32, 32, 3))]
    weights, running, samples, upstream = operands(chain, (32, 32, 3), batch=8)
    samples += 1000 + np.arange(8)[:, None, None, None]
    *_, mean, variance = results(fuse_layers(chain), weights, running, samples, upstream)
    exact = samples.astype(np.float64)
    np.testing.assert_allclose(mean, exact.mean(axis=(1, 2, 3)), rtol=1e-6)
    np.testing.assert_allclose(variance, exact.var(axis=(1, 2, 3), ddof=1), rtol=1e-4)


NON_FINITE = [*product(['samples', 'upstream', 'weights'], [np.nan, np.inf, -np.inf])]


def spoil(arguments, where, value):
    """Put *value* into one element of the first worker's operands."""
    weights, _, samples, upstream = arguments
    arrays = {'samples': [samples], 'upstream': [upstream], 'weights': weights[:1]}[where]
    for array in arrays:
        array[0].flat[array[0].size // 3] = value
    return arguments


@pytest.mark.slow
@pytest.mark.parametrize(('where', 'value'), NON_FINITE)
@pytest.mark.parametrize('geometry', CONVOLUTIONS[2::2], ids=str)
def test_an_unpooled_convolution_propagates_nan_and_infinity(geometry, where, value):
    chain = [convolution(*geometry, 'zeros')]
    assert_matches_numpy(chain, spoil(operands(chain, geometry[0]), where, value))


@pytest.mark.slow
@pytest.mark.parametrize(('where', 'value'), NON_FINITE)
@pytest.mark.parametrize('steps', [FEATURE_MAPS[n] for n in (0, 2, 3, 8, 9, 10, 11)], ids=str)
def test_batch_norm_relu_and_pooling_propagate_nan_and_infinity(steps, where, value):
    chain = feature_map_chain((11, 10, 5), *steps)
    assert_matches_numpy(chain, spoil(operands(chain, (11, 10, 5)), where, value))


@pytest.mark.parametrize(('where', 'value'), NON_FINITE)
def test_a_convolution_with_mean_pooling_propagates_nan_and_infinity(where, value):
    first = convolution((8, 6, 3), 5, 3, 1, 'same', 'zeros')
    chain = [first, *feature_map_chain(first.outputs, False, 'relu', 'mean', 2)]
    assert_matches_numpy(chain, spoil(operands(chain, (8, 6, 3)), where, value))


def test_the_first_of_equal_maxima_takes_the_gradient():
    samples = np.array([-1, 2, 2, 2], np.float32).reshape(1, 1, 2, 2, 1)
    chain = fuse_layers([pool((2, 2, 1), 2, 'max')])
    below = results(chain, [], [], samples, np.full((1, 1, 1, 1, 1), 7))[2]
    assert below.ravel().tolist() == [0, 7, 0, 0]


def test_images_of_another_shape_are_rejected():
    layer = sequence(fuse_layers([pool((4, 4, 2), 2, 'mean')]))
    with pytest.raises(DataError, match=r'Expected images of shape \(4, 4, 2\), found \(4, 3, 2\)'):
        layer.forward([], np.zeros((1, 1, 4, 3, 2), np.float32), Context(True))


MODELS = {
    'batch norm': {'channels': [19, 16], 'batch_norm': True},
    'mean pooling': {'channels': [32, 5], 'pooling': 'mean', 'padding': 'valid'},
    'stride': {'channels': [7, 33], 'batch_norm': True, 'stride': 2, 'pool_size': 1},
    'tanh': {'batch_norm': True, 'activation': 'tanh', 'kernel_size': 4},
    'unpadded': {'channels': [6, 16], 'padding': 'valid'},
}


def problem(name, workers=3, batch=5):
    """Return a CNN, and parameters, images and labels for it."""
    model, rng = cnn(Task((13, 10, 3), 4), **MODELS[name]), np.random.default_rng(0)
    parameters = np.stack([model.init(rng) for _ in range(workers)])
    parameters += 0.05 * rng.standard_normal(parameters.shape, np.float32)
    images = rng.standard_normal((workers, batch, 13, 10, 3), np.float32)
    return model, parameters, images, rng.integers(4, size=(workers, batch))


@pytest.mark.parametrize('name', MODELS)
def test_gradients_are_bitwise_independent_of_other_workers_in_the_stack(name):
    model, *arguments = problem(name)
    arguments[0][1] = np.nan
    together = model.losses_and_gradients(*arguments)
    for worker in (0, 2):
        alone = model.losses_and_gradients(*(array[worker, None] for array in arguments))
        for own, stacked in zip(alone, together, strict=True):
            assert np.isfinite(own).all()
            np.testing.assert_array_equal(own[0], stacked[worker])


@pytest.mark.parametrize('value', [np.nan, np.inf, -np.inf])
@pytest.mark.parametrize('name', MODELS)
def test_one_non_finite_pixel_spoils_the_same_gradients_as_in_numpy(name, value):
    model, parameters, images, labels = problem(name, workers=1)
    images[0, 2, 5, 4, 1] = value
    actual = model.losses_and_gradients(parameters, images, labels)
    expected = model.losses_and_gradients(parameters.astype(np.float64), images, labels)
    assert not np.isfinite(expected.gradients).all()
    for ours, reference in zip(actual, expected, strict=True):
        np.testing.assert_array_equal(np.isfinite(ours), np.isfinite(reference))


@pytest.mark.parametrize('name', MODELS)
def test_evaluation_uses_each_model_s_running_statistics_and_a_short_last_batch(name):
    """Each model has its own statistics, as in FedBN."""
    model, parameters, images, labels = problem(name, batch=9)
    running = model.losses_and_gradients(parameters, images, labels).statistics
    expected = model.evaluate(parameters.astype(np.float64), images[0], labels[0], running)
    model.eval_batch_size = 4
    actual = model.evaluate(parameters, images[0], labels[0], running)
    np.testing.assert_allclose(actual.loss, expected.loss, rtol=1e-5)
    np.testing.assert_array_equal(actual.accuracy, expected.accuracy)


def test_large_feature_maps_are_evaluated_in_smaller_batches():
    task = Task((32, 32, 3), 10)
    sizes = [cnn(task, channels=[width]).eval_batch_size for width in (4, 32, 8192)]
    assert sizes == [512, 128, 1]


@pytest.mark.torch
@pytest.mark.parametrize('batch', [1, 6])
@pytest.mark.parametrize('name', MODELS)
def test_gradients_and_batch_statistics_agree_with_pytorch(name, batch):
    pytest.importorskip('torch', reason='for `make test-torch`')
    model, *arguments = problem(name, batch=batch)
    expected = by_torch(model).losses_and_gradients(*arguments)
    for actual, reference in zip(model.losses_and_gradients(*arguments), expected, strict=True):
        np.testing.assert_allclose(actual, reference, atol=1e-5 * np.abs(reference).max(initial=0))


def test_each_kernel_is_compiled_for_one_signature():
    for name in MODELS:
        model, parameters, images, labels = problem(name)
        model.losses_and_gradients(parameters, freeze_array(images), labels)
        model.evaluate(parameters, images[0], labels[0])
        model.evaluate(parameters[0], images[0, :1].copy(), labels[0, :1])
    signatures = [
        len(function.signatures)
        for module in (convolution_kernels, dense_gradients, feature_maps)
        for function in vars(module).values()
        if getattr(function, 'targetoptions', {}).get('nogil')
    ]
    assert signatures == [1] * 8
