"""Stale batch-norm statistics cost little, or the run reports what they cost."""

import re

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from tests.simulator.training.conftest import NO_TRACES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

LR = 0.05


@pytest.fixture
def run(tmp_path):
    def run(training, workers=8, servers=1, rounds=8, batch_norm=True):
        scenario = {
            'stop': {'rounds': rounds},
            'evaluate': {'every': f'{rounds} rounds'},
            'cluster': {
                'topology': {'star': {'workers': workers, 'servers': servers}},
                'device': {'step_time': '10 ms'},
                'stragglers': 'exponential',
            },
            'learning': {
                'data': 'digits',
                'model': {'mlp': {'hidden': [32], 'batch_norm': batch_norm}},
                'optimizer': {'sgd': {'lr': LR}},
            },
            'training': training,
            'record': NO_TRACES,
        }
        out = tmp_path / str(len([*tmp_path.iterdir()]))
        return bosphorus.run(scenario, out=out, jobs=1, progress=False).runs[0]

    return run


def misfits(result):
    warnings = result.summary.get('warnings', ())
    return [warning for warning in warnings if 'do not fit the final weights' in warning]


def test_an_asynchronous_server_warns_of_stale_changes_but_not_of_stale_gradients(run):
    changes = {'parameter_server': {'sync': 'asp', 'local_steps': 2}}
    [warning] = misfits(run(changes, 16, rounds=4))
    assert 'without batch normalization' in warning
    assert not misfits(run(changes, 16, rounds=4, batch_norm=False))
    assert not misfits(run({'parameter_server': {'sync': 'asp'}}, 16, rounds=4))


def test_a_model_built_from_an_older_one_warns_with_the_score_that_its_advice_gives(run):
    @algorithm
    def mine(node, *, is_advised: bool = False):
        history = []
        for _ in node.rounds():
            node.model = yield node.train(node.model, 3)
            history.append((node.model, (yield node.all_reduce(node.model))))
            if len(history) > 4:
                own, mean = history.pop(0)
                model = mean + (node.model.value - own.value)
                node.model = model.with_statistics(node.model) if is_advised else model

    [warning] = misfits(run(mine, 2, 0, 16))
    advised = run({mine: {'is_advised': True}}, 2, 0, 16)
    assert '`model.with_statistics(node.model)`' in warning
    assert not misfits(advised)
    metric, score = re.search(r'test (\w+) is ([\d.]+)', warning).groups()
    assert float(score) == pytest.approx(advised.summary[f'average_model_{metric}'], rel=0.03)


@pytest.mark.parametrize(('momentum', 'tolerance'), [(0, 1e-5), (0.5, 0.1)])
def test_a_compensation_in_its_own_term_or_in_a_momentum_sets_nothing_back(
    run, momentum, tolerance
):
    """A momentum also averages the last few batches, so its statistics are only close."""

    def worker(node):
        while node.running:
            task = yield node.receive('model')
            node.reply(task, gradient=(yield node.gradient(task.model)))

    @algorithm(worker=worker, asynchronous=True)
    def mine(node, *, in_numpy: bool = False):
        sent = dict.fromkeys(node.workers, node.model)
        node.assign(node.workers, model=node.model)
        velocity = 0
        while node.running:
            message = yield node.receive('gradient')
            g = message.gradient
            compensation = g * g * (node.model - sent[message.source])
            velocity = momentum * velocity + (g + compensation)
            plain = node.model - LR * g
            model = node.model - LR * velocity if momentum else plain - LR * compensation
            node.model = plain.put(slice(None), model.value) if in_numpy else model
            node.updated()
            sent[message.source] = node.model
            node.assign(message.source, model=node.model)

    actual, expected = (
        np.load(run({mine: {'in_numpy': in_numpy}}, 4, rounds=5).folder / 'model.npz')['statistics']
        for in_numpy in (False, True)
    )
    np.testing.assert_allclose(actual, expected, atol=tolerance)


def test_an_idle_server_is_not_blamed(run, monkeypatch):
    monkeypatch.setattr(
        'bosphorus.simulator.training.diagnoses.stale_statistics.MAX_EXCESS_LOSS', -1
    )
    assert misfits(run({'parameter_server': {'sync': 'asp'}}, 4, rounds=2))
    assert not misfits(run({'gossip': {'protocol': 'pairwise'}}, 4, rounds=2))
