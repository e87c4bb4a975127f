"""The papers on compression and asynchrony: short runs, and NumPy loops on stand-in files."""

import heapq
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import bosphorus
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load
from bosphorus.simulator.shipped import with_shipped_plugins
from tests.reproduce import curve_cells, record, studies

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

ROWS = 207  # not a multiple of the workers


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.setenv('BOSPHORUS_DATA', str(tmp_path))
    monkeypatch.chdir(tmp_path)
    Path('libsvm').mkdir()


def stand_in(name, features, labels=(-1, 1)):
    """Write a sparse file under the name of a dataset, and return its inputs times their signs."""
    rng = np.random.default_rng(features)
    inputs = rng.random((ROWS, features)).round(3) * (rng.random((ROWS, features)) < 0.1)
    classes = rng.integers(2, size=ROWS)
    lines = [
        ' '.join([str(labels[label]), *(f'{k + 1}:{row[k]}' for k in np.flatnonzero(row))])
        for row, label in zip(inputs, classes, strict=True)
    ]
    Path('libsvm', name).write_text('\n'.join(lines))
    return inputs * (2 * classes - 1)[:, None]


def gradient(x, rows):
    """Return the gradient of the mean of log(1 + exp(-row x)), plus 0.1 sum x^2 / (1 + x^2)."""
    return -rows.T @ (1 / (1 + np.exp(rows @ x))) / len(rows) + 0.2 * x / (1 + x**2) ** 2


def top_k(vectors, k):
    return vectors * (np.argsort(np.argsort(-np.abs(vectors))) < k)


