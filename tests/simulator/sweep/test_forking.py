"""The command forks its workers only where that is safe, and they behave like spawned ones."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import psutil
import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.host import forking
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.sweep import Watcher, starter

pytestmark = pytest.mark.skipif(sys.platform != 'linux', reason='only Linux forks')

SCENARIO = """
stop: {rounds: 3}
cluster: {topology: {star: {workers: 2}}}
learning: {data: xor, batch_size: 4, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: all_reduce
vary: {seed: [1, 2, 3, 4]}
"""
# The command switches to two workers after its first run. The third and fourth run wait for a file.
# A spawned worker would not get these changes, and would fail.
COMMAND = """
import os, signal, time
from pathlib import Path
from bosphorus.__main__ import main
from bosphorus.simulator.host import forking, threads
from bosphorus.simulator.sweep import parallelism, worker

assert __name__ == '__main__', 'the worker was spawned'
perform = worker.perform

def perform_on_release(job, execute, *arguments):
    def wait_and_execute(*arguments, **options):
        Path(f'waiting {os.getpid()}').touch()
        while not Path('release').exists():
            time.sleep(0.02)
        return execute(*arguments, **options)
    return perform(job, wait_and_execute if job.identity.seed > 2 else execute, *arguments)

def after_fork():  # Python 3.12 and later warn if they count several threads here
    Path(f'threads {count_threads()}').touch()
    if Path('interrupt').exists():
        signal.raise_signal(signal.SIGINT)

def count_threads():
    deadline = time.monotonic() + 10  # the system lists a joined thread for a moment
    while (count := len(os.listdir('/proc/self/task'))) > 1 and time.monotonic() < deadline:
        time.sleep(0.01)
    return count

os.register_at_fork(after_in_parent=after_fork)
worker.perform = perform_on_release
forking._EXIT_SECONDS = 30
parallelism.MIN_SAMPLE = float('inf')
parallelism.useful_processes = lambda *arguments, **options: 2
threads.map_in_threads(abs, [1, 2])  # as a run with a large model does
main()
"""
WORDS = ['run', 'study.yaml', '--no-report']


@pytest.fixture
def start_command(tmp_path, monkeypatch, terminal):
    """Return a function that starts the command with progress bars, and with warnings shown."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / 'study.yaml').write_text(SCENARIO)
    (tmp_path / 'command.py').write_text(COMMAND)
    environment = os.environ | {'FORCE_COLOR': '1', 'TERM': 'xterm', 'BOSPHORUS_JOBS': 'auto'}
    environment.pop('JE_ARROW_MALLOC_CONF', None)

    def start():
        command = sys.executable, '-W', 'always::DeprecationWarning', 'command.py', *WORDS
        with (tmp_path / 'output').open('w') as output:
            return terminal(*command, env=environment, stdout=output, stderr=subprocess.STDOUT)

    return start


def wait_until(condition):
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def has_processes(session):
    for process in psutil.process_iter(['status']):
        with suppress(ProcessLookupError):
            if os.getsid(process.pid) == session and process.info['status'] != psutil.STATUS_ZOMBIE:
                return True
    return False


def assert_clean_exit(command, code, folder):
    assert command.wait(timeout=300) == code
    wait_until(lambda: not has_processes(command.pid))
    output = (folder / 'output').read_text()
    assert 'Traceback' not in output
    assert 'multi-threaded' not in output
    assert [file.name for file in folder.glob('threads *')] == ['threads 1']


def statuses(folder):
    manifests = [read_manifest(run) for run in folder.glob('runs/study/base/[!.]*')]
    return [manifest['status'] for manifest in sorted(manifests, key=lambda run: run['seed'])]


@pytest.mark.slow
@pytest.mark.parametrize(
    ('event', 'code', 'status'),
    [
        ('Ctrl-C', 130, 'interrupted'),
        ('killed parent', -9, 'interrupted'),
        ('killed worker', 0, 'finished'),
    ],
)
def test_no_finished_run_is_lost_and_no_process_is_left(
    event, code, status, start_command, tmp_path, lasting
):
    command = start_command()
    wait_until(lambda: len(list(tmp_path.glob('waiting *'))) == 2 or command.poll() is not None)
    assert command.poll() is None, (tmp_path / 'output').read_text()
    if event == 'Ctrl-C':
        os.killpg(command.pid, signal.SIGINT)
    elif event == 'killed parent':
        command.kill()
    else:
        for file in list(tmp_path.glob('waiting *')):
            os.kill(int(file.name.split()[1]), signal.SIGKILL)
        (tmp_path / 'release').touch()
    assert_clean_exit(command, code, tmp_path)
    assert statuses(tmp_path) == ['finished', 'finished', status, status]

    resumed = CliRunner().invoke(main, WORDS)
    assert resumed.stderr.count('already finished') == (4 if status == 'finished' else 2)
    assert CliRunner().invoke(main, [*WORDS, '--out', 'serial']).exit_code == 0
    assert lasting(tmp_path / 'runs/study/base') == lasting(tmp_path / 'serial/study/base')


@pytest.mark.slow
def test_ctrl_c_during_a_fork_stops_the_command(start_command, tmp_path):
    (tmp_path / 'interrupt').touch()
    (tmp_path / 'release').touch()
    assert_clean_exit(start_command(), 130, tmp_path)
    assert statuses(tmp_path) == ['finished']


@pytest.mark.parametrize(
    'obstacle',
    [None, 'macOS', 'program', 'plug-in', 'tracker', 'torch', 'huggingface_hub', 'thread'],
)
def test_any_obstacle_makes_the_sweep_spawn(obstacle, tmp_path, jobs, monkeypatch):
    [job] = jobs(tmp_path, {'seed': 0})
    job = replace(job, token='1' if obstacle == 'plug-in' else '', observed=obstacle == 'tracker')
    system = SimpleNamespace(
        platform='darwin' if obstacle == 'macOS' else 'linux', modules={obstacle}
    )
    monkeypatch.setattr(starter, 'sys', system)
    monkeypatch.setattr(starter, 'owns_process', lambda: obstacle != 'program')
    monkeypatch.setattr(starter, 'has_native_threads', lambda: obstacle == 'thread')
    monkeypatch.setattr(starter, 'become_single_threaded', lambda: obstacle != 'thread')
    monkeypatch.setattr(starter, 'start_worker', lambda *_, fork=False: fork)

    is_forked = starter.WorkerStarter([job], None, None, Watcher())()
    assert is_forked == starter.expects_fork([job]) == (obstacle is None)


THREADS = """
import _thread, threading, time
import numpy
from bosphorus.simulator.host import forking

stop = threading.Event()
thread = threading.Thread(target=stop.wait, daemon=True)
thread.start()
assert not forking.become_single_threaded()
stop.set()
thread.join()
forking._EXIT_SECONDS = 30
assert forking.become_single_threaded()

_thread.start_new_thread(time.sleep, (600,))  # unknown to `threading`, like a library's thread
forking._EXIT_SECONDS = 0
assert not forking.become_single_threaded()
"""


@pytest.mark.slow
def test_python_threads_and_native_threads_are_found():
    subprocess.run([sys.executable, '-c', THREADS], check=True)


def test_threads_are_assumed_where_the_system_lists_none(tmp_path, monkeypatch):
    monkeypatch.setattr(forking, '_THREADS', tmp_path / 'missing')
    assert forking.has_native_threads()
