"""A twin in whole runs: algorithms, optimizers, threads, resuming, and the line of `check`."""

from concurrent.futures import ThreadPoolExecutor
from functools import wraps
from unittest.mock import patch

import numpy as np
import pytest
import yaml
from click.testing import CliRunner

import bosphorus
from bosphorus.plugin import Optimizer, algorithm
from bosphorus.simulator.cli.check import check
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients import engine, layers, requests
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.learning.models.kernels.mlp import CompiledMlp
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.engines.twins import chain
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.proofs import screening
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from tests.simulator.learning.twins.runs import assert_same_outcome, scenario, train
from tests.simulator.resume.conftest import (
    ALWAYS,
    assert_same_results,
    attempt,
    digits,
    uninterrupted,
)

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('on_cpu')]
nn, functional = torch.nn, torch.nn.functional

IMAGE = 8, 8
MOMENTUM = {'sgd': {'lr': 0.02, 'momentum': 0.9, 'weight_decay': 0.01}}
# A bias before batch normalization has no gradient, and a tiny `eps` amplifies its rounding errors.
ADAM = {'adam': {'lr': 0.002, 'eps': 1e-3}}
LOCAL_SGD = {'all_reduce': {'local_steps': 3}}


class Mlp(nn.Module):
    """Large enough for the MLP kernel. It has no kinks, so rounding errors stay small."""

    def __init__(self):
        super().__init__()
        self.out = nn.Linear(70, 10)
        self.hidden = nn.Sequential(nn.Linear(64, 70), nn.BatchNorm1d(70), nn.Tanh(), nn.Dropout())

    def forward(self, images):
        return self.out(self.hidden(images.view(-1, 64)))


class Cnn(nn.Module):
    def __init__(self):
        super().__init__()
        self.features = nn.Sequential(nn.Conv2d(1, 16, 3), nn.Tanh(), nn.AvgPool2d(2), nn.Dropout())
        self.out = nn.Linear(144, 10)

    def forward(self, images):
        return self.out(torch.flatten(self.features(images), 1))


def scheduled_sgd(module):
    optimizer = torch.optim.SGD(module.parameters(), 0.02, momentum=0.5)
    return optimizer, torch.optim.lr_scheduler.StepLR(optimizer, 2, 0.5)


def clamping_sgd(module):
    module.out.weight.register_hook(lambda gradient: gradient.clamp(-0.01, 0.01))
    return torch.optim.SGD(module.parameters(), 0.02)


def sgd_without_dropout(module):
    for layer in module.modules():
        if isinstance(layer, nn.Dropout):
            layer.eval()
    return torch.optim.SGD(module.parameters(), 0.02)


def normalized_sgd(*, lr: float = 0.05) -> Optimizer:
    """Takes one worker at a time, as the optimizer of a module may."""

    def update(gradient, state, parameters, factor=1.0):
        return parameters - lr * factor * gradient / np.linalg.norm(gradient), state

    return Optimizer(lambda _: (), update)


def doubled_loss(module, batch):
    return 2 * functional.cross_entropy(module(batch[0]), batch[1])


@algorithm
def late_step(node):
    """All-reduce that passes a step of its own in one round."""
    for _ in node.rounds():
        gradient = yield node.gradient(node.model, step=doubled_loss if node.round == 3 else None)
        node.apply((yield node.all_reduce(gradient)))


def halved_gradient_norm(module, batch):
    module.out.bias.register_hook(lambda gradient: gradient / 2)
    doubled_loss(module, batch).backward()
    return module.out.bias.grad.norm()


@algorithm
def hooking_call(node):
    """All-reduce with a function whose gradient hook must be gone in the next call."""
    for _ in node.rounds():
        norm = yield node.call(halved_gradient_norm, node.model, node.next_batch())
        gradient = yield node.gradient(node.model)
        node.apply((yield node.all_reduce(gradient * float(norm))))


