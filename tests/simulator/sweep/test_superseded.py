"""Results from before an edit are never shown as current."""

import json

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.analysis.compare import compare
from bosphorus.analysis.groups import group
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.remarks import notice_lines
from bosphorus.analysis.report.study import Study
from bosphorus.simulator.assembly.model_files import find_model_file
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError, RunFolderError
from bosphorus.simulator.diagnostics.notices import BosphorusWarning

pytestmark = pytest.mark.filterwarnings(
    'error::bosphorus.simulator.diagnostics.notices.BosphorusWarning'
)


def run(rule, out, **options):
    scenario = {
        'name': 'study',
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'workers': 5, 'servers': 1}}},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
        'training': {'parameter_server': {'aggregation': rule}},
    }
    return bosphorus.run(scenario, out=out, progress=False, **options).folders[0]


def scaled_by(factor):
    def scaled(vectors):
        return factor * vectors.mean(axis=0)

    return scaled


@pytest.mark.slow
def test_a_failed_edit_does_not_bring_back_the_earlier_run(tmp_path):
    earlier = run(scaled_by(1.0), tmp_path)
    with pytest.raises(RunFolderError, match='The run failed'):
        run(scaled_by(None), tmp_path)

    with pytest.warns(BosphorusWarning, match='The latest run did not finish'):
        assert [run.status for run in bosphorus.load(tmp_path).runs] == ['failed']
    assert earlier not in [run.folder for run in Study.of(load(tmp_path)).runs]
    assert not compare([tmp_path]).groups
    with pytest.raises(DataError, match='The latest run did not finish'):
        find_model_file(tmp_path / 'study', 0)
    assert find_model_file(earlier, 0).parent == earlier
    export = CliRunner().invoke(main, ['export', str(tmp_path), '--csv', str(tmp_path / '.csv')])
    assert f'{earlier}: Superseded by' in export.output

    run(scaled_by(1.0), tmp_path)
    assert bosphorus.load(tmp_path).folders == (earlier,)
    assert find_model_file(tmp_path / 'study', 0).parent == earlier


@pytest.mark.slow
def test_seeds_from_before_and_after_an_edit_are_reported(tmp_path):
    for seed in (1, 2):
        run(scaled_by(1.0), tmp_path, seed=seed)
    run(scaled_by(0.5), tmp_path, seed=1)

    message = 'different versions of scaled'
    with pytest.warns(BosphorusWarning, match=message) as caught:
        bosphorus.load(tmp_path)
    assert caught[0].filename == __file__
    with pytest.warns(BosphorusWarning, match=message):
        compare([tmp_path])
    assert message in notice_lines(Study.of(load(tmp_path)))

    run(scaled_by(0.5), tmp_path, seed=2)
    assert len(bosphorus.load(tmp_path).folders) == 2


def test_seeds_that_trained_on_different_versions_of_a_file_are_reported(tmp_path):
    file = tmp_path / 'data.csv'
    for seed in (1, 2):
        write_csv(file, scale=seed)
        run_on_csv(file, tmp_path / 'runs', seed)

    with pytest.warns(BosphorusWarning, match=r'different versions of data\.csv'):
        bosphorus.load(tmp_path / 'runs')


def test_seeds_whose_data_changed_with_the_python_version_are_reported(tmp_path):
    folders = [run('mean', tmp_path, seed=seed) for seed in (1, 2, 3)]

    def record(folder, python, digest):
        file = folder / 'manifest.json'
        manifest = json.loads(file.read_text())
        manifest['versions']['python'] = python
        file.write_text(json.dumps(manifest | {'data': {'text': digest}}))

    def load_with(digests):
        for row in zip(folders, ('3.11.2', '3.11.2', '3.11.7'), digests, strict=True):
            record(*row)
        return bosphorus.load(tmp_path)

    assert len(load_with('aaa').folders) == 3
    assert len(load_with('abc').folders) == 3  # generated from the seed
    with pytest.warns(BosphorusWarning, match=r'\(3\.11\.2, 3\.11\.7\) and of the dataset text'):
        load_with('aab')


@pytest.mark.slow
def test_a_rerun_with_an_inferred_f_is_the_same_variant(tmp_path):
    overrides = {'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}}}
    stored = run('krum', tmp_path / 'first', overrides=overrides) / 'scenario.yaml'
    for seed in (None, 7):
        bosphorus.run(stored, out=tmp_path / 'again', seed=seed, progress=False)
    assert len(group(load(tmp_path).runs)) == 1

    overrides = {'training.parameter_server.aggregation.krum.f': 0}
    with pytest.warns(bosphorus.BosphorusWarning, match='krum received more .* `f: 0`'):
        results = bosphorus.run(stored, out=tmp_path / 'f', overrides=overrides, progress=False)
    [other] = results.folders
    assert 'default_f' not in json.loads((other / 'manifest.json').read_text())


def run_on_csv(file, out, seed):
    overrides = {'learning.data': {'csv': {'path': str(file), 'target': 'y'}}}
    return run('mean', out, seed=seed, overrides=overrides)


def write_csv(file, scale=1):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text('x,y\n' + ''.join(f'{k * scale}.5,{k % 2}\n' for k in range(400)))


@pytest.mark.slow
def test_runs_from_before_and_after_a_move_are_one_variant(tmp_path):
    old, new = tmp_path / 'old', tmp_path / 'new'
    write_csv(old / 'data.csv')
    run_on_csv(old / 'data.csv', old / 'runs', seed=1)
    old.rename(new)
    run_on_csv(new / 'data.csv', new / 'runs', seed=2)
    assert len(group(load(new / 'runs').runs)) == 1

    write_csv(new / 'data.csv', scale=2)
    edited = {run_on_csv(new / 'data.csv', new / 'runs', seed) for seed in (1, 2)}
    assert set(bosphorus.load(new / 'runs').folders) == edited


def test_a_deleted_file_is_not_taken_for_another_with_its_name(tmp_path):
    files = [tmp_path / 'other' / 'data.csv', tmp_path / 'data.csv']
    for scale, file in enumerate(files):
        write_csv(file, scale)
        run_on_csv(file, tmp_path / 'runs', seed=1)
    files[0].unlink()
    assert len(bosphorus.load(tmp_path / 'runs').folders) == 2
