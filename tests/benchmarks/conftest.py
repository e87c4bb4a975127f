"""Shared fixtures: the guard on call counts, one thread, timers and a plain gradient."""

import json
import os
from pathlib import Path
from time import process_time

import numpy as np
import pytest
from threadpoolctl import threadpool_limits

from bosphorus.simulator.host import threads
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from tests.benchmarks.timing import count_calls

RECORDED_CALLS = Path(__file__).with_name('calls.json')
CALL_MARGIN = 1.03
SPARE_CALLS = 5  # so that one more check does not fail a benchmark that makes a dozen calls


def pytest_addoption(parser):
    parser.addoption(
        '--calls',
        choices=['check', 'record'],
        help='Only count calls, and check them against calls.json or record them there.',
    )


def pytest_collection_modifyitems(config, items):
    if config.getoption('calls', None):
        items[:] = [item for item in items if 'guard' in item.fixturenames]


@pytest.fixture
def guard(request, no_worker_threads):
    """Return a function that fails if `work()` makes more calls than `calls.json` records.

    Given *rounds*, it counts the calls per round of `work(rounds)`, without those of the setup.
    It also times *work* for `--benchmark-compare`, and returns its result.
    """
    name = f'{request.path.name}::{request.node.name}'
    mode = request.config.getoption('calls', None)

    def check_calls(work, rounds=None):
        arguments = (1 + rounds,) if rounds else ()
        result = work(*arguments)  # imports, compiles and fills caches
        calls = count_calls(work, *arguments)
        if rounds:
            calls = round((calls - count_calls(work, 1)) / rounds)
        recorded = json.loads(RECORDED_CALLS.read_text())
        if mode == 'record':
            recorded[name] = calls
            RECORDED_CALLS.write_text(json.dumps(recorded, indent=2, sort_keys=True) + '\n')
        assert name in recorded, 'This benchmark has no call count. Run it with --calls=record.'
        summary = f'{calls:,} calls{" per round" if rounds else ""}, {recorded[name]:,} recorded'
        print(f'\n{name}: {summary}')
        assert calls <= CALL_MARGIN * recorded[name] + SPARE_CALLS, summary
        if mode:
            pytest.skip('--calls skips the timing')
        request.getfixturevalue('benchmark').pedantic(work, arguments, rounds=3)
        return result

    return check_calls


@pytest.fixture
def one_thread(monkeypatch):
    """Let all algebra run on one thread."""
    monkeypatch.setattr(threads, 'thread_pool', lambda: None)
    with threadpool_limits(1):
        yield


@pytest.fixture
def no_worker_threads(one_thread, monkeypatch):
    """Also compute all workers on the main thread."""
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)


@pytest.fixture
def torch():
    """Return PyTorch, limited to one thread."""
    module = pytest.importorskip('torch', reason='`make bench` installs it')
    count = module.get_num_threads()
    module.set_num_threads(1)
    module.manual_seed(0)
    yield module
    module.set_num_threads(count)


@pytest.fixture(scope='module')
def one_core():
    """Keep this thread, and the threads that it starts, on one core where the system allows it."""
    if not hasattr(os, 'sched_setaffinity'):
        yield
        return
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {sorted(cores)[os.getpid() % len(cores)]})
    yield
    os.sched_setaffinity(0, cores)


@pytest.fixture(scope='module')
def jax(one_core):
    """Return JAX, limited to one thread at a time.

    XLA reads these settings once, when it starts. It hands loops to the one thread of its pool,
    which shares the core of the calling thread.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv('PJRT_NPROC', '1')  # the size of XLA's thread pools
        patch.setenv('XLA_FLAGS', '--xla_cpu_multi_thread_eigen=false')
        module = pytest.importorskip('jax', reason='`make bench` installs it')
        module.config.update('jax_platforms', 'cpu')
        module.config.update('jax_cpu_enable_async_dispatch', False)
        module.devices()
        yield module


@pytest.fixture
def in_turns():
    """Return a function that interleaves calls and returns the minimum CPU time of each."""

    def measure(*calls, turns):
        seconds = np.empty((turns, len(calls)))
        for row in seconds:
            for column, call in enumerate(calls):
                start = process_time()
                call()
                row[column] = process_time() - start
        return seconds.min(axis=0)

    return measure


@pytest.fixture
def rated():
    """Return a function that calls what counts and measures: counts a CPU second, the measure."""

    def rate(call):
        begun = process_time()
        count, accuracy = call()
        return count / (process_time() - begun), accuracy

    return rate


@pytest.fixture
def slopes_by_hand():
    """Return a function of a mini-batch's slopes in a network of one hidden layer.

    It takes the weights (w1, b1, w2, b2), the inputs and labels of a mini-batch, and the numbers
    0.. of its rows.
    """

    def loss_gradient(weights, inputs, labels, rows):
        w1, b1, w2, b2 = weights
        hidden = np.maximum(inputs @ w1 + b1, 0)
        outputs = hidden @ w2 + b2
        outputs -= outputs.max(axis=1, keepdims=True)
        slopes = np.exp(outputs)
        slopes /= slopes.sum(axis=1, keepdims=True)
        slopes[rows, labels] -= 1
        slopes /= len(rows)
        below = (slopes @ w2.T) * (hidden > 0)
        return inputs.T @ below, below.sum(axis=0), hidden.T @ slopes, slopes.sum(axis=0)

    return loss_gradient
