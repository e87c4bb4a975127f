"""A program that calls Bosphorus keeps its settings and signal handlers."""

import ctypes
import gc
import logging
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor

import matplotlib as mpl
import numpy as np
import pytest
from threadpoolctl import threadpool_info, threadpool_limits

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.host.memory import rare_collections
from bosphorus.simulator.sweep import single_job
from bosphorus.simulator.sweep.single_job import one_thread

SCENARIO = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'parameter_server',
}
RULE = 'training.parameter_server.aggregation'
needs_signals = pytest.mark.skipif(not hasattr(signal, 'SIGUSR1'), reason='needs POSIX signals')


@pytest.fixture(autouse=True, scope='module')
def _no_frozen_objects():
    """Undo conftest's `gc.freeze`, because the count falls whenever a frozen object is freed."""
    gc.unfreeze()
    yield
    gc.collect()
    gc.freeze()


def run(out, overrides=None, plugins=()):
    return bosphorus.run(
        SCENARIO, overrides=overrides, plugins=plugins, out=out, jobs=1, progress=False
    )


def run_with_action(out, action):
    def acting_rule(vectors):
        """Perform the test's action, and average the vectors."""
        action()
        return vectors.mean(axis=0)

    return run(out, {RULE: 'acting_rule'}, [acting_rule])


def snapshot():
    _, key, *position = np.random.get_state()
    loggers = [logging.getLogger(name) for name in ('', 'matplotlib.font_manager')]
    return {
        'signals': {number: signal.getsignal(number) for number in signal.valid_signals()},
        'gc': (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()),
        'environment': dict(os.environ),
        'numpy': (np.geterr(), np.get_printoptions(), key.tobytes(), position),
        'random': random.getstate(),
        'matplotlib': dict(dict.items(mpl.rcParams)),  # without resolving the backend
        'warnings': list(warnings.filters),
        'logging': [(log.level, [*log.handlers], [*log.filters]) for log in loggers],
        'sys': ([*sys.path], sys.getrecursionlimit(), sys.dont_write_bytecode, sys.excepthook),
        'folder': os.getcwd(),  # noqa: PTH109
    }


def library_threads():
    return {library['filepath']: library['num_threads'] for library in threadpool_info()}


def finish(out):
    (out / 'host_helper.py').write_text('def average(vectors):\n    return vectors.mean(axis=0)\n')
    (out / 'host_rule.py').write_text(
        'def lazy(vectors):\n'
        '    """Average the vectors."""\n'
        '    from host_helper import average\n'
        '    return average(vectors)\n'
        "BOSPHORUS = {'aggregation': {'lazy': lazy}}\n"
    )
    run(out / 'runs', {RULE: 'lazy'}, [out / 'host_rule.py'])


def fail(out):
    with pytest.raises(bosphorus.BosphorusError, match='ZeroDivisionError'):
        run_with_action(out, lambda: 1 / 0)


def interrupt(out):
    def press_control_c():
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run_with_action(out, press_control_c)


def in_thread(out):
    with ThreadPoolExecutor(1) as thread:
        thread.submit(run, out).result()


def check_load_and_report(out):
    run(out)
    [file] = out.rglob('scenario.yaml')
    main(['check', str(file)], standalone_mode=False)
    bosphorus.load(out).report(out / 'report.html')


@pytest.mark.slow
@pytest.mark.parametrize(
    'use',
    [
        finish,
        fail,
        interrupt,
        in_thread,
        check_load_and_report,
    ],
)
def test_a_run_leaves_process_settings_unchanged(use, tmp_path):
    use(subfolder(tmp_path, 'first'))  # importing a library may add warning filters
    with threadpool_limits(2):
        before, threads = snapshot(), library_threads()
        use(subfolder(tmp_path, 'second'))
        assert snapshot() == before
        assert library_threads() == threads
    assert not logging.getLogger('matplotlib.font_manager').filters


def subfolder(parent, name):
    (parent / name).mkdir()
    return parent / name


@pytest.mark.slow
@pytest.mark.parametrize('setting', [rare_collections, one_thread])
def test_overlapping_blocks_restore_the_original_settings(setting):
    entered, may_leave = threading.Event(), threading.Event()

    def second_run():
        with setting():
            entered.set()
            may_leave.wait()

    before = snapshot()
    thread = threading.Thread(target=second_run, daemon=True)
    with setting():
        thread.start()
        entered.wait()
    during = snapshot()
    may_leave.set()
    thread.join()
    assert during != before
    assert snapshot() == before