IN_TWIN = {
    'hooking call': {'training': hooking_call},
    'ddp': {'training': 'ddp', 'optimizer': MOMENTUM},
    'augmentation': {'augmentation': {'crop': 1, 'flip': True}},
    'gossip': {'training': 'gossip'},
    'median': {'training': {'parameter_server': {'aggregation': 'median'}}},
    'momentum': {
        'training': LOCAL_SGD,
        'optimizer': MOMENTUM,
        'lr_schedule': {'step': {'every': 2}},
    },
    'adam': {'training': LOCAL_SGD, 'optimizer': ADAM},
    'scaffold': {'training': {'scaffold': {'local_steps': 3}}},
    'fedprox': {'training': {'fedprox': {'local_steps': 3}}, 'optimizer': ADAM},
    'regularization': {'regularization': {'l2': 0.1, 'max_grad_norm': 1, 'max_norm': 0.5}},
    'torch gradient step': {'training': 'all_reduce', 'optimizer': scheduled_sgd},
}
IN_LOOP = {
    'torch local steps': {'optimizer': scheduled_sgd},
    'plug-in optimizer': {'optimizer': normalized_sgd},
    'hooking optimizer': {'training': 'all_reduce', 'optimizer': clamping_sgd},
    'mode-setting optimizer': {'training': 'all_reduce', 'optimizer': sgd_without_dropout},
    'accumulation': {'gradient_accumulation_steps': 2},
    'late step': {'training': late_step},
}


def compare_backends(folder, model, **settings):
    outcome = train(folder, scenario(folder, model, IMAGE, **settings))
    expected = train(folder, scenario(folder, model, IMAGE, backend='torch', **settings))
    assert_same_outcome(outcome, expected)
    return outcome


@pytest.mark.parametrize('model', [Mlp, Cnn])
@pytest.mark.parametrize('name', IN_TWIN | IN_LOOP)
def test_a_run_agrees_with_the_torch_backend(tmp_path, model, name):
    outcome = compare_backends(tmp_path, model, **(IN_TWIN | IN_LOOP)[name])
    assert outcome.used_loop == (name in IN_LOOP)


def test_batch_normalization_of_a_single_sample_runs_in_pytorch(tmp_path):
    assert compare_backends(tmp_path, Mlp, training={'fedavg': {'local_epochs': 1}}).used_loop


@pytest.mark.parametrize('optimizer', [MOMENTUM, ADAM])
def test_the_kernel_applies_the_local_steps(tmp_path, optimizer):
    with patch.object(CompiledMlp, 'run', autospec=True, side_effect=CompiledMlp.run) as kernel:
        train(tmp_path, scenario(tmp_path, Mlp, IMAGE, optimizer=optimizer))
    steps = [call for call in kernel.call_args_list if getattr(call.args[-1], 'moments', ())]
    assert len(steps) == 5 * 4 * 4


@pytest.mark.parametrize('model', [Mlp, Cnn])
def test_threads_and_chunks_change_no_bit(tmp_path, monkeypatch, model):
    content = scenario(tmp_path, model, IMAGE, optimizer=MOMENTUM)
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)
    together = train(tmp_path, content)
    with ThreadPoolExecutor(3) as threads:
        monkeypatch.setattr(gradient_threads, 'THREAD_FLOPS', 0)
        monkeypatch.setattr(gradient_threads, '_threads', lambda: threads)
        monkeypatch.setattr(layers, 'chunks', lambda n, _: [slice(k, k + 1) for k in range(n)])
        assert_same_outcome(train(tmp_path, content), together, tolerance=0)


def test_a_request_takes_its_path_whatever_is_computed_with_it(rng):
    model = build_plugin_model(Cnn, Task(IMAGE, 10))
    samples = Samples(rng.random((8, *IMAGE), np.float32), np.arange(8))
    fields = model.init(rng), np.arange(8)[None], np.zeros((1, 8, 1)), requests.GRADIENT, (), None
    turn = requests.Turn()
    plain = requests.GradientRequest(*fields)
    with_turn = requests.GradientRequest(*fields, turn=turn)
    [alone] = engine.compute_batch(model, samples, [plain])
    *_, last = engine.compute_batch(model, samples, [plain, with_turn, plain])
    np.testing.assert_array_equal(last[0], alone[0])
    assert turn.position.steps == 1


def test_a_hook_from_an_optimizer_function_applies_to_stock_layers(tmp_path):
    """Five workers of a small module would share a `vmap` call, which runs no hooks."""

    def blocking_sgd(module):
        module[1].bias.register_hook(torch.zeros_like)
        return torch.optim.SGD(module.parameters(), 0.1)

    module = nn.Sequential(nn.Flatten(), nn.Linear(64, 10))
    learning = {'model': module, 'optimizer': blocking_sgd, 'backend': 'torch'}
    trained = train(tmp_path, digits('all_reduce', learning=learning)).arrays['parameters']
    assert trained[-10:].tolist() == module[1].bias.tolist()


def test_jobs_change_no_bit(tmp_path):
    content = digits(LOCAL_SGD, 4, learning={'model': Mlp}, vary={'seed': [1, 2]})
    serial, parallel = (
        bosphorus.run(content, out=tmp_path / str(jobs), jobs=jobs, progress=False, device='cpu')
        for jobs in (1, 2)
    )
    for folders in zip(serial.folders, parallel.folders, strict=True):
        assert_same_results(*folders)


