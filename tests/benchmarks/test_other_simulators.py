"""The CPU time per round of the same experiments in Bosphorus, ByzFL, pfl-research and gossipy."""

import gc
import io
import sys
from contextlib import redirect_stdout
from functools import partial
from tempfile import mkdtemp
from types import ModuleType

import numpy as np
import pytest
from scipy.ndimage import zoom
from sklearn.datasets import load_digits

from bosphorus import run
from bosphorus.simulator.host.seeding import seeded
from tests.benchmarks.timing import cpu_seconds, print_ratio

torch = pytest.importorskip('torch', reason='`make bench` installs it')
others = pytest.importorskip('tests.benchmarks.other_simulators')

SEEDS = 1, 2, 3
SHORT = 2  # rounds of the run whose time is subtracted
ROUNDS = {'tiny': 60, 'mlp': 20}
TRAINING_IMAGES = 1280
TARGETS = {'built-in': 3.0, 'module': 2.0}
ACCURACY_TOLERANCE = 0.04  # the tools sample different batches, partitions and initial weights

pytestmark = [
    pytest.mark.usefixtures('one_core', 'torch'),
    pytest.mark.filterwarnings('ignore'),
]


@pytest.fixture(params=['byzfl', 'pfl', 'gossipy'])
def tool(request, monkeypatch):
    # These parts only download datasets, and torchvision would install another PyTorch.
    if unused := {'byzfl': 'byzfl.benchmark', 'gossipy': 'torchvision'}.get(request.param):
        monkeypatch.setitem(sys.modules, unused, ModuleType(unused))
    for name in ('PFL_WORKER_ADDRESSES', 'TORCHELASTIC_RUN_ID'):  # pfl would join other processes
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv('PFL_PYTORCH_DEVICE', 'cpu')
    pytest.importorskip(request.param, reason='`make bench` installs it')
    yield request.param
    gc.unfreeze()


def write_problem(size, file):
    """Write the digits. For the MLP, enlarge them to 28x28 pixels, and repeat them to 3,200."""
    digits = load_digits()
    images = digits.images / 16
    train, test = np.split(np.random.default_rng(0).permutation(len(images)), [TRAINING_IMAGES])
    if size == 'mlp':
        images = zoom((images - images.mean()) / images.std(), (1, 3.5, 3.5), order=1)
        train = np.resize(train, 3200)
    inputs = images.reshape(len(images), -1).astype(np.float32)
    arrays = {
        'x_train': inputs[train],
        'y_train': digits.target[train],
        'x_test': inputs[test],
        'y_test': digits.target[test],
    }
    np.savez(file, **arrays)
    tensors = tuple(map(torch.from_numpy, arrays.values()))
    widths, lr = ([784, 200, 200, 10], 0.1) if size == 'mlp' else ([64, 10], 0.5)
    return others.Problem(widths, lr, tensors[:2], tensors[2:])


def experiment_of(tool, problem):
    """Return the sections of a scenario that match the experiment in *tool*."""
    if tool == 'byzfl':
        server = {'aggregation': 'trimmed_mean', 'worker_momentum': others.MOMENTUM}
        attack = {'ipm': {'epsilon': others.IPM_FACTOR}}
        return {
            'cluster': {'topology': {'star': {'workers': others.HONEST, 'servers': 1}}},
            'training': {'parameter_server': server},
            'adversary': {'workers': {'count': others.ATTACKERS, 'added': True, 'attack': attack}},
        }
    steps = len(problem.train[0]) // others.CLIENTS // others.BATCH_SIZE
    gossip = {'protocol': {'push': {'merge': 'average', 'period': '1 s'}}, 'local_steps': steps}
    star = {'workers': others.CLIENTS, 'servers': int(tool == 'pfl')}
    training = {'fedavg': {'local_epochs': 1}} if tool == 'pfl' else {'gossip': gossip}
    return {'cluster': {'topology': {'star': star}}, 'training': training}


def train_in_bosphorus(tool, problem, file, model, seed, rounds):
    scenario = experiment_of(tool, problem) | {
        'seed': seed,
        'stop': {'rounds': rounds},
        'evaluate': {'every': f'{rounds} rounds'},
        'learning': {
            'data': {'npz': {'path': str(file)}},
            'model': model,
            'batch_size': others.BATCH_SIZE,
            'optimizer': {'sgd': {'lr': problem.lr}},
        },
    }
    results = run(scenario, out=mkdtemp(dir=file.parent), progress=False, device='cpu')
    totals = results.totals().iloc[0]
    if tool != 'byzfl':  # a round must be an epoch, as in the other tool
        assert totals['samples'] / len(problem.train[0]) == pytest.approx(rounds, abs=1)
    return totals['test_accuracy']


def train_in_tool(tool, problem, seed, rounds):
    with seeded(seed), redirect_stdout(io.StringIO()):
        return getattr(others, f'train_in_{tool}')(problem, rounds)


def measure(train, seed, rounds):
    """Return the CPU seconds per round, and the final test accuracy."""
    gc.collect()
    gc.freeze()  # so that no run pays for scanning the imported libraries
    accuracies = []
    short = cpu_seconds(train, seed, SHORT)
    long = cpu_seconds(lambda: accuracies.append(train(seed, rounds)))
    return (long - short) / (rounds - SHORT), *accuracies


@pytest.mark.parametrize('size', ROUNDS)
def test_a_round_against_another_simulator(guard, tmp_path, tool, size):
    file = tmp_path / 'digits.npz'
    problem = write_problem(size, file)
    ours = partial(train_in_bosphorus, tool, problem, file)
    sides = {
        tool: partial(train_in_tool, tool, problem),
        'built-in': partial(ours, {'mlp': {'hidden': problem.widths[1:-1], 'init': 'torch'}}),
        'module': partial(ours, partial(others.Classifier, problem.widths)),
    }
    guard(lambda rounds: [sides[side](0, rounds) for side in TARGETS], rounds=SHORT)
    sides[tool](0, SHORT)  # imports
    rounds = ROUNDS[size] * (2 if tool == 'byzfl' else 1)  # its rounds have only one step
    results = [[measure(train, seed, rounds) for train in sides.values()] for seed in SEEDS]
    seconds, accuracies = (dict(zip(sides, rows, strict=True)) for rows in np.transpose(results))
    speedups = {side: seconds[tool] / seconds[side] for side in sides}
    print()
    for side, ratios in speedups.items():
        print(
            f'{tool}, {size}, {side}: {1e3 * np.median(seconds[side]):.1f} ms per round, '
            f'speedup {np.median(ratios):.2f} ({ratios.min():.2f} to {ratios.max():.2f}), '
            f'accuracy {accuracies[side].mean():.3f}'
        )
    for side, target in TARGETS.items():
        print_ratio(f'{tool}, {size}, {side}, speedup', np.median(speedups[side]), at_least=target)
        assert abs(accuracies[side].mean() - accuracies[tool].mean()) < ACCURACY_TOLERANCE
