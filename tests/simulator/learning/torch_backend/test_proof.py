"""Common architectures are proven and equal their plain loops. Traps fail with their reason."""

import re
from functools import partial

import pytest

from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.results.traces import read_manifest

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend import usual_modules as usual  # noqa: E402 - torch
from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    assert_trained_like,
    on,
    plain_loop,
    run,  # noqa: F401 - a fixture
)

# ruff: noqa: F811 - the fixture
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
IMAGE = 3, usual.SIDE, usual.SIDE


def samples_for(module):
    if isinstance(module, usual.Gpt | usual.Lstm):
        return torch.utils.data.TensorDataset(*torch.randint(usual.CLASSES, (2, 10, usual.LENGTH)))
    shape = (10, *IMAGE[1:]) if isinstance(module, usual.UNet) else (10,)
    return torch.utils.data.TensorDataset(torch.randn(10, *IMAGE), torch.randint(5, shape))


def engine_of(results):
    model = read_manifest(results.folders[0])['model']
    return model['engine'], model['engine_reason']


@pytest.mark.parametrize('name', ['ResNet', 'DenseNet', 'UNet', 'Vit', 'Gpt', 'Lstm'])
def test_a_common_architecture_is_not_watched_and_equals_its_plain_loop(run, name):
    module = getattr(usual, name)()
    samples = samples_for(module)
    results = run(module, samples)
    assert engine_of(results)[1].endswith('fewer than 5 workers compute together')

    def loss(outputs, targets):
        is_sequence = outputs.ndim == 3
        return functional.cross_entropy(outputs.mT if is_sequence else outputs, targets)

    assert_trained_like(results, plain_loop(module, on(samples, loss)))


@pytest.mark.parametrize(
    'loss',
    [
        nn.CrossEntropyLoss(torch.arange(1.0, 6.0), label_smoothing=0.1),
        partial(functional.cross_entropy, label_smoothing=0.1),
    ],
    ids=['weights', 'partial'],
)
def test_a_small_proven_module_takes_vmap_with_any_loss_of_pytorch(run, loss):
    module = usual.DenseNet()
    samples = samples_for(module)
    results = run((module, loss), samples, clients=5)
    assert engine_of(results)[0] == 'vmap'
    assert_trained_like(results, plain_loop(module, on(samples, loss)))


class ListedWeights(nn.Module):
    def __init__(self):
        super().__init__()
        self.first = nn.Parameter(torch.randn(3, 4))
        self.head, self.weights = nn.Linear(4, usual.CLASSES), [self.first]

    def forward(self, x):
        return self.head(torch.tanh(x.mean((2, 3)) @ self.weights[0]))


def test_parameters_in_a_plain_list_are_trained(run):
    module = ListedWeights()
    samples = samples_for(module)
    results = run(module, samples, clients=5)
    assert engine_of(results)[1].endswith('through a plain list')
    assert_trained_like(results, plain_loop(module, on(samples, functional.cross_entropy)))


def obstacle_of(module):
    task = Task(IMAGE, usual.CLASSES, is_native=True)
    return build_plugin_model(lambda: module, task).engines.proofs.obstacle


def trap(change):
    return type('Trap', (usual.Trap,), {'change': change})()


@pytest.mark.parametrize('name', usual.TRAPS)
def test_a_trap_fails_the_proof(name):
    change, reason = usual.TRAPS[name]
    assert re.search(reason, obstacle_of(trap(change)))


def test_a_hook_fails_the_proof_that_the_module_passes_without_it():
    module = trap(lambda _, x, y: y + x.clone().mul_(2).mean() + torch.randn_like(y))
    assert not obstacle_of(module)
    module.head.register_forward_hook(lambda *_: None)
    assert obstacle_of(module) == 'it has a hook'


def test_the_manifest_says_why_a_module_is_watched(run):
    module = trap(usual.count_calls)
    engine, reason = engine_of(run(module, samples_for(module), clients=5))
    assert engine == 'eager'
    assert reason.endswith('it is watched for state, since it changes its attribute `calls`')
