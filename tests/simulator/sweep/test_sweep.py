"""Many runs: alike in one process and in two, none harmed by another."""

import os
import re
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from bosphorus.simulator.recording import RunFolder
from bosphorus.simulator.results.traces import read_manifest, read_summary
from bosphorus.simulator.sweep import Watcher, sweep

posix = pytest.mark.skipif(os.name != 'posix', reason='signals of POSIX')


class Log(Watcher):
    """Write down what a sweep says."""

    def __init__(self):
        self.lines = []
        self.progress = []

    def started(self, job, attempt):
        self.lines.append(('started', job.identity.id[-1], attempt))

    def progressed(self, job, progress):
        self.progress.append((job.identity.id[-1], progress))

    def ended(self, outcome):
        self.lines.append((outcome.status, outcome.job.identity.id[-1], outcome.skipped))


@pytest.mark.slow
def test_run_outputs_do_not_depend_on_the_number_of_processes(tmp_path, stand_in, jobs, lasting):
    specs = [{'seed': seed} for seed in range(5)]
    one = sweep(jobs(tmp_path / 'one', *specs), stand_in.execute)
    two = sweep(jobs(tmp_path / 'two', *specs), stand_in.execute, processes=2)
    assert {o.summary['process'] for o in one} == {os.getpid()}
    assert len({o.summary['process'] for o in two} | {os.getpid()}) == 3
    assert lasting(tmp_path / 'one') == lasting(tmp_path / 'two')
    assert len(lasting(tmp_path / 'one')) == 5 * (3 + 3 + 2)  # parts, model, scenario
    assert [o.summary['train_loss'] for o in one] == [o.summary['train_loss'] for o in two]
    assert [o.status for o in one + two] == ['finished'] * 10


@pytest.mark.slow
@pytest.mark.parametrize('processes', [1, 2])
def test_a_failed_run_reports_its_cause_and_the_others_continue(
    tmp_path, stand_in, jobs, processes
):
    todo = jobs(
        tmp_path,
        {'seed': 0, 'trouble': ('error', 3, 0)},
        {'seed': 1, 'trouble': ('stall', 3, 0)},
        {'seed': 2},
    )
    outcomes = sweep(todo, stand_in.execute, processes=processes)
    assert [o.status for o in outcomes] == ['failed', 'failed', 'finished']
    bug, stall, none = (o.error for o in outcomes)
    place, *frames = bug.splitlines()  # of what lies outside the project: a user's own
    assert re.fullmatch(r'.*stand_in_run\.py:\d+: ZeroDivisionError: a bug', place)
    assert 'in misbehave' in frames[-2]
    assert stall.splitlines()[0] == 'worker 3 waits for server 0 since 1.5 s'
    assert none is None
    assert [read_summary(job.folder)['status'] for job in todo] == ['failed', 'failed', 'finished']
    manifest = read_manifest(todo[0].folder)
    assert place.endswith(
        manifest['error'].removeprefix('...')
    )  # for the folders above the project
    assert Path(place).name in manifest['error']
    assert 'misbehave' in manifest['traceback']
    assert read_manifest(todo[1].folder)['error'] == stall.splitlines()[0]
    assert (todo[0].folder / 'metrics' / 'part-00000.parquet').exists()


@pytest.mark.slow
@posix
def test_a_killed_process_is_replaced_and_its_run_redone(tmp_path, stand_in, jobs, lasting):
    log = Log()
    todo = jobs(
        tmp_path,
        {'seed': 0, 'trouble': ('kill', 120, 2)},
        {'seed': 1, 'trouble': ('kill', 120, 99)},
        {'seed': 2},
    )
    outcomes = sweep(todo, stand_in.execute, processes=2, watcher=log)
    assert [o.status for o in outcomes] == ['finished', 'failed', 'finished']
    starts = [line for line in log.lines if line[0] == 'started']
    assert sorted(starts) == [('started', '0', n) for n in (1, 2, 3)] + [
        ('started', '1', n) for n in (1, 2, 3, 4)
    ] + [('started', '2', 1)]
    assert "The run's process died 4 times (killed by signal 9)." in outcomes[1].error
    assert [read_manifest(job.folder)['attempts'] for job in todo] == [3, 4, 1]
    assert read_manifest(todo[1].folder)['error'] == outcomes[1].error

    undisturbed = jobs(tmp_path / 'undisturbed', {'seed': 0})
    sweep(undisturbed, stand_in.execute)
    left, expected = lasting(todo[0].folder), lasting(undisturbed[0].folder)
    del left['scenario.yaml'], expected['scenario.yaml']  # names the trouble
    assert left == expected


def test_finished_runs_are_skipped_and_others_redone(tmp_path, stand_in, jobs, lasting):
    todo = jobs(tmp_path, *({'seed': seed} for seed in range(4)))
    sweep(todo, stand_in.execute)
    whole = lasting(tmp_path)
    (todo[1].folder / 'manifest.json').write_text('{"format"')
    (todo[2].folder / 'summary.json').unlink()
    (todo[2].folder / 'metrics' / 'part-00000.parquet').write_text('torn')
    (todo[2].folder / 'metrics' / 'part-00009.parquet').write_text('of another attempt')
    log = Log()
    outcomes = sweep(todo, stand_in.execute, watcher=log)
    assert [o.skipped for o in outcomes] == [True, False, False, True]
    assert [line[1] for line in log.lines if line[0] == 'started'] == ['1', '2']
    assert lasting(tmp_path) == whole
    assert all(o.summary['rounds'] == 250 for o in outcomes)
    assert all(o.skipped for o in sweep(todo, stand_in.execute, processes=2))


