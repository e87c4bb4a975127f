"""The metrics of `evaluate.also` equal their recomputation, and work wherever a metric is named."""

import json

import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
import pytest
from scipy.optimize import minimize

import bosphorus
from bosphorus import BosphorusError
from bosphorus.plugin import MetricProperties, Outcome, algorithm
from bosphorus.simulator.contracts import findings
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from tests.analysis.recomputed.stored import (
    BASE,
    CLASSES,
    PARAMETERS,
    WORKERS,
    Stored,
    gradient,
    loss,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]

BOTH = ['objective', 'squared_gradient_norm']
IS_WEIGHT = np.arange(PARAMETERS) < PARAMETERS - CLASSES
SERVER = BASE | {'training': 'parameter_server', 'stop': {'rounds': 4}}
EVERY_ROUND = {'evaluate.every': '1 round'}


@pytest.fixture
def run(tmp_path):
    def run(overrides, scenario=SERVER):
        overrides = EVERY_ROUND | overrides
        return bosphorus.run(scenario, overrides=overrides, out=tmp_path, progress=False)

    yield run
    plt.close('all')


def summary_of(results):
    return results.runs[0].summary


def pooled(shards):
    return tuple(np.concatenate(arrays) for arrays in zip(*shards, strict=True))


@MetricProperties(best='highest')
def final_gain(view, *, start: float = 2.5):
    return start - view.loss(view.model)


@pytest.mark.parametrize('training', ['parameter_server', 'gossip', 'fedavg'])
def test_the_objective_and_its_gradient_match_numpy_on_the_honest_samples(training, tmp_path):
    changes = {
        'training': training,
        'evaluate.also': BOTH,
        'learning.partition': {'dirichlet': {'alpha': 0.5}},
        'learning.regularization': {'l1': 0.003, 'l2': 0.2, 'nonconvex': 0.3, 'max_grad_norm': 0.1},
        'learning.optimizer.sgd.weight_decay': 0.05,
        'adversary.workers': {'nodes': [2], 'attack': 'label_flip'},
    }
    stored = Stored(tmp_path, SERVER, changes, set())
    honest = pooled(stored.shards[:2] + stored.shards[3:])
    model = stored.model.astype(float)
    weights = model * IS_WEIGHT
    penalty = 0.003 * np.abs(weights).sum() + 0.1 * weights @ weights + 0.025 * model @ model
    slope = gradient(model, honest) + 0.003 * np.sign(weights) + 0.2 * weights + 0.05 * model
    penalty += 0.3 * np.sum(weights**2 / (1 + weights**2))
    slope += 0.6 * weights / (1 + weights**2) ** 2
    expected = {'objective': loss(model, honest) + penalty, 'squared_gradient_norm': slope @ slope}
    stored.check(rel=1e-9, **expected)


def test_the_gap_of_gradient_descent_falls_below_the_precision_of_float32(tmp_path):
    changes = {
        'stop.rounds': 250,
        'cluster.topology.star.workers': 1,
        'evaluate': {'every': '250 rounds', 'also': BOTH},
        'learning.optimizer.sgd': {'lr': 0.15, 'weight_decay': 1.0},
    }
    stored = Stored(tmp_path, SERVER, changes, set())
    [samples] = stored.shards
    optimum = minimize(
        lambda x: (loss(x, samples) + x @ x / 2, gradient(x, samples) + x),
        np.zeros(PARAMETERS),
        jac=True,
        method='L-BFGS-B',
        options={'ftol': 0, 'gtol': 1e-12},
    ).fun
    assert abs(stored.summary['objective'] - optimum) < 1e-11
    assert stored.summary['squared_gradient_norm'] < 1e-11


UNIFORM = [{name: {'weighting': 'uniform'}} for name in BOTH]
UNEQUAL_SHARDS = {
    'learning.partition': {'dirichlet': {'alpha': 0.2}},
    'learning.batch_size': 'full',
    'learning.optimizer.sgd': {'lr': 0.15, 'weight_decay': 1.0},
}


