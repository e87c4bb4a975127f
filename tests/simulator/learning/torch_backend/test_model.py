"""Modules of torch as models; and our own models against torch's gradients of the same."""

import json
import runpy

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.host.devices import device_type
from bosphorus.simulator.learning import Learning, Task
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.learning.torch_backend.model import TorchModel, build_plugin_model
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.shipped import home

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = pytest.mark.torch
load_file = pytest.importorskip('safetensors.numpy').load_file
nn = torch.nn


def net(task, *, width=16, dropout=0.0):
    """A hidden layer."""

    def build():
        return nn.Sequential(
            nn.Flatten(),
            nn.Linear(64, width),
            nn.ReLU(),
            nn.Dropout(dropout) if dropout else nn.Identity(),
            nn.Linear(width, task.outputs),
        )

    return build_plugin_model(build, task)


TASK = Task((8, 8), 10)


def ours(parameters, width=16):
    """Our parameters from torch's, whose matrices lie the other way round."""
    w1, b1, w2, b2 = np.split(parameters, np.cumsum([64 * width, width, 10 * width]))
    return np.concatenate(
        [w1.reshape(width, 64).T.ravel(), b1, w2.reshape(10, width).T.ravel(), b2]
    )


def batch(workers=3, seed=0):
    rng = np.random.default_rng(seed)
    images = rng.random((workers, 12, 8, 8), dtype=np.float32)
    return images, rng.integers(0, 10, (workers, 12))


def test_a_module_matches_the_builtin_model():
    theirs, model = net(TASK), mlp(TASK, hidden=[16])
    assert theirs.dimension == model.dimension
    assert theirs.forward_flops == sum(part.flops for part in model.layers if part.arrays)
    parameters = np.stack([theirs.init(np.random.default_rng(k)) for k in range(3)])
    found = theirs.losses_and_gradients(parameters, *batch())
    wanted = model.losses_and_gradients(np.stack([ours(p) for p in parameters]), *batch())
    assert found.losses == pytest.approx(wanted.losses, rel=1e-5)
    mine = np.stack([ours(gradient) for gradient in found.gradients])
    assert mine == pytest.approx(wanted.gradients, abs=1e-6)
    evaluated = theirs.evaluate(parameters, *digits().test)
    known = model.evaluate(np.stack([ours(p) for p in parameters]), *digits().test)
    assert evaluated.loss == pytest.approx(known.loss, rel=1e-5)
    assert evaluated.accuracy == pytest.approx(known.accuracy)


def test_regression_loss_is_the_same_in_both_backends():
    task = Task((8, 8), 10, labels=False)
    theirs, model = net(task), mlp(task, hidden=[16])
    parameters, wanted = theirs.init(np.random.default_rng(0)), np.random.default_rng(1)
    images, values = batch(workers=1)[0], wanted.random((1, 12, 10), np.float32)
    found = theirs.losses_and_gradients(parameters[None], images, values)
    known = model.losses_and_gradients(ours(parameters)[None], images, values)
    assert found.losses == pytest.approx(known.losses, rel=1e-5)
    assert ours(found.gradients[0]) == pytest.approx(known.gradients[0], abs=1e-6)
    assert theirs.evaluate(parameters, images[0], values[0]).loss == pytest.approx(known.losses[0])
    assert theirs.loss_name == model.loss_name == 'squared_error'


def test_builtin_convolutions_match_torch():
    """The same network once more, channels first as torch has it."""
    model = cnn(TASK, channels=[4, 6])
    parameters = model.init(np.random.default_rng(1))
    images, labels = batch(workers=1)
    gradient = model.losses_and_gradients(parameters[None], images, labels).gradients[0]
    arrays = [(a.place, a.shape) for part in model.layers for a in part.arrays.values()]
    leaves = [torch.tensor(parameters[p].reshape(s), requires_grad=True) for p, s in arrays]
    k1, b1, k2, b2, w, b = leaves
    signal = torch.tensor(images[0][:, None])
    for kernel, bias in ((k1, b1), (k2, b2)):
        activated = nn.functional.conv2d(signal, kernel.permute(3, 2, 0, 1), bias, padding=1).relu()
        signal = nn.functional.max_pool2d(activated, 2)
    outputs = signal.permute(0, 2, 3, 1).flatten(1) @ w + b
    nn.functional.cross_entropy(outputs, torch.tensor(labels[0])).backward()
    wanted = np.concatenate([leaf.grad.numpy().ravel() for leaf in leaves])
    assert gradient == pytest.approx(wanted, abs=2e-6)


