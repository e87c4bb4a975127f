"""The wheel and a `git+file://` install give one package, which works beside any user's file.

Each is installed offline into an empty environment, which borrows the installed dependencies.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.manual import blocks
from tests.kernel_cache import copy_kernel_cache

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
OFFLINE = ('--no-deps', '--no-index', '--no-build-isolation', '--no-cache-dir', '--quiet')
STUDY = """
import sys
from pathlib import Path
import analysis, simulator, topologies.plots
import bosphorus

if __name__ == '__main__':
    results = bosphorus.run('study.yaml', plugins=['rule.py'], jobs=2, progress=False)
    assert not {'bosphorus.simulator.cli', 'click'} & set(sys.modules)
    assert Path(bosphorus.__file__).is_relative_to(sys.prefix)
    assert results.report('paper.html').exists()
    print(len(results.totals()), analysis.NAME, simulator.NAME, topologies.plots.NAME)
"""
RULE = """
from analysis import NAME

def mine(vectors):
    assert NAME == 'mine'
    return vectors.mean(axis=0)

BOSPHORUS = {'aggregation': {'mine': mine}}
"""
SCENARIO = {
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': {'parameter_server': {'aggregation': 'mine'}},
    'stop': {'rounds': 2},
    'vary': {'seed': [1, 2]},
}
NAMES = ('analysis', 'simulator', 'topologies')


def call(*command, cwd):
    environment = {name: value for name, value in os.environ.items() if name != 'PYTHONPATH'}
    result = subprocess.run(
        command, cwd=cwd, env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture(scope='module')
def repository(tmp_path_factory):
    """A Git repository with the files of the working tree, including uncommitted changes."""
    if not (ROOT / '.git').exists() or not shutil.which('git'):
        pytest.skip('needs a Git checkout')
    folder = tmp_path_factory.mktemp('repository')
    names = call('git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard', cwd=ROOT)
    for name in names.split('\0'):
        if os.path.lexists(ROOT / name) and name and not name.startswith('tests/'):
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    identity = ('-c', 'user.name=Test', '-c', 'user.email=test@example.invalid')
    for command in (['init'], ['add', '.'], [*identity, 'commit', '--no-gpg-sign', '-m', 'Test']):
        call('git', *command, cwd=folder)
    return folder


@pytest.fixture
def install(empty_python, dependency_folders, tmp_path):
    """Return a function that installs into a new environment, and returns its interpreter."""

    def install(requirement):
        python = empty_python()
        (site_of(python) / 'dependencies.pth').write_text('\n'.join(dependency_folders))
        options = (*OFFLINE, '--ignore-installed', '--no-compile')
        call(python, '-m', 'pip', 'install', *options, requirement, cwd=tmp_path)
        return python

    return install


def site_of(python):
    [site] = python.parents[1].glob('lib/python*/site-packages')
    return site


def installed_files(python):
    site = site_of(python)
    files = (file.relative_to(site) for file in site.rglob('*') if file.is_file())
    return {
        file: (site / file).read_bytes()
        for file in files
        if not file.parts[0].endswith('.dist-info')
    }


def test_lint_fails_with_its_remedy_in_a_clone_without_links(repository, tmp_path):
    call('git', 'clone', '-c', 'core.symlinks=false', repository, 'windows', cwd=tmp_path)
    make = ['make', '--file', ROOT / 'Makefile']
    options = {'cwd': tmp_path / 'windows', 'capture_output': True, 'text': True}
    failed = subprocess.run([*make, 'lint'], check=False, **options)
    assert failed.returncode
    call('sh', '-c', failed.stdout.partition('Run: ')[2].splitlines()[0], cwd=options['cwd'])
    assert subprocess.run([*make, '.links'], check=False, **options).returncode == 0


def test_wheel_and_git_installs_are_equal_and_work_beside_a_users_files(
    repository, install, tmp_path
):
    call('git', 'clone', '-c', 'core.symlinks=false', repository, 'windows', cwd=tmp_path)
    assert (tmp_path / 'windows/bosphorus/simulator').is_file()
    call(sys.executable, '-m', 'pip', 'wheel', *OFFLINE, './windows', cwd=tmp_path)
    [wheel] = tmp_path.glob('*.whl')
    python, git_python = install(wheel), install(f'git+{repository.as_uri()}')
    files = installed_files(python)
    assert installed_files(git_python) == files
    assert {file.parts[0] for file in files} == {'bosphorus', 'dependencies.pth'}
    assert Path('bosphorus/py.typed') in files
    for interpreter in (python, git_python):
        copy_kernel_cache(site_of(interpreter) / 'bosphorus')

    unused = tmp_path / 'unused'
    unused.mkdir()
    for name in NAMES:
        (unused / f'{name}.py').write_text('open("executed", "w").close()')
    assert 'quickstart' in call(git_python, '-m', 'bosphorus', 'scenarios', cwd=unused)
    report = call(python.with_name('bosphorus'), 'run', 'quickstart', cwd=unused).strip()
    assert (unused / report).read_text().startswith('<!')
    answer = json.loads((unused / 'runs/quickstart/report-data/answer.json').read_bytes())
    [excerpt] = [block.code for block in blocks(ROOT / 'README.md') if block.language == 'text']
    assert answer['text'].startswith(excerpt)
    assert not (unused / 'executed').exists()

    # A module that a plug-in imports too, a package, and a folder without `__init__.py`
    used = tmp_path / 'used'
    for file in ('analysis.py', 'simulator/__init__.py', 'topologies/plots.py'):
        (used / file).parent.mkdir(exist_ok=True)
        (used / file).write_text("NAME = 'mine'")
    (used / 'study.yaml').write_text(json.dumps(SCENARIO))
    (used / 'rule.py').write_text(RULE)
    (used / 'study.py').write_text(STUDY)
    assert call(git_python, 'study.py', cwd=used).split() == ['2', 'mine', 'mine', 'mine']

    (used / 'analysis.py').write_text(
        "import bosphorus; print(len(bosphorus.load('runs').totals()))"
    )
    assert call(python, 'analysis.py', cwd=used).strip() == '2'
