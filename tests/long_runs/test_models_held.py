"""The number of models that a run holds per node, in memory and in a snapshot."""

import tracemalloc
from unittest.mock import patch

import pytest

import bosphorus
from simulator.training.progress.scoreboard import Scoreboard
from tests.long_runs.cases import build_scenario

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]

WIDTH = 400
MODEL_BYTES = 4 * WIDTH * (WIDTH + 76)
CLIENTS = 40


def simulate(subject, nodes, out, **changes):
    condition = {
        'cluster.topology.star.workers': nodes,
        'learning.model': {'mlp': {'hidden': [WIDTH, WIDTH]}},
        'learning.optimizer.sgd.momentum': 0.9,
    }
    scenario = build_scenario(subject, condition | changes, rounds=4, seed=0)
    bosphorus.run(scenario, out=out, progress=False, jobs=1)


@pytest.mark.parametrize(('subject', 'nodes', 'limit'), [('fedavg', 100, 2.5), ('dpsgd', 32, 6)])
def test_the_peak_of_a_round_is_a_few_models_per_node(subject, nodes, limit, tmp_path):
    peaks = []
    round_done = Scoreboard.round_done

    def measured(*arguments, **options):
        round_done(*arguments, **options)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.reset_peak()

    simulate(subject, nodes, tmp_path / 'imports', resume=False)
    tracemalloc.start()
    try:
        with patch.object(Scoreboard, 'round_done', measured):
            simulate(subject, nodes, tmp_path / 'measured', resume=False)
    finally:
        tracemalloc.stop()
    assert 1 < peaks[2] / MODEL_BYTES / nodes < limit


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
