"""The number of models that a run holds per node, in memory and in a snapshot."""

import tracemalloc
from unittest.mock import patch
from weakref import WeakSet

import pytest

import bosphorus
from bosphorus.simulator.learning.gradients import threads as gradient_threads
from bosphorus.simulator.training.lazy import stages
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from tests.long_runs.cases import build_scenario

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore'),
    pytest.mark.usefixtures('no_timed_flush'),
]

WIDTH = 400
MODEL_BYTES = 4 * WIDTH * (WIDTH + 76)
CLIENTS = 40
FEW, MANY = 4, 12  # workers
MAX_GROWTH = 0.3  # models per worker; its program and its messages take about 0.1


def simulate(subject, nodes, out, **changes):
    condition = {
        'cluster.topology.star.workers': nodes,
        'learning.model': {'mlp': {'hidden': [WIDTH, WIDTH]}},
        'learning.optimizer.sgd.momentum': 0.9,
    }
    scenario = build_scenario(subject, condition | changes, rounds=4, seed=0)
    bosphorus.run(scenario, out=out, progress=False, jobs=1)


def peak_in_models(subject, nodes, out, **changes):
    """Return the peak memory of the second round, in which every worker has state."""
    peaks = []
    round_done = Scoreboard.round_done

    def measured(*arguments, **options):
        round_done(*arguments, **options)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.reset_peak()

    tracemalloc.start()
    try:
        with patch.object(Scoreboard, 'round_done', measured):
            simulate(subject, nodes, out, **{'stop.rounds': 2} | changes)
    finally:
        tracemalloc.stop()
    return peaks[1] / MODEL_BYTES


@pytest.fixture
def growth_per_worker(tmp_path, monkeypatch):
    """Measure with stages of two workers, as a large model has, but on a single thread."""
    monkeypatch.setattr(stages, 'THREAD_BYTES', 2 * MODEL_BYTES)
    monkeypatch.setattr(stages, 'thread_count', lambda: 1)
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)

    def measure(subject, changes):
        simulate(subject, FEW, tmp_path / 'imports', **{'stop.rounds': 2} | changes)
        few, many = (
            peak_in_models(subject, nodes, tmp_path / str(nodes), **changes)
            for nodes in (FEW, MANY)
        )
        return (many - few) / (MANY - FEW)

    return measure


ADAM = {'learning.optimizer': {'adam': {'lr': 0.001}}}
RUNNING_SUMS = {
    'fedavg': ('fedavg', {}),
    'uniform': ('fedavg', {'options.weighting': 'uniform'}),
    'fedadam': ('fedavg', {'options.server_optimizer': {'adam': {'lr': 0.01}}}),
    'fedprox': ('fedprox', {}),
    'private': ('fedavg', {'options.privacy': {'clip': 1.0, 'noise_multiplier': 0.01}}),
    'server': ('bsp', {}),
    'shards': ('bsp', {'cluster.topology.star.servers': 2}),
    'top_k': ('fedavg', {'options.compression': ['top_k']}),
    'downlink': ('fedavg', {'options.compression_down': ['float16']}),
}
NEEDED_STATE = {  # with the model-sized vectors that a worker needs
    'error_feedback': ('fedavg', {'options.compression': ['top_k', 'error_feedback']}, 1),
    'sized_by_values': ('fedavg', {'options.compression': [{'threshold': {'value': 1e-9}}]}, 1),
    'diloco': ('diloco', ADAM, 4),  # two moments, the trained model and the input of the ring
    'dpsgd': ('dpsgd', ADAM, 5),
}


@pytest.mark.parametrize('name', RUNNING_SUMS)
def test_the_peak_of_a_mean_does_not_grow_with_the_workers(name, growth_per_worker):
    assert growth_per_worker(*RUNNING_SUMS[name]) < MAX_GROWTH


@pytest.mark.parametrize('name', NEEDED_STATE)
def test_the_peak_grows_only_by_the_state_of_a_worker(name, growth_per_worker):
    subject, changes, needed = NEEDED_STATE[name]
    assert growth_per_worker(subject, changes) == pytest.approx(needed, abs=MAX_GROWTH)


@pytest.mark.torch
@pytest.mark.parametrize('subject', ['fedavg', 'bsp'])
def test_the_peak_does_not_grow_with_a_module(subject, growth_per_worker, monkeypatch):
    from torch import nn

    from bosphorus.simulator.learning.torch_backend.workers import copies

    monkeypatch.setattr(copies, 'MEMORY_BUDGET', 0)  # as for a large module

    class Residual(nn.Module):
        def __init__(self):
            super().__init__()
            self.first = nn.Linear(64, WIDTH)
            self.middle = nn.Linear(WIDTH, WIDTH)
            self.last = nn.Linear(WIDTH, 10)

        def forward(self, inputs):
            hidden = self.first(inputs.flatten(1)).relu()
            return self.last(hidden + self.middle(hidden).relu())

    assert growth_per_worker(subject, {'learning.model': Residual}) < MAX_GROWTH


@pytest.mark.parametrize(
    ('subject', 'per_node'),
    [
        ('fedavg', 0),
        ('fednova', 0),
        ('hierarchical_fedavg', 0),
        ('bsp', 0),
        ('scaffold', 2),  # the control variate, and the one that the server may accept
    ],
)
def test_a_snapshot_holds_no_updates_of_a_finished_round(subject, per_node, tmp_path):
    simulate(subject, CLIENTS, tmp_path, resume={'every': '1 ms'})
    [snapshot] = tmp_path.rglob('resume.db')
    assert 0.9 < snapshot.stat().st_size / MODEL_BYTES < (per_node + 0.5) * CLIENTS


@pytest.mark.torch
def test_a_large_module_has_one_copy_per_thread(tmp_path, monkeypatch):
    """The others are the factory's module and its template. Those of the checks are garbage."""
    from torch import nn

    from bosphorus.simulator.learning.torch_backend import model
    from bosphorus.simulator.learning.torch_backend.workers import copies

    instances = WeakSet()
    counts = []

    class Counted(nn.Linear):
        def __new__(cls, *_):
            instances.add(instance := super().__new__(cls))
            return instance

        def forward(self, inputs):
            return super().forward(inputs.flatten(1) ** 2)

    round_done = Scoreboard.round_done

    def counted(*arguments, **options):
        round_done(*arguments, **options)
        counts.append(len(instances))

    monkeypatch.setattr(model, 'LARGE_BYTES', 0)
    monkeypatch.setattr(copies, 'MEMORY_BUDGET', 0)
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)
    monkeypatch.setattr(Scoreboard, 'round_done', counted)
    simulate('fedavg', FEW, tmp_path, **{'learning.model': lambda: Counted(64, 10)})
    assert max(counts) == 3
