"""Scores for rare classes and for regression on a user's table, and what reports say of them."""

import numpy as np
import pandas as pd
import pytest
from scipy.special import softmax

import bosphorus
from bosphorus.plugin import MetricProperties

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SETUPS = [
    ('fedavg', {}),
    ('gossip', {}),
    ('ditto', {'client_test_fraction': 0.5}),
    (
        'fedavg',
        {'validation': {'fraction': 0.2, 'keep': 'best'}, 'optimizer': {'sgd': {'lr': 1.0}}},
    ),
]


@pytest.fixture(autouse=True)
def table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rng = np.random.default_rng(0)
    ill = (np.arange(500) % 10 == 0).astype(int)
    x, z = (rng.normal(size=(2, 500)) + ill).round()  # many samples tie
    rows = pd.DataFrame({'x': x, 'z': z, 'ill': ill, 'cost': 900 + 50 * rng.normal(2 * x)})
    rows[:400].to_csv('train.csv', index=False)
    rows[400:].to_csv('test.csv', index=False)
    return rows


def run(target, training='fedavg', learning=(), **sections):
    files = {'path': 'train.csv', 'test_path': 'test.csv'}
    data = {'csv': files | {'target': target, 'drop': ['ill', 'cost']}}
    defaults = {'data': data, 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.05}}}
    scenario = {
        'stop': {'rounds': 6},
        'cluster': {'topology': {'star': {'workers': 5, 'servers': 1}}},
        'learning': defaults | dict(learning),
        'training': training,
    }
    return bosphorus.run(scenario | sections, seed=1, jobs=1, progress=False)


@MetricProperties(best='highest', data='test_set')
def reference_auc(view):
    from sklearn.metrics import roc_auc_score

    return np.mean(
        [
            roc_auc_score(labels, logits if logits.shape[1] == 1 else softmax(logits, 1)[:, 1])
            for logits, labels in view.test_outputs()
            if labels.any()
        ]
    )


@MetricProperties(data='test_set')
def mean_target(view):
    [(_, targets)] = view.test_outputs()
    return targets.mean()


@pytest.mark.parametrize(
    ('training', 'learning'),
    [*SETUPS, ('fedavg', {'model': {'linear': {'loss': 'binary_cross_entropy'}}})],
)
def test_roc_auc_matches_scikit_learn_on_the_tested_models(training, learning):
    results = run('ill', training, learning, evaluate={'also': ['roc_auc', reference_auc]})
    summary = results.runs[0].summary
    assert summary['roc_auc'] == pytest.approx(summary['reference_auc'])
    assert summary['scopes']['roc_auc'] == summary['scopes']['test_loss']


def test_clients_without_the_rare_class_are_left_out_with_a_warning(table):
    for site, rows in enumerate([table[:80], table[80:160], *[table.query('ill == 0')] * 3]):
        rows.to_csv(f'site{site}.csv', index=False)
    data = {'csv': {'path': 'site*.csv', 'target': 'ill', 'drop': ['cost']}}
    learning = {'data': data, 'partition': {'column': {'name': 'file'}}}
    evaluate = {'also': ['roc_auc', reference_auc]}
    summary = run('ill', 'ditto', learning, evaluate=evaluate).runs[0].summary
    assert summary['roc_auc'] == pytest.approx(summary['reference_auc'])
    assert '`roc_auc` leaves out 3 of 5' in str(summary['warnings'])


@pytest.mark.torch
def test_pytorch_modules_have_both_scores(table):
    from torch import nn

    evaluate = {'also': ['roc_auc', reference_auc]}
    summary = run('ill', learning={'model': nn.Linear(2, 2)}, evaluate=evaluate).runs[0].summary
    assert summary['roc_auc'] == pytest.approx(summary['reference_auc'])
    learning = {'model': (nn.Linear(2, 1), nn.MSELoss())}
    summary = run('cost', learning=learning, evaluate={'target_loss': 0.6}).runs[0].summary
    assert 'standardized' not in str(summary.get('warnings'))  # predicting the mean scores 1
    expected = summary['test_loss'] ** 0.5 * table['cost'][:400].std(ddof=0)
    assert summary['rmse'] == pytest.approx(expected, rel=1e-5)