def test_workers_train_a_module():
    learning = Learning.draw(digits, iid, net, workers=4, seeds=Seeds(1))
    parameters, descent = learning.initial, sgd(lr=0.3)
    for _ in range(150):
        mean = np.mean(learning.gradients(range(4), parameters), axis=0)
        parameters, _ = descent.update(mean, (), parameters)
    assert learning.evaluate(parameters).accuracy > 0.9


def test_dropout_draws_from_the_worker_s_stream_and_leaves_torch_s_own_alone():
    model = net(TASK, dropout=0.5)
    parameters = np.repeat(model.init(np.random.default_rng(0))[None], 2, axis=0)
    images, labels = batch(workers=1)
    same = (np.repeat(images, 2, axis=0), np.repeat(labels, 2, axis=0))
    state = torch.random.get_rng_state()
    noise = np.random.default_rng(1).random((2, 12, 1), dtype=np.float32)
    first, again = (model.losses_and_gradients(parameters, *same, noise) for _ in range(2))
    other = model.losses_and_gradients(parameters, *same, noise / 2)
    assert (first.losses == again.losses).all()
    assert first.losses[0] != first.losses[1]
    assert first.losses[0] != other.losses[0]
    assert (torch.random.get_rng_state() == state).all()


class Masked(nn.Module):
    """Sees half of the pixels, by a buffer that never changes."""

    def __init__(self):
        super().__init__()
        self.inner = nn.Linear(64, 10)
        self.register_buffer('mask', torch.arange(64) % 2 / 1.0)

    def forward(self, images):
        return self.inner(images.flatten(1) * self.mask)


def test_constant_buffers_are_accepted():
    model = build_plugin_model(Masked, TASK)
    parameters = model.init(np.random.default_rng(0))[None]
    gradient = model.losses_and_gradients(parameters, *batch(workers=1)).gradients[0]
    by_pixel = np.abs(gradient[:640].reshape(10, 64)).sum(axis=0)
    assert (by_pixel[::2] == 0).all()
    assert (by_pixel[1::2] > 0).any()


def test_a_single_output_unit_classifies_two_classes():
    model = build_plugin_model(lambda: nn.Linear(4, 1), Task((4,), 2))
    inputs = np.random.default_rng(0).standard_normal((50, 4)).astype(np.float32)
    parameters = np.array([1, 0, 0, 0, 0], np.float32)
    assert model.evaluate(parameters, inputs, (inputs[:, 0] > 0).astype(int)).accuracy == 1


def test_sequences_of_tokens_are_evaluated_by_their_targets():
    """Steps without a target count for nothing."""
    task = Task((3,), 5, tokens=5, steps=3)
    model = build_plugin_model(lambda: nn.Embedding(5, 5), task)
    parameters = 9 * np.eye(5, dtype=np.float32).ravel()  # predicts what it sees
    tokens = np.array([[0, 1, 2], [3, 4, 0]])
    evaluated = model.evaluate(parameters, tokens, np.array([[0, 1, -1], [3, 0, -1]]))
    assert evaluated.accuracy == 0.75
    assert evaluated.perplexity == pytest.approx(np.exp(evaluated.loss))


def test_a_module_may_come_with_a_custom_loss():
    def half(outputs, wanted):
        return nn.functional.cross_entropy(outputs, wanted) / 2

    parameters = np.zeros((1, 650), np.float32)
    flat = nn.Sequential(nn.Flatten(), nn.Linear(64, 10))
    found = build_plugin_model(lambda: (flat, half), TASK).losses_and_gradients(
        parameters, *batch(1)
    )
    assert found.losses == pytest.approx(np.log(10) / 2)


def test_workers_are_batched_up_to_the_memory_limit():
    small, large = (net(TASK, width=width) for width in (4, 4000))
    assert isinstance(small, TorchModel)
    assert small.footprint(10) < large.footprint(10) < large.footprint(1000)


def test_gpu_results_match_the_cpu(gpu):
    model, ours_ = net(TASK), mlp(TASK, hidden=[16])
    parameters = np.stack([model.init(np.random.default_rng(k)) for k in range(3)])
    wanted = ours_.losses_and_gradients(np.stack([ours(p) for p in parameters]), *batch())
    found = model.losses_and_gradients(parameters, *batch())
    assert found.losses == pytest.approx(wanted.losses, rel=1e-4)
    assert model.device.startswith(gpu.partition(':')[0])


PLUGIN = '''
import torch
from torch import nn


def tiny(task, *, width: int = 8):
    """A tiny network."""
    return nn.Sequential(
        nn.Flatten(), nn.LazyLinear(width), nn.Tanh(), nn.Linear(width, task.outputs)
    )


class Plain(nn.Module):
    """A class that knows nothing of this project."""

    def __init__(self, width: int = 4, classes=10):
        super().__init__()
        self.first, self.second = nn.Linear(64, width), nn.Linear(width, classes)

    def forward(self, images):
        return self.second(self.first(images.flatten(1)).relu())


BOSPHORUS = {'models': {'tiny': tiny, 'plain': Plain}}
'''


