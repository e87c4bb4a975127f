"""CUDA graphs replace only passes that they can repeat. These tests need `--device=standin`."""

import warnings
from copy import deepcopy

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.learning.torch_backend import device
from bosphorus.simulator.learning.torch_backend.capture import graphs, lanes
from bosphorus.simulator.learning.torch_backend.workers.training import TrainingLoop
from tests.simulator.resume.conftest import assert_same_results, digits

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('gpu')]
nn, functional = torch.nn, torch.nn.functional


class Net(nn.Module):
    """It has running statistics, samples in training, and calls functions and methods."""

    def __init__(self):
        super().__init__()
        self.features = nn.Sequential(nn.Conv2d(1, 4, 3), nn.BatchNorm2d(4), nn.Dropout(0.3))
        self.head = nn.Linear(36, 10)

    def forward(self, images):
        hidden = functional.max_pool2d(self.features(images.view(-1, 1, 8, 8)).relu(), 2)
        return self.change(self.head(hidden.reshape(hidden.size(0), -1)))

    def change(self, outputs):
        return outputs


class ReadsRound(Net):
    def change(self, outputs):
        return functional.leaky_relu(outputs, 1 / bosphorus.current_round())


class Counts(Net):
    passes = 0

    def change(self, outputs):
        self.passes += self.training
        return functional.leaky_relu(outputs, 1 / (1 + self.passes))


class Branches(Net):
    def change(self, outputs):
        return outputs.tanh() if outputs.mean() > 0 else outputs


class Samples(Net):
    def change(self, outputs):
        return functional.leaky_relu(outputs, np.random.rand())


def hooked():
    module = Net()
    module.head.register_forward_hook(lambda _, __, outputs: outputs / bosphorus.current_round())
    return module


@pytest.fixture
def run(tmp_path_factory, monkeypatch):
    """Return the folder of a run, and the number of passes that its graphs have computed."""
    replay = graphs.CapturedPass.__call__

    def run(module, training='fedavg', *, is_eager=False, **learning):
        calls = []
        content = digits(training, 3, learning={'model': deepcopy(module), **learning})
        with monkeypatch.context() as patch, warnings.catch_warnings(action='ignore'):
            counted = lambda *args, **options: calls.append(1) or replay(*args, **options)
            patch.setattr(graphs.CapturedPass, '__call__', counted)
            if is_eager:
                patch.setattr(TrainingLoop, '_captured', lambda *_: None)
            out = tmp_path_factory.mktemp('runs')
            return bosphorus.run(content, out=out, progress=False).folders[0], len(calls)

    return run


TRAININGS = {
    'gradients': ('ddp', {}),
    'local steps': ({'fedavg': {'local_steps': 3}}, {'optimizer': {'adam': {'lr': 0.01}}}),
    'short last batch': ({'fedavg': {'local_epochs': 1}}, {'batch_size': 100}),
    'asynchronous': ({'parameter_server': {'sync': 'asp'}}, {}),
    'regularized': ('gossip', {'regularization': {'l2': 0.01, 'max_grad_norm': 0.5}}),
}


@pytest.mark.parametrize('on_device', [True, False])
@pytest.mark.parametrize('name', TRAININGS)
def test_graphs_give_the_bits_of_eager_passes_on_any_number_of_streams(
    run, monkeypatch, name, on_device
):
    if on_device:
        monkeypatch.setattr(device, 'MIN_PARAMETERS', 0)
    module, (training, learning) = Net(), TRAININGS[name]
    found, replays = run(module, training, **learning)
    monkeypatch.setattr(lanes, 'MAX_LANES', 1)
    expected, _ = run(module, training, is_eager=True, **learning)
    assert replays >= 15
    assert_same_results(found, expected)


@pytest.mark.parametrize('build', [ReadsRound, Counts, Branches, Samples, hooked])
def test_a_module_that_may_change_its_operations_trains_eagerly(run, build):
    assert run(build(), 'ddp')[1] == 0


def test_a_loss_of_the_user_trains_eagerly(run):
    def loss(outputs, targets):
        return functional.cross_entropy(outputs, targets) / bosphorus.current_round()

    assert run((Net(), loss), 'ddp')[1] == 0


def test_a_graph_that_differs_from_its_eager_pass_is_dropped(run, monkeypatch, gpu):
    module = Net()
    expected, _ = run(module, 'ddp', is_eager=True)
    monkeypatch.setattr(getattr(torch, gpu).CUDAGraph, 'replay', lambda _: None)
    found, replays = run(module, 'ddp')
    assert replays == 1
    assert_same_results(found, expected)
