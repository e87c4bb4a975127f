"""Resume through the command line and `bosphorus.run`, also after real signals."""

import json
import os
import signal
import sys
import time

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.runner import execute
from bosphorus.simulator.sweep import _run_serially, parallelism
from tests.recorded_warnings import recorded_warnings
from tests.simulator.resume.conftest import ALWAYS, assert_same_results, attempt, digits

slow = pytest.mark.slow


def runs_in(out):
    return sorted(file.parent for file in out.rglob('manifest.json'))


def run_quietly(scenario, out, **options):
    with recorded_warnings() as issued:
        bosphorus.run(scenario, out=out, progress=False, **options)
    return [warning.message for warning in issued]


@pytest.mark.slow
def test_python_resumes_after_an_interrupted_callback(tmp_path, capsys):
    def interrupt(evaluation):
        if evaluation.round == 4:
            raise KeyboardInterrupt

    scenario = digits(resume=True)
    with pytest.raises(KeyboardInterrupt):
        bosphorus.run(scenario, out=tmp_path, callbacks=[interrupt])
    rounds = []
    bosphorus.run(scenario, out=tmp_path, callbacks=[lambda point: rounds.append(point.round)])
    assert 'long: Resumed after round 4.' in capsys.readouterr().err
    assert rounds == [0, 2, 4, 6]


def test_a_lost_snapshot_is_a_warning_without_progress(tmp_path):
    cut = attempt(digits(), tmp_path, ctrl_c=3)
    (cut.folder / STORE).write_text('damaged')
    [warning] = run_quietly(digits(), tmp_path)
    assert warning.kind == 'restarted'
    assert 'Starting from round 1 because resume.db is damaged' in str(warning)


def test_switching_to_worker_processes_is_no_restart(tmp_path, monkeypatch, capsys):
    def switch(forecast, progress, waiting):
        forecast.processes = 2
        raise parallelism._RestartInWorkersError

    def supervise(jobs, trainings, start, processes, watcher, shrink):
        return _run_serially(jobs, execute, watcher)

    monkeypatch.setattr(parallelism._Forecast, 'observe', switch)
    monkeypatch.setattr(parallelism, 'supervise', supervise)
    bosphorus.run(digits(rounds=2, resume=False), out=tmp_path, jobs='auto')
    output = capsys.readouterr().err
    assert 'continuing in 2 processes' in output
    assert 'Starting from round 1' not in output
    [folder] = runs_in(tmp_path)
    assert not {'restarted', 'handed_over'} & read_manifest(folder).keys()


def test_the_model_of_an_interrupted_run_is_exported_with_a_note(tmp_path):
    pytest.importorskip('safetensors')
    cut = attempt(digits(), tmp_path, ctrl_c=3)
    weights = tmp_path / 'model.safetensors'
    result = CliRunner().invoke(main, ['export', str(cut.folder), '--weights', str(weights)])
    assert (result.exit_code, weights.is_file()) == (0, True), result.output
    assert 'has not finished, so this is its model after round 3' in result.stderr
    tuned = attempt(digits(rounds=1, learning={'start': str(cut.folder)}), tmp_path / 'tuned')
    assert tuned.summary['warning_kinds'] == ['unfinished_model']


@slow
def test_promoted_trials_continue_from_their_shorter_runs(tmp_path):
    search = {
        'over': {'learning.optimizer.sgd.lr': [0.01, 0.03, 0.1, 0.3]},
        'trials': 4,
        'seeds': 1,
    }
    for name, resume in (('whole', False), ('resumed', ALWAYS)):
        run_quietly(digits(rounds=9, search=search, resume=resume), tmp_path / name)
    manifests = [*map(read_manifest, runs_in(tmp_path / 'resumed' / 'long' / '.search'))]
    ids = {manifest['id'] for manifest in manifests}
    sources = [
        manifest['resumed_from']['id'] for manifest in manifests if 'resumed_from' in manifest
    ]
    assert len(sources) == len(manifests) - 4 > 0
    assert ids.issuperset(sources)
    for pair in zip(runs_in(tmp_path / 'resumed'), runs_in(tmp_path / 'whole'), strict=True):
        assert_same_results(*pair)


@pytest.fixture(scope='module')
def long_study(tmp_path_factory):
    """Return a scenario file with two runs, and their uninterrupted folders."""
    home = tmp_path_factory.mktemp('study')
    scenario = digits({'fedavg': {'local_steps': 2}}, rounds=40, vary={'seed': [1, 2]})
    (home / 'long.yaml').write_text(json.dumps(scenario))
    run_quietly(scenario | {'resume': False}, home / 'whole')
    return home / 'long.yaml', runs_in(home / 'whole')


# The command, slowed down so that no run ends before the signal. Workers import this file too.
SLOW_COMMAND = """
import time
from bosphorus.__main__ import main
from bosphorus.simulator.training import Scoreboard

round_done = Scoreboard.round_done

def pause_after_round(board, *arguments, **options):
    round_done(board, *arguments, **options)
    time.sleep(0.05 * board.rounds)

Scoreboard.round_done = pause_after_round
if __name__ == '__main__':
    main()
"""


def has_snapshot(folder):
    return read_manifest(folder).get('model_round', 0) > 0


@slow
@pytest.mark.skipif(os.name != 'posix', reason='needs signals')
@pytest.mark.parametrize(
    ('how', 'jobs', 'code'),
    [
        (signal.SIGTERM, 2, 75),
        (signal.SIGTERM, 1, 75),
        (signal.SIGINT, 1, 130),
        (signal.SIGKILL, 1, -9),
    ],
    ids=['term-jobs', 'term', 'int', 'kill'],
)
def test_the_same_command_resumes_after_a_signal(how, jobs, code, long_study, tmp_path, terminal):
    file, expected = long_study
    script = tmp_path / 'slow_command.py'
    script.write_text(SLOW_COMMAND)
    words = ['run', str(file), '--out', str(tmp_path), '--jobs', str(jobs), '--no-report']
    process = terminal(sys.executable, script, *words, '--set', 'resume.every=1 ms')
    while sum(map(has_snapshot, runs_in(tmp_path))) < jobs:
        assert process.poll() is None
        time.sleep(0.05)
    process.send_signal(how)
    assert process.wait(timeout=300) == code

    again = CliRunner().invoke(main, [*words, '--set', 'resume.every=60 s'])
    assert again.exit_code == 0, again.output
    assert again.stderr.count('Resumed after round') == jobs
    for pair in zip(runs_in(tmp_path), expected, strict=True):
        assert_same_results(*pair)
