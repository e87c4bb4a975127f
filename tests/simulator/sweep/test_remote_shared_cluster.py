"""Sweeps on a Dask cluster with large inputs, memory limits, and workers that leave."""

import json
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import psutil
import pytest
from distributed import Client, WorkerPlugin

import bosphorus
from bosphorus.simulator.remote import input_upload
from bosphorus.simulator.results.traces import read_manifest
from tests.dask_cluster import local_cluster, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures('quiet_dask')]

WAITING = 'No Dask worker is connected'
TRIM = 'MALLOC_TRIM_THRESHOLD_'
ENDLESS = {'stop': {'rounds': 10**7}}
SCENARIO = {
    'name': 'study',
    'stop': {'rounds': 1},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': {'npz': {'path': 'data.npz'}}, 'model': 'linear', 'optimizer': 'sgd'},
    'training': 'parameter_server',
}


@pytest.fixture(autouse=True)
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    inputs = np.random.default_rng(0).random((5000, 20), np.float32)
    np.savez('data.npz', inputs=inputs, targets=(inputs[:, 0] > 0.5).astype(int))
    return Path('data.npz').read_bytes()


@pytest.fixture
def cluster():
    with local_cluster(1, memory_limit='2 GB') as cluster:
        yield cluster


def retire_all(cluster):
    cluster.scale(0)
    wait_until(lambda: not cluster.scheduler.workers and not cluster.workers)


def worker_files(cluster):
    [worker] = cluster.scheduler.workers.values()
    return [*Path(worker.local_directory).glob('bosphorus-inputs-*/**/*.npz')]


def has_uploads(cluster):
    return any(key.startswith('bosphorus') for key in [*cluster.scheduler.task_metadata])


def manifests():
    return [read_manifest(file.parent) for file in sorted(Path('runs').rglob('manifest.json'))]


def finished_runs():
    return [manifest for manifest in manifests() if manifest['status'] == 'finished']


def allow_one_run_per_worker(cluster):
    """Make present and future workers stall at the start of their second run."""

    class Stall(WorkerPlugin):
        def setup(self, worker):
            starts = []

            def log_event(topic, event, original=worker.log_event):
                original(topic, event)
                if topic.startswith('bosphorus') and 'worker_id' in event:
                    starts.append(event)
                    while len(starts) > 1:
                        assert not worker.batched_stream.closed()  # let the worker exit
                        time.sleep(0.1)

            worker.log_event = log_event

    with Client(cluster.scheduler_address, set_as_default=False) as client:
        client.register_plugin(Stall())


@contextmanager
def running_command(cluster, changes):
    """Start `bosphorus run`, with its stderr in the file `log`, and kill it after the block."""
    Path('study.yaml').write_text(json.dumps(SCENARIO | changes))
    words = [sys.executable, '-m', 'bosphorus', 'run', 'study.yaml', '--no-report']
    words += ['--on', cluster.scheduler_address]
    # A shell's background job ignores Ctrl-C, and the command would inherit that.
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    with Path('log').open('w') as log, subprocess.Popen(words, stderr=log) as command:
        try:
            yield command
        finally:
            command.kill()
            signal.signal(signal.SIGINT, handler)


def test_a_sweep_waits_for_new_workers_and_continues_after_an_interrupt(cluster, lasting):
    seeds = {'vary': {'seed': [1, 2, 3]}}
    allow_one_run_per_worker(cluster)
    with running_command(cluster, seeds) as command:
        wait_until(finished_runs)
        retire_all(cluster)
        wait_until(lambda: WAITING in Path('log').read_text())
        cluster.scale(1)
        wait_until(lambda: 'has joined' in Path('log').read_text())
        wait_until(lambda: len(finished_runs()) == 2)
        retire_all(cluster)
        wait_until(lambda: Path('log').read_text().count(WAITING) == 2)
        command.send_signal(signal.SIGINT)
        wait_until(lambda: command.poll() is not None)
    kept = finished_runs()
    assert (command.returncode, len(kept)) == (130, 2)

    with running_command(cluster, seeds) as command:
        wait_until(lambda: WAITING in Path('log').read_text())
        cluster.scale(1)
        wait_until(lambda: command.poll() is not None)

    assert command.returncode == 0
    assert 'memory limit' not in Path('log').read_text()
    assert Path('log').read_text().count('already finished') == 2
    assert Path('log').read_text().count(WAITING) == 1
    local = bosphorus.run('study.yaml', out='here')
    for folder in local.folders:
        [remote] = Path('runs').rglob(folder.name)
        assert lasting(remote) == lasting(folder)


