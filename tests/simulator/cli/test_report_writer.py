"""The second process in which `bosphorus run` writes its reports."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import nullcontext
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

import bosphorus.analysis.report
from bosphorus import run
from bosphorus.analysis.report import answer_file, is_current, write
from bosphorus.simulator.cli import main
from bosphorus.simulator.cli.report_writer import preload, report_writer, write_reports
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.host import process

SCENARIO = {
    'stop': {'rounds': 1},
    'cluster': {'topology': {'star': {'workers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'all_reduce',
}

pytestmark = pytest.mark.slow


@pytest.fixture(scope='module')
def runs(tmp_path_factory):
    folder = tmp_path_factory.mktemp('runs')
    run(SCENARIO, out=folder, progress=False)
    return [folder]


@pytest.mark.parametrize('preloads', [0, 2])
def test_the_writer_produces_the_same_page_as_the_command(
    preloads, runs, tmp_path, monkeypatch, capsys
):
    expected = write(runs, tmp_path / 'own' / 'report.html').read_text()
    out = tmp_path / 'other' / 'report.html'
    monkeypatch.setattr(bosphorus.analysis.report, '_save', None)  # this process must not write it

    on_answer = Mock()

    with report_writer() as writer:
        for _ in range(preloads):
            preload(writer)
        write_reports({out: runs}, writer, on_answer)

    (_, sent), (_, stored) = (call.args for call in on_answer.call_args_list)
    assert sent['blocks'] == stored['blocks']
    assert out.read_text() == expected
    assert capsys.readouterr().err == ''


def test_the_command_writes_the_report_if_the_writer_died(runs, tmp_path, capsys):
    out = tmp_path / 'report.html'

    with report_writer() as writer:
        writer.kill()
        writer.wait()
        preload(writer)
        write_reports({out: runs}, writer)

    assert is_current(runs, out)
    assert 'failed (killed by signal 9)' in capsys.readouterr().err


def test_the_error_of_a_failed_writer_is_shown(runs, tmp_path, monkeypatch, capsys):
    out = tmp_path / 'report.html'
    (tmp_path / 'bosphorus.py').write_text("raise ImportError('broken installation')")
    monkeypatch.syspath_prepend(tmp_path)

    with report_writer() as writer:
        write_reports({out: runs}, writer)

    assert is_current(runs, out)
    assert '(exit code 1: ImportError: broken installation)' in capsys.readouterr().err


def test_a_failed_report_says_that_the_runs_are_stored(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(bosphorus.analysis.report, 'answer_and_write', Mock(side_effect=TypeError))
    (tmp_path / 'study.yaml').write_text(json.dumps(SCENARIO))
    command = ['run', 'study.yaml', '--jobs', '1']

    [note] = CliRunner().invoke(main, command).exception.__notes__

    assert 'summary.csv are stored in runs' in note
    assert ',finished,' in (tmp_path / 'runs' / 'study' / 'summary.csv').read_text()
    assert CliRunner().invoke(main, [*command, '--no-report']).exit_code == 0


@pytest.mark.parametrize('preloads', [False, True])
def test_the_writer_imports_its_libraries_only_on_demand(preloads, tmp_path, monkeypatch):
    (tmp_path / 'pandas.py').write_text("raise SystemExit('imported')")
    monkeypatch.syspath_prepend(tmp_path)

    with report_writer() as writer:
        if preloads:
            preload(writer)
        _, errors = writer.communicate()

    assert errors.strip() == (b'imported' if preloads else b'')


def test_an_unchanged_rerun_leaves_the_writer_idle(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / 'study.yaml').write_text(json.dumps(SCENARIO))

    def preloads(*options):
        monkeypatch.setattr('bosphorus.simulator.cli.report_writer.preload', request := Mock())
        assert CliRunner().invoke(main, ['run', 'study.yaml', *options]).exit_code == 0
        return request.called

    assert preloads()
    assert not preloads()
    assert preloads('--seed', '7')


def test_an_unused_writer_is_stopped():
    with report_writer() as writer:
        assert writer.poll() is None

    assert writer.returncode is not None


@pytest.mark.parametrize(
    ('is_command_line', 'options', 'starts'),
    [(True, [], 1), (True, ['--jobs', '1'], 0), (True, ['--no-report'], 0), (False, [], 0)],
)
def test_only_the_command_line_starts_a_writer(is_command_line, options, starts, monkeypatch):
    start = Mock(return_value=nullcontext())
    monkeypatch.delenv('BOSPHORUS_JOBS')
    monkeypatch.setattr('bosphorus.simulator.cli.report_writer.report_writer', start)
    monkeypatch.setattr('bosphorus.simulator.host.threads.core_count', lambda: 2)
    monkeypatch.setattr(process, 'owns_process', lambda: is_command_line)

    result = CliRunner().invoke(main, ['run', 'quickstart', '--set', 'unknown=1', *options])

    assert 'Unknown key' in result.output
    assert start.call_count == starts


def test_a_report_whose_data_could_not_be_written_is_not_current(runs, tmp_path):
    out = tmp_path / 'report.html'
    (tmp_path / 'report-data' / 'runs.csv').mkdir(parents=True)
    answer_file(out).write_text('{"headline": ""}')  # from an earlier report

    with pytest.raises(RunFolderError, match='Cannot write to this path'):
        write(runs, out)

    assert not is_current(runs, out)


def test_the_answer_is_printed_once_and_before_the_figures(tmp_path, monkeypatch):
    from bosphorus.analysis.report.render import page

    def announce(*arguments, content=page.content):
        sys.stderr.write('<figures>\n')
        return content(*arguments)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(page, 'content', announce)
    (tmp_path / 'study.yaml').write_text(json.dumps(SCENARIO))

    first, repeated = (CliRunner().invoke(main, ['run', 'study.yaml']).stderr for _ in range(2))

    answer = repeated.partition('\n\n')[2]
    assert 'accuracy' in answer
    assert first.partition('\n\n')[2] == f'{answer}<figures>\n'


def run_python(code, folder):
    return subprocess.check_output([sys.executable, '-c', code], cwd=folder, text=True)


def test_the_writer_starts_before_the_slow_imports(tmp_path):
    code = """
import sys
from bosphorus.simulator.cli import main, report_writer
from bosphorus.simulator.host import process, threads
process.claim_process()
threads.core_count = lambda: 2
report_writer.preload = lambda writer: sys.exit(print(*sys.modules))
main(['run', 'quickstart', '--jobs', 'auto'])
"""
    modules = {*run_python(code, tmp_path).split()}
    assert modules & {'click', 'numpy', 'numba', 'pydantic', 'networkx'} == {'click'}


def test_the_quickstart_loads_no_compiled_code_that_it_does_not_need(tmp_path):
    code = """
import sys
from bosphorus.simulator.cli import main
main(['run', 'quickstart', '--seed', '1', '--jobs', '1', '--no-report'], standalone_mode=False)
print(*sys.modules)
"""
    modules = {*run_python(code, tmp_path).split()}
    assert 'bosphorus.simulator.runner' in modules
    assert not modules & {
        'scipy.special',
        'bosphorus.simulator.learning.models.kernels.vector_operations',
    }
