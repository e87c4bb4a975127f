"""Reports on runs that are still running, or were stopped."""

import json
import shutil

import pandas as pd
import pytest

import bosphorus
from bosphorus.analysis.report import answer_file, write
from bosphorus.simulator.recording import Recorder
from bosphorus.simulator.recording.folder import note

SCENARIO = {
    'name': 'long',
    'stop': {'rounds': 4},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'variants': {'server': {'training': 'parameter_server'}, 'ring': {'training': 'all_reduce'}},
}


@pytest.fixture
def folders(tmp_path):
    return bosphorus.run(SCENARIO, out=tmp_path, progress=False).folders


def leave_running(folder, accuracies):
    """Make a folder look like that of a run that has recorded these accuracies so far."""
    for name in ('summary.json', 'model.npz'):
        (folder / name).unlink(missing_ok=True)
    shutil.rmtree(folder / 'metrics', ignore_errors=True)
    note(folder, status='running', ended=None, sums=None)
    with Recorder(folder) as recorder:
        for step, accuracy in enumerate(accuracies):
            recorder.metric(step / 1000, step, 0.0, -1, 'test_accuracy', accuracy)
            recorder.metric(step / 1000, step, 0.0, -1, 'bytes', 100.0 * step)


def report(home, form='html'):
    out = write([home], home / f'report.{form}', form=form)
    table = pd.read_csv(home / 'report-data' / 'variants.csv')
    return json.loads(answer_file(out).read_text()), table, out


def test_running_folder_shows_its_curves_and_follows_them(tmp_path, folders):
    leave_running(folders[0], [0.1, 0.5])
    leave_running(folders[1], [])
    answer, table, out = report(tmp_path / 'long')
    assert answer['headline'].startswith('No run has finished, so the results are partial')
    assert table['rounds so far'].tolist() == [1, 0]
    before = out.read_text().partition('<svg role="img"')[2].partition('</svg>')[0]
    assert 'Partial curves' in before

    leave_running(folders[0], [0.1, 0.5, 0.75])  # the manifest stays the same
    answer, table, out = report(tmp_path / 'long')
    assert 'has recorded 2 rounds' in answer['headline']
    assert table['latest test accuracy'].fillna(-1).tolist() == [0.75, -1]
    assert before not in out.read_text()


def test_run_without_any_record_is_not_called_failed(tmp_path, folders):
    for folder in folders:
        leave_running(folder, [])
    answer, table, _ = report(tmp_path / 'long')
    assert 'No run has finished' in answer['headline']
    assert table['status'].tolist() == ['running', 'running']


def test_unfinished_run_is_shown_but_not_ranked(tmp_path, folders):
    leave_running(folders[1], [0.1, 0.99])  # far ahead of the finished run
    answer, table, out = report(tmp_path / 'long')
    assert 'ring' not in answer['headline'].lower()
    assert table['variant'].tolist() == ['server']
    assert answer['notice'] == (
        'The results are partial: 1 unfinished run is excluded. No run of <b>ring</b> has finished.'
    )
    section = out.read_text().partition('<h2>Unfinished runs</h2>')[2].partition('</details>')[0]
    assert 'Test accuracy so far' in section
    assert '0.99' in section


@pytest.mark.slow
@pytest.mark.parametrize('form', ['md', 'tex', 'pdf'])
def test_other_formats_show_partial_curves_too(tmp_path, folders, form):
    for folder in folders:
        leave_running(folder, [0.1, 0.5])
    answer, _, out = report(tmp_path / 'long', form)
    assert 'partial' in answer['headline']
    assert form == 'pdf' or 'Partial curves' in out.read_text()


def test_a_study_in_which_every_run_stalls_says_so_first(tmp_path):
    crash = {'faults': [{'device_down': {'devices': [0], 'at': '1 us'}}]}
    scenario = SCENARIO | {'cluster': SCENARIO['cluster'] | crash}
    with pytest.raises(bosphorus.BosphorusError, match='stalled'):
        bosphorus.run(scenario, out=tmp_path, progress=False)
    assert report(tmp_path / 'long')[0]['headline'].startswith('Every run stalled. ')
