"""The MLP kernel and its fused SGD steps, against the NumPy layers and PyTorch."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients import layers
from bosphorus.simulator.learning.gradients.pool import GradientPool
from bosphorus.simulator.learning.gradients.regularization import regularization
from bosphorus.simulator.learning.models.activations import CURVES, activation
from bosphorus.simulator.learning.models.dense import dense
from bosphorus.simulator.learning.models.dense_blocks import mlp_blocks
from bosphorus.simulator.learning.models.layer import flatten
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.network import Network, compiled_mlp
from bosphorus.simulator.learning.models.normalization import batch_norm, dropout
from bosphorus.simulator.learning.optimizers.adaptive import adam, adamw
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch
from bosphorus.simulator.training.lazy.optimizers import wrap_optimizer
from tests.computed import steps_on, steps_request

TASK = Task((331,), 19)
# The widths end within a vector, and need tiles of one to four vectors.
HIDDEN = [83, 47, 5, 32]
STYLES = {
    **{name: {'activation': name} for name in CURVES},
    'dropout': {'dropout': 0.3},
    'batch norm': {'batch_norm': True},
    'all': {'batch_norm': True, 'activation': 'tanh', 'dropout': 0.1},
    'small': {'hidden': [15]},
    'wide': {'hidden': [1024, 70]},
}
OPTIMIZERS = {
    'plain': {},
    'weight decay': {'weight_decay': 0.1},
    'momentum': {'momentum': 0.9},
    'nesterov': {'momentum': 0.5, 'nesterov': True, 'weight_decay': 0.1},
}


def problem(style, workers=2, batch=7):
    """Return a model, and parameters, inputs, targets and noise for it."""
    model, rng = mlp(TASK, **{'hidden': HIDDEN, **STYLES[style]}), np.random.default_rng(0)
    assert compiled_mlp(model, np.float32, np.zeros((workers, batch), int))
    parameters = np.stack([model.init(rng) for _ in range(workers)])
    parameters += 0.02 * rng.standard_normal(parameters.shape, np.float32)  # nonzero biases
    inputs = rng.standard_normal((workers, batch, *TASK.inputs), np.float32)
    noise = rng.random((workers, batch, model.noise), np.float32) if model.noise else None
    return model, parameters, inputs, rng.integers(TASK.outputs, size=(workers, batch)), noise


def assert_close(actual, expected, tolerance=2e-5):
    for found, wanted in zip(actual, expected, strict=True):
        np.testing.assert_allclose(found, wanted, atol=tolerance * np.abs(wanted).max(initial=0))


@pytest.mark.slow
@pytest.mark.parametrize('batch', [1, 7, 16, 37, 70])
@pytest.mark.parametrize('style', STYLES)
def test_losses_gradients_and_statistics_agree_with_float64_numpy_layers(style, batch):
    model, parameters, *data = problem(style, batch=batch)
    expected = model.losses_and_gradients(parameters.astype(np.float64), *data)
    assert_close(model.losses_and_gradients(parameters, *data), expected)


@pytest.mark.torch
@pytest.mark.parametrize('style', STYLES)
def test_losses_gradients_and_statistics_agree_with_pytorch(style):
    pytest.importorskip('torch', reason='for `make test-torch`')
    model, *arguments = problem(style, batch=21)
    expected = by_torch(model).losses_and_gradients(*arguments)
    assert_close(model.losses_and_gradients(*arguments), expected)


@pytest.mark.slow
@pytest.mark.parametrize('value', [np.nan, np.inf, -np.inf])
@pytest.mark.parametrize('place', ['input', 'first weight', 'hidden bias', 'last bias'])
@pytest.mark.parametrize('style', [style for style in STYLES if style != 'wide'])
def test_nan_and_infinity_spread_as_in_numpy_and_stay_with_their_worker(style, place, value):
    model, parameters, inputs, targets, noise = problem(style)
    targets[0, 2] = -1
    clean = model.losses_and_gradients(parameters, inputs, targets, noise)
    if place == 'input':
        inputs[0, 2, 5] = value
    else:
        bias = model.layers[1].arrays['bias'].place.stop - 1
        parameters[0, {'first weight': 0, 'hidden bias': bias, 'last bias': -1}[place]] = value
    result = model.losses_and_gradients(parameters, inputs, targets, noise)
    expected = model.losses_and_gradients(parameters.astype(np.float64), inputs, targets, noise)
    for found, wanted, unaffected in zip(result, expected, clean, strict=True):
        np.testing.assert_array_equal(np.isnan(found), np.isnan(wanted))
        np.testing.assert_array_equal(np.isinf(found), np.isinf(wanted))
        np.testing.assert_array_equal(found[1], unaffected[1])


def test_each_thread_reuses_its_own_workspace():
    model, parameters, _, targets, _ = problem('relu')
    arguments = model, parameters.dtype, targets
    kernel = compiled_mlp(*arguments)
    assert compiled_mlp(*arguments) is kernel
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(compiled_mlp, *arguments).result() is not kernel


def local_steps(style, optimizer, *, rules=None, state=None, workers=(0, 1), dtype=np.float32):
    """Return the results of two requests per worker, of three steps each, on a schedule."""
    model, parameters, inputs, targets, noise = problem(style, batch=33)
    pool = GradientPool(
        rules.model(model) if rules else model, Samples(np.concatenate(inputs), targets.ravel())
    )
    batches, factors = np.arange(66).reshape(2, 3, 11), np.array([[1, 0.5, 0.3], [2, 0, 1]])
    starts = [(freeze_array(parameters[worker].astype(dtype)), state) for worker in workers]
    for _ in range(2):
        before = [[array.copy() for array in (start, *(own or ()))] for start, own in starts]
        results = pool.compute(
            [
                steps_request(
                    pool,
                    worker,
                    start,
                    batches[worker],
                    optimizer,
                    own,
                    factors[worker],
                    None if noise is None else noise[worker].reshape(3, 11, -1),
                )
                for worker, (start, own) in zip(workers, starts, strict=True)
            ]
        )
        np.testing.assert_equal([[start, *(own or ())] for start, own in starts], before)
        starts = [(result.value, result.state) for result in results]
    return [
        (result.value, result.loss, pool.running(worker), *result.state)
        for worker, result in zip(workers, results, strict=True)
    ]


@pytest.mark.slow
@pytest.mark.parametrize('options', OPTIMIZERS.values(), ids=OPTIMIZERS)
@pytest.mark.parametrize('style', ['relu', 'small', 'dropout', 'all'])
def test_fused_steps_are_bitwise_gradient_then_update(style, options, monkeypatch):
    optimizer = sgd(lr=0.01, **options)
    with monkeypatch.context() as patch:
        patch.delattr(Network, 'losses_and_gradients')
        fused = local_steps(style, optimizer)
        np.testing.assert_equal(local_steps(style, optimizer, workers=[1]), fused[1:])
    monkeypatch.setattr(layers, 'rule_of', lambda _: None)
    monkeypatch.delattr(layers, '_compute_in_kernel')
    np.testing.assert_equal(fused, local_steps(style, optimizer))


@pytest.mark.slow
@pytest.mark.parametrize(
    'optimizer', [adam(), adam(bias_correction=False), adamw(betas=(0, 0.9), weight_decay=0.1)]
)
def test_fused_adam_steps_are_bitwise_gradient_then_update(optimizer, monkeypatch):
    with monkeypatch.context() as patch:
        patch.delattr(Network, 'losses_and_gradients')
        fused = local_steps('all', optimizer)
    monkeypatch.setattr(layers, 'rule_of', lambda _: None)
    monkeypatch.delattr(layers, '_compute_in_kernel')
    np.testing.assert_equal(fused, local_steps('all', optimizer))


def combinations():
    """Return the arguments of `local_steps` for the features that change an SGD step."""
    model, parameters, *_ = problem('all')
    optimizer = sgd(lr=0.01, weight_decay=0.1)

    def wrapped(*state, correction=False, proximal=False, frozen_parts=()):
        outer = wrap_optimizer(
            optimizer, correction=correction, proximal=proximal, frozen_parts=frozen_parts
        )
        return {'optimizer': outer, 'state': type(outer.init(parameters[0]))(*state)}

    return {
        'fused': {'optimizer': sgd(lr=0.01, **OPTIMIZERS['nesterov'])},
        'fedprox': wrapped(parameters[0], np.float32([2]), proximal=True),
        'scaffold': wrapped(parameters[1], correction=True),
        'frozen layers': wrapped(frozen_parts=((0, 20_000),)),
        'clipping': {'optimizer': optimizer, 'rules': regularization(max_grad_norm=0.1, l1=0.01)},
        'max norm': {'optimizer': regularization(max_norm=0.5).optimizer(optimizer, model)},
        'adam': {'optimizer': adam(eps=0.1)},
    }


def test_local_steps_with_other_features_agree_with_float64_numpy_layers():
    for arguments in combinations().values():
        expected = local_steps('all', **arguments, dtype=np.float64)
        for found, wanted in zip(local_steps('all', **arguments), expected, strict=True):
            assert_close(found, wanted, tolerance=1e-4)


@pytest.mark.torch
@pytest.mark.parametrize('options', OPTIMIZERS.values(), ids=OPTIMIZERS)
def test_fused_steps_agree_with_a_pytorch_training_loop(options):
    torch = pytest.importorskip('torch', reason='for `make test-torch`')
    model = mlp(TASK, hidden=[101], batch_norm=True, activation='elu')
    _, _, inputs, targets, _ = problem('relu', workers=5, batch=13)
    start = model.init(np.random.default_rng(0))
    weights = [
        torch.tensor(start[place].reshape(shape), requires_grad=True)
        for layer in model.layers
        for place, shape in layer.arrays.values()
    ]
    running = torch.zeros(101), torch.ones(101)
    optimizer, functions = torch.optim.SGD(weights, 0.05, **options), torch.nn.functional
    for batch, labels in zip(torch.tensor(inputs), torch.tensor(targets), strict=True):
        optimizer.zero_grad()
        hidden = functions.batch_norm(
            batch @ weights[0] + weights[1], *running, *weights[2:4], True
        )
        functions.cross_entropy(functions.elu(hidden) @ weights[4] + weights[5], labels).backward()
        optimizer.step()
    pool = GradientPool(model, Samples(np.concatenate(inputs), targets.ravel()))
    result = steps_on(pool, 0, start, np.arange(65).reshape(5, 13), sgd(lr=0.05, **options))
    expected = np.concatenate([array.detach().numpy().ravel() for array in weights])
    assert_close([result.value - start], [expected - start])
    assert_close([pool.running(0)], [np.concatenate(running)])


RELU = activation('relu', (100,))


@pytest.mark.parametrize(
    'between',
    [
        [],
        [activation('prelu', (100,))],
        [activation('rrelu', (100,))],
        [RELU, RELU],
        [RELU, batch_norm((100,))],
        [dropout((100,), 0.5), RELU],
        [RELU, dropout((100,), 0.0)],
        [batch_norm((50, 2)), RELU],
        [RELU, dense(99, 100, 'zeros'), RELU],
    ],
)
def test_mlp_blocks_rejects_unsupported_chains(between):
    first, last = [flatten((400,)), dense(400, 100, 'zeros')], dense(100, 3, 'zeros')
    assert mlp_blocks([*first, RELU, last])
    assert not mlp_blocks([*first, *between, last])
    assert not mlp_blocks([*first, RELU])
