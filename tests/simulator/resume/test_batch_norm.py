"""A store holds the current statistics of batch normalization, not those of every round."""

import signal
import tracemalloc
from collections import Counter
from itertools import count

import numpy as np
import pytest

from bosphorus.simulator.learning.gradients.requests import decay_statistics
from bosphorus.simulator.recording import encoding, table
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.training import Scoreboard
from tests.simulator.resume.conftest import (
    ALWAYS,
    assert_same_results,
    attempt,
    digits,
    uninterrupted,
)
from tests.simulator.resume.test_plugins import install

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures('validate_once')]

UNITS = 500
STATISTICS_BYTES = 2 * 4 * UNITS  # a mean and a variance per unit

PLUGIN = f'''
from bosphorus.plugin import algorithm


def normalized(task):
    """A PyTorch module with batch normalization."""
    from torch import nn

    layers = nn.Linear(64, {UNITS}), nn.BatchNorm1d({UNITS}), nn.ReLU()
    return nn.Sequential(nn.Flatten(), *layers, nn.Linear({UNITS}, task.outputs))


@algorithm
def detached(node):
    """Drop the statistics, so that the model is tested with those of the workers."""
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        mean = yield node.all_reduce(gradient)
        node.model = (node.model - 0.01 * mean).with_statistics(None)


@algorithm
def inspecting(node):
    """Let the step depend on a loss, which depends on the statistics."""
    for _ in node.rounds():
        loss = yield node.loss(node.model, node.samples(16))
        gradient = yield node.gradient(node.model)
        mean = yield node.all_reduce(gradient / (1 + loss))
        node.model = node.model - 0.01 * mean


BOSPHORUS = {{
    'models': {{'normalized': normalized}},
    'training': {{'detached': detached, 'inspecting': inspecting}},
}}
'''

MLP = {'mlp': {'hidden': [UNITS], 'batch_norm': True}}
ALGORITHMS = {
    'ddp': ('ddp', 0),
    'fedavg': ({'fedavg': {'local_steps': 2, 'clients_per_round': 3}}, 1),
    'fedbn': ({'fedavg': {'local_steps': 1, 'local_layers': ['normalization']}}, 1),
    'gossip': ('gossip', 0),
    'krum': ({'parameter_server': {'aggregation': {'krum': {'f': 1}}}}, 1),
    'detached': ('detached', 0),
    'inspecting': ('inspecting', 0),
}


@pytest.fixture
def plugins(tmp_path):
    with install(tmp_path, PLUGIN) as installed:
        yield installed


@pytest.fixture(params=['numpy', pytest.param('torch', marks=pytest.mark.torch)])
def model(request):
    pytest.importorskip(request.param)
    return MLP if request.param == 'numpy' else 'normalized'


def scenario_of(name, model, rounds):
    training, servers = ALGORITHMS[name]
    evaluate = {'every': '1 round', 'also': ['macro_f1']}
    return digits(training, rounds, servers, learning={'model': model}, evaluate=evaluate)


@pytest.mark.parametrize('name', ALGORITHMS)
def test_the_store_does_not_grow_by_the_statistics(name, model, plugins, tmp_path):
    scenario = scenario_of(name, model, rounds=40)
    sizes = []
    for rounds in (10, 30):
        interrupted = attempt(scenario, tmp_path / str(rounds), plugins=plugins, ctrl_c=rounds)
        sizes.append((interrupted.folder / STORE).stat().st_size)
    assert sizes[0] > STATISTICS_BYTES
    assert (sizes[1] - sizes[0]) / 20 < STATISTICS_BYTES / 2


@pytest.mark.parametrize('name', ALGORITHMS)
def test_an_extended_and_killed_run_equals_a_whole_one(name, model, plugins, tmp_path):
    scenario = scenario_of(name, model, rounds=7)
    whole = uninterrupted(scenario, tmp_path, plugins=plugins)
    attempt(scenario_of(name, model, rounds=2), tmp_path, ALWAYS, plugins=plugins)
    attempts = [
        attempt(scenario, tmp_path, ALWAYS, plugins=plugins, kill=kill) for kill in (4, 6, None)
    ]
    assert [item.notices[0].split()[0] for item in attempts] == ['Resumed'] * 3
    assert attempts[-1].trainings < whole.trainings / 2
    assert_same_results(attempts[-1].folder, whole.folder)


@pytest.mark.parametrize('name', ['gossip', 'detached'])
def test_a_signal_may_arrive_while_statistics_are_replaced(name, plugins, tmp_path, monkeypatch):
    scenario = scenario_of(name, MLP, rounds=5)
    whole = uninterrupted(scenario, tmp_path, plugins=plugins)
    calls = count(1)

    def decay(*arguments):
        if next(calls) == 14:  # some workers of the batch have their new statistics
            signal.raise_signal(signal.SIGINT)
        return decay_statistics(*arguments)

    monkeypatch.setattr('bosphorus.simulator.training.lazy.training.decay_statistics', decay)
    with pytest.raises(KeyboardInterrupt):
        attempt(scenario, tmp_path, plugins=plugins)
    resumed = attempt(scenario, tmp_path, plugins=plugins)
    assert resumed.resumed_round
    assert_same_results(resumed.folder, whole.folder)


def test_neither_recording_nor_a_replay_holds_earlier_statistics(tmp_path, monkeypatch):
    scenario = digits('ddp', rounds=60, learning={'model': MLP})
    round_done = Scoreboard.round_done
    array_bytes = []

    def measure(board, *arguments):
        round_done(board, *arguments)
        if board.rounds in (9, 49):
            array_bytes.append(traced_array_bytes())

    attempt(scenario, tmp_path / 'imports', ctrl_c=2)
    monkeypatch.setattr(Scoreboard, 'round_done', measure)
    for ctrl_c in (50, None):
        tracemalloc.start()
        try:
            latest = attempt(scenario, tmp_path, ctrl_c=ctrl_c)
        finally:
            tracemalloc.stop()
    assert latest.resumed_round == 50
    early, late, _, replayed = array_bytes
    assert late.total() - early.total() < 10 * STATISTICS_BYTES
    assert replayed[encoding.__file__] < 10 * STATISTICS_BYTES  # loaded from the store


def traced_array_bytes():
    """Return the bytes of arrays by source file, without the fixed buffers of the traces."""
    sizes = Counter()
    for trace in tracemalloc.take_snapshot().traces:
        if trace.domain == np.lib.tracemalloc_domain:
            sizes[trace.traceback[0].filename] += trace.size
    del sizes[table.__file__]
    return sizes
