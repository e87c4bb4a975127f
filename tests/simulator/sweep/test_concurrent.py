"""Two commands that execute the same runs in one results folder."""

import csv
import json
import subprocess
import sys
from contextlib import ExitStack

import pytest

from bosphorus.simulator.host.atomic import replacing
from bosphorus.simulator.recording import RunFolder, lock
from bosphorus.simulator.remote.distribute import _adopt
from bosphorus.simulator.sweep import Watcher, sweep

SHORT = {'seed': 0, 'steps': 2}, {'seed': 1, 'steps': 2}
SCENARIO = """\
stop: {rounds: 100}
cluster: {topology: {star: {workers: 4, servers: 1}}}
learning: {data: digits, model: linear, optimizer: sgd}
training: fedavg
vary: {seed: [1, 2, 3, 4]}
"""


@pytest.fixture
def other_command(monkeypatch):
    """Return a function that starts a run, which ends once another command awaits its lock."""
    with ExitStack() as running:

        def start(job, status):
            run = running.enter_context(RunFolder(job.folder).writing(job.identity))

            def end(_seconds):
                run.end(status, figures={'rounds': 77})
                running.close()

            monkeypatch.setattr(lock, 'sleep', end)

        yield start


class Events(Watcher):
    def __init__(self):
        self.events = []

    def postponed(self, job):
        self.events.append((job.identity.seed, 'postponed'))

    def ended(self, outcome):
        self.events.append((outcome.job.identity.seed, outcome.status))


@pytest.mark.slow
@pytest.mark.parametrize(
    ('status', 'rounds', 'processes'),
    [('finished', 77, 1), ('interrupted', 2, None), ('failed', 2, 1), ('finished', 77, 2)],
)
def test_a_locked_run_is_awaited_after_the_others(
    tmp_path, stand_in, jobs, other_command, status, rounds, processes
):
    first, second = jobs(tmp_path, *SHORT)
    other_command(first, status)
    watcher = Events()
    outcomes = sweep([first, second], stand_in.execute, processes=processes, watcher=watcher)
    assert sorted(watcher.events[:2]) == [(0, 'postponed'), (1, 'finished')]
    assert watcher.events[2:] == [(0, 'finished')]
    assert [outcome.summary['rounds'] for outcome in outcomes] == [rounds, 2]


def test_a_run_that_finished_meanwhile_is_not_repeated(tmp_path, stand_in, jobs):
    first, second = jobs(tmp_path, *SHORT)

    def execute(spec, folder, progress):
        with RunFolder(second.folder).writing(second.identity) as run:
            run.finish({'rounds': 77})
        return stand_in.execute(spec, folder)

    outcomes = sweep([first, second], execute)
    assert [(o.summary['rounds'], o.skipped) for o in outcomes] == [(2, False), (77, True)]


def test_a_dask_result_waits_for_a_local_run(tmp_path, jobs, other_command, monkeypatch):
    job, _ = jobs(tmp_path, *SHORT)
    other_command(job, 'finished')
    monkeypatch.setitem(_adopt.__globals__, 'unpack_files', dict)
    assert _adopt(job, {'archive': {}}, 1).summary['rounds'] == 77


def test_two_writers_of_one_file_do_not_collide(tmp_path):
    path = tmp_path / 'summary.csv'
    with replacing(path) as slow:
        slow.write_text('slow')
        with replacing(path) as fast:
            fast.write_text('fast')
    assert path.read_text() == 'slow'


@pytest.mark.slow
def test_two_commands_both_report_all_runs_as_finished(tmp_path):
    (tmp_path / 's.yaml').write_text(SCENARIO)
    command = [sys.executable, '-m', 'bosphorus', 'run', 's.yaml', '--jobs=1', '--no-report']
    both = [subprocess.Popen(command, cwd=tmp_path) for _ in range(2)]
    assert [process.wait() for process in both] == [0, 0]
    manifests = tmp_path.glob('runs/s/*/*/manifest.json')
    assert [json.loads(file.read_text())['status'] for file in manifests] == ['finished'] * 4
    with (tmp_path / 'runs/s/summary.csv').open(newline='') as file:
        assert [row['status'] for row in csv.DictReader(file)] == ['finished'] * 4
