"""A metric that a monitor records in every round has the kept model's value in the summary."""

import pytest

import bosphorus
from bosphorus.simulator.training.measurement.monitors import Monitor

pytestmark = pytest.mark.slow

TRAINED = {'data': 'iris', 'model': 'linear', 'batch_size': 4, 'optimizer': {'sgd': {'lr': 3}}}


class RoundNumber(Monitor):
    def __init__(self, board):
        self._board = board

    def round_counted(self):
        self._board.evaluations.record('round_number', self._board.rounds)


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(
        'bosphorus.simulator.assembly.experiment.build_metrics',
        lambda _, board: [RoundNumber(board)],
    )

    def run(learning, **settings):
        scenario = {
            'stop': {'rounds': 20},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': learning,
            'training': 'all_reduce',
        }
        return bosphorus.run(scenario | settings, out=tmp_path, progress=False).runs[0]

    return run


@pytest.mark.parametrize('every', ['1 round', '3 rounds'])
def test_the_summary_has_the_last_value(run, every):
    assert run(TRAINED, evaluate={'every': every}).summary['round_number'] == 20


def test_a_timing_only_run_has_it_too(run):
    assert run({'simulate_as': 'resnet50'}, stop={'rounds': 2}).summary['round_number'] == 2


def test_later_rounds_leave_the_value_of_the_best_model(run):
    validation = {'fraction': 0.3, 'keep': 'best'}
    result = run(TRAINED | {'validation': validation}, evaluate={'every': '3 rounds'})
    losses = result.table('metrics').query('metric == "val_loss"').set_index('step')['value']
    assert 0 < losses.idxmin() < 20
    assert result.summary['round_number'] == losses.idxmin()
