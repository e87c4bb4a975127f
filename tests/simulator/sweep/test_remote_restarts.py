"""Restarts of runs whose Dask workers retire.

The scheduler and the workers are real, but share this process. A stand-in replaces the subprocess
that executes runs, so that the tests decide when a run ends.
"""

import time
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import pytest

from bosphorus.simulator.remote import distribute, session, waiting
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.sweep import Watcher, sweep
from bosphorus.simulator.sweep.plan import plan
from tests.dask_cluster import local_cluster, wait_until

pytestmark = pytest.mark.slow

SCENARIO = """\
name: study
cluster: {topology: {star: {workers: 2}}}
training: {collective: {algorithm: ring, bytes: 1 MB}}
"""


@pytest.fixture(autouse=True)
def stand_in(remote_task, tmp_path, monkeypatch):
    """Make runs last until the file `finish` exists, or until their worker retires."""
    monkeypatch.chdir(tmp_path)
    [local] = sweep(plan(load_text(SCENARIO), Path('local')), execute)
    archive = remote_task._pack(local.job.folder)
    result = {'status': 'finished', 'summary': dict(local.summary), 'error': None}

    def reserve_process(worker, *arguments):
        while not (tmp_path / 'finish').exists() and not worker.batched_stream.closed():
            time.sleep(0.01)
        return SimpleNamespace(
            execute=lambda *arguments: result | {'output': '', 'memory': None, 'lacking': []}
        )

    monkeypatch.setattr(session.Session, 'code', ('', b''))
    remote_task._unpack_code = lambda *code: tmp_path
    remote_task._reserve_process = reserve_process
    remote_task._pack = lambda folder: archive


def retire(cluster, name):
    """Retire a worker as `--lifetime` does, so that Dask counts no failure."""
    address = cluster.workers[name].address
    cluster.sync(cluster.scheduler.remove_worker, address, expected=True, stimulus_id='retire')
    cluster.sync(cluster.scale_down, [name])


def run(cluster, retirements=0, replace=False, seeds=1):
    """Retire the worker of each of the first starts. Return the manifests and the started seeds."""
    starts = []

    class Retire(Watcher):
        def started(self, job, attempt):
            starts.append(job.identity.seed)
            if len(starts) > retirements:
                Path('finish').touch()
                return
            [name] = [name for name, worker in cluster.workers.items() if worker.state.executing]
            retire(cluster, name)
            if replace:
                cluster.scale(1)
                wait_until(lambda: cluster.workers)

    jobs = plan(load_text(f'{SCENARIO}vary: {{seed: {[*range(seeds)]}}}'), Path('runs'))
    outcomes = [*distribute(jobs, Retire(), address=cluster.scheduler_address)]
    return [read_manifest(outcome.job.folder) for outcome in outcomes], starts


def test_a_run_that_outlives_its_workers_fails_and_names_job_arrays():
    with local_cluster(1, processes=False) as cluster:
        [manifest], _ = run(cluster, retirements=4, replace=True)

    assert (manifest['status'], manifest['attempts']) == ('failed', 4)
    assert 'too often (4 starts)' in manifest['error']
    assert 'job array' in manifest['error']


def test_allowed_failures_permits_more_restarts_which_precede_other_runs():
    with local_cluster(1, processes=False, allowed_failures=4) as cluster:
        manifests, starts = run(cluster, retirements=4, replace=True, seeds=6)

    assert [manifest['status'] for manifest in manifests] == ['finished'] * 6
    assert starts[1:5] == [0] * 4


def test_a_run_survives_many_workers_that_retire_in_succession():
    with local_cluster(7, processes=False) as cluster:
        [manifest], _ = run(cluster, retirements=6)

    assert (manifest['status'], manifest['attempts']) == ('finished', 7)


def test_a_result_that_leaves_with_the_last_worker_is_computed_again(monkeypatch):
    tasks = import_module('bosphorus.simulator.remote.distribute')._Tasks
    store = tasks._store

    def retire_and_store(*arguments):
        monkeypatch.setattr(tasks, '_store', store)
        retire(cluster, 0)
        Path('finish').unlink()
        return store(*arguments)

    monkeypatch.setattr(tasks, '_store', retire_and_store)
    # A new worker joins only after the sweep has reported that it has none.
    monkeypatch.setattr(waiting, '_print_line', lambda text: cluster.scale(1))
    with local_cluster(1, processes=False) as cluster:
        [manifest], _ = run(cluster)

    assert (manifest['status'], manifest['attempts']) == ('finished', 2)
