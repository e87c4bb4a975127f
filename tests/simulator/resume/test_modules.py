"""Resuming with a PyTorch module, random transforms and several threads."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import bosphorus
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from tests.simulator.resume.conftest import assert_same_results, digits

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = pytest.mark.torch
nn = torch.nn


class Noisy(torch.utils.data.TensorDataset):
    def __getitem__(self, index):
        inputs, label = super().__getitem__(index)
        return inputs + torch.randn_like(inputs) / 10, label


@pytest.mark.parametrize('backend', ['numpy', 'torch'])
@pytest.mark.parametrize('training', [{'scaffold': {'local_epochs': 1}}, 'parameter_server'])
def test_an_extended_run_equals_an_uninterrupted_one(tmp_path, monkeypatch, training, backend):
    torch.manual_seed(0)
    module = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Dropout(), nn.Linear(8, 3))
    clients = [Noisy(torch.randn(size, 4), torch.arange(size) % 3) for size in (10, 16, 23)]
    test = torch.utils.data.TensorDataset(*clients[0].tensors)
    learning = {'model': module, 'data': (clients, test), 'batch_size': 8, 'backend': backend}

    def run(folder, rounds, resume):
        scenario = digits(training, rounds, workers=3, learning=learning, resume=resume)
        return bosphorus.run(scenario, out=tmp_path / folder, progress=False).runs[0]

    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)
    whole = run('whole', 6, False)
    with ThreadPoolExecutor(3) as threads:
        monkeypatch.setattr(gradient_threads, 'THREAD_FLOPS', 0)
        monkeypatch.setattr(gradient_threads, '_threads', lambda: threads)
        run('cut', 4, {'every': '1 ns'})
        extended = run('cut', 6, {'every': '1 ns'})
    assert extended.manifest['resumed_from']['round'] == 4
    assert_same_results(extended.folder, whole.folder)


class WarmUp(nn.Linear):
    calls = 0

    def forward(self, inputs):
        self.calls += self.training
        return super().forward(inputs) * (1 if self.calls < 30 else 2)


class Logging(nn.Linear):
    def forward(self, inputs):
        self.log = [*getattr(self, 'log', []), *inputs.flatten().tolist()]
        return super().forward(inputs)


@pytest.mark.parametrize(('layer', 'resumes'), [(WarmUp, True), (Logging, False)])
def test_a_module_with_state_resumes_or_says_why_it_cannot(tmp_path, layer, resumes):
    data = torch.utils.data.TensorDataset(torch.randn(30, 4), torch.arange(30) % 3)
    learning = {'model': layer(4, 3), 'data': (data, data), 'batch_size': 8}

    def run(folder, rounds):
        resume = {'every': '1 ns'}
        scenario = digits('all_reduce', rounds, workers=1, learning=learning, resume=resume)
        return bosphorus.run(scenario, out=tmp_path / folder, progress=False).runs[0]

    assert ('list in `log`' in run('cut', 10).manifest.get('snapshots_stopped', '')) != resumes
    extended = run('cut', 35)
    assert (extended.manifest.get('resumed_from', {}).get('round') == 10) == resumes
    assert extended.summary['test_loss'] == run('whole', 35).summary['test_loss']


class Routed(nn.Linear):
    """Has a layer whose gradient is missing for one batch, and zero for all others."""

    def __init__(self):
        super().__init__(4, 3)
        self.expert = nn.Linear(4, 3)
        self.register_buffer('calls', torch.tensor(0))

    def forward(self, inputs):
        self.calls += self.training
        is_routed = self.calls != 30  # later than any trial pass
        return super().forward(inputs) + (0 * self.expert(inputs) if is_routed else 0)


def test_a_resumed_run_knows_which_parameters_have_lacked_a_gradient(tmp_path):
    data = torch.utils.data.TensorDataset(torch.randn(48, 4), torch.arange(48) % 3)
    optimizer = {'sgd': {'lr': 0.1, 'weight_decay': 0.5}}
    learning = {'model': Routed(), 'data': (data, data), 'batch_size': 8, 'optimizer': optimizer}

    def run(folder, rounds):
        resume = {'every': '1 ns'}
        scenario = digits('all_reduce', rounds, workers=1, learning=learning, resume=resume)
        return bosphorus.run(scenario, out=tmp_path / folder, progress=False).runs[0]

    run('cut', 33)
    extended = run('cut', 36)
    assert extended.manifest['resumed_from']['round'] == 33
    assert_same_results(extended.folder, run('whole', 36).folder)
