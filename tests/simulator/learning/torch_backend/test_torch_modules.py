"""User-defined PyTorch modules: seeding, frozen parameters, FLOP counts and stored weights."""

import json
import random
import runpy

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.trained import Trained
from bosphorus.simulator.assembly.weights import read_weights
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning, Task
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.seeds import Seeds

torch = pytest.importorskip('torch', reason='for `make test-torch`')
safetensors = pytest.importorskip('safetensors.torch')
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional

TASK = Task((8, 8), 10)


class Rows(nn.Module):
    """Applies `apply(layer, rows)` to the rows of a digit, then a linear layer to the last row."""

    def __init__(self, layer, units, apply=lambda layer, rows: layer(rows)):
        super().__init__()
        self.layer, self.out, self.function = layer, nn.Linear(units, 10), apply

    def forward(self, images):
        return self.out(self.function(self.layer, images)[:, -1])


def batch(workers):
    rng = np.random.default_rng(0)
    return rng.random((workers, 6, 8, 8), dtype=np.float32), rng.integers(0, 10, (workers, 6))


RANDOM = {
    'functional dropout': lambda layer, rows: functional.dropout(layer(rows), 0.5, layer.training),
    'dropout in evaluation too': lambda layer, rows: functional.dropout(layer(rows), 0.5),
    'gaussian noise': lambda layer, rows: layer(rows + torch.randn_like(rows)),
    'numpy': lambda layer, rows: layer(rows) * np.random.rand(),
    'python': lambda layer, rows: layer(rows) * random.random(),
}


@pytest.mark.parametrize('source', RANDOM)
def test_randomness_follows_the_worker_s_stream_alone(source):
    model = build_plugin_model(lambda: Rows(nn.Linear(8, 16), 16, RANDOM[source]), TASK)
    assert model.noise == 1
    parameters = np.stack([model.init(np.random.default_rng(0))] * 3)
    images, labels = batch(3)
    noise = np.random.default_rng(1).random((3, 6, 1), dtype=np.float32)
    states = torch.random.get_rng_state().tolist(), random.getstate()
    together = model.losses_and_gradients(parameters, images, labels, noise).gradients
    loss = model.evaluate(parameters[0], images[0], labels[0]).loss
    assert (torch.random.get_rng_state().tolist(), random.getstate()) == states
    torch.rand(1), random.random(), np.random.rand()
    last = parameters[2:], images[2:], labels[2:]
    assert (model.losses_and_gradients(*last, noise[2:]).gradients == together[2]).all()
    assert (model.losses_and_gradients(*last, noise[:1]).gradients != together[2]).any()
    assert model.evaluate(parameters[0], images[0], labels[0]).loss == loss


def states(layer, rows):
    return layer(rows)[0]


def attend(layer, rows, *, weights=False):
    return layer(rows, rows, rows, need_weights=weights)[0]


STEPS = 8
ATTENTION = STEPS * (4 * 2 * 8 * 8 + 2 * 2 * STEPS * 8)
"""Four projections, then scores and weighted values, for 8 tokens of width 8."""

