"""The default evaluation finds the round that reaches a target, and divergence is never hidden."""

from itertools import pairwise
from types import SimpleNamespace

import pytest

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.training.measurement.progress.target import TargetChecks
from tests.simulator.training.conftest import run, table

SAMPLED_CLIENTS = {
    'name': 'target',
    'stop': {'rounds': 30},
    'evaluate': {'target': 0.7},
    'cluster': {'topology': {'star': {'clients': 400, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
    'training': {'fedavg': {'clients_per_round': 4}},
}


def summary_of(folder, **sections):
    return run(Scenario.model_validate(SAMPLED_CLIENTS | sections), folder)


def evaluated_rounds(folder, metric):
    metrics = table(folder, 'metrics')
    return metrics.loc[metrics['metric'] == metric, 'step'].tolist()


def test_default_evaluation_finds_the_target_round(tmp_path):
    default = summary_of(tmp_path / 'default')
    exact = summary_of(tmp_path / 'exact', evaluate={'target': 0.7, 'every': '1 round'})
    for key in ('rounds_to_target', 'time_to_target', 'bytes_to_target', 'test_loss'):
        assert default[key] == exact[key]
    assert default['target_resolution'] == 1
    reached = default['rounds_to_target']
    assert evaluated_rounds(tmp_path / 'default', 'test_loss') == [*range(reached + 1), 30]


def test_target_checks_do_not_count_toward_patience(tmp_path):
    learning = SAMPLED_CLIENTS['learning'] | {'validation': {'fraction': 0.1, 'patience': 1}}
    stop = {'rounds': 30, 'accuracy': 0.5}
    summary = summary_of(tmp_path / 'run', learning=learning, stop=stop, evaluate={})
    assert summary['rounds'] == summary['rounds_to_target'] < 30
    assert evaluated_rounds(tmp_path / 'run', 'val_loss') == [0, summary['rounds']]
    assert evaluated_rounds(tmp_path / 'run', 'test_loss') == [*range(summary['rounds'] + 1)]


def checked_rounds(forward_flops, rounds, samples_per_round):
    test = SimpleNamespace(targets=range(10_000))
    model = SimpleNamespace(forward_flops=forward_flops)
    checks = TargetChecks(SimpleNamespace(model=model, data=SimpleNamespace(test=test)))
    checked = [0]
    for round_ in range(1, rounds + 1):
        if checks.take(round_, checked[-1], round_ * samples_per_round, 1):
            checked.append(round_)
    return checked


def test_small_models_are_checked_to_five_percent():
    checked = checked_rounds(1000, 10_000, 100)
    assert checked[:40] == [*range(40)]
    assert all(late - early <= max(1, 0.05 * late) for early, late in pairwise(checked))
    assert len(checked) < 200


def test_checks_of_a_large_model_cost_at_most_a_quarter_of_training():
    checks = len(checked_rounds(1e8, 1000, 100)) - 1
    assert checks == int(0.25 * 3 * 1000 * 100 / 10_000)


def test_without_checks_the_summary_states_the_coarse_resolution(tmp_path):
    evaluate = {'target': 0.7, 'every': '25 rounds', 'check_target': False}
    assert summary_of(tmp_path / 'run', evaluate=evaluate)['target_resolution'] == 25


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'lr', 'is_hidden'),
    [
        ({'aggregation': 'median'}, 1.0, True),
        ({'privacy': {'clip': 1.0, 'noise_multiplier': 0.0}}, 1.0, True),
        ({'aggregation': 'mean'}, 1.0, False),
        ({'aggregation': 'median'}, 1e-5, False),
    ],
)
def test_divergence_of_honest_updates_is_reported(tmp_path, options, lr, is_hidden):
    optimizer = {'sgd': {'lr': lr}}
    summary = summary_of(
        tmp_path / 'run',
        stop={'rounds': 3},
        evaluate={},
        cluster={'topology': {'star': {'clients': 5, 'servers': 1}}},
        learning={'data': 'diabetes', 'model': 'mlp', 'batch_size': 8, 'optimizer': optimizer},
        training={'fedavg': {'local_epochs': 2, **options}},
    )
    assert ('diverged_updates' in summary.get('warning_kinds', ())) == is_hidden
    assert ('diverged' in summary) == (lr == 1.0 and not is_hidden)
