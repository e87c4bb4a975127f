"""Runs on a real Dask cluster: its own scheduler and workers, one of which is killed."""

import os
import signal
import socket
from functools import partial

import distributed
import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.remote import distribute
from bosphorus.simulator.remote.code_archive import CodeArchive, pack_files, unpack_files
from bosphorus.simulator.remote.job_archive import archive_of, job_in
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import load
from bosphorus.simulator.sweep import Watcher, sweep
from bosphorus.simulator.sweep.plan import plan
from tests.dask_cluster import local_cluster

SCENARIO = """\
name: far
stop: {rounds: 700}
cluster: {topology: {star: {workers: 3, servers: 1}}}
learning:
  data: {npz: {path: own.npz}}
  model: linear
  batch: 4
  optimizer: {sgd: {lr: 0.2}}
training: {parameter_server: {aggregation: first}}
vary: {seed: [1, 2]}
"""

PLUGIN = '''
def first(vectors):
    """Take the first vector."""
    return vectors[0]

BOSPHORUS = {'aggregation': {'first': first}}
'''


@pytest.fixture(scope='module')
def cluster(quiet_dask):
    with local_cluster(2) as cluster:
        yield cluster


@pytest.fixture
def place(tmp_path):
    rng = np.random.default_rng(0)
    inputs = rng.standard_normal((40, 2)).astype(np.float32)
    np.savez(tmp_path / 'own.npz', inputs=inputs, targets=(inputs[:, 0] > 0).astype(int))
    (tmp_path / 'far.yaml').write_text(SCENARIO)
    (tmp_path / 'first.py').write_text(PLUGIN)
    return tmp_path


class Log(Watcher):
    def __init__(self, progressed=None):
        self.starts, self._progressed = [], progressed

    def started(self, job, attempt):
        self.starts.append((job.identity.seed, attempt))

    def progressed(self, job, progress):
        if self._progressed:
            self._progressed(job)


@pytest.mark.slow
@pytest.mark.usefixtures('installed_on_workers')
def test_what_if_runs_are_executed_on_the_cluster(tmp_path, cluster, monkeypatch):
    monkeypatch.setattr(
        'bosphorus.simulator.sweep.perform', None
    )  # nothing can run in this process
    link = {'bandwidth': '1 MB/s', 'latency': '0 s'}
    scenario = {
        'cluster': {'topology': {'star': {'workers': 2}}, 'link': link, 'transport': 'ideal'},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}},
    }
    results = bosphorus.run(scenario, out=tmp_path, on=cluster.scheduler_address, what_if=True)
    assert [*results.what_if()['value']] == pytest.approx([0.5, 2.0])


@pytest.mark.slow
@pytest.mark.usefixtures('installed_on_workers')
def test_runs_wait_at_the_scheduler_and_an_interrupt_frees_the_workers(tmp_path, cluster):
    """A lost worker counts against the runs assigned to it, so those must be few."""
    states = []

    def interrupt(event):
        states.extend(task.state for task in [*cluster.scheduler.tasks.values()])
        raise KeyboardInterrupt

    scenario = {
        'stop': {'rounds': 10_000_000},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd'},
        'training': 'all_reduce',
        'vary': {'seed': range(12)},
    }
    with pytest.raises(KeyboardInterrupt):
        bosphorus.run(scenario, out=tmp_path, on=cluster.scheduler_address, callbacks=[interrupt])
    assert states.count('queued') >= 6
    with distributed.Client(cluster.scheduler_address, set_as_default=False) as client:
        for worker in client.nthreads():
            assert client.submit(abs, -1, workers=worker, pure=False).result(timeout=120) == 1


@pytest.mark.slow
def test_remote_runs_match_local_ones_despite_a_killed_worker(place, cluster, lasting):
    killed = []

    def kill(job):
        """Kill the worker of the first run that is under way, once."""
        if killed:
            return
        with distributed.Client(cluster.scheduler_address, set_as_default=False) as client:
            busy = [where for where, keys in client.processing().items() if keys]
            killed.extend(client.run(os.getpid, workers=busy[:1]).values())
        os.kill(killed[0], signal.SIGKILL)

    with use_plugins([place / 'first.py']) as plugins:
        jobs = plan(load(place / 'far.yaml'), place / 'there', plugins)
        far = partial(distribute, address=cluster.scheduler_address, plugins=[place / 'first.py'])
        log = Log(kill)
        there = sweep(jobs, execute, watcher=log, elsewhere=far)
        again = sweep(jobs, execute, elsewhere=far)
        here = sweep(plan(load(place / 'far.yaml'), place / 'here', plugins), execute)
    assert killed
    assert [(o.status, o.error) for o in here + there] == [('finished', None)] * 4
    assert min(log.starts) == (1, 1) and len(log.starts) == 3  # one of them twice
    assert lasting(place / 'here') == lasting(place / 'there')
    assert sorted(read_manifest(job.folder)['attempts'] for job in jobs) == [1, 2]
    assert all(outcome.skipped for outcome in again)


