"""Kill a run of ResNet-18's size after ten rounds, and resume it, all at default settings.

The cases are those of `host_share.py`, on the stand-in device. Each attempt has its own process.
"""

import json
import os
import shutil
import signal
from multiprocessing import get_context
from pathlib import Path
from time import perf_counter

import numpy as np
import pytest

from bosphorus import run
from bosphorus.simulator.recording.store import STORE, Store
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.resume import Resumption
from bosphorus.simulator.training.basics.journal.journal import Journal

WIDTH = 3309  # 11.2 million parameters
KILLED_AFTER = 10


def execute(case, out, report, is_killed, resume):
    """Run a case, and write its timings and peak memory to the file *report*."""
    from tests.benchmarks import host_share  # the stand-in device stays in its process

    seconds = {'save': [], 'read': [], 'verify': []}
    round_done = Resumption.round_done

    def measure(owner, name):
        method = getattr(owner, name)

        def timed(*arguments):
            began = perf_counter()
            result = method(*arguments)
            seconds[name].append(perf_counter() - began)
            return result

        setattr(owner, name, timed)

    def write_report():
        report.write_text(json.dumps({**seconds, 'peak': host_share.memory_bytes('VmHWM')}))

    def kill_after_round(resumption, progress):
        round_done(resumption, progress)
        if is_killed and progress.rounds == KILLED_AFTER:
            write_report()
            os.kill(os.getpid(), signal.SIGKILL)

    measure(Journal, 'save')
    measure(Store, 'read')
    measure(Store, 'verify')
    Resumption.round_done = kill_after_round
    scenario = host_share.scenario(case, WIDTH) | ({} if resume else {'resume': False})
    assert not run(scenario, out=out, progress=False, jobs=1, device='standin').failed
    write_report()


def attempt(case, out, *, is_killed=False, resume=True):
    """Return the folder and the report of an attempt in a new process."""
    report = out.with_suffix('.json')
    arguments = case, out, report, is_killed, resume
    process = get_context('spawn').Process(target=execute, args=arguments)
    process.start()
    process.join()
    assert process.exitcode == (-signal.SIGKILL if is_killed else 0)
    [manifest] = out.rglob('manifest.json')
    return manifest.parent, json.loads(report.read_text())


def weights_in(folder):
    with np.load(folder / 'model.npz') as model:
        return model['parameters']


@pytest.fixture
def home(tmp_path):
    """Delete the gigabytes, which pytest would keep."""
    yield tmp_path
    shutil.rmtree(tmp_path)


@pytest.mark.skipif(not Path('/proc/self/status').exists(), reason='It reads peak memory on Linux')
@pytest.mark.usefixtures('torch')
@pytest.mark.parametrize('case', ['median', 'top_k'])
def test_a_killed_run_resumes_to_the_same_weights(case, home):
    folder, killed = attempt(case, home / 'cut', is_killed=True)
    size = (folder / STORE).stat().st_size
    _, resumed = attempt(case, home / 'cut')
    whole, plain = attempt(case, home / 'whole', resume=False)
    round_ = read_manifest(folder)['resumed_from']['round']
    print(
        f'\n{case}: {size / 1e9:.2f} GB after round {round_}, written in {killed["save"][0]:.1f} s '
        f'and read in {sum(resumed["read"] + resumed["verify"]):.1f} s; peak memory '
        f'{killed["peak"] / 1e9:.2f} GB, resumed {resumed["peak"] / 1e9:.2f} GB, '
        f'without snapshots {plain["peak"] / 1e9:.2f} GB'
    )
    assert len(weights_in(whole)) >= 11.2e6
    np.testing.assert_array_equal(weights_in(folder), weights_in(whole))
    assert max(killed['peak'], resumed['peak']) <= 1.15 * plain['peak']
    assert (folder / STORE).stat().st_size < 1e6
