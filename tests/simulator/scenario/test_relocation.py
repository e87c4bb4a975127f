"""Rerunning the stored runs of a project that was moved or copied."""

import json
import shutil
import tarfile
from pathlib import Path

import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.inputs import files_named
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.results.provenance import plugin_file
from bosphorus.simulator.scenario import load
from tests.simulator.learning.data.standard_files import LABELS, mnist_files, write

TABLE = 'x,y\n' + ''.join(f'{row % 7}.5,{row % 2}\n' for row in range(40))
EDITED = TABLE.replace('6.5', '7.5')
CSV = {'csv': {'path': 'inputs/data.csv', 'target': 'y'}}
RELEASED = Path(__file__).parents[2] / 'compatibility/releases/342a059d.tar.xz'


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('BOSPHORUS_CACHE', str(tmp_path / 'cache'))
    write(tmp_path / 'project/inputs', {'data.csv': TABLE.encode()})
    return tmp_path / 'project'


def run(scenario, out, *options):
    arguments = ['run', scenario, '--out', out, '--jobs', 1, '--no-report', *options]
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result


def store(project, *options, name='s', learning=None, **sections):
    scenario = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'data': CSV, 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
        'training': 'all_reduce',
    }
    scenario['learning'] |= learning or {}
    (project / f'{name}.yaml').write_text(json.dumps(scenario | sections))
    run(project / f'{name}.yaml', project / 'runs', *options)


def stored(project, name='s'):
    [file] = project.glob(f'runs/{name}/base/*/scenario.yaml')
    return file


def move(project):
    (project.parent / 'deeper').mkdir()
    return project.rename(project.parent / 'deeper/moved')


def archive_runs(project):
    """Move the runs away from their inputs, and return the folder that now has them."""
    (project / 'archive').mkdir()
    return (project / 'runs').rename(project / 'archive/runs').parent


def assert_reruns(project, *options):
    """Check that the stored run gets its old ID and its old model."""
    file = stored(project)
    run(file, 'again', *options)
    again = Path('again/s/base', file.parent.name, 'model.npz')
    assert again.read_bytes() == file.with_name('model.npz').read_bytes()


@pytest.mark.slow
def test_a_moved_project_reruns_with_its_dataset_topology_and_plugin(project):
    (project / 'inputs/edges.csv').write_text('source,target\n0,1\n')
    (project / 'mine.py').write_text(
        'from bosphorus.plugin import InputFile, dataset\n'
        'import numpy as np\n'
        'def mine(rng, *, path: InputFile):\n'
        "    table = np.loadtxt(path, delimiter=',', skiprows=1)\n"
        '    return dataset("mine", table[:, :1], table[:, 1].astype(int))\n'
        "BOSPHORUS = {'data': {'mine': mine}}\n"
    )
    store(
        project,
        *('--plugin', project / 'mine.py'),
        cluster={'topology': {'file': {'path': 'inputs/edges.csv'}}},
        learning={'data': {'mine': {'path': 'inputs/data.csv'}}},
    )
    moved = move(project)
    assert_reruns(moved, '--plugin', moved / 'mine.py')
    folder = stored(moved).parent
    manifest = json.loads((folder / 'manifest.json').read_text())
    [source] = manifest['plugins']
    assert plugin_file(source, folder, manifest) == str(moved / 'mine.py')
    (moved / 'mine.py').write_text('BOSPHORUS = {}')
    assert plugin_file(source, folder, manifest) == source


@pytest.mark.slow
@pytest.mark.parametrize(
    'learning', [{'start': 'runs/first'}, {'distillation': {'teacher': 'runs/first'}}]
)
def test_a_moved_project_reruns_with_its_checkpoints(learning, project):
    store(project, name='first')
    store(project, learning=learning)
    assert CliRunner().invoke(main, ['verify', str(project / 'runs')]).exit_code == 0
    assert_reruns(move(project))


@pytest.mark.slow
def test_the_root_of_a_standard_dataset_is_recognized_by_its_samples(project):
    write(project / 'images', mnist_files())
    store(project, learning={'data': {'mnist': {'root': 'images'}}})
    moved = move(project)
    assert_reruns(moved)
    write(moved / 'images', mnist_files(LABELS % 2))
    moved = archive_runs(moved)
    [spec] = load(stored(moved), checks=lambda run: ())
    assert list(files_named(spec.resolved)) == [moved / 'images']
    assert 'is not used in place of' in spec.warnings[-1]


@pytest.mark.slow
def test_a_copy_uses_the_nearest_file_with_the_original_contents(project):
    store(project)
    copy = shutil.copytree(project, project.with_name('copy'))

    def loaded():
        [spec] = load(stored(copy))
        [path] = files_named(spec.resolved)
        return path.parents[1].name, ' '.join(spec.warnings)

    assert loaded() == ('copy', '')
    (project / 'inputs/data.csv').write_text(EDITED)
    assert loaded() == ('copy', '')
    (copy / 'inputs/data.csv').write_text(EDITED)
    assert 'has changed since the stored run read it' in loaded()[1]
    write(project.parent / 'inputs', {'data.csv': TABLE.encode()})
    name, warning = loaded()
    assert (name, 'which has the original contents' in warning) == (project.parent.name, True)


@pytest.mark.slow
def test_a_different_file_is_used_only_on_request(project):
    store(project)
    moved = archive_runs(project)
    (project / 'inputs/data.csv').write_text(EDITED)
    with pytest.raises(ScenarioError, match=r'contents differ .* set `learning.data.csv.path`'):
        load(stored(moved))
    [spec] = load(stored(moved), sets=[f'learning.data.csv.path={project}/inputs/data.csv'])
    assert spec.warnings == ()


@pytest.mark.slow
def test_the_runs_of_version_0_2_find_their_moved_files(tmp_path):
    with tarfile.open(RELEASED) as archive:
        archive.extraction_filter = getattr(tarfile, 'data_filter', None)  # from Python 3.11.4
        archive.extractall(tmp_path)  # noqa: S202 - the project's own archive
    project = tmp_path / '342a059d'
    for name in ('chakra_trace', 'calibrated', 'parallelism'):
        file = stored(project, name)
        for path in (file, file.with_name('manifest.json')):
            path.write_text(path.read_text().replace('../../../../', f'{tmp_path}/old/place/'))
        [spec] = load(file, checks=lambda run: ())
        assert {path.parent for path in files_named(spec.resolved)} == {project / 'inputs'}
