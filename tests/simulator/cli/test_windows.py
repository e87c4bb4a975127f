"""The behavior of Windows, emulated: its code page, locked files, paths and shell."""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path, PureWindowsPath
from types import SimpleNamespace
from zipfile import ZipFile

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import COMMANDS, main
from bosphorus.simulator.host import portability
from bosphorus.simulator.recording.store import _sqlite_uri
from bosphorus.simulator.remote import remote_task

ALPHA = '\N{GREEK SMALL LETTER ALPHA}'
STUDY = f"""\
stop: {{rounds: 2}}
cluster: {{topology: {{star: {{workers: 2}}}}}}
learning: {{data: digits, model: linear, optimizer: sgd}}
variants: {{{ALPHA} = 0.1: {{training: all_reduce}}}}
"""
LANGUAGE = STUDY.replace(
    'digits, model: linear', '{text: {path: text.txt, length: 4}}, model: lstm'
)
RUNS = f'{ALPHA}/study'
ARGUMENTS = {
    'run': f'study.yaml --out {ALPHA} --json --jobs 1',
    'check': 'study.yaml',
    'report': RUNS,
    'list': 'metrics --json',
    'scenarios': f'copy quickstart {ALPHA}',
    'new': f'rule my_rule {ALPHA}',
    'watch': RUNS,
    'export': f'{RUNS} --csv {ALPHA}/tables',
    'verify': RUNS,
    'schema': '',
    'plan': 'plan.yaml --top 1',
    'calibrate': f'{ALPHA}.csv --out {ALPHA}.yaml',
    'words': f'{RUNS} a',
    'complete': f'{RUNS} {ALPHA}',
}
PLAN = """\
stop: {rounds: 1}
cluster: {topology: {gpu_nodes: {nodes: 1}}, device: a100}
learning: {simulate_as: gpt2}
parallelism: {global_batch_size: 8, tensor: 1, pipeline: 1}
"""
STEPS = """\
device,gpus,network_gbps_per_node,num_layers,hidden_size,num_heads,vocab_size,seq_length,\
global_batch_size,micro_batch_size,step_seconds
a100,8,200,12,768,12,50257,1024,64,8,0.09
"""


@pytest.fixture(autouse=True)
def scratch_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('study.yaml').write_text(STUDY, 'utf-8')


@pytest.mark.slow
@pytest.mark.parametrize('command', COMMANDS)
def test_redirected_output_is_utf8_under_a_legacy_code_page(command):
    Path('text.txt').write_text(f'a b {ALPHA} ' * 500, 'utf-8')
    Path('study.yaml').write_text(LANGUAGE, 'utf-8')
    Path('plan.yaml').write_text(PLAN)
    Path(f'{ALPHA}.csv').write_text(STEPS)
    if RUNS in ARGUMENTS[command]:
        bosphorus.run('study.yaml', out=ALPHA)
    process = subprocess.run(
        [sys.executable, '-m', 'bosphorus', command, *ARGUMENTS[command].split()],
        env={**os.environ, 'PYTHONIOENCODING': 'cp1252'},
        capture_output=True,
        encoding='utf-8',
        check=False,
    )
    assert process.returncode == 0, process.stderr
    assert '\\u03b1' not in process.stderr
    if command == 'schema' or '--json' in ARGUMENTS[command]:
        assert json.loads(process.stdout)


@contextmanager
def locked(file):
    def unless_locked(operation):
        def attempt(*paths, **options):
            if file in paths:
                raise PermissionError(13, 'Access is denied')
            return operation(*paths, **options)

        return attempt

    with pytest.MonkeyPatch.context() as patch:
        for method in ('replace', 'unlink', 'write_text'):
            patch.setattr(Path, method, unless_locked(getattr(Path, method)))
        yield


@pytest.mark.slow
def test_an_open_report_or_figure_loses_no_figures():
    bosphorus.run('study.yaml')
    command = ['report', 'runs/study', '--out', 'paper.tex']
    assert CliRunner().invoke(main, command).exit_code == 0
    first, *others = Path('paper-data').glob('*.pdf')
    first.write_text('old')
    for file, exit_code in [(Path('paper.tex'), 2), (first, 0)]:
        with locked(file):
            result = CliRunner().invoke(main, command)
        assert result.exit_code == exit_code, result.output
        assert 'Close it' in result.output
        assert first.read_bytes() == b'old'
        assert set(Path('paper-data').glob('*.pdf')) == {first, *others}


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
@pytest.mark.parametrize('name', ['summary.csv', 'report-data/runs.csv'])
def test_the_report_is_written_although_a_table_is_open(name):
    table = Path('runs/study', name)
    assert CliRunner().invoke(main, ['run', 'study.yaml']).exit_code == 0
    Path('runs/study/report.html').unlink()
    table.write_text('variant,seed,id')

    with locked(table):
        result = CliRunner().invoke(main, ['run', 'study.yaml'])
    assert result.exit_code == 0, result.output
    assert f'{table} was not updated. Close it' in result.output
    assert ALPHA in Path('runs/study/report.html').read_text('utf-8')
    assert table.read_text() == 'variant,seed,id'
    assert 'Close it' not in CliRunner().invoke(main, ['run', 'study.yaml']).output
    assert ALPHA in table.read_text('utf-8')


