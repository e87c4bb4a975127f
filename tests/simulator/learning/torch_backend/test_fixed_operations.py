"""A module with fixed operations is not watched, and has the results of one that is."""

import warnings
from copy import deepcopy

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.learning.torch_backend.engines import selection
from tests.simulator.resume.conftest import assert_same_results, digits

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = pytest.mark.torch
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


class SamplesInEvaluation(Net):
    def __init__(self):
        super().__init__()
        del self.features[-1]  # training must not sample

    def change(self, outputs):
        return outputs if self.training else functional.gumbel_softmax(outputs)


class HasPlainWeight(Net):
    """`module.to` leaves this weight on the CPU."""

    def __init__(self):
        super().__init__()
        self.projection = nn.Linear(10, 10, bias=False)
        del self.projection.weight
        self.projection.weight = torch.randn(10, 10) / 3

    def change(self, outputs):
        return self.projection(outputs)


class HasOwnStatistics(Net):
    """Its outputs start at zero, so trial passes do not change the running mean."""

    def __init__(self):
        super().__init__()
        self.head.weight.data.zero_()
        self.head.bias.data.zero_()
        self.register_buffer('mean', torch.zeros(10))
        self.register_buffer('variance', torch.ones(10))

    def change(self, outputs):
        return functional.batch_norm(outputs, self.mean, self.variance, training=self.training)


def hooked():
    module = Net()
    module.head.register_forward_hook(lambda _, __, outputs: outputs / bosphorus.current_round())
    return module


@pytest.fixture
def run(tmp_path_factory, monkeypatch):
    """Return the folder of a run, and whether its module was proven to have fixed operations."""
    prove = selection.find_obstacle

    def run(module, training='fedavg', *, may_prove=True, **learning):
        proofs = []

        def recorded(*arguments):
            proofs.append(prove(*arguments) if may_prove else 'the test requires it')
            return proofs[-1]

        content = digits(training, 3, learning={'model': deepcopy(module), **learning})
        with monkeypatch.context() as patch, warnings.catch_warnings(action='ignore'):
            patch.setattr(selection, 'find_obstacle', recorded)
            out = tmp_path_factory.mktemp('runs')
            return bosphorus.run(content, out=out, progress=False).folders[0], '' in proofs

    return run


TRAININGS = {
    'gradients': ('ddp', {}),
    'local steps': ({'fedavg': {'local_steps': 3}}, {'optimizer': {'adam': {'lr': 0.01}}}),
    'short last batch': ({'fedavg': {'local_epochs': 1}}, {'batch_size': 100}),
    'asynchronous': ({'parameter_server': {'sync': 'asp'}}, {}),
    'regularized': ('gossip', {'regularization': {'l2': 0.01, 'max_grad_norm': 0.5}}),
}


@pytest.mark.parametrize('name', TRAININGS)
def test_a_proven_module_has_the_results_of_a_watched_one(run, name):
    module, (training, learning) = Net(), TRAININGS[name]
    found, is_proven = run(module, training, **learning)
    assert is_proven
    assert_same_results(found, run(module, training, may_prove=False, **learning)[0])


@pytest.mark.parametrize('build', [SamplesInEvaluation, HasPlainWeight, HasOwnStatistics])
def test_the_proof_changes_no_result_of_an_unusual_module(run, build):
    module, training = build(), {'fedavg': {'local_steps': 3}}
    assert_same_results(run(module, training)[0], run(module, training, may_prove=False)[0])


@pytest.mark.parametrize('build', [ReadsRound, Counts, Branches, Samples, hooked])
def test_a_module_that_may_change_its_operations_is_not_proven(run, build):
    assert not run(build(), 'ddp')[1]


def test_a_loss_of_the_user_is_not_proven(run):
    def loss(outputs, targets):
        return functional.cross_entropy(outputs, targets) / bosphorus.current_round()

    assert not run((Net(), loss), 'ddp')[1]