def bosphorus(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result


@pytest.mark.parametrize('model', ['tiny', 'plain'])
def test_a_plugin_provides_a_module_to_a_scenario(tmp_path, model):
    plugin, scenario = tmp_path / 'own.py', tmp_path / 'run.yaml'
    plugin.write_text(PLUGIN)
    scenario.write_text(
        'stop: {rounds: 5}\ncluster: {topology: {star: {workers: 3, servers: 1}}}\n'
        f'learning: {{data: digits, model: {{{model}: {{width: 4}}}}, optimizer: sgd}}\n'
        'training: parameter_server\n'
    )
    options = ['--plugin', plugin, '--no-report']
    bosphorus('run', scenario, *options, '--out', tmp_path / 'runs')
    [manifest] = (tmp_path / 'runs').rglob('manifest.json')
    assert json.loads(manifest.read_text())['model']['device_type'] == device_type('auto')

    # what was learned is a file that torch reads, and that another run starts from
    weights = tmp_path / 'for others' / 'weights.safetensors'
    bosphorus('export', tmp_path / 'runs', '--weights', weights)
    names = {'plain': 'second.bias', 'tiny': '3.bias'}
    assert load_file(weights)[names[model]].shape == (10,)
    start = ['--set', f'learning.start={weights}', '--set', 'learning.optimizer.sgd.lr=1e-30']
    bosphorus('run', scenario, *options, *start, '--out', tmp_path / 'again')
    [first], [second] = ((tmp_path / name).rglob('model.npz') for name in ('runs', 'again'))
    with np.load(first) as before, np.load(second) as after:
        assert (before['parameters'] == after['parameters']).all()


def test_a_plugin_s_module_keeps_its_contract(tmp_path):
    (tmp_path / 'own.py').write_text(PLUGIN)
    found = bosphorus('check', tmp_path / 'own.py')
    assert found.stdout.count('ok      The gradient matches finite differences') == 2


def test_the_module_template_runs_in_its_scenario(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    bosphorus('new', 'module', 'smooth')
    few = ['--set', 'stop.rounds=3', '--seed', 1, '--no-report']
    bosphorus('run', 'smooth.yaml', '--plugin', 'smooth.py', *few)
    assert len([*tmp_path.rglob('model.npz')]) == 2


def test_the_shipped_resnet_runs_in_its_scenario(tmp_path):
    plugin = home() / 'torch' / 'resnet18.py'
    full = runpy.run_path(str(plugin))['ResNet18'](TASK)
    assert sum(parameter.numel() for parameter in full.parameters()) > 11e6
    narrow = ['learning.model.resnet18.width=16', 'cluster.topology.star.workers=2']
    # Evaluating on all digits would take most of the time.
    train, subset = digits().train, tmp_path / 'digits.npz'
    np.savez(subset, inputs=train.inputs[:100], targets=train.targets[:100])
    short = ['stop.rounds=4', f'learning.data={{npz: {{path: {subset}}}}}']
    few = [word for setting in [*narrow, *short] for word in ('--set', setting)]
    scenario = plugin.with_suffix('.yaml')
    bosphorus('run', scenario, '--plugin', plugin, *few, '--no-report', '--out', tmp_path)
    first, _ = tmp_path.rglob('model.npz')
    with np.load(first) as model:  # the built-in `resnet18` has running statistics
        assert not len(model.get('statistics', ()))


def test_a_running_mean_is_exchanged_if_its_first_inputs_are_zero():
    module = nn.Sequential(nn.Flatten(), nn.Linear(64, 10, bias=False), nn.BatchNorm1d(10))
    nn.init.zeros_(module[1].weight)
    model = build_plugin_model(lambda: module, TASK)
    images, labels = batch(workers=1)
    result = model.losses_and_gradients(np.ones((1, model.dimension), np.float32), images, labels)
    sums = images.sum(axis=(2, 3))
    expected = np.repeat([sums.mean(), sums.var(ddof=1)], 10)
    np.testing.assert_allclose(result.statistics[0], expected, rtol=1e-4)


def test_parameters_that_share_only_their_memory_are_rejected():
    module = nn.Sequential(nn.Flatten(), nn.Linear(64, 64), nn.Linear(64, 64), nn.Linear(64, 10))
    module[2].weight.data = module[1].weight.data.t()
    with pytest.raises(DataError, match=r'`1\.weight` and `2\.weight` share their memory'):
        build_plugin_model(lambda: module, TASK)
    module[2].weight = module[1].weight
    with collect_warnings() as messages:
        build_plugin_model(lambda: module, TASK)
    assert not messages