def test_the_uniform_objective_is_the_mean_over_the_workers(tmp_path):
    stored = Stored(tmp_path, SERVER, UNEQUAL_SHARDS | {'evaluate.also': UNIFORM}, set())
    model = stored.model.astype(float)
    value = np.mean([loss(model, shard) for shard in stored.shards]) + model @ model / 2
    slope = np.mean([gradient(model, shard) for shard in stored.shards], axis=0) + model
    stored.check(rel=1e-9, objective=value, squared_gradient_norm=slope @ slope)


@pytest.mark.parametrize(
    ('training', 'also', 'advice'),
    [
        ('parameter_server', BOTH, 'uniform'),
        ('parameter_server', UNIFORM, None),
        ({'fedavg': {'local_steps': 1}}, UNIFORM, 'samples'),
        ({'fedavg': {'local_steps': 1}}, BOTH, None),
    ],
)
def test_the_gradient_vanishes_or_a_warning_names_the_weights(run, training, also, advice):
    changes = {'training': training, 'stop.rounds': 90, 'evaluate.every': '90 rounds'}
    summary = summary_of(run(UNEQUAL_SHARDS | changes | {'evaluate.also': also}))
    warnings = [text for text in summary.get('warnings', ()) if 'the same weight' in text]
    if advice is None:
        assert summary['squared_gradient_norm'] < 1e-8
        assert not warnings
    else:
        assert summary['squared_gradient_norm'] > 1e-4
        [warning] = warnings
        assert f'`weighting: {advice}`' in warning


def test_a_metric_changes_nothing_else(run):
    plain, measured = (summary_of(run({'evaluate.also': also})) for also in ([], BOTH))
    ignored = ('wall_seconds', 'messages_per_wall_second', 'scopes')
    assert all(measured[key] == value for key, value in plain.items() if key not in ignored)


def test_the_view_has_the_models_of_the_peers(run):
    def spread(view):
        assert view.models.shape[1:] == view.model.shape == (PARAMETERS,)
        return np.linalg.norm(view.models - view.model, axis=1).mean()

    ring = {'cluster.topology': {'ring': {'workers': WORKERS}}, 'training': 'gossip'}
    curve = run(ring | {'evaluate.also': [spread]}).curves('spread')
    assert curve['spread'].iloc[-1] > 0
    np.testing.assert_allclose(curve['spread'], curve['consensus'], rtol=1e-4)


def drop_longest(vectors):
    kept = np.argsort(np.linalg.norm(vectors, axis=1))[:-1]
    return Outcome(vectors[kept].mean(axis=0), kept)


def rejected_attackers(view):
    return sum(1 - view.accepted[worker] for worker in view.attackers)


def accepted_workers(view):
    return sum(view.accepted.values())


@pytest.mark.parametrize('training', ['parameter_server', 'all_reduce', 'gossip'])
def test_the_view_knows_whom_a_rule_accepts(run, training):
    changes = {
        'cluster.topology': {'complete': {'workers': WORKERS}},
        'training': {training: {'aggregation': drop_longest}},
        'evaluate.also': [rejected_attackers, accepted_workers],
        'adversary.workers': {'nodes': [2], 'attack': {'scaled': {'factor': 100}}},
    }
    if training == 'parameter_server':
        del changes['cluster.topology']
    if training == 'gossip':  # the first model that a peer sends has no update to scale
        changes['adversary.workers']['applied_to'] = 'models'
    curve = run(changes).curves('accepted_workers')
    assert curve['rejected_attackers'].tolist() == [0, 1, 1, 1, 1]
    assert curve['accepted_workers'].tolist() == [6, 5, 5, 5, 5]


