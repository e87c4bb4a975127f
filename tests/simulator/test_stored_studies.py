"""A stored study stays intact, names no folder above its project, and hides no damage."""

import json
import re
import shlex
from html import unescape
from pathlib import Path

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.analysis.compare import compare
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import RunFolderError

pytestmark = pytest.mark.slow

USER = 'jdoe_private'
TABLE = 'dose,label\n' + ''.join(f'{i % 2 + i / 100},{"ab"[i % 2]}\n' for i in range(60))
PLUGIN = """\
from pathlib import Path

def scaled(vectors):
    return vectors.mean(0) * float(Path(__file__).with_name('factor.txt').read_text())

BOSPHORUS = {'aggregation': {'scaled': scaled}}
"""
STUDY = {
    'question': 'Does it learn?',
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {
        'data': {'csv': {'path': 'my data/patients.csv', 'target': 'label'}},
        'model': 'linear',
        'optimizer': 'sgd',
        'batch_size': 8,
    },
    'variants': {
        'own': {'training': {'parameter_server': {'aggregation': 'scaled'}}},
        'ring': {'training': 'all_reduce'},
    },
}
RUN = 'run study.yaml --jobs 1 --plugin mine.py'


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    folder = tmp_path / 'home' / USER / 'project'
    (folder / 'my data').mkdir(parents=True)
    monkeypatch.chdir(folder)
    Path('my data/patients.csv').write_text('Patients of 2026\n' + TABLE)  # it causes a warning
    Path('mine.py').write_text(PLUGIN)
    Path('factor.txt').write_text('1')
    save()
    return folder


def save(**changes):
    Path('study.yaml').write_text(json.dumps(STUDY | changes))


def invoke(command, exit_code=0):
    result = CliRunner().invoke(main, shlex.split(command))
    assert result.exit_code == exit_code, result.output
    return result


def contents(folder):
    return {file: file.read_bytes() for file in Path(folder).rglob('*') if file.is_file()}


def leaks(folder):
    return [file for file, content in contents(folder).items() if USER.encode() in content]


@pytest.mark.parametrize('results', ['in the project', 'outside', 'outside the home folder'])
def test_no_file_names_the_home_folder(project, tmp_path, monkeypatch, results):
    out = project / 'runs' if results == 'in the project' else tmp_path / 'scratch'
    if results == 'outside the home folder':
        monkeypatch.setenv('HOME', str(project.parent))
    invoke(f'{RUN} --out {out}')
    invoke(f'report {out} --out {tmp_path}/paper/report.md')
    assert leaks(tmp_path) == []
    assert 'path: patients.csv' in (out / 'study/report.html').read_text()
    assert invoke(f'{RUN} --out {out} --no-report').stderr.count('already finished') == 2
    [run, _] = bosphorus.load(out).runs
    assert run.scenario['learning']['data']['csv']['path'] == str(project / 'my data/patients.csv')
    invoke(f'run {run.folder}/scenario.yaml --plugin mine.py --out {out} --no-report')


@pytest.mark.parametrize('is_absolute', [False, True])
def test_varied_input_files_name_no_home_folder(project, is_absolute):
    names = ['my data/patients.csv', 'other/patients.csv']
    Path('other').mkdir()
    Path(names[1]).write_text(TABLE)
    paths = [str(project / name) if is_absolute else name for name in names]
    save(variants={'ring': {'training': 'all_reduce'}}, vary={'learning.data.csv.path': paths})

    invoke(RUN)

    assert leaks('runs') == []
    assert [*bosphorus.load('runs').totals()['learning.data.csv.path']] == names
    assert all(f'>{name}</td>' in Path('runs/study/report.html').read_text() for name in names)
    assert invoke(f'{RUN} --no-report').stderr.count('already finished') == 2


@pytest.mark.parametrize('place', ['vary', 'search'])
def test_a_search_with_input_files_names_no_home_folder(project, place):
    key, names = 'learning.data.csv.path', ['my data/patients.csv', 'other/patients.csv']
    Path('other').mkdir()
    Path(names[1]).write_text(TABLE)
    paths = {key: [str(project / name) for name in names]}
    over = paths if place == 'search' else {'learning.batch_size': [4, 8]}
    save(
        variants={'ring': {'training': 'all_reduce'}},
        search={'by': 'final_loss', 'seeds': 1, 'over': over},
        **({'vary': paths} if place == 'vary' else {}),
    )
    file = Path('study.yaml').rename('other/study.yaml')  # the labels are not relative to it
    file.write_text(file.read_text().replace('"my data/', '"../my data/'))

    invoke(f'run {file} --jobs 1')

    assert leaks('runs') == []
    assert all(f',{name},' in Path('runs/study/search.csv').read_text() for name in names)
    assert len(bosphorus.load('runs/study', scenario=file).runs) == (2 if place == 'vary' else 1)
    for name in names:
        Path(name).write_text(TABLE + '0.5,a\n')
    with pytest.raises(RunFolderError, match='the content of an input file'):
        bosphorus.load('runs/study', scenario=file)


def test_the_error_of_a_failed_run_names_no_home_folder():
    Path('mine.py').write_text(PLUGIN.replace('factor.txt', 'missing.txt'))
    invoke(f'{RUN} --no-report', exit_code=1)
    [manifest] = Path('runs/study/own').glob('*/manifest.json')
    assert 'missing.txt' in json.loads(manifest.read_text())['error']
    assert leaks('runs') == []