LAYERS = {
    'rnn': (lambda: Rows(nn.RNN(8, 32, batch_first=True), 32, states), STEPS * 2 * 40 * 32),
    'gru': (lambda: Rows(nn.GRU(8, 32, batch_first=True), 32, states), STEPS * 2 * 40 * 96),
    'lstm': (lambda: Rows(nn.LSTM(8, 32, batch_first=True), 32, states), STEPS * 2 * 40 * 128),
    'stacked bidirectional lstm': (
        lambda: Rows(nn.LSTM(8, 32, 2, batch_first=True, bidirectional=True), 64, states),
        2 * STEPS * 2 * (40 + 96) * 128,
    ),
    'attention': (
        lambda: Rows(nn.MultiheadAttention(8, 2, batch_first=True), 8, attend),
        ATTENTION,
    ),
    'attention with weights': (
        lambda: Rows(
            nn.MultiheadAttention(8, 2, batch_first=True), 8, lambda *x: attend(*x, weights=True)
        ),
        ATTENTION,
    ),
    'encoder layer': (
        lambda: Rows(nn.TransformerEncoderLayer(8, 2, 32, dropout=0.0, batch_first=True), 8),
        ATTENTION + STEPS * 2 * 2 * 8 * 32,
    ),
    'attention outside any layer': (
        lambda: Rows(
            nn.Linear(8, 8),
            8,
            lambda layer, rows: functional.scaled_dot_product_attention(
                *[layer(rows)[:, None]] * 3
            )[:, 0],
        ),
        STEPS * (2 * 8 * 8 + 2 * 2 * STEPS * 8),
    ),
    'matrix times vector': (
        lambda: Rows(nn.Linear(8, 8), 8, lambda layer, rows: (rows @ layer.bias)[:, None]),
        STEPS * 2 * 8,
    ),
    'bilinear': (
        lambda: Rows(nn.Bilinear(8, 8, 4), 4, lambda layer, rows: layer(rows, rows)),
        STEPS * 2 * (4 * 8 * 8 + 4 * 8),
    ),
}


@pytest.mark.parametrize('name', LAYERS)
def test_flops_are_those_of_the_matrix_products(name):
    build, flops = LAYERS[name]
    model = build_plugin_model(build, TASK)
    head = 2 * build().out.weight.numel()
    assert model.layers[-1].flops == head
    assert model.forward_flops == flops + head


@pytest.mark.parametrize('name', LAYERS)
def test_gradients_are_those_of_plain_autograd(name):
    module = LAYERS[name][0]()
    model = build_plugin_model(LAYERS[name][0], TASK)
    images, labels = batch(2)
    vector = nn.utils.parameters_to_vector(module.parameters()).detach().numpy()
    gradient = model.losses_and_gradients(np.stack([vector] * 2), images, labels).gradients[1]
    loss = functional.cross_entropy(module(torch.tensor(images[1])), torch.tensor(labels[1]))
    expected = torch.autograd.grad(loss, list(module.parameters()), materialize_grads=True)
    assert gradient == pytest.approx(torch.cat([g.ravel() for g in expected]).numpy(), abs=1e-5)


PLUGIN = '''
import torch
from torch import nn


class Tuned(nn.Module):
    """A frozen layer, a trained one, and a parameter on the root."""

    def __init__(self):
        super().__init__()
        self.scale = nn.Parameter(torch.ones(1))
        self.body, self.head = nn.Linear(64, 64).requires_grad_(False), nn.Linear(64, 10)

    def forward(self, images):
        return self.head(self.body(images.flatten(1)).relu()) * self.scale


BOSPHORUS = {'models': {'tuned': Tuned}}
'''

SCENARIO = """
stop: {rounds: 5}
cluster: {topology: {star: {workers: 2}}}
learning: {data: digits, model: tuned, optimizer: adam, regularization: {l2: 0.1}}
training: all_reduce
"""


@pytest.fixture
def tuned(tmp_path):
    (tmp_path / 'own.py').write_text(PLUGIN)
    (tmp_path / 'run.yaml').write_text(SCENARIO)
    return runpy.run_path(str(tmp_path / 'own.py'))['Tuned']


