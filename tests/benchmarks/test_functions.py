"""A program's own `step`, whose FLOPs are counted, against FedAvg on the same module."""

import sys

import pytest

from tests.benchmarks.timing import RoundTimer, Runs, time_in_turns

torch = pytest.importorskip('torch')

from tests.benchmarks.test_modules import TinyClass  # noqa: E402 - it needs torch
from tests.simulator.learning.torch_backend.programs import cross_entropy, with_step  # noqa: E402

TARGET = 1.5


@pytest.mark.usefixtures('no_worker_threads')
def test_counting_a_step_of_a_tiny_module_costs_little(tmp_path):
    """Whole rounds of 8 clients, each with one epoch of 12 steps."""
    learning = {'data': 'digits', 'model': TinyClass(), 'batch_size': 16, 'backend': 'torch'}
    timers = [
        RoundTimer(Runs(tmp_path / name, 8, learning, {training: {'local_epochs': 1}}), 10)
        for name, training in {'step': with_step(cross_entropy), 'plain': 'fedavg'}.items()
    ]
    ours, plain = time_in_turns(*timers)
    sys.stdout.write(f'\n`step` takes {ours / plain:.2f} x the CPU time of FedAvg\n')
    assert ours <= TARGET * plain