@pytest.mark.parametrize('out', ['runs', '../runs'])
def test_a_failed_job_in_a_subfolder_names_no_folder_above_the_project(project, monkeypatch, out):
    Path('mine.py').write_text(PLUGIN.replace('factor.txt', 'missing.txt'))
    Path('jobs').mkdir()
    monkeypatch.chdir('jobs')
    invoke(f'run ../study.yaml --jobs 1 --plugin ../mine.py --out {out}', exit_code=1)
    [manifest] = Path(out, 'study/own').glob('*/manifest.json')
    assert '../missing.txt' in json.loads(manifest.read_text())['error']
    assert leaks(out) == []


@pytest.mark.parametrize('out', ['.', 'results/first', '../other/runs'])
def test_the_paths_in_an_error_do_not_depend_on_the_results_folder(project, monkeypatch, out):
    monkeypatch.setenv('HOME', str(project.parent))
    paths = [project / 'results/a.txt', project.parent / 'other/b.txt']
    Path('mine.py').write_text(PLUGIN.replace('float(', f"float('{paths[0]} or {paths[1]}') * ("))
    invoke(f'{RUN} --no-report --out {out}', exit_code=1)
    [manifest] = Path(out, 'study/own').glob('*/manifest.json')
    assert "'results/a.txt or ~/other/b.txt'" in json.loads(manifest.read_text())['error']


def test_the_printed_command_repeats_a_run_and_leaves_the_study_alone():
    invoke(RUN)
    before = contents('runs/study')
    page = Path('runs/study/report.html').read_text()
    assert 'in the folder that contains <code>runs</code>' in page

    result = invoke(unescape(re.search('<code>bosphorus (run .*)</code>', page)[1]) + ' --jobs 1')

    assert Path(result.stdout.strip()) == Path('runs/.reproductions/study/report.html')
    assert contents('runs/study') == before
    assert [*bosphorus.load('runs').totals()['variant']] == ['own', 'ring']
    [repeated] = bosphorus.load('runs/.reproductions').runs
    assert repeated.id == bosphorus.load('runs').runs[0].id

    (repeated.folder / 'summary.json').write_text('{}')
    for _ in range(2):  # the second command finds a current report
        invoke('report runs --out all.html')


@pytest.mark.parametrize('question', ['Does the model learn anything?', ''])
def test_an_edit_that_reuses_a_run_changes_only_its_manifest(project, question):
    invoke(f'{RUN} --no-report')
    [folder] = Path('runs/study/ring').iterdir()
    before = contents(folder)
    Path('my data').rename('data')
    data = {'csv': {'path': 'data/patients.csv', 'target': 'label'}}
    save(question=question, learning=STUDY['learning'] | {'data': data})

    invoke(f'{RUN} --no-report')

    changed = [file.name for file, content in contents(folder).items() if content != before[file]]
    assert changed == ['manifest.json']
    [run] = bosphorus.load(folder).runs
    assert run.question == question
    assert run.scenario['learning']['data']['csv']['path'] == str(project / 'data/patients.csv')
    invoke(f'run {folder}/scenario.yaml --no-report')


@pytest.mark.parametrize('name', ['summary.json', 'scenario.yaml', 'metrics/part-00000.parquet'])
def test_one_changed_digit_is_named_and_repaired(name):
    invoke(RUN)
    loaded = bosphorus.load('runs/study')
    [file] = Path('runs/study/ring').glob(f'*/{name}')
    file.write_bytes(file.read_bytes().replace(b'2', b'3', 1))
    damage = f'{name} does not match its checksum'

    with pytest.raises(RunFolderError, match=damage):
        bosphorus.load('runs/study').curves()
    with pytest.raises(RunFolderError, match=damage):
        compare(Path('runs/study'))
    if name == 'summary.json':  # the run cannot be opened, so it could be dropped
        with pytest.raises(RunFolderError, match=damage):
            _ = loaded.headline
    for out in ('runs/study/report.html', 'new.md', 'new.md --select seed=0'):
        assert damage in invoke(f'report runs/study --out {out}', exit_code=2).stderr

    assert invoke(f'{RUN} --no-report').stderr.count('already finished') == 1
    invoke('verify runs')


@pytest.mark.parametrize('name', ['summary.json', 'metrics/part-00000.parquet'])
def test_a_damaged_what_if_run_is_named_and_repaired(name):
    save(variants={'ring': {'training': 'all_reduce'}}, compare={'by': 'simulated_seconds'})
    invoke(f'{RUN} --what-if')
    intact = bosphorus.load('runs/study').what_if()
    file = min(Path('runs/study/.what-if').rglob(name))
    file.write_bytes(file.read_bytes().replace(b'2', b'3', 1))
    damage = rf'\.what-if.*{name} does not match its checksum.*\n.*again with --what-if'

    with pytest.raises(RunFolderError, match=damage):
        bosphorus.load('runs/study').what_if()
    for out in ('runs/study/report.html', 'new.md'):
        assert re.search(damage, invoke(f'report runs/study --out {out}', exit_code=2).stderr)

    invoke(f'{RUN} --what-if --no-report')
    assert bosphorus.load('runs/study').what_if().equals(intact)
