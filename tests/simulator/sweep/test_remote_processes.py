"""The processes that Dask workers keep for their runs, and the files that plug-ins read there."""

import os
import time
from pathlib import Path

import psutil
import pytest
from distributed import Client

import bosphorus
from bosphorus.simulator.remote import session
from bosphorus.simulator.results.traces import read_manifest
from tests.dask_cluster import local_cluster, wait_until

pytestmark = pytest.mark.slow

SCENARIO = {
    'stop': {'rounds': 2},
    'evaluate': {'every': '1 round'},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': {'parameter_server': {'aggregation': 'mean'}},
}

PLUGIN = """
import os
from functools import cache
from pathlib import Path
import numpy as np
import pyarrow.csv
from bosphorus.plugin import InputFile

def raises(vectors):
    raise ValueError('a bug in my rule')

def prints(vectors):
    print('aggregating', end=';')
    return vectors[0]

@cache
def read_factor(path):
    print('reading', end=';')
    return float(Path(path).read_text())

def named(vectors, *, path: InputFile):
    return vectors[0] * read_factor(path)

def beside(vectors):
    return vectors[0] * float(np.loadtxt(Path(__file__).parent / 'factor.csv'))

def compiled(vectors):
    return vectors[0] * pyarrow.csv.read_csv(str(Path(__file__).parent / 'factor.csv')).num_columns

def relative(vectors):
    return vectors[0] * float(Path('factor.csv').read_text())

def listed(vectors):
    return vectors[0] * float([*Path(__file__).parent.glob('*.csv')][0].read_text())

def optional(vectors):
    return vectors[0] * (1 + Path(__file__).with_name('factor.csv').exists())

RULES = raises, prints, named, beside, compiled, relative, listed, optional
BOSPHORUS = {'aggregation': {rule.__name__: rule for rule in RULES}}
"""


@pytest.fixture(scope='module')
def cluster(quiet_dask):
    with local_cluster(2) as cluster:
        yield cluster