@pytest.mark.slow
@pytest.mark.parametrize('processes', [1, 2])
def test_progress_travels_to_the_parent(tmp_path, stand_in, jobs, processes):
    log = Log()
    sweep(jobs(tmp_path, {'seed': 3}), stand_in.execute, processes=processes, watcher=log)
    number, progress = log.progress[0]
    assert number == '0'
    assert (progress.rounds, progress.simulated_seconds) == (0, 0.0)
    assert 0 < progress.loss < 1


def test_a_new_process_is_prepared_before_its_first_run(tmp_path, stand_in, jobs, monkeypatch):
    monkeypatch.setenv('LEAVE', str(tmp_path / 'left'))
    [outcome] = sweep(
        jobs(tmp_path, {'seed': 0}), stand_in.prepared, processes=2, prepare=stand_in.prepare
    )
    assert outcome.summary['train_loss'] == 1.0
    assert 'PREPARED' not in os.environ
    assert (tmp_path / 'left').exists()


@pytest.mark.slow
def test_workers_inherit_the_users_trim_threshold_but_not_dasks(
    tmp_path, stand_in, jobs, monkeypatch
):
    monkeypatch.setitem(sys.modules, 'distributed', None)
    for threshold, inherited in (('65536', None), ('1000000', '1000000')):
        monkeypatch.setenv('MALLOC_TRIM_THRESHOLD_', threshold)
        planned = jobs(tmp_path / threshold, {'seed': 0})
        [outcome] = sweep(planned, stand_in.trim_threshold, processes=2)
        assert outcome.summary['threshold'] == inherited
        assert os.environ['MALLOC_TRIM_THRESHOLD_'] == threshold


# There, a signal to a process ends it at once, and a sleep is not interrupted.
AS_ON_WINDOWS = """
import os, signal, time
kill, sleep = os.kill, time.sleep
os.kill = lambda process, number: kill(process, number and signal.SIGKILL)
time.sleep = lambda seconds: [sleep(0.01) for _ in range(round(100 * seconds))]
del signal.pthread_kill
"""
INTERRUPTED = """
import sys
from pathlib import Path
sys.path.insert(0, {modules!r})
import stand_in_run
from bosphorus.simulator.recording import Identity
from bosphorus.simulator.sweep import Job, sweep

if __name__ == '__main__':
    jobs = [
        Job({{'seed': seed, 'trouble': ('sleep', 10, 0) if seed else (None, 0, 0)}},
            Path({out!r}) / 'plain' / f'{{seed:012x}}',
            Identity(f'{{seed:012x}}', 'demo', 'plain', {{}}, seed, ''))
        for seed in range(4)
    ]
    try:
        sweep(jobs, stand_in_run.execute, processes={processes})
    except KeyboardInterrupt:
        sys.exit(130)
"""


def alive(process):
    try:
        os.kill(process, 0)
    except ProcessLookupError:
        return False
    with suppress(OSError):  # a zombie process, which some containers never reap, counts as dead
        return Path(f'/proc/{process}/stat').read_text().rpartition(')')[2].split()[0] != 'Z'
    return True


def wait_until(condition):
    end = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


@posix
@pytest.mark.parametrize(
    ('processes', 'how', 'platform'),
    [
        (1, signal.SIGTERM, ''),
        (2, signal.SIGINT, ''),
        (2, signal.SIGKILL, ''),
        pytest.param(2, signal.SIGINT, AS_ON_WINDOWS, id='Ctrl-C on Windows'),
        pytest.param(2, signal.SIGKILL, AS_ON_WINDOWS, id='killed on Windows'),
    ],
)
@pytest.mark.slow
def test_an_interrupted_sweep_resumes(tmp_path, stand_in, jobs, terminal, processes, how, platform):
    script = tmp_path / 'script.py'
    modules = str(Path(stand_in.__file__).parent)
    out = tmp_path / 'out'
    script.write_text(
        platform + INTERRUPTED.format(modules=modules, out=str(out), processes=processes)
    )
    process = terminal(sys.executable, str(script))
    wait_until(lambda: len(list(out.glob('plain/asleep *'))) == processes)
    sleepers = [int(path.name.split()[1]) for path in out.glob('plain/asleep *')]
    if how == signal.SIGINT:
        os.killpg(process.pid, how)  # as a terminal does
    else:
        process.send_signal(how)
    assert process.wait(timeout=120) == (-how if how == signal.SIGKILL else 130)
    wait_until(lambda: not any(alive(sleeper) for sleeper in sleepers))

    folders = [RunFolder(out / 'plain' / f'{seed:012x}') for seed in range(4)]
    stopped = ['interrupted'] * processes + [None] * (3 - processes)
    if how == signal.SIGKILL and processes == 1:
        stopped[0] = 'running'
    assert [folder.status for folder in folders] == ['finished', *stopped]
    assert (folders[1].path / 'metrics' / 'part-00000.parquet').exists()
    todo = jobs(out, *({'seed': seed} for seed in range(4)))
    outcomes = sweep(todo, stand_in.execute)
    assert [o.skipped for o in outcomes] == [True, False, False, False]
    assert {folder.status for folder in folders} == {'finished'}