def test_the_files_of_a_killed_command_are_removed(cluster):
    with running_command(cluster, ENDLESS):
        wait_until(lambda: has_uploads(cluster) and worker_files(cluster))
        [file] = worker_files(cluster)

    wait_until(lambda: not has_uploads(cluster) and not file.exists())
    wait_until(lambda: not any(key.startswith('bosphorus') for key in [*cluster.scheduler.plugins]))


@pytest.mark.usefixtures('installed_on_workers')
def test_a_content_is_sent_and_kept_once_for_all_runs_and_threads(data, lasting, monkeypatch):
    monkeypatch.setattr(input_upload, 'CHUNK_BYTES', 100_000)
    Path('copy.npz').write_bytes(data)
    study = SCENARIO | {
        'variants': {'original': {}, 'copy': {'learning': {'data': {'npz': {'path': 'copy.npz'}}}}},
        'search': {'over': {'learning.optimizer.sgd.lr': [0.01, 0.1]}, 'trials': 2},
        'vary': {'seed': [1, 2]},
    }
    uploaded, task_sizes, inodes = [], [], {}

    def set_metadata(client, key, chunk, original=Client.set_metadata):
        uploaded.append(chunk)
        return original(client, key, chunk)

    def submit(client, function, *arguments, original=Client.submit, **options):
        task_sizes.extend(len(argument) for argument in arguments if isinstance(argument, bytes))
        return original(client, function, *arguments, **options)

    def list_files(event):
        inodes.update({file: file.stat().st_ino for file in worker_files(cluster)})

    monkeypatch.setattr(Client, 'set_metadata', set_metadata)
    monkeypatch.setattr(Client, 'submit', submit)
    with local_cluster(1, threads=2) as cluster:
        remote = bosphorus.run(study, on=cluster.scheduler_address, callbacks=[list_files])
        assert not worker_files(cluster)
        wait_until(lambda: not has_uploads(cluster))

    assert b''.join(uploaded) == data
    assert max(task_sizes) < len(data) / 10
    assert sorted(file.name for file in inodes) == ['copy.npz', 'data.npz']
    assert len({*inodes.values()}) == 1
    local = bosphorus.run(study, out='here')
    assert [*map(lasting, remote.folders)] == [*map(lasting, local.folders)]


@pytest.mark.parametrize(
    ('nanny', 'threshold'), [('tcp://127.0.0.1:1', '1000000'), (None, '65536')]
)
def test_runs_get_the_users_trim_threshold(nanny, threshold, remote_task, monkeypatch):
    monkeypatch.setenv(TRIM, threshold)
    monkeypatch.setattr(remote_task, '_is_installed', lambda home: True)

    environment = remote_task._process_environment(SimpleNamespace(nanny=nanny), Path())

    assert environment[TRIM] == threshold


@pytest.mark.usefixtures('installed_on_workers')
def test_runs_escape_the_nannys_trim_threshold_and_warn_once_of_its_limit(capsys, monkeypatch):
    monkeypatch.delenv(TRIM, raising=False)
    Path('large.py').write_text(
        'import numpy as np\n'
        'def large(vectors):\n'
        '    return vectors[0] * np.ones(500_000_000, np.uint8)[0]\n'
        "BOSPHORUS = {'aggregation': {'large': large}}"
    )
    study = {'training': {'parameter_server': {'aggregation': 'large'}}, 'vary': {'seed': [1, 2]}}
    thresholds = set()

    def read_thresholds(event):
        worker = psutil.Process(cluster.workers[0].pid)
        [run] = worker.children()
        thresholds.add((worker.environ().get(TRIM), run.environ().get(TRIM)))

    with local_cluster(1, memory_limit='500 MB') as cluster:
        address = cluster.scheduler_address
        bosphorus.run(
            SCENARIO | study, plugins=['large.py'], on=address, callbacks=[read_thresholds]
        )

    assert thresholds == {('65536', None)}
    assert len(finished_runs()) == 2
    printed = capsys.readouterr().err
    assert printed.count('memory limit') == printed.count('memory limit of 500 MB') == 1