@pytest.fixture
def run(cluster, installed_on_workers, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('rules.py').write_text(PLUGIN)
    Path('factor.csv').write_text('0.5\n')
    with Client(cluster.scheduler_address, set_as_default=False) as client:
        client.wait_for_workers(2)
        client.run(os.chdir, tmp_path.parent)  # a restarted worker inherits a test's folder
    yield lambda changes, **options: bosphorus.run(
        SCENARIO | changes, on=cluster.scheduler_address, **options
    )
    assert not subprocesses(cluster)


def subprocesses(cluster):
    workers = [psutil.Process(nanny.pid) for nanny in cluster.workers.values()]
    return {child for worker in workers for child in worker.children()}


def with_rule(rule):
    return {'training': {'parameter_server': {'aggregation': rule}}}


def manifests():
    return [read_manifest(file.parent) for file in sorted(Path('runs').rglob('manifest.json'))]


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_one_process_per_worker_serves_a_search_and_its_final_runs(run, lasting):
    starts = Path('starts.txt').resolve()
    Path('counts.py').write_text(
        f"{PLUGIN}\nwith open({str(starts)!r}, 'a') as file: print(os.getpid(), file=file)"
    )
    study = {
        'search': {'over': {'learning.optimizer.sgd.lr': [0.01, 0.1, 1]}, 'trials': 3},
        'vary': {'seed': range(6)},
    }
    events, local_events = [], []

    remote = run(study, plugins=['counts.py'], callbacks=[events.append])
    local = bosphorus.run(SCENARIO | study, out='here', callbacks=[local_events.append])

    assert len({*starts.read_text().split()} - {str(os.getpid())}) in (1, 2)
    assert [*map(lasting, remote.folders)] == [*map(lasting, local.folders)]
    assert len(events) == len(local_events) >= 12


def test_long_runs_spread_after_short_ones_and_end_with_their_worker(run, cluster):
    """The two long runs never end, so both report only if they execute at the same time."""
    variants = {f'short {number}': {'seed': number} for number in range(8)}
    variants |= {f'long {n}': {'seed': n, 'stop': {'rounds': 10**7}} for n in range(2)}
    reporting = set()
    deadline = time.monotonic() + 120

    def kill_and_interrupt(event):
        reporting.add(event.variant)
        if {'long 0', 'long 1'} <= reporting or time.monotonic() > deadline:
            nanny = cluster.workers[0]
            worker = psutil.Process(nanny.pid)
            orphans.extend(worker.children())
            worker.kill()
            wait_until(lambda: nanny.pid not in (None, worker.pid))
            raise KeyboardInterrupt

    orphans = []
    with pytest.raises(KeyboardInterrupt):
        run(
            {'variants': variants, 'evaluate': {'every': '500 rounds'}},
            callbacks=[kill_and_interrupt],
        )

    assert {'long 0', 'long 1'} <= reporting
    assert {manifest['status'] for manifest in manifests()} == {'finished'}
    [orphan] = orphans
    wait_until(lambda: has_ended(orphan) and not subprocesses(cluster))


def test_an_interrupt_keeps_the_runs_that_were_not_yet_fetched(run, monkeypatch):
    futures = []

    def submit(*arguments, submit=session.Session.submit, **options):
        futures.append(submit(*arguments, **options))
        return futures[-1]

    def interrupt(event):
        wait_until(lambda: all(future.done() for future in futures))
        raise KeyboardInterrupt

    monkeypatch.setattr(session.Session, 'submit', submit)
    with pytest.raises(KeyboardInterrupt):
        run({'vary': {'seed': range(3)}}, callbacks=[interrupt])

    assert [manifest['status'] for manifest in manifests()] == ['finished'] * 3


def test_a_process_ends_by_itself_if_its_client_vanishes(run, cluster, remote_task, monkeypatch):
    remote_task.IDLE_SECONDS = 1
    monkeypatch.setattr(session.Session, 'close', lambda _: None)

    assert not run({}).failed

    wait_until(lambda: not subprocesses(cluster))


def test_a_run_that_lacks_a_file_names_the_remedy(run, capsys):
    lacking = ['beside', 'compiled', 'relative', 'listed']
    rules = ['prints', *lacking, 'raises', 'optional', 'mean']

    run({'variants': {rule: with_rule(rule) for rule in rules}}, plugins=['rules.py'])

    errors = {manifest['variant']: manifest.get('error') or '' for manifest in manifests()}
    assert {rule for rule in rules if errors[rule]} == {*lacking, 'raises'}
    assert {rule for rule in rules if '`InputFile`' in errors[rule]} == {*lacking}
    assert errors['beside'].startswith(
        'rules.py:'
    )  # relative to the project, not the worker's copy
    assert 'FileNotFoundError: factor.csv' in errors['beside']
    printed = capsys.readouterr().err
    assert printed.count(f'looked for {Path("factor.csv").resolve()}, which was not sent') == 1
    assert printed.count('aggregating;') == 2  # once per round, and not again with later runs
    assert 'plugins/000' not in printed


def test_a_file_that_is_read_on_import_is_not_blamed_on_the_installation(run):
    Path('rules.py').write_text(f"{PLUGIN}\nnp.loadtxt(Path(__file__).parent / 'factor.csv')")

    with pytest.raises(bosphorus.BosphorusError, match=r'(?s)factor\.csv.*`InputFile`') as caught:
        run({}, plugins=['rules.py'])

    assert 'Install' not in str(caught.value)


def test_a_file_that_is_looked_for_on_import_gets_a_warning(run, capsys):
    Path('settings.py').write_text(
        "from pathlib import Path\nNAMES = 'nowhere.csv', 'rules.py', 'factor.csv'\n"
        'FOUND = [Path(__file__).resolve().with_name(name).exists() for name in NAMES]'
    )
    Path('rules.py').write_text(f'import settings\n{PLUGIN}')

    assert not run(with_rule('prints'), plugins=['rules.py']).failed

    assert f'looked for {Path("factor.csv").resolve()}, which' in capsys.readouterr().err


def test_input_files_are_read_once_per_process_and_their_runs_are_reused(run, lasting, capsys):
    Path('other').mkdir()
    Path('other/factor.csv').write_text('0.7\n')
    paths = {'first': 'factor.csv', 'second': 'other/factor.csv'}
    variants = {name: with_rule({'named': {'path': path}}) for name, path in paths.items()}
    study = {'variants': variants, 'vary': {'seed': range(3)}}

    remote = run(study, plugins=['rules.py'])
    printed = capsys.readouterr().err
    before = manifests()
    run(study, plugins=['rules.py'])
    local = bosphorus.run(SCENARIO | study, plugins=['rules.py'], out='here')

    assert 2 <= printed.count('reading;') <= 4
    assert 'not sent' not in printed
    assert manifests() == before
    assert [*map(lasting, remote.folders)] == [*map(lasting, local.folders)]
