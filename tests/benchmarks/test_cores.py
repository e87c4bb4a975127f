"""What a second core gives the training and the evaluation of a run. It needs an idle machine."""

import sys
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter

import numpy as np
import pytest
from threadpoolctl import threadpool_limits

import bosphorus
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.learning.torch_backend.scoring import parallel_passes
from tests.benchmarks.timing import print_ratio

MODELS = ['built-in fedavg_mlp', 'built-in lenet', 'module LeNet', 'module with dropout']


def build_model(name):
    kind, _, model = name.partition(' ')
    if kind == 'built-in':
        return model
    nn = pytest.importorskip('torch').nn
    return nn.Sequential(
        *(nn.Conv2d(1, 6, 5), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Conv2d(6, 16, 5), nn.ReLU(), nn.MaxPool2d(2)),
        *(nn.Flatten(), nn.Dropout(0.5 if 'dropout' in model else 0.0)),
        *(nn.Linear(256, 120), nn.ReLU(), nn.Linear(120, 84), nn.ReLU(), nn.Linear(84, 10)),
    )


@pytest.mark.parametrize('name', MODELS)
def test_speedup_of_two_cores_over_one(benchmark, name, tmp_path, monkeypatch):
    rng = np.random.default_rng(0)
    images, labels = rng.random((6100, 28, 28), np.float32), np.arange(6100) % 10
    rounds = 8 if name.startswith('built-in') else 2
    scenario = {
        'stop': {'rounds': rounds},
        'evaluate': {'every': f'{rounds} rounds'},
        'cluster': {'topology': {'star': {'clients': 10, 'servers': 1}}},
        'learning': {
            'data': (images[:6000], labels[:6000], images[6000:], labels[6000:]),
            'partition': {'dirichlet': {'alpha': 0.5}},
            'model': build_model(name),
            'backend': 'numpy' if name.startswith('built-in') else 'torch',
            'optimizer': {'sgd': {'lr': 0.01}},
        },
        'training': {'fedavg': {'local_epochs': 2}},
    }

    def run(threads, folder):
        monkeypatch.setattr(gradient_threads, '_threads', lambda: threads)
        start = perf_counter()
        [run_folder] = bosphorus.run(scenario, out=tmp_path / folder, progress=False).folders
        return perf_counter() - start, (run_folder / 'model.npz').read_bytes()

    with ThreadPoolExecutor(2, 'learning', threadpool_limits, (1, 'openmp')) as threads:
        benchmark.pedantic(run, (threads, 'warm-up'), rounds=1)
        trials = [(run(None, f'one-{k}'), run(threads, f'two-{k}')) for k in range(2)]
    one, two = (min(seconds for seconds, _ in column) for column in zip(*trials, strict=True))
    sys.stdout.write(f'\n{name}: {one:.1f} s on one core, {one / two:.2f} x as fast on two\n')
    assert len({model for trial in trials for _, model in trial}) == 1


def test_evaluating_a_module_on_two_cores(tmp_path, monkeypatch):
    """Eight gossip peers with a group-normalized LeNet spend half of their run on evaluation."""
    nn = pytest.importorskip('torch').nn

    def lenet():
        layers = []
        for inputs, outputs in [(3, 32), (32, 32), (32, 64)]:
            layers += nn.Conv2d(inputs, outputs, 5, padding=2), nn.GroupNorm(2, outputs)
            layers += nn.ReLU(), nn.MaxPool2d(3, 2)
        return nn.Sequential(*layers, nn.Flatten(), nn.Linear(576, 10))

    images = np.random.default_rng(0).random((1244, 32, 32, 3), np.float32)
    labels = np.arange(len(images)) % 10
    scenario = {
        'stop': {'rounds': 4},
        'evaluate': {'every': '1 round'},
        'cluster': {'topology': {'star': {'workers': 8}}},
        'learning': {
            'data': (images[:1024], labels[:1024], images[1024:], labels[1024:]),
            'model': lenet,
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': 0.01}},
        },
        'training': {'gossip': {'overlay': 'ring', 'local_steps': 10}},
    }

    def run(threads, trial):
        monkeypatch.setattr(parallel_passes, 'MAX_THREADS', threads)
        start = perf_counter()
        out = tmp_path / f'{threads}-{trial}'
        results = bosphorus.run(scenario, out=out, progress=False, device='cpu')
        return perf_counter() - start, tuple(results.curves()['test_loss'].dropna())

    trials = [(run(1, trial), run(2, trial)) for trial in range(3)]
    one, two = (min(seconds for seconds, _ in column) for column in zip(*trials, strict=True))
    print_ratio(f'evaluation in two threads, {two:.2f} s, relative to one', two / one, at_most=0.85)
    assert len({losses for trial in trials for _, losses in trial}) == 1