def bosphorus(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output


def test_root_parameters_add_no_flops_and_frozen_ones_no_bytes(tuned):
    model = build_plugin_model(tuned, TASK)
    layers = [(layer.name, layer.parameters, layer.flops) for layer in model.layers]
    assert layers == [('Tuned', 1, 0), ('body', 0, 8192), ('head', 650, 1280)]
    assert (model.forward_flops, model.bytes) == (9472, 4 * 651)


def test_frozen_layers_shorten_the_backward_pass():
    def passes(*trained):
        def build():
            layers = [nn.Linear(64, 32), nn.Linear(32, 16), nn.Linear(16, 10)]
            for index, layer in enumerate(layers):
                layer.requires_grad_(index in trained)
            return nn.Sequential(nn.Flatten(), *layers)

        return build_plugin_model(build, TASK).gradient_passes

    first, second, head = 64 * 32, 32 * 16, 16 * 10
    forward = first + second + head
    assert passes(0, 1, 2) == 3
    assert passes(2) == pytest.approx(1 + head / forward)
    assert passes(1) == pytest.approx(1 + (second + head) / forward)
    assert passes(0, 2) == pytest.approx(1 + (first + second + 2 * head) / forward)


@pytest.mark.parametrize(
    ('options', 'flops'),
    [([], 8192 + 2 * 1280), (['--set', 'learning.simulate_as={flops: 1 Mflop}'], 3e6)],
)
def test_step_time_reflects_a_frozen_body(tuned, tmp_path, options, flops):
    options = [*options, '--set', 'cluster.device.speed=1 flop/s', '--out', tmp_path / 'runs']
    bosphorus('run', tmp_path / 'run.yaml', '--plugin', tmp_path / 'own.py', *options)
    [file] = tmp_path.rglob('summary.json')
    seconds = json.loads(file.read_text())['simulated_seconds']
    assert seconds == pytest.approx(5 * 32 * flops, rel=1e-3)


def test_frozen_parameters_follow_the_seed(tuned):
    def body(seed):
        learning = Learning.draw(
            digits, iid, lambda task: build_plugin_model(tuned, task), workers=1, seeds=Seeds(seed)
        )
        return learning.model.tensors.frozen_arrays()['body/weight']

    assert (body(1) == body(1)).all()
    assert (body(1) != body(2)).any()


@pytest.mark.parametrize('layers', ['all', 'fitting'])
def test_frozen_bfloat16_weights_are_loaded_kept_and_exported(tuned, tmp_path, layers):
    module = tuned().bfloat16()
    safetensors.save_file(module.state_dict(), tmp_path / 'start.safetensors')
    bosphorus(
        *('run', tmp_path / 'run.yaml', '--plugin', tmp_path / 'own.py', '--no-report'),
        *('--set', f'learning.start={tmp_path / "start.safetensors"}'),
        *('--set', f'learning.start_layers={layers}', '--out', tmp_path / 'runs'),
    )
    bosphorus('export', tmp_path / 'runs', '--weights', tmp_path / 'end.safetensors')
    trained = tuned()
    trained.load_state_dict(safetensors.load_file(tmp_path / 'end.safetensors'))
    assert trained.body.weight.equal(module.body.weight.float())
    assert trained.body.bias.equal(module.body.bias.float())
    assert not trained.head.weight.equal(module.head.weight.float())

    [stored] = (tmp_path / 'runs').rglob('model.npz')
    with use_plugins([tmp_path / 'own.py']):
        model, parameters, *_ = Trained.of(stored, 0)
    images = batch(1)[0]
    expected = trained(torch.tensor(images[0])).detach().numpy()
    assert model.outputs(parameters[None], images)[0] == pytest.approx(expected, abs=1e-6)


def test_a_module_that_is_all_frozen_is_rejected():
    with pytest.raises(DataError, match='requires_grad=True'):
        build_plugin_model(lambda: nn.Linear(4, 2).requires_grad_(False), Task((4,), 2))


@pytest.mark.parametrize('dtype', ['bfloat16', 'float16', 'float32', 'float64'])
def test_weights_of_every_float_type_are_read_exactly(tmp_path, dtype):
    tensor = torch.tensor([[1.5, -3e-3], [6e4, 0.0]]).to(getattr(torch, dtype))
    safetensors.save_file({'a.w': tensor, 'a.count': torch.tensor(3)}, tmp_path / 'w')
    weights = read_weights(tmp_path / 'w')
    assert weights['layout'].tolist() == ['a/w 2x2']
    assert weights['parameters'].tolist() == tensor.float().ravel().tolist()


def test_quantized_and_damaged_weights_are_rejected(tmp_path):
    file = tmp_path / 'w'
    safetensors.save_file({'a.w': torch.ones(2).to(torch.float8_e4m3fn)}, file)
    with pytest.raises(DataError, match=r"'a\.w' has dtype F8_E4M3"):
        read_weights(file)
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(DataError, match='cannot be read as safetensors'):
        read_weights(file)