@pytest.mark.slow
@pytest.mark.usefixtures('quiet_dask')
def test_a_lost_worker_fails_only_the_run_that_it_was_executing(place):
    """Dask assigns two runs to the only thread, and is set to tolerate no loss."""
    killed = []
    with local_cluster(1, allowed_failures=0) as cluster:

        class Killer(Log):
            def started(self, job, attempt):
                super().started(job, attempt)
                if not killed:
                    killed.append(job)
                    os.kill(cluster.workers[0].pid, signal.SIGKILL)

        with use_plugins([place / 'first.py']) as plugins:
            jobs = plan(load(place / 'far.yaml', sets=['stop.rounds=2']), place / 'runs', plugins)
            log, address = Killer(), cluster.scheduler_address
            outcomes = [*distribute(jobs, log, address=address, plugins=[place / 'first.py'])]
    assert [outcome.job for outcome in outcomes if outcome.status != 'finished'] == killed
    assert 'job array' in read_manifest(killed[0].folder)['error']
    assert sorted(log.starts) == [(1, 1), (2, 1)]


@pytest.mark.parametrize('address', ['tcp://127.0.0.1:{}', 'scheduler', 'http://127.0.0.1:{}'])
def test_an_unreachable_scheduler_is_reported(address, monkeypatch):
    """The address is rejected before Dask's client starts, which would retry until its timeout."""
    monkeypatch.setattr(distributed, 'Client', lambda *_, **__: pytest.fail('Dask was started'))
    with socket.socket() as unused:
        unused.bind(('127.0.0.1', 0))  # reserved, but not listening
        address = address.format(unused.getsockname()[1])
        with pytest.raises(
            BosphorusError, match=f'--on {address}: Cannot connect to a Dask scheduler'
        ):
            next(distribute([], Watcher(), address=address))


def test_jobs_and_on_cannot_be_combined(place):
    words = ['run', str(place / 'far.yaml'), '--jobs', '2', '--on', 'inproc://unused']
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 2
    assert 'cannot be combined with --on' in result.output


def test_a_job_archive_holds_the_files_of_a_run(place):
    with use_plugins([place / 'first.py']) as plugins:
        [job, _] = plan(load(place / 'far.yaml'), place / 'runs', plugins)
        files = unpack_files(archive_of(job, attempt=3))
        for name, content in files.items():
            (place / 'open' / name).parent.mkdir(parents=True, exist_ok=True)
            (place / 'open' / name).write_bytes(content)
        found, attempt = job_in(place / 'open')
    assert attempt == 3
    assert found.identity == job.identity
    moved = found.spec.resolved['learning']['data']['npz']['path']
    assert moved != job.spec.resolved['learning']['data']['npz']['path']
    assert (place / 'own.npz').read_bytes() == (place / 'open' / moved).read_bytes()


def test_a_job_archive_holds_the_image_of_a_trigger(tmp_path):
    np.save(tmp_path / 'dots.npy', np.where(np.eye(8), 1, np.nan))
    scenario = SCENARIO.replace('{npz: {path: own.npz}}', 'digits').replace('first', 'mean')
    scenario += 'adversary: {workers: {count: 1, attack: [{backdoor: {pattern: dots.npy}}, dba]}}'
    (tmp_path / 'far.yaml').write_text(scenario)
    [job, _] = plan(load(tmp_path / 'far.yaml'), tmp_path / 'runs', [])
    for name, content in unpack_files(archive_of(job, attempt=1)).items():
        (tmp_path / 'open' / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / 'open' / name).write_bytes(content)
    image = (tmp_path / 'dots.npy').read_bytes()
    (tmp_path / 'dots.npy').unlink()
    [trigger, _] = job_in(tmp_path / 'open')[0].spec.scenario.adversary.workers.attacks
    assert (tmp_path / 'open' / trigger.options['pattern']).read_bytes() == image


@pytest.mark.slow
def test_a_code_archive_depends_on_contents_alone(place):
    assert CodeArchive.of([place / 'first.py']) == CodeArchive.of([place / 'first.py'])
    assert CodeArchive.of().digest != CodeArchive.of([place / 'first.py']).digest
    (place / 'beside.py').write_text('import far')
    (place / 'second.py').write_text('import beside\nBOSPHORUS = {}')
    files = unpack_files(CodeArchive.of([place / 'first.py', place / 'second.py']).archive)
    assert {'bosphorus/simulator/runner.py', 'bosphorus/topologies/__init__.py'} <= {*files}
    assert 'plugins/001/beside.py' in files
    assert files['plugins.txt'] == b'plugins/000/first.py\nplugins/001/second.py'
    assert pack_files({'a': b'1'}) == pack_files({'a': b'1'})