@pytest.mark.slow
@pytest.mark.parametrize('root', ['C:\\my project', '\\\\server\\share', 'C:/project'])
def test_a_run_with_windows_paths_reruns_in_a_copy_of_its_project(root):
    links = Path('project/inputs/links.csv').resolve()
    links.parent.mkdir(parents=True)
    links.write_text('source,target,latency\n0,1,1 s\n')
    scenario = {
        'cluster': {'topology': {'file': {'path': str(links)}}},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '1 kB'}},
    }
    [folder] = bosphorus.run(scenario, out='project/runs').folders
    stored = f'{root}\\inputs\\links.csv'
    for name, encode in (('scenario.yaml', str), ('manifest.json', json.dumps)):
        text = (folder / name).read_text()
        relative = encode('../../../../inputs/links.csv')  # earlier releases had absolute paths
        assert relative in text
        (folder / name).write_text(text.replace(relative, encode(stored)))
    shutil.move('project', 'copy')
    [file] = Path('copy').rglob('scenario.yaml')
    assert bosphorus.run(file).totals()['simulated_seconds'][0] == pytest.approx(2, rel=0.001)


def test_sqlite_accepts_the_uri_of_a_network_share(tmp_path):
    file = tmp_path / 'a #1.db'
    # Linux reads //server/share/file as /server/share/file.
    with closing(sqlite3.connect(_sqlite_uri(PureWindowsPath(f'/{file}')), uri=True)) as database:
        database.execute('CREATE TABLE test (value)')
    assert file.stat().st_size


@pytest.mark.parametrize(
    ('word', 'quoted'),
    [
        ('runs\\a=1', 'runs\\a=1'),
        ('stop.time=2 s', '"stop.time=2 s"'),
        ('f>2&x', '"f>2&x"'),
        ("it's 1%", '"it\'s 1%"'),
        ('a "b" c\\', '"a ""b"" c\\\\"'),
        ('%PATH%', '^%"PATH"^%'),
        ('', '""'),
    ],
)
def test_commands_are_quoted_for_the_windows_shell(word, quoted, monkeypatch):
    monkeypatch.setattr(portability, 'is_windows', lambda: True)
    assert portability.join_command(['bosphorus', word]) == f'bosphorus {quoted}'


@pytest.mark.slow
def test_a_run_and_its_report_outlast_a_scanner(monkeypatch):
    replace, waits, held_until = Path.replace, [], {}

    def replace_after_scan(source, target):
        if sum(waits) < held_until.setdefault(source, sum(waits) + 0.9):
            raise PermissionError(13, 'Access is denied')
        return replace(source, target)

    monkeypatch.setattr(Path, 'replace', replace_after_scan)
    monkeypatch.setattr(portability, 'sleep', waits.append)
    result = CliRunner().invoke(main, ['run', 'study.yaml', '--jobs', '1'])
    assert result.exit_code == 0, result.output
    assert Path('runs/study/report.html').is_file()
    assert sum(waits) == pytest.approx(len(held_until))


def test_a_dask_worker_outlasts_a_scanner(monkeypatch, tmp_path):
    replace, waits = Path.replace, []

    def replace_after_scan(source, target):
        if sum(waits) < 0.9:
            raise PermissionError(13, 'Access is denied')
        return replace(source, target)

    monkeypatch.setattr(Path, 'replace', replace_after_scan)
    monkeypatch.setattr(remote_task, 'time', SimpleNamespace(sleep=waits.append))
    monkeypatch.setattr('tempfile.tempdir', str(tmp_path))
    with ZipFile(tmp_path / 'code.zip', 'w') as archive:
        archive.writestr('rules.py', 'f = 1')
    home = remote_task._unpack_code('digest', (tmp_path / 'code.zip').read_bytes())
    assert waits
    assert (home / 'rules.py').read_text() == 'f = 1'
