"""A user's PyTorch module against a plain eager loop over the same module, on one thread."""

import sys
from copy import deepcopy
from itertools import pairwise

import numpy as np
import pytest

from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.learning.gradients.pool import GradientPool
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.preparation.inputs import TrainingData, training_on
from tests.benchmarks.timing import LoopTimer, RoundTimer, Runs, print_ratio, time_in_turns
from tests.computed import gradient_on, steps_on

torch = pytest.importorskip('torch')
nn, functional = torch.nn, torch.nn.functional

GRAY, COLOR = Task((28, 28), 10), Task((32, 32, 3), 10)
TEXT = Task((80,), 90, tokens=90, steps=80, causal=True)
TARGET = 1.15


class Block(nn.Module):
    def __init__(self, inputs, outputs, stride):
        super().__init__()
        self.body = nn.Sequential(
            *normalized(inputs, outputs, stride), nn.ReLU(), *normalized(outputs, outputs, 1)
        )
        same = stride == 1 and inputs == outputs
        self.skip = nn.Sequential(*([] if same else normalized(inputs, outputs, stride, size=1)))

    def forward(self, images):
        return (self.body(images) + self.skip(images)).relu()


def normalized(inputs, outputs, stride, size=3):
    return nn.Conv2d(inputs, outputs, size, stride, size // 2, bias=False), nn.BatchNorm2d(outputs)


def resnet(*widths):
    pairs = zip((widths[0], *widths), widths, strict=False)
    blocks = [Block(before, after, after // before) for before, after in pairs]
    head = nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(widths[-1], 10)
    return nn.Sequential(*normalized(3, widths[0], 1), nn.ReLU(), *blocks, *head)


def mlp(*widths):
    layers = [nn.Flatten()]
    for before, after in pairwise(widths):
        layers += nn.Linear(before, after), nn.ReLU()
    return nn.Sequential(*layers[:-1])


def lenet():
    return nn.Sequential(
        *(nn.Conv2d(1, 6, 5), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(6, 16, 5), nn.ReLU(), nn.MaxPool2d(2)),
        mlp(256, 120, 84, 10),
    )


def group_norm_cnn():
    return nn.Sequential(
        *(nn.Conv2d(3, 32, 3, padding=1), nn.GroupNorm(2, 32), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(32, 64, 3, padding=1), nn.GroupNorm(2, 64), nn.ReLU(), nn.MaxPool2d(2)),
        mlp(4096, 10),
    )


class Recurrent(nn.Module):
    def __init__(self, kind):
        super().__init__()
        self.embed, self.body = nn.Embedding(90, 8), kind(8, 256, 2, batch_first=True)
        self.head = nn.Linear(256, 90)

    def forward(self, tokens):
        return self.head(self.body(self.embed(tokens))[0])


def transformer():
    layers = [nn.TransformerEncoderLayer(128, 4, 512, batch_first=True) for _ in range(2)]
    return nn.Sequential(nn.Embedding(90, 128), *layers, nn.Linear(128, 90))


MODULES = {  # the module, its task, the batch size and the steps per task
    'MLP': (lambda: mlp(784, 200, 200, 10), GRAY, 32, 20),
    'LeNet': (lenet, GRAY, 32, 10),
    'CNN with group norm': (group_norm_cnn, COLOR, 32, 3),
    'ResNet-8': (lambda: resnet(16, 32, 64), COLOR, 32, 3),
    'ResNet-18': (lambda: resnet(64, 64, 128, 128, 256, 256, 512, 512), COLOR, 8, 2),
    'LSTM': (lambda: Recurrent(nn.LSTM), TEXT, 10, 2),
    'GRU': (lambda: Recurrent(nn.GRU), TEXT, 10, 2),
    'transformer': (transformer, TEXT, 10, 2),
}


@pytest.fixture(autouse=True)
def one_thread_of_torch(one_thread, monkeypatch):
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)
    with reproducible_torch():  # as in a run
        yield


def in_pytorch(module, task):
    """Return a model without a twin. `test_twins.py` times those."""
    with training_on(TrainingData(backend='torch')):
        return build_plugin_model(lambda: module, task)


def random_samples(task, count):
    rng = np.random.default_rng(0)
    if task.tokens:
        return Samples(*rng.integers(task.tokens, size=(2, count, *task.inputs)))
    return Samples(rng.random((count, *task.inputs), np.float32), rng.integers(10, size=count))


@pytest.mark.parametrize('name', MODULES)
def test_step_of_a_module_against_an_eager_loop(guard, in_turns, name):
    """Local steps, and single gradients with the optimizer outside, as in data-parallel SGD."""
    build, task, batch, steps = MODULES[name]
    module, samples = build(), random_samples(task, steps * batch)
    model = in_pytorch(module, task)
    pool, optimizer = GradientPool(model, samples), sgd(lr=0.01)
    start = model.init(np.random.default_rng(0))
    start.setflags(write=False)
    batches = np.arange(steps * batch).reshape(steps, batch)
    noise = np.zeros((steps, batch, 1), np.float32) if model.noise else None

    def local_steps():
        return steps_on(pool, 0, start, batches, optimizer, noise=noise).value

    def gradients():
        parameters = start
        for rows in batches:
            gradient = gradient_on(
                pool, 0, parameters, rows, None if noise is None else noise[0]
            ).value
            parameters = optimizer.update(gradient, (), parameters)[0]
            parameters.setflags(write=False)

    peer = deepcopy(module)
    descent = torch.optim.SGD(peer.parameters(), lr=0.01)
    inputs, targets = map(torch.from_numpy, samples)
    if not task.tokens:
        inputs = (inputs[:, None] if task is GRAY else inputs.movedim(-1, 1)).contiguous()

    def eager():
        for rows in torch.from_numpy(batches):
            descent.zero_grad()
            outputs = peer(inputs[rows]).flatten(0, -2)
            functional.cross_entropy(outputs, targets[rows].flatten()).backward()
            descent.step()

    guard(lambda: (local_steps(), gradients()))
    local, single, loop = in_turns(local_steps, gradients, eager, turns=10)
    label = f'{name}, relative to an eager step of {1e3 * loop / steps:.1f} ms'
    print_ratio(f'{label}, local step', local / loop, at_most=TARGET)
    print_ratio(f'{label}, gradient and update', single / loop, at_most=1.5)


def test_100_workers_with_a_tiny_module_against_vmap(guard, in_turns):
    """The peer is `vmap` of `grad` over flat parameter vectors, without any bookkeeping."""
    task, module = Task((8, 8), 10), mlp(64, 32, 10)
    model = in_pytorch(module, task)
    inputs, targets = (a.reshape(100, 32, *a.shape[1:]) for a in random_samples(task, 3200))
    parameters = np.stack([model.init(np.random.default_rng(0))] * 100)
    places = {
        f'{layer.name}.{name}': array
        for layer in model.layers
        for name, array in layer.arrays.items()
    }

    def loss(vector, images, labels):
        views = {name: vector[place].view(shape) for name, (place, shape) in places.items()}
        return functional.cross_entropy(torch.func.functional_call(module, views, images), labels)

    vectorized = torch.func.vmap(torch.func.grad_and_value(loss))
    ours = lambda: model.losses_and_gradients(parameters, inputs, targets)
    peer = lambda: vectorized(*map(torch.tensor, (parameters, inputs, targets)))
    guard(ours)
    seconds, peer_seconds = in_turns(ours, peer, turns=50)
    print_ratio('100 tiny modules, relative to vmap', seconds / peer_seconds, at_most=TARGET)


class TinyClass(nn.Module):
    def __init__(self):
        super().__init__()
        self.hidden, self.output = nn.Linear(64, 32), nn.Linear(32, 10)

    def forward(self, images):
        return self.output(self.hidden(images.flatten(1)).relu())


def test_stock_layers_avoid_the_cost_of_a_tiny_custom_class(tmp_path):
    """Whole rounds of 64 workers, against as many steps of an eager loop."""
    workers, rounds = 64, 10
    peer = TinyClass()
    descent = torch.optim.SGD(peer.parameters(), lr=0.01)
    inputs, targets = map(torch.from_numpy, random_samples(Task((8, 8), 10), 16))

    def eager(rounds):
        for _ in range(workers * rounds):
            descent.zero_grad()
            functional.cross_entropy(peer(inputs), targets).backward()
            descent.step()

    ratios = {}
    for name, module in {'custom class': TinyClass(), 'nn.Sequential': mlp(64, 32, 10)}.items():
        learning = {
            'data': 'digits',
            'model': module,
            'batch_size': len(inputs),
            'backend': 'torch',
        }
        runs = Runs(tmp_path / name, workers, learning, 'parameter_server')
        ours, loop = time_in_turns(RoundTimer(runs, rounds), LoopTimer(eager, rounds))
        ratios[name] = ours / loop
        sys.stdout.write(f'\n{name}: {ours / loop:.1f} x the time of an eager loop\n')
    assert ratios['nn.Sequential'] < ratios['custom class']
