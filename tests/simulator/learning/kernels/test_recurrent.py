"""The compiled recurrent cells, against the NumPy cells in float64 and against PyTorch."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.models.activations import CURVES
from bosphorus.simulator.learning.models.initialization import zeros
from bosphorus.simulator.learning.models.kernels import gru as gru_kernels
from bosphorus.simulator.learning.models.kernels import lstm as lstm_kernels
from bosphorus.simulator.learning.models.kernels import rnn as rnn_kernels
from bosphorus.simulator.learning.models.recurrent import gru_cell, layers, lstm_cell, rnn_cell
from bosphorus.simulator.learning.models.recurrent_networks import gru, lstm, rnn
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch

SERIES = Task((6, 3), 4)
TOKENS = Task((7,), 9, tokens=9, steps=7, causal=True)
PAIRS = Task((7,), 9, tokens=9, steps=4, source=3)

NETWORKS = {
    'lstm': lstm,
    'coupled gru': partial(gru, form='coupled'),
    'common gru': partial(gru, form='common'),
    'rnn': rnn,
}
# Widths of whole panels, of an odd number of vectors, and with a partial vector.
SETUPS = {
    'series': (SERIES, {'hidden': [64, 80]}),
    'odd units': (SERIES, {'hidden': [65, 71]}),
    'padded tokens': (TOKENS, {'hidden': [72, 67], 'embedding': 1}),
    'encoder and decoder': (PAIRS, {'hidden': [69, 64], 'arrangement': 'encoder_decoder'}),
    'one to sequence': (Task((3,), 4, steps=5), {'hidden': [66]}),
    'dropout': (TOKENS, {'hidden': [64, 70], 'dropout': 0.3}),
}
CELLS = {
    'lstm': lstm_cell(1.0, lambda *_: zeros),
    **{f'{form} gru': gru_cell(form, lambda *_: zeros) for form in ('coupled', 'common')},
    **{f'{name} rnn': rnn_cell(name, lambda *_: zeros) for name in CURVES},
}


def problem(network, setup, workers=3, batch=7):
    """Return a model, and parameters, inputs, targets and dropout noise for it."""
    task, options = SETUPS[setup]
    model, rng = NETWORKS[network](task, **options), np.random.default_rng(0)
    parameters = np.stack([model.init(rng) for _ in range(workers)])
    parameters += 0.02 * rng.standard_normal(parameters.shape, np.float32)  # nonzero biases
    inputs = rng.standard_normal((workers, batch, *task.inputs), np.float32)
    if task.tokens:
        inputs = rng.integers(-1, task.tokens, inputs.shape)  # -1 is an absent step
    shape = (workers, batch, task.steps) if task.steps else (workers, batch)
    noise = rng.random((workers, batch, model.noise), np.float32) if model.noise else None
    return model, parameters, inputs, rng.integers(task.outputs, size=shape), noise


def assert_close(actual, expected):
    np.testing.assert_allclose(actual, expected, rtol=0, atol=1e-5 * np.abs(expected).max())


@pytest.fixture
def no_numpy_cells_in_float32(monkeypatch):
    """Fail if a float32 layer does not use its kernel."""
    numpy_run = layers._Run

    def checked_run(cell, weights, *arguments):
        assert weights[0].dtype != np.float32
        return numpy_run(cell, weights, *arguments)

    monkeypatch.setattr(layers, '_Run', checked_run)


@pytest.mark.slow
@pytest.mark.usefixtures('no_numpy_cells_in_float32')
@pytest.mark.parametrize('setup', SETUPS)
@pytest.mark.parametrize('network', NETWORKS)
def test_each_weight_s_gradient_agrees_with_numpy(network, setup):
    model, parameters, *data = problem(network, setup, workers=2)
    compiled = model.losses_and_gradients(parameters, *data)
    reference = model.losses_and_gradients(parameters.astype(np.float64), *data)
    assert compiled.losses == pytest.approx(reference.losses, rel=1e-5)
    for layer in model.layers:
        for place, _ in layer.arrays.values():
            assert_close(compiled.gradients[:, place], reference.gradients[:, place])


def run_cell(cell, dtype, units, batch, steps):
    """Return all results of a forward and a backward pass from nonzero initial states."""
    rng, workers, inputs = np.random.default_rng(0), 2, 3

    def sample(*shape):
        return (0.3 * rng.standard_normal((workers, *shape), np.float32)).astype(dtype)

    weights = [sample(*weight.shape) for weight in layers._weights(cell, inputs, units, zeros)]
    start, final = ([sample(units, batch) for _ in range(cell.remembers)] for _ in range(2))
    present = rng.random((workers, steps, 1, batch)) < 0.7
    run = layers._run(cell, weights, sample(batch, steps, inputs), start, present)
    gradients = [np.full_like(weight, np.nan) for weight in weights]
    upstream = sample(batch, steps, units)
    run.back(-upstream, final, gradients, False)  # must leave the saved activations intact
    below, d_start = run.back(upstream, final, gradients, True)
    return [run.outputs, *run.final, *gradients, below, *d_start]


@pytest.mark.slow
@pytest.mark.usefixtures('no_numpy_cells_in_float32')
@pytest.mark.parametrize('name', CELLS)
def test_states_and_gradients_agree_with_numpy_at_any_size(name, monkeypatch):
    monkeypatch.setattr(layers, 'MIN_COMPILED_UNITS', dict.fromkeys(layers.MIN_COMPILED_UNITS, 1))
    for sizes in [(1, 9, 4), (5, 1, 6), (16, 4, 1), (17, 11, 3), (24, 16, 2), (33, 23, 5)]:
        compiled, reference = (run_cell(CELLS[name], dtype, *sizes) for dtype in ('f4', 'f8'))
        for actual, expected in zip(compiled, reference, strict=True):
            assert actual.shape == expected.shape
            assert_close(actual, expected)


@pytest.mark.torch
@pytest.mark.parametrize('setup', SETUPS)
@pytest.mark.parametrize('network', NETWORKS)
def test_gradients_agree_with_pytorch(network, setup):
    pytest.importorskip('torch', reason='for `make test-torch`')
    model, *arguments = problem(network, setup, workers=2)
    expected = by_torch(model).losses_and_gradients(*arguments).gradients
    assert_close(model.losses_and_gradients(*arguments).gradients, expected)


@pytest.mark.slow
@pytest.mark.parametrize('setup', ['series', 'padded tokens', 'encoder and decoder'])
@pytest.mark.parametrize('network', NETWORKS)
def test_bits_do_not_depend_on_other_workers_or_on_threads(network, setup):
    model, parameters, inputs, targets, _ = problem(network, setup, workers=4)
    parameters[1] = np.nan  # must not leak into its neighbors
    together = model.losses_and_gradients(parameters, inputs, targets).gradients

    def alone(worker):
        own = slice(worker, worker + 1)
        vector = np.broadcast_to(parameters[worker], (1, model.dimension))
        return model.losses_and_gradients(vector, inputs[own], targets[own]).gradients[0]

    assert np.isfinite(together[[0, 2, 3]]).all()
    with ThreadPoolExecutor(4) as executor:
        np.testing.assert_array_equal([*executor.map(alone, range(4))], together)


@pytest.mark.slow
@pytest.mark.parametrize('network', NETWORKS)
def test_a_nan_in_any_weight_reaches_the_loss(network):
    model, parameters, *data = problem(network, 'odd units', workers=1)
    for place, _ in model.layers[0].arrays.values():
        for index in (place.start, place.stop - 1):
            broken = parameters.copy()
            broken[0, index] = np.nan
            result = model.losses_and_gradients(broken, *data)
            assert np.isnan(result.losses[0])
            assert np.isnan(result.gradients[0, place]).all()


@pytest.mark.parametrize('network', NETWORKS)
def test_a_nan_in_one_sample_stays_in_that_sample(network):
    model, parameters, inputs, *_ = problem(network, 'odd units', workers=1)
    expected = model.outputs(parameters, inputs).copy()
    inputs[0, 3, 0, 0], expected[0, 3] = np.nan, np.nan
    np.testing.assert_array_equal(model.outputs(parameters, inputs), expected)


@pytest.mark.parametrize(('build', 'units'), [(gru, 24), (rnn, 32)])
def test_narrow_layers_compile_nothing(build, units, monkeypatch):
    for module in (gru_kernels, rnn_kernels):
        monkeypatch.setattr(module, '_forward', lambda *_: pytest.fail('A kernel was called.'))
    model = build(SERIES, hidden=[units])
    parameters = model.init(np.random.default_rng(0))[None]
    assert np.isfinite(model.outputs(parameters, np.ones((1, 2, *SERIES.inputs)))).all()


def test_each_kernel_is_compiled_for_one_signature():
    for network in NETWORKS:
        for setup in ('series', 'padded tokens'):
            model, parameters, *data = problem(network, setup, workers=2, batch=1)
            model.losses_and_gradients(parameters, *data)
            model.losses_and_gradients(np.broadcast_to(parameters[0], parameters.shape), *data)
    for module in (lstm_kernels, gru_kernels, rnn_kernels):
        assert len(module._forward.signatures) == len(module._backward.signatures) == 1
