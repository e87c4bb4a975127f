"""`--on` against a real cluster on loopback whose scheduler and workers lack Bosphorus.

The workers find their dependencies through PYTHONPATH, and report another version of simpy.
"""

import json
import os
import subprocess
from functools import partial
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.remote import distribute
from bosphorus.simulator.remote.code_archive import CodeArchive
from bosphorus.simulator.remote.remote_task import _unpack_code
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import load
from bosphorus.simulator.sweep import sweep
from bosphorus.simulator.sweep.plan import plan
from tests.kernel_cache import copy_kernel_cache

pytestmark = pytest.mark.slow

CLUSTER = """
import importlib.util, sys
from distributed import LocalCluster

if __name__ == '__main__':
    # an editable install leaves a folder of scenarios, but no code
    assert getattr(importlib.util.find_spec('bosphorus'), 'origin', None) is None
    with LocalCluster(
        n_workers=1, threads_per_worker=1, host='127.0.0.1', dashboard_address=None,
        scheduler_kwargs={'dashboard_address': '127.0.0.1:0'}, worker_dashboard_address=None,
        silence_logs=50, memory_limit=0,
    ) as cluster:
        print(cluster.scheduler_address, flush=True)
        sys.stdin.read()
"""

SCENARIO = """\
name: dask
stop: {rounds: 10}
cluster: {topology: {star: {workers: 4, servers: 1}}}
learning: {data: digits, model: {mlp: {hidden: [16]}}, optimizer: {sgd: {lr: 0.1}}}
training: {parameter_server: {aggregation: middle}}
"""

PLUGIN = """
import os
from bosphorus.plugin import sgd

print('loading my rule')

def middle(vectors):
    print('no newline', end='')
    os.write(1, b'not UTF-8: \\xff')
    return sorted(vectors, key=sum)[len(vectors) // 2]

def raises(vectors):
    raise ValueError('a bug in my rule')

def dies(vectors):
    os.write(2, b'first line\\nthe actual cause\\n')
    os._exit(7)

BOSPHORUS = {'aggregation': {'middle': middle, 'raises': raises, 'dies': dies}}
"""


def unpack_with_compiled_kernel(home):
    """Prepare the workers' code folder for `PLUGIN`. They unpack any other code themselves."""
    (home / 'rules.py').write_text(PLUGIN)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr('tempfile.tempdir', str(home))
        copy_kernel_cache(_unpack_code(*CodeArchive.of([home / 'rules.py'])) / 'bosphorus')


@pytest.fixture(scope='module')
def address(tmp_path_factory, empty_python, dependency_folders):
    home = tmp_path_factory.mktemp('cluster')
    metadata = home / 'libraries' / 'simpy-99.0.dist-info' / 'METADATA'
    metadata.parent.mkdir(parents=True)
    metadata.write_text('Metadata-Version: 2.1\nName: simpy\nVersion: 99.0\n')
    (home / 'cluster.py').write_text(CLUSTER)
    unpack_with_compiled_kernel(home)
    cwd = home / 'cwd'
    cwd.mkdir()
    (cwd / 'bosphorus.py').write_text('raise SystemExit("a file in the working directory")')
    path = os.pathsep.join([str(home / 'libraries'), *dependency_folders])
    with subprocess.Popen(
        [empty_python(), home / 'cluster.py'],
        cwd=cwd,
        env={**os.environ, 'PYTHONPATH': path, 'TMPDIR': str(home)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        address = process.stdout.readline().strip()
        parent = psutil.Process(process.pid)
        processes = [parent, *parent.children(recursive=True)]
        hosts = {c.laddr.ip for p in processes for c in p.net_connections() if c.status == 'LISTEN'}
        assert hosts == {'127.0.0.1'}
        yield address


@pytest.fixture
def command(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('dask.yaml').write_text(SCENARIO)
    Path('rules.py').write_text(PLUGIN)
    words = ['run', 'dask.yaml', '--plugin', 'rules.py', '--no-report', '--json']
    return lambda *more: CliRunner().invoke(main, [*words, *more])


def folder_of(result):
    assert result.exit_code == 0, result.output
    [run] = json.loads(result.stdout[result.stdout.index('{"report"') :])['runs']
    return Path(run['folder'])


def test_the_result_is_the_local_one_under_the_id_of_the_workers(address, command, lasting):
    result = command('--on', address)
    remote = folder_of(result)
    assert 'loading my rule' in result.stderr and 'no newline' in result.stderr
    assert 'already finished' in command('--on', address).stderr
    local = folder_of(command())
    assert local.name != remote.name
    assert read_manifest(remote)['versions']['simpy'] == '99.0'
    assert lasting(local) == lasting(remote)


def test_a_worker_rejects_a_run_whose_id_is_for_other_versions(address, command):
    files = [Path('rules.py')]
    with use_plugins(files) as plugins:
        jobs = plan(load('dask.yaml'), Path('runs'), plugins)
        remotely = partial(distribute, address=address, plugins=files)
        [outcome] = sweep(jobs, execute, elsewhere=remotely)
    assert outcome.status == read_manifest(jobs[0].folder)['status'] == 'failed'
    assert 'simpy 99.0' in outcome.error


@pytest.mark.parametrize(
    ('rule', 'message'),
    [('raises', 'ValueError: a bug in my rule'), ('dies', 'exited with code 7: the actual cause')],
)
def test_the_error_of_the_worker_is_shown(address, command, rule, message):
    result = command('--on', address, '--set', f'training.parameter_server.aggregation={rule}')
    assert result.exit_code == 1
    assert message in result.stderr


def test_a_library_that_workers_lack_is_named(address, command, tmp_path_factory, monkeypatch):
    libraries = tmp_path_factory.mktemp('client')
    (libraries / 'client_only.py').touch()
    monkeypatch.syspath_prepend(libraries)
    Path('rules.py').write_text(f'import client_only\n{PLUGIN}')
    result = command('--on', address)
    assert result.exit_code == 2
    assert "No module named 'client_only'" in result.stderr


def test_a_checkpoint_folder_is_sent_to_the_worker(address, command):
    options = {'plugins': ['rules.py'], 'progress': False}
    first = bosphorus.run('dask.yaml', **options)
    overrides = {'name': 'second', 'learning.start': first.folders[0].parents[1]}
    remote = bosphorus.run('dask.yaml', overrides=overrides, on=address, **options)
    assert remote.curves()['test_loss'].iloc[0] == first.curves()['test_loss'].iloc[-1]