def compressed_descent(method, rows, k, lr, start, steps):
    """Return the squared gradient norm after the steps of EF or EF21 on 20 workers."""
    parts = np.split(rows, len(rows) // 20 * np.arange(1, 20))
    x = np.random.default_rng(start).standard_normal(rows.shape[1])
    errors = estimates = 0
    for step in range(steps + 1):
        gradients = np.array([gradient(x, part) for part in parts])
        if method == 'EF':
            estimates = top_k(errors + gradients, k)
            errors = errors + gradients - estimates
        elif method == "authors' EF21" and step == 0:
            estimates = gradients
        else:
            estimates = estimates + top_k(gradients - estimates, k)
        x = x - lr * estimates.mean(axis=0)
    return np.sum(gradients.mean(axis=0) ** 2)


def test_ef21_follows_the_updates_of_the_paper():
    problems = {
        'phishing': (stand_in('phishing', 68, labels=(0, 1)), 1, 0.32257857),
        'a9a': (stand_in('a9a', 123), 4, 0.591778),
    }
    short = ['stop.rounds=8', 'variants.EF on phishing.stop=null']
    results = bosphorus.run('papers/ef21', sets=short)
    assert len(results.runs) == 10
    for run in results.runs:
        method, name = run.variant.split(' on ')
        start = run.scenario['learning']['model']['logistic']['start']
        expected = compressed_descent(method, *problems[name], start, steps=8)
        assert run.summary['squared_gradient_norm'] == pytest.approx(expected, rel=1e-4)
    assert '0 of 4 cells agree' in str(results)
    assert record.measured('ef21', Path('runs/ef21')) == {}


def commented_overrides(name):
    """Return the values of `--set` in the indented lines of a study's opening comment."""
    lines = re.findall(r'^#   (.*)', studies.STUDIES[name].read_text('utf-8'), re.MULTILINE)
    return re.findall(r'--set (\S+)', ' '.join(lines))


def test_the_comment_of_ef21_selects_another_problem():
    rows = stand_in('mushrooms', 112, labels=(1, 2))
    dropped = ['variants.EF21 on a9a=null', "variants.authors' EF21 on a9a=null"]
    sets = [*commented_overrides('ef21'), *dropped, 'stop.rounds=8']
    results = bosphorus.run('papers/ef21', sets=sets)
    assert len(results.runs) == 3
    for run in results.runs:
        expected = compressed_descent(run.variant.split(' on ')[0], rows, 2, 0.1, 2, steps=8)
        assert run.summary['squared_gradient_norm'] == pytest.approx(expected, rel=1e-4)


def test_each_curve_cell_describes_one_run():
    for name, cells in curve_cells.CURVE_CELLS.items():
        with use_plugins(with_shipped_plugins([studies.STUDIES[name]], ())):
            specs = load(studies.STUDIES[name], checks=lambda run: ())
        assert [sum(map(cell.describes, specs)) for cell in cells] == [1] * len(cells)


def test_curve_cells_read_round_100_and_the_last_fifth():
    curve = pd.DataFrame({'rounds': range(601), 'squared_gradient_norm': range(0, 1202, 2)})
    assert (curve_cells.norm_at_100(curve), curve_cells.plateau(curve)) == (200, 481 + 600)


def test_asgrad_applies_each_gradient_on_arrival_with_ties_to_the_faster_worker():
    rows = stand_in('w7a.t', 300)[:200]
    parts = np.split(rows, 10)
    results = bosphorus.run('papers/asgrad', sets=['learning.partition.first_rows.rows=200'])
    assert len(results.runs) == 2
    for run in results.runs:
        x = np.ones(300)
        jobs = [(worker + 1, worker, gradient(x, parts[worker])) for worker in range(10)]
        for _ in range(500):
            time, worker, stale = heapq.heappop(jobs)
            x = x - run.scenario['learning']['optimizer']['sgd']['lr'] * stale
            heapq.heappush(jobs, (time + worker + 1, worker, gradient(x, parts[worker])))
        expected = np.linalg.norm(gradient(x, rows))
        assert run.summary['full_gradient_norm'] == pytest.approx(expected, rel=1e-4)
    assert record.measured('asgrad', Path('runs/asgrad')) == {}


@pytest.mark.parametrize('pattern', ['poisson', 'normal'])
def test_asgrad_reads_another_file_with_random_delays(pattern):
    rows = stand_in('copy.txt', 68, labels=(0, 1))[:200]
    sets = [
        *commented_overrides('asgrad'),
        'learning.data.libsvm.path=libsvm/copy.txt',
        'learning.partition.first_rows.rows=200',
        f'cluster.stragglers.delays.pattern={pattern}',
        'learning.optimizer.sgd.lr=0.125',
        'stop.rounds=10',
    ]
    [run] = bosphorus.run('papers/asgrad', sets=sets).runs
    rng = np.random.RandomState(42)
    rng.permutation(10)

    def delay(mean):
        return rng.poisson(mean) if pattern == 'poisson' else 1 + abs(rng.normal(mean, mean))

    parts, x = np.split(rows, 10), np.ones(68)
    jobs = sorted((delay(worker + 1), worker, gradient(x, parts[worker])) for worker in range(10))
    for _ in range(100):
        time, worker, stale = heapq.heappop(jobs)
        x = x - 0.125 * stale
        end = np.ceil(time) + int(delay(worker + 1))  # the clock advances in whole seconds
        heapq.heappush(jobs, (end, worker, gradient(x, parts[worker])))
    expected = np.linalg.norm(gradient(x, rows))
    assert run.summary['full_gradient_norm'] == pytest.approx(expected, rel=1e-4)


FIRST_CELLS = {'minibatch': 125, 'asynchronous': 125, 'delay-adaptive': 250}


@pytest.mark.parametrize('method', FIRST_CELLS)
def test_asynchronous_sgd_reaches_the_first_published_loss(method):
    rounds = FIRST_CELLS[method]
    others = [f'variants.{other}=null' for other in FIRST_CELLS if other != method]
    short = [f'stop.rounds={rounds}', 'evaluate.every=125 rounds']
    results = bosphorus.run('papers/asynchronous_sgd', sets=[*short, *others])
    assert '1 of 4 cells agree' in str(results)
    recorded = studies.recorded('asynchronous_sgd')[f'{method}, round {rounds}', 0]
    assert results.runs[0].summary['objective'] == pytest.approx(recorded.value, rel=0.01)
