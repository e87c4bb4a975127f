"""A module that is evaluated in threads gets the scores of a plain loop over its batches."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.host import threads
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.learning.torch_backend.instance import as_trainable
from bosphorus.simulator.learning.torch_backend.model import TorchModel
from bosphorus.simulator.learning.torch_backend.scoring import parallel_passes
from bosphorus.simulator.learning.torch_backend.workers import copies

torch = pytest.importorskip('torch', reason='for `make test-torch`')
nn, functional = torch.nn, torch.nn.functional

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('on_cpu')]

SIZE, COUNT, THREADS = 10, 77, 3
INPUTS = np.random.default_rng(0).random((COUNT, 4), np.float32)
LABELS = INPUTS[:, :3].argmax(axis=1)
INPUTS[:, 3] = np.arange(COUNT) / COUNT + 100  # tells a module which batch it has
seen = []


class Net(nn.Module):
    """Calls *effect* in each test batch from number *first* on, and scales its outputs by that."""

    def __init__(self, effect, first):
        super().__init__()
        self.effect, self.first = effect, first
        self.layer, self.norm = nn.Linear(3, 3), nn.BatchNorm1d(3)
        self.register_buffer('total', torch.zeros(()))
        self.calls = 0
        self.rng = np.random.default_rng(0)

    def forward(self, inputs):
        number = round((float(inputs[0, 3]) - 100) * COUNT / SIZE)
        factor = self.effect(self) if not self.training and number >= self.first else 1.0
        return factor * self.norm(self.layer(inputs[:, :3]))


def count_in_attribute(module):
    module.calls += 1
    return module.calls


def count_in_global(module):
    seen.append(None)
    return len(seen)


def move_statistics(module):
    module.norm.running_mean += 1
    return 1.0


def shrink_weights(module):
    module.layer.weight.data *= 0.5
    return 1.0


EFFECTS = {
    'none': lambda module: 2.0,
    'attribute': count_in_attribute,
    'buffer': lambda module: module.total.add_(1).clone(),
    'global': count_in_global,
    'statistics': move_statistics,
    'weights': shrink_weights,
    'torch generator': lambda module: torch.rand(()),
    'numpy generator': lambda module: np.random.random(),
    'python generator': lambda module: random.random(),
    'own generator': lambda module: module.rng.random(),
}


@pytest.fixture(autouse=True)
def pool(monkeypatch):
    monkeypatch.setattr(parallel_passes, 'THREADED_FLOPS', 0)
    monkeypatch.setattr(parallel_passes, 'MIN_FLOPS', 0)
    for module in (threads, parallel_passes):
        monkeypatch.setattr(module, 'thread_count', lambda: THREADS)
    with ThreadPoolExecutor(THREADS) as pool:
        monkeypatch.setattr(threads, 'thread_pool', lambda: pool)
        yield pool


def wrap(build):
    model = TorchModel(build, Task((4,), 3))
    model.scorer.eval_batch_size = SIZE
    with seeded(0):
        module = as_trainable(build()).module
    parameters = nn.utils.parameters_to_vector(module.parameters()).detach().numpy()
    seen.clear()
    return model, parameters


def plain_loop(build):
    """Return the mean loss and the predictions."""
    seen.clear()
    with seeded(0):
        module = build().eval()
    with seeded(0), torch.no_grad():
        outputs = torch.cat([module(batch) for batch in torch.from_numpy(INPUTS).split(SIZE)])
    return float(functional.cross_entropy(outputs, torch.from_numpy(LABELS))), outputs.argmax(1)


@pytest.mark.parametrize('first', [0, 3], ids=['at once', 'later'])
@pytest.mark.parametrize('effect', EFFECTS)
def test_the_scores_are_those_of_a_plain_loop(pool, effect, first):
    def build():
        return Net(EFFECTS[effect], first)

    loss, predictions = plain_loop(build)
    model, parameters = wrap(build)
    assert model.evaluate(parameters, INPUTS, LABELS).loss == pytest.approx(loss, rel=1e-6)
    assert bool(pool._threads) == (effect == 'none' or first > 0)
    model, parameters = wrap(build)
    pairs = model.scorer.classify(parameters, Samples(INPUTS, LABELS), model.statistics)
    assert pairs.tolist() == [LABELS.tolist(), predictions.tolist()]


def test_batches_overlap_and_give_the_bits_of_one_thread(monkeypatch):
    model, parameters = wrap(lambda: (Net(EFFECTS['none'], 0), nn.MultiMarginLoss()))
    meeting, forward = threading.Barrier(THREADS), Net.forward

    def overlapping(module, inputs):
        if round((float(inputs[0, 3]) - 100) * COUNT) in (10, 20, 30) and len(inputs) == SIZE:
            meeting.wait(timeout=120)  # passes only with three batches in progress
        return forward(module, inputs)

    with monkeypatch.context() as patch:
        patch.setattr(Net, 'forward', overlapping)
        scores = model.evaluate(parameters, INPUTS, LABELS)
    monkeypatch.setattr(parallel_passes, 'MAX_THREADS', 1)
    assert scores[:2] == model.evaluate(parameters, INPUTS, LABELS)[:2]


def test_a_module_that_has_changed_its_state_stays_in_one_thread(monkeypatch):
    model, parameters = wrap(lambda: Net(count_in_attribute, first=3))
    expected = model.evaluate(parameters, INPUTS, LABELS).loss
    monkeypatch.delattr(parallel_passes, 'map_in_threads')
    assert model.evaluate(parameters, INPUTS, LABELS).loss == expected


def stock_module():
    return nn.Sequential(
        nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Dropout(), nn.GELU(), nn.Linear(8, 3)
    )


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
@pytest.mark.parametrize('budget', [copies.MEMORY_BUDGET, 0], ids=['own copies', 'shared copies'])
@pytest.mark.parametrize('model', [stock_module, partial(Net, EFFECTS['none'], 0)])
def test_a_run_has_the_curves_of_one_thread(tmp_path, monkeypatch, pool, model, budget):
    monkeypatch.setattr(copies, 'MEMORY_BUDGET', budget)
    scenario = {
        'stop': {'rounds': 3},
        'evaluate': {'every': '1 round'},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
        'learning': {
            'data': (INPUTS, LABELS, INPUTS, LABELS),
            'model': model,
            'batch_size': 8,
            'eval_batch_size': SIZE,
            'optimizer': 'sgd',
        },
        'training': 'fedavg',
    }

    def losses(out):
        curves = bosphorus.run(scenario, out=tmp_path / out, progress=False, device='cpu').curves()
        return curves['test_loss'].tolist()

    in_threads = losses('threads')
    assert pool._threads
    monkeypatch.setattr(parallel_passes, 'MAX_THREADS', 1)
    assert in_threads == losses('serial')