@pytest.fixture(params=['SIGUSR1', 'SIGTERM'])
def number(request):
    number = getattr(signal, request.param)
    before = signal.getsignal(number)
    yield number
    signal.signal(number, before)


@pytest.mark.slow
@needs_signals
def test_callers_handler_runs_and_the_run_finishes(number, tmp_path):
    received = []
    signal.signal(number, lambda number, _: received.append(number))
    results = run_with_action(tmp_path, lambda: signal.raise_signal(number))
    assert set(received) == {number}
    assert [run.summary['rounds'] for run in results.runs] == [2]


@needs_signals
def test_callers_handler_can_exit(number, tmp_path):
    signal.signal(number, lambda *_: sys.exit(7))
    with pytest.raises(SystemExit, match='7'):
        run_with_action(tmp_path, lambda: signal.raise_signal(number))


def test_memory_guard_stops_a_run_in_any_thread(tmp_path, monkeypatch):
    def use_up_memory():
        monkeypatch.setattr('bosphorus.simulator.sweep.single_job.free_memory', lambda: 0.0)
        for _ in range(3000):
            time.sleep(0.01)

    monkeypatch.setattr('bosphorus.simulator.sweep.single_job.parent_process', lambda: None)
    with ThreadPoolExecutor(1) as thread:
        error = thread.submit(run_with_action, tmp_path, use_up_memory).exception()
    assert 'Less than 2% of total memory is free' in str(error)


@pytest.mark.slow
def test_library_loaded_during_a_run_gets_its_usual_threads():
    load = 'import scipy.linalg'
    show = "from threadpoolctl import *; print({i['num_threads'] for i in threadpool_info()})"
    in_run = (
        f'from bosphorus.simulator.sweep.single_job import one_thread\nwith one_thread(): {load}'
    )
    environment = {**os.environ, 'OPENBLAS_NUM_THREADS': '2'}
    usual, after_run = (
        subprocess.check_output([sys.executable, '-c', f'{code}\n{show}'], env=environment)
        for code in (load, in_run)
    )
    assert after_run == usual


@pytest.mark.torch
@pytest.mark.parametrize(
    'overrides', [{'learning.backend': 'torch'}, {'learning.model': 'dropout_net'}]
)
def test_a_run_leaves_pytorch_settings_unchanged(overrides, tmp_path):
    torch = pytest.importorskip('torch')
    cudnn, seen = torch.backends.cudnn, set()

    def settings():
        return torch.get_num_threads(), cudnn.deterministic, cudnn.allow_tf32

    def dropout_net(task):
        """Build a linear model with dropout."""
        layers = torch.nn.Flatten(), torch.nn.Dropout(), torch.nn.Linear(64, 10)
        module = torch.nn.Sequential(*layers)
        module.register_forward_hook(lambda *_: seen.add(settings()))
        return module

    threads = torch.get_num_threads()
    torch.set_num_threads(3)
    try:
        generator = torch.random.get_rng_state()
        if 'learning.model' in overrides:
            overrides = {'learning.model': dropout_net}
        run(tmp_path, overrides)
        assert settings() == (3, False, True)
        assert torch.equal(torch.random.get_rng_state(), generator)
        assert seen == ({(1, True, False)} if 'learning.model' in overrides else set())
    finally:
        torch.set_num_threads(threads)


@pytest.mark.skipif(not single_job._loaded_code_size(), reason='needs the size of loaded code')
def test_libraries_are_searched_again_only_after_one_was_loaded(tmp_path):
    single_job._libraries()  # imports threadpoolctl
    gc.collect()  # may unload compiled code
    before = single_job._libraries()
    assert single_job._libraries() is before
    ctypes.CDLL(shutil.copy(np.random.mtrand.__file__, tmp_path))
    assert single_job._libraries() is not before


def test_a_worker_process_searches_for_libraries_again_after_an_import(monkeypatch):
    monkeypatch.setattr(single_job, '_loaded_code_size', lambda: 0)
    monkeypatch.setattr(single_job, 'owns_process', lambda: True)
    monkeypatch.setattr(single_job, 'parent_process', object)
    single_job._libraries()  # imports threadpoolctl
    before = single_job._libraries()
    assert single_job._libraries() is before
    monkeypatch.setitem(sys.modules, 'newly_imported', np)
    assert single_job._libraries() is not before
    monkeypatch.setattr(single_job, 'parent_process', lambda: None)
    assert single_job._libraries() is not single_job._libraries()