@pytest.mark.parametrize('model', [Mlp, Cnn])
def test_a_killed_run_resumes_to_the_same_bits(tmp_path, model):
    content = digits(LOCAL_SGD, learning={'model': 'net', 'optimizer': ADAM})
    with use_plugins([], [Component('models', 'net', model)]) as plugins:
        expected = uninterrupted(content, tmp_path, plugins=plugins)
        assert not attempt(content, tmp_path / 'cut', ALWAYS, plugins=plugins, kill=4).is_finished
        resumed = attempt(content, tmp_path / 'cut', ALWAYS, plugins=plugins)
    assert resumed.resumed_round
    assert_same_results(resumed.folder, expected.folder)


def reason_of(module):
    model = build_plugin_model(lambda: module, Task(IMAGE, 10))
    assert model.engines.proofs.twin is None
    return model.engines.proofs.twin_reason


@pytest.mark.parametrize(
    ('name', 'version', 'words'),
    [
        ('NEWEST_PYTHON', (3, 10), 'version of Python'),
        ('NEWEST_TRIED', '2.2', 'version of PyTorch'),
    ],
)
def test_an_unknown_version_gets_no_twin(monkeypatch, name, version, words):
    monkeypatch.setattr(screening, name, version)
    assert words in reason_of(Mlp())


@pytest.mark.parametrize('name', ['dropout', 'batch_norm', 'cross_entropy'])
def test_a_patched_pytorch_gets_no_twin(monkeypatch, name):
    original = getattr(functional, name)

    @wraps(original)
    def patched(*arguments, **options):
        return original(*arguments, **options) * bosphorus.current_round()

    monkeypatch.setattr(functional, name, patched)
    assert f'`{name}` is patched' in reason_of(Mlp())


def test_the_trial_gradient_finds_a_wrong_translation_despite_zero_weights(monkeypatch):
    module, activation = Cnn(), chain.activation
    for parameter in module.parameters():
        nn.init.zeros_(parameter)
    monkeypatch.setattr(chain, 'activation', lambda _, shape: activation('relu', shape))
    assert 'trial gradient' in reason_of(module)


PLUGIN = '''
import torch

class Net(torch.nn.Module):
    """A linear classifier."""

    def __init__(self, *, squashes: bool = False):
        super().__init__()
        self.squashes = squashes
        self.out = torch.nn.Linear(64, 10)

    def forward(self, images):
        logits = self.out(images.flatten(1))
        return torch.sin(logits) if self.squashes else logits

BOSPHORUS = {'models': {'net': Net}}
'''


def test_check_names_the_path_of_each_module_without_a_warning(tmp_path):
    variants = {
        'plain': {},
        'odd': {'learning': {'model': {'net': {'squashes': True}}}},
        'off': {'learning': {'backend': 'torch'}},
    }
    content = scenario(tmp_path, 'net', IMAGE) | {'variants': variants}
    (tmp_path / 'net.py').write_text(PLUGIN)
    (tmp_path / 'study.yaml').write_text(yaml.safe_dump(content, sort_keys=False))
    arguments = [str(tmp_path / 'study.yaml'), '--plugin', str(tmp_path / 'net.py')]
    output = CliRunner().invoke(check, arguments, catch_exceptions=False).output
    reason = 'it is a chain of supported layers'
    few = 'its engine is `eager`, because fewer than 5 workers compute together'
    assert output.splitlines()[-3:] == [
        f'plain: Net trains with the built-in kernels, because {reason}; its engine is `twin`',
        'odd: Net trains in PyTorch, because it uses `torch.sin`; ' + few,
        'off: Net trains in PyTorch, because `learning.backend` is `torch`; ' + few,
    ]
    assert 'warning' not in output


@pytest.mark.parametrize('layout', ['channels_first', 'channels_last'])
def test_a_chain_that_flattens_color_images_reads_them_as_pytorchs_loop_does(tmp_path, layout):
    torch.manual_seed(0)
    module = nn.Sequential(nn.Flatten(), nn.Linear(60, 8), nn.Tanh(), nn.Linear(8, 10))

    def outcome(**learning):
        content = scenario(tmp_path, module, (3, 4, 5), **learning)
        content['learning']['data']['npz']['layout'] = layout
        return train(tmp_path, content)

    twin, loop = outcome(), outcome(backend='torch')
    assert (twin.used_loop, loop.used_loop) == (False, True)
    assert_same_outcome(twin, loop)
