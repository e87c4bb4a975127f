"""A small real run that a spawned process can import, and jobs that ask for it."""

import sys
from importlib import import_module
from pathlib import Path

import pytest

from bosphorus.simulator.recording import Identity
from bosphorus.simulator.remote import code_archive, session
from bosphorus.simulator.sweep import Job

STAND_IN = '''
"""A run: draws, multiplies, records; and misbehaves if the spec says so."""

import os
import signal
import time
from contextlib import contextmanager
from pathlib import Path

import numpy as np

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.recording import Progress, Recorder, save_model


def execute(spec, folder, *, progress=None):
    rng = np.random.default_rng(spec['seed'])
    weights = rng.standard_normal((64, 64), np.float32)
    with Recorder(folder, part_rows=100, flush_every=0.05) as recorder:
        for step in range(spec.get('steps', 250)):
            weights = np.tanh(weights @ weights)
            loss = float(np.abs(weights).mean())
            recorder.metric(step * 1e-3, step, 0.0, -1, 'train_loss', loss)
            recorder.span(step % 4, 'compute', 'gradient', step, step * 1e-3, step * 2e-3)
            if progress is not None:
                progress(Progress(step, step * 1e-3, step, loss))
            misbehave(spec, folder, step)
    save_model(folder, parameters=weights)
    return {'rounds': step + 1, 'messages': step, 'train_loss': loss, 'process': os.getpid()}


def misbehave(spec, folder, step):
    trouble, at, times = spec.get('trouble', (None, 0, 0))
    if step != at:
        return
    if trouble == 'error':
        raise ZeroDivisionError('a bug')
    if trouble == 'stall':
        raise StalledError('worker 3 waits for server 0 since 1.5 s')
    if trouble == 'sleep':
        (folder.parent / f'asleep {os.getpid()}').touch()
        time.sleep(600)
    deaths = folder.with_suffix('.deaths')
    if trouble == 'kill' and (so_far := len(deaths.read_text()) if deaths.exists() else 0) < times:
        deaths.write_text('x' * (so_far + 1))
        os.kill(os.getpid(), signal.SIGKILL)


@contextmanager
def prepare():
    os.environ['PREPARED'] = 'yes'
    try:
        yield
    finally:
        Path(os.environ['LEAVE']).touch()


def trim_threshold(spec, folder, *, progress=None):
    return {'threshold': os.environ.get('MALLOC_TRIM_THRESHOLD_')}


def prepared(spec, folder, *, progress=None):
    return {'train_loss': float(os.environ.get('PREPARED') == 'yes')}
'''


@pytest.fixture(scope='session')
def stand_in(tmp_path_factory):
    """The module with the stand-in; on sys.path, which spawned processes inherit."""
    place = tmp_path_factory.mktemp('modules')
    (place / 'stand_in_run.py').write_text(STAND_IN)
    sys.path.insert(0, str(place))
    yield import_module('stand_in_run')
    sys.path.remove(str(place))


@pytest.fixture(scope='session')
def jobs():
    """Return one job a spec, under a folder."""

    def jobs(out: Path, *specs: dict) -> list[Job]:
        return [
            Job(
                spec,
                out / 'plain' / f'{number:012x}',
                Identity(f'{number:012x}', 'demo', 'plain', {}, spec['seed'], f'seed: {spec}\n'),
            )
            for number, spec in enumerate(specs)
        ]

    return jobs


@pytest.fixture
def remote_task(monkeypatch):
    """Keep idle processes on Dask, because one may wait long for the other on a busy machine."""
    module = session._portable_module()
    module.IDLE_SECONDS = 3600
    monkeypatch.setattr(session, '_portable_module', lambda: module)
    return module


@pytest.fixture
def installed_on_workers(remote_task, monkeypatch):
    """Send only plug-ins to Dask workers. Sending and comparing the source takes seconds."""
    monkeypatch.setattr(code_archive, '_sources', lambda: ())
    remote_task._is_installed = lambda home: True


@pytest.fixture(scope='module')
def quiet_dask():
    """Reduce Dask's monitoring of itself, which keeps an idle cluster busy."""
    settings = {
        'distributed.admin.system-monitor.interval': '5s',
        'distributed.admin.tick.interval': '500ms',
        'distributed.worker.memory.monitor-interval': '1s',
        'distributed.worker.profile.enabled': False,
    }
    import_module('distributed')  # loads the defaults that are restored afterwards
    with import_module('dask').config.set(settings):
        yield