@pytest.mark.parametrize(
    ('training', 'per_round', 'steps'),
    [
        ('parameter_server', WORKERS, 1),
        ({'fedavg': {'local_steps': 3, 'clients_per_round': 2}}, 2, 1),
        ('all_reduce', 2 * (WORKERS - 1), 1),
    ],
)
def test_the_axes_count_steps_and_uploads(run, training, per_round, steps):
    def uploaded(view):
        return view.at['bytes_up']

    results = run({'training': training, 'evaluate.also': [uploaded]})
    curve, rounds = results.curves('uploaded'), np.arange(5)
    np.testing.assert_allclose(curve['steps'], steps * rounds)
    np.testing.assert_allclose(curve['bytes_up'], 4 * PARAMETERS * per_round * rounds)
    np.testing.assert_array_equal(curve['uploaded'], curve['bytes_up'])


def test_uploads_leave_out_retransmissions(run):
    results = run({'training': 'fedavg', 'cluster.link.message_loss': 0.3})
    summary = summary_of(results)
    assert results.curves('test_loss')['bytes_up'].iloc[-1] == summary['bytes_up']
    assert summary['bytes_up'] + summary['bytes_down'] < summary['bytes']


def test_the_uploads_of_collectives_leave_out_retransmissions(run):
    # In lockstep, no rank has started its next round when a round is evaluated.
    changes = {'cluster.link.message_loss': 0.1, 'cluster.transport': 'ideal'}
    curve = run({'training': 'all_reduce', **changes}).curves('test_loss')
    per_round = 4 * PARAMETERS * 2 * (WORKERS - 1)
    np.testing.assert_allclose(curve['bytes_up'], per_round * np.arange(5))
    assert curve['bytes'].iloc[-1] > 1.1 * curve['bytes_up'].iloc[-1]


@pytest.mark.parametrize('metric', ['objective', final_gain])
def test_a_metric_can_be_the_target_and_stop_the_run(run, metric):
    name = getattr(metric, '__name__', metric)
    values = run({'evaluate.also': [metric]}).curves(name)[name].tolist()
    target = {name: (values[1] + values[2]) / 2}
    common = {'evaluate.also': [metric], 'evaluate.every': '4 rounds'}
    assert summary_of(run(common | {'stop.metric': target}))['rounds'] == 2
    assert summary_of(run(common | {'evaluate.target': target}))['rounds_to_target'] == 2


@pytest.mark.parametrize('metric', ['objective', final_gain])
def test_a_search_optimizes_a_metric(run, metric):
    name = getattr(metric, '__name__', metric)
    search = {'by': name, 'over': {'learning.optimizer.sgd.lr': [0.001, 0.3, 0.01]}}
    search |= {'rungs': 1, 'seeds': 1}
    [tuned] = run({'evaluate.also': [metric]}, SERVER | {'search': search}).runs
    assert tuned.scenario['learning']['optimizer']['sgd']['lr'] == 0.3


RIVALS = SERVER | {
    'variants': {'slow': {'learning': {'optimizer': {'sgd': {'lr': 0.01}}}}, 'fast': {}},
    'learning': BASE['learning'] | {'regularization': {'l2': 0.01}},
}


def test_a_report_ranks_by_a_metric_and_shows_its_reference(run, tmp_path):
    file = tmp_path / 'published.csv'
    file.write_text('variant,round,final_gain\nfast,2,0.3125\n')
    results = run({'evaluate.also': [final_gain], 'compare.reference': str(file)}, RIVALS)
    assert results.compare('final_gain').table()['variant'].tolist() == ['fast', 'slow']
    report = results.report(tmp_path / 'report.md').read_text()
    assert '0 of 1 cell agrees' in report
    assert '0.312' in report


@pytest.mark.usefixtures('no_figures')
def test_the_caveat_names_a_penalty_that_the_training_loss_omits(run, tmp_path):
    def report(changes):
        results = run(changes | {'compare.by': 'train_set_loss'}, RIVALS)
        return results.report(tmp_path / 'report.md').read_text()

    assert 'omits the penalty of `l2`' in report({})
    assert 'of `l2` and `nonconvex`' in report({'learning.regularization.nonconvex': 0.1})
    assert 'omits the penalty' not in report({'learning.regularization.l2': 0})


