"""Reusing runs that depend on user code: warnings, reverted edits and worker processes."""

import os
import runpy
import subprocess
import sys
import warnings
from functools import wraps
from pathlib import Path

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.assembly.model_files import find_model_file
from bosphorus.simulator.diagnostics.notices import BosphorusWarning
from bosphorus.simulator.robust.aggregation.coordinatewise import median


def scenario(rule):
    return {
        'name': 'study',
        'stop': {'rounds': 3},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
        'training': {'parameter_server': {'aggregation': rule}},
    }


def run(content, out, **options):
    """Return the folder, the final loss and the warnings of a run."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter('always', BosphorusWarning)
        results = bosphorus.run(content, out=out, progress=False, **options)
    messages = [str(item.message) for item in caught if item.category is BosphorusWarning]
    return results.folders[0], results.totals()['test_loss'][0], messages


def scaled_by(factor):
    def scaled(vectors):
        return factor * vectors.mean(axis=0)

    return scaled


@pytest.mark.slow
def test_the_run_requested_last_is_loaded_also_after_a_reverted_edit(tmp_path):
    folders = []
    for factor in (1.0, 0.5, 1.0, 0.5, 0.5):
        folder, loss, _ = run(scenario(scaled_by(factor)), tmp_path)
        assert bosphorus.load(tmp_path).totals()['test_loss'].tolist() == [loss]
        assert find_model_file(tmp_path / 'study', 0).parent == folder
        folders.append(folder)
    assert len(set(folders)) == 2


@pytest.mark.slow
def test_a_component_that_reads_the_environment_runs_again(tmp_path, monkeypatch):
    def scaled(vectors):
        return float(os.environ['FACTOR']) * vectors.mean(axis=0)

    for factor in (1.0, 0.5):
        monkeypatch.setenv('FACTOR', str(factor))
        _, loss, messages = run(scenario(scaled), tmp_path / 'runs')
        assert loss == run(scenario(scaled_by(factor)), tmp_path / 'fresh')[1]
        assert bosphorus.load(tmp_path / 'runs').totals()['test_loss'].tolist() == [loss]
        [message] = messages
        assert 'repeated every time, because it reads the environment (`os.environ`)' in message


@pytest.mark.slow
@pytest.mark.parametrize('name', ['algorithm', 'model', 'optimizer'])
def test_a_shipped_component_is_reused_after_it_has_run(tmp_path, name):
    file = Path(__file__).parents[3] / 'scenarios' / 'own' / f'my_{name}.py'
    component = runpy.run_path(str(file))[f'my_{name}']
    key = 'training' if name == 'algorithm' else f'learning.{name}'
    first, second = (run(scenario('mean'), tmp_path, overrides={key: component}) for _ in range(2))
    assert first[0] == second[0]


def test_a_component_with_an_unseeded_generator_runs_again(tmp_path):
    def noisy(vectors):
        return np.random.default_rng().uniform(0.5, 1) * vectors.mean(axis=0)

    (first, _, _), (second, _, [message]) = (run(scenario(noisy), tmp_path) for _ in range(2))
    assert first != second
    assert 'draws random numbers without a seed' in message


def test_a_rerun_after_a_component_changed_its_state_is_explained(tmp_path):
    cache = {}

    def caching(vectors):
        return cache.setdefault('factor', 0.5) * vectors.mean(axis=0)

    first, second, third = (run(scenario(caching), tmp_path) for _ in range(3))
    assert first[0] != second[0] == third[0]
    assert first[2] == third[2] == []
    [message] = second[2]
    assert 'is not reused, because it changed a value that the component refers to' in message


@pytest.mark.slow
def test_a_wrapper_of_a_builtin_does_not_get_the_run_of_the_builtin(tmp_path):
    @wraps(median)
    def halved(vectors, *context):
        return 0.5 * median(vectors)

    folder, loss, _ = run(scenario(median), tmp_path)
    assert folder == run(scenario('median'), tmp_path)[0]
    expected = run(scenario(scaled_by(0.5)), tmp_path)[1]  # the median of two is their mean
    assert run(scenario(halved), tmp_path)[1] == pytest.approx(expected) != loss


def test_a_plugin_helper_that_is_not_loaded_again_is_reported(tmp_path, monkeypatch):
    (tmp_path / 'library').mkdir()
    monkeypatch.syspath_prepend(tmp_path / 'library')
    helper, plugin = tmp_path / 'library' / 'reuse_helper.py', tmp_path / 'plugin.py'
    helper.write_text('def scaled(vectors): return vectors[0]')
    plugin.write_text('from reuse_helper import *\nBOSPHORUS = {"aggregation": {"scaled": scaled}}')
    first = run(scenario('scaled'), tmp_path, plugins=[plugin])
    helper.write_text('def scaled(vectors): return vectors[0] / 2')
    folder, _, [message] = run(scenario('scaled'), tmp_path, plugins=[plugin])
    assert folder == first[0]
    assert message.startswith('reuse_helper.py differs from the version that Python has loaded')
    del sys.modules['reuse_helper']
    assert run(scenario('scaled'), tmp_path, plugins=[plugin])[1] != first[1]
    del sys.modules['reuse_helper']


SCRIPT = """
import pathlib, bosphorus, rules
if __name__ == '__main__':
    {change}
    content = {content}
    content['training']['parameter_server']['aggregation'] = rules.scaled
    print(bosphorus.run(content, jobs=2).totals()['test_loss'][0])
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ('change', 'factor', 'declined'),
    [
        ('pass', 1.0, False),
        ('rules.K = 0.5', 0.5, True),
        (
            'pathlib.Path("rules.py").write_text("def scaled(vectors): return vectors[0]")',
            1.0,
            True,
        ),
    ],
)
def test_worker_processes_run_only_the_code_in_the_id(tmp_path, change, factor, declined):
    (tmp_path / 'rules.py').write_text('K = 1.0\ndef scaled(vectors): return K * vectors.mean(0)')
    (tmp_path / 'main.py').write_text(SCRIPT.format(change=change, content=scenario(None)))
    done = subprocess.run(
        [sys.executable, 'main.py'], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert float(done.stdout) == run(scenario(scaled_by(factor)), tmp_path / 'fresh')[1]
    assert ('worker processes loaded different code' in done.stderr) == declined


@pytest.mark.slow
@pytest.mark.parametrize(('seed', 'declined'), [(None, True), (1, False)])
def test_a_random_global_is_named_as_a_reason_to_run_in_one_process(tmp_path, seed, declined):
    (tmp_path / 'rules.py').write_text(
        f'import numpy\nK = numpy.random.default_rng({seed}).random()\n'
        'def scaled(vectors): return K * vectors.mean(0)'
    )
    (tmp_path / 'main.py').write_text(SCRIPT.format(change='pass', content=scenario(None)))
    done = subprocess.run(
        [sys.executable, 'main.py'], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert ('differs if it is random' in done.stderr) == declined


NET = """
from torch import nn

class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.hidden, self.head = nn.Linear(64, {width}), nn.Linear({width}, 10)

    def forward(self, x):
        return self.head(self.hidden({factor} * x.flatten(1)).relu())
"""
TRAINING = {
    'stop': {'rounds': 30},
    'cluster': {'topology': {'star': {'workers': 2}}},
    'learning': {'data': 'digits', 'optimizer': {'sgd': {'lr': 0.5}}},
    'training': 'all_reduce',
}


@pytest.mark.torch
def test_widening_a_layer_in_init_starts_a_new_run(tmp_path):
    folders = []
    for width in (2, 128):
        cell = {'__name__': '__main__'}
        exec(NET.format(width=width, factor=1.0), cell)  # noqa: S102
        for _ in range(2):
            folder, _, messages = run(TRAINING, tmp_path, overrides={'learning.model': cell['Net']})
            assert np.load(folder / 'model.npz')['parameters'].size == 75 * width + 10
            assert not any('repeated' in message for message in messages)
            folders.append(folder)
    assert folders[0] == folders[1] != folders[2] == folders[3]


@pytest.mark.torch
def test_editing_an_imported_model_starts_a_new_run(tmp_path):
    (tmp_path / 'train.py').write_text(
        'import bosphorus\nfrom models import Net\n'
        f'results = bosphorus.run({TRAINING}, overrides={{"learning.model": Net}})\n'
        'print(results.totals()["test_accuracy"][0])'
    )
    accuracies = []
    for factor in (1.0, 0.0, 1.0):
        (tmp_path / 'models.py').write_text(NET.format(width=128, factor=factor))
        accuracies.append(
            float(subprocess.check_output([sys.executable, 'train.py'], cwd=tmp_path))
        )
    assert accuracies[0] == accuracies[2] > 0.8
    assert accuracies[1] == pytest.approx(0.1, abs=0.02)  # chance, as the model sees no input
    assert len(list(tmp_path.rglob('manifest.json'))) == 2