@pytest.mark.parametrize(('training', 'learning'), SETUPS)
def test_rmse_is_the_test_loss_in_the_units_of_the_target(table, training, learning):
    totals = run('cost', training, learning).totals()
    expected = (2 * totals['test_loss'][0]) ** 0.5 * table['cost'][:400].std(ddof=0)
    assert totals['rmse'][0] == pytest.approx(expected, rel=1e-5)


def test_a_metric_gets_test_targets_and_in_a_search_validation_targets(table, tmp_path):
    table[400:].assign(cost=5000.5).to_csv('test.csv', index=False)
    search = {
        'by': 'mean_target',
        'best': 'lowest',
        'over': {'learning.optimizer.sgd.lr': [0.01, 0.1]},
    }
    results = run('cost', evaluate={'also': [mean_target]}, search=search)
    assert results.totals()['mean_target'][0] == pytest.approx(5000.5)
    assert pd.read_csv(next(tmp_path.rglob('search.csv')))['mean_target'].between(800, 1000).all()


def undeclared(view):
    return len(view.test_outputs())


@pytest.mark.parametrize(
    ('target', 'sections', 'message'),
    [
        ('cost', {'evaluate': {'also': ['roc_auc']}}, 'two classes'),
        ('ill', {'evaluate': {'also': ['rmse']}}, 'regression targets'),
        ('ill', {'compare': {'by': 'roc_auc'}}, 'Add `roc_auc` to'),
        ('ill', {'evaluate': {'also': ['roc_auc'], 'target': {'roc_auc': 90}}}, 'at most 1'),
        ('ill', {'evaluate': {'also': [undeclared]}}, "data='test_set'"),
    ],
)
def test_a_score_that_cannot_be_computed_is_rejected(target, sections, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(target, **sections)


def test_a_custom_rmse_keeps_its_meaning():
    def rmse(view):
        return 7.0

    assert run('cost', evaluate={'also': [rmse]}).totals()['rmse'][0] == 7


def test_a_loss_target_in_the_wrong_unit_is_rejected_and_the_advice_works():
    with pytest.raises(bosphorus.ScenarioError, match=r'`stop\.metric: \{rmse: 65\}`'):
        run('cost', stop={'loss': 65, 'rounds': 50})
    results = run('cost', stop={'metric': {'rmse': 65}, 'rounds': 50}, evaluate={'also': ['rmse']})
    summary = results.runs[0].summary
    assert 1 < summary['rounds'] < 50
    assert 40 < summary['rmse'] <= 65
    report = results.report('report.md').read_text()
    assert 'standardized targets' in report
    assert f'{summary["rmse"]:.1f}' in report


@pytest.mark.parametrize(
    ('sections', 'is_trivial'),
    [
        ({'evaluate': {'target': 0.9}}, True),
        ({'stop': {'accuracy': 0.8, 'rounds': 6}, 'vary': {'learning.batch_size': [8, 16]}}, True),
        ({'evaluate': {'target': 0.91}}, False),
        (
            {'evaluate': {'also': ['balanced_accuracy'], 'target': {'balanced_accuracy': 0.6}}},
            False,
        ),
    ],
)
@pytest.mark.usefixtures('no_figures')
def test_the_report_says_if_the_majority_class_meets_the_target(sections, is_trivial):
    report = run('ill', **sections).report('report.md').read_text()
    assert ('majority class scores 0.900 and meets the target' in report) == is_trivial


BATCHES = {'small': {'learning': {'batch_size': 8}}, 'large': {'learning': {'batch_size': 32}}}


def test_the_score_that_stopped_the_runs_names_no_winner():
    sections = {'evaluate': {'also': ['rmse']}, 'compare': {'by': 'rmse'}, 'variants': BATCHES}
    results = run('cost', stop={'metric': {'rmse': 65}, 'rounds': 50}, **sections)
    assert 'the value that stopped the runs' in results.headline


def test_the_compared_score_is_plotted_as_a_curve():
    results = run('ill', evaluate={'also': ['roc_auc']}, compare={'by': 'roc_auc'})
    assert '![ROC AUC: by rounds]' in results.report('report.md').read_text()


def test_a_search_follows_rmse_although_it_is_not_listed(tmp_path):
    search = {'over': {'learning.optimizer.sgd.lr': [1e4, 0.001, 0.1]}}
    results = run('cost', compare={'by': 'rmse'}, search=search)
    assert results.runs[0].scenario['learning']['optimizer']['sgd']['lr'] == 0.1
    assert 40 < pd.read_csv(next(tmp_path.rglob('search.csv')))['rmse'].min() < 65