@pytest.mark.usefixtures('no_figures')
def test_objectives_with_different_penalties_are_not_ranked(run, tmp_path):
    variants = {'weak': {}, 'strong': {'learning': {'regularization': {'l2': 1}}}}
    changes = {'evaluate.also': ['objective'], 'compare.by': 'objective'}
    report = run(changes, RIVALS | {'variants': variants}).report(tmp_path / 'report.md')
    assert 'the penalties differ (l2 0.01, l2 1)' in report.read_text()


@pytest.mark.parametrize('x', ['time', 'rounds', 'epochs', 'steps', 'bytes', 'bytes_up'])
def test_plot_draws_a_metric_against_each_axis(run, x):
    results = run({'evaluate.also': BOTH})
    axes, curve = results.plot(x=x, y='objective', log_y=True), results.curves('objective')
    column = 'seconds' if x == 'time' else x
    np.testing.assert_allclose(axes.lines[0].get_xydata(), curve[[column, 'objective']])
    assert axes.get_yscale() == 'log'
    assert results.plot(x=x, y='objective').get_yscale() == 'linear'


@algorithm
def counting(node):
    """Record the worker's number plus the round, under the name of an axis too."""
    for round_ in node.rounds():
        mean = yield node.all_reduce((yield node.gradient(node.model)))
        node.metric('count', node.number + round_)
        node.metric('bytes_up', node.number + round_)
        node.report('steps', -1)
        node.apply(mean)


def test_plot_averages_a_metric_of_the_nodes_per_round(run):
    results = run({'training': counting})
    [line] = results.plot(x='bytes_up', y='count').lines
    np.testing.assert_allclose(line.get_ydata(), 2.5 + np.arange(1, 5))
    assert {*results.curves('steps')['steps']} == {-1}
    [own] = results.plot(y='bytes_up').lines
    np.testing.assert_allclose(own.get_ydata(), line.get_ydata())


def rounds(view):
    return 0.0


def several(view):
    return view.model


def stacked(view):
    return view.loss(view.models)


def overwriting(view):
    view.model[:] = 0


@pytest.mark.parametrize(
    ('changes', 'message'),
    [
        ({'evaluate.also': ['objectiv']}, "Did you mean 'objective'"),
        ({'compare.by': 'objective'}, 'Add `objective` to `evaluate.also`'),
        ({'stop.metric': {'objective': 1}}, 'Add it to `evaluate.also`'),
        (
            {'search': {'by': 'objective', 'over': {'learning.batch_size': [1, 2]}}},
            'Add `objective` to `evaluate.also`',
        ),
        ({'evaluate.also': [rounds]}, 'The name `rounds` is built in'),
        ({'evaluate.also': [several]}, 'must return one real number'),
        ({'evaluate.also': [stacked]}, r'Expected one model of shape \(650,\)'),
        ({'evaluate.also': [overwriting]}, 'read-only'),
    ],
)
def test_a_misused_metric_is_rejected(run, changes, message):
    with pytest.raises(BosphorusError, match=message):
        run({}, SERVER | changes) if 'search' in changes else run(changes)


@pytest.mark.parametrize(
    ('changes', 'message'),
    [
        ({'learning.model': {'mlp': {'hidden': [4], 'dropout': 0.5}}}, 'fixed dropout masks'),
        ({'learning.optimizer': 'adamw'}, 'leaves out the `weight_decay` of adamw'),
        ({'training': 'ditto'}, 'the test scores describe personal models'),
    ],
)
def test_an_objective_that_training_does_not_minimize_warns(run, changes, message):
    assert message in json.dumps(summary_of(run(changes | {'evaluate.also': BOTH}))['warnings'])


def test_the_contract_rejects_a_metric_with_state():
    calls = []

    def counter(view):
        calls.append(view.at['rounds'])
        return len(calls)

    with use_plugins([], [Component('metrics', 'counter', counter)]):
        results = pd.DataFrame(findings('metrics', CATALOGUES['metrics'].read('counter')))
    assert 'keep no state' in results.loc[0, 'problem']
