"""A stored result always belongs to the input files that its run ID stands for."""

import json
from hashlib import sha256

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.assembly.model_files import read_model
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import BosphorusWarning
from bosphorus.simulator.results import provenance
from bosphorus.simulator.results.provenance import stale_data_error
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import load
from bosphorus.simulator.sweep import sweep
from bosphorus.simulator.sweep.plan import plan
from tests.simulator.learning.data.standard_files import CIFAR10, IDX_NAMES, mnist_files, write

SCENARIO = """\
stop: {rounds: 30}
cluster: {topology: {star: {workers: 2}}}
learning:
  data: %s
  model: linear
  optimizer: {sgd: {lr: 0.5}}
  batch_size: 8
training: all_reduce
"""
CSV = '{csv: {path: data.csv, target: y}}'


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / 's.yaml').write_text(SCENARIO % CSV)
    write_table(tmp_path, separable=True)


def write_table(folder, *, separable):
    rng = np.random.default_rng(0)
    inputs = rng.normal(size=600)
    labels = inputs > 0 if separable else rng.integers(2, size=600)
    rows = ''.join(f'{x:.3f},{y:d}\n' for x, y in zip(inputs, labels.astype(int), strict=True))
    (folder / 'data.csv').write_text(f'x,y\n{rows}')


def run(folder):
    [outcome] = sweep(plan(load(folder / 's.yaml'), folder / 'runs'), execute)
    return outcome


def make_stale(folder):
    """Record another dataset's hash in a manifest, as the cache of version 0.2.0 did."""
    manifest = json.loads((folder / 'manifest.json').read_text())
    manifest['data'] = dict.fromkeys(manifest['data'], sha256(b'earlier').hexdigest())
    (folder / 'manifest.json').write_text(json.dumps(manifest))


def verify():
    return CliRunner().invoke(main, ['verify', 'runs'])


def test_a_dataset_that_is_edited_between_two_runs_is_read_again(tmp_path):
    assert run(tmp_path).summary['test_accuracy'] > 0.9
    write_table(tmp_path, separable=False)
    assert run(tmp_path).summary['test_accuracy'] == pytest.approx(0.5, abs=0.15)


@pytest.mark.slow
@pytest.mark.parametrize('moment', ['before the run', 'during the run', 'and restored'])
def test_a_file_that_changes_after_planning_is_not_stored_under_the_old_id(moment, tmp_path):
    jobs = plan(load('s.yaml'), tmp_path / 'runs')

    def edit_and_execute(spec, folder, **options):
        write_table(tmp_path, separable=False)
        summary = execute(spec, folder, **options)
        write_table(tmp_path, separable=moment == 'and restored')
        return summary

    write_table(tmp_path, separable=moment != 'before the run')
    [outcome] = sweep(jobs, edit_and_execute)
    assert outcome.status == 'failed'
    assert "data.csv changed after the run's ID was computed" in outcome.error
    write_table(tmp_path, separable=True)
    assert run(tmp_path).summary['test_accuracy'] > 0.9


@pytest.mark.slow
def test_a_stale_run_is_flagged_everywhere_and_not_reused(tmp_path):
    folder = run(tmp_path).job.folder
    assert verify().exit_code == 0
    assert run(tmp_path).skipped
    make_stale(folder)
    (tmp_path / 'data.csv').rename('elsewhere.csv')  # the manifest is enough
    message = 'trained on a different version of data.csv'
    result = verify()
    assert (result.exit_code, message in result.output) == (1, True)
    assert message in CliRunner().invoke(main, ['report', 'runs']).output
    assert message in CliRunner().invoke(main, ['export', 'runs', '--csv', 'tables']).output
    with pytest.warns(BosphorusWarning, match=message):
        bosphorus.load('runs')
    with pytest.raises(DataError, match=message):
        read_model(folder / 'model.npz')
    (tmp_path / 'elsewhere.csv').rename('data.csv')
    assert not run(tmp_path).skipped
    assert verify().exit_code == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    'data',
    [
        '{npz: {path: data.npz}}',
        '{cifar: {path: [b/data_batch_2, a/data_batch_1, a/data_batch_2], test: a/test_batch}}',
        f'{{idx: {{labels: a/{IDX_NAMES[1]}.gz, images: a/{IDX_NAMES[0]}.gz}}}}',
        '{huggingface: {path: data.csv, target: y}}',
    ],
)
def test_verify_passes_a_current_run_and_reports_a_stale_one(data, tmp_path, monkeypatch):
    if 'huggingface' in data:
        pytest.importorskip('datasets')
    np.savez('data.npz', inputs=np.eye(40), targets=np.arange(40) % 2)
    write(tmp_path / 'a', CIFAR10 | mnist_files())
    write(tmp_path / 'b', {'data_batch_2': CIFAR10['data_batch_3']})
    (tmp_path / 's.yaml').write_text((SCENARIO % data).replace('30', '1').replace(': 8', ': 2'))
    outcome = run(tmp_path)
    assert (outcome.error, verify().exit_code) == (None, 0)
    make_stale(outcome.job.folder)
    monkeypatch.setattr(provenance, '_concatenations', {})
    monkeypatch.chdir(tmp_path.rename(tmp_path.with_name(f'{tmp_path.name}-moved')))
    assert 'trained on a different version' in verify().output


def test_files_that_were_edited_after_a_run_do_not_make_it_stale(tmp_path):
    manifest = {
        'chosen': {'learning': {'data': {'leaf': {'path': 'a.json', 'test': 'b.json'}}}},
        'files': {'a.json': sha256(b'1').hexdigest(), 'b.json': sha256(b'2').hexdigest()},
        'data': {'a.json': sha256(b'12').hexdigest()},
    }
    write(tmp_path, {'a.json': b'1', 'b.json': b'3'})
    assert stale_data_error(tmp_path, manifest) == ''
