"""A metric has a direction only if it declares one, or if the scenario states it."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import MetricProperties, algorithm

pytestmark = pytest.mark.slow

LR = 'learning.optimizer.sgd.lr'
RATES = {'slow': 0.001, 'fast': 0.5}
VARIANTS = {name: {'learning': {'optimizer': {'sgd': {'lr': lr}}}} for name, lr in RATES.items()}
SEARCH = {'over': {LR: [*RATES.values()]}, 'seeds': 1}


def accuracy(view):
    [(outputs, targets)] = view.test_outputs()
    return float(np.mean(outputs.argmax(1) == targets))


@MetricProperties(data='test_set')
def top1(view):
    return accuracy(view)


@MetricProperties(data='test_set', best='highest')
def declared(view):
    return accuracy(view)


@pytest.fixture
def run(tmp_path):
    def run(tune=False, plugins=(), **sections):
        scenario = {
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
            'training': 'all_reduce',
            'record': {'messages': False, 'spans': False, 'links': False},
            **sections,
        }
        scenario['stop'] = {'rounds': 12, **sections.get('stop', {})}
        evaluate = {'every': '1 round', 'also': [top1, declared]}
        scenario['evaluate'] = evaluate | sections.get('evaluate', {})
        return bosphorus.run(scenario, out=tmp_path, progress=False, tune=tune, plugins=plugins)

    return run


def first_round(results, is_met):
    curve = results.table('metrics').query('metric == "test_accuracy" and device == -1')
    return curve['step'][is_met(curve['value'])].min()


@pytest.mark.parametrize(
    ('sections', 'line'),
    [
        ({'evaluate': {'target': {'top1': 0.6}}}, 'evaluate: {target: {top1: 0.6}, best: highest}'),
        ({'stop': {'metric': {'top1': 0.6}}}, 'stop: {metric: {top1: 0.6}, best: highest}'),
        ({'compare': {'by': 'top1'}}, 'compare: {by: top1, best: highest}'),
        ({'compare': {'by': 'mean_accuracy'}}, 'compare: {by: mean_accuracy, best: highest}'),
        ({'search': SEARCH | {'by': 'top1'}}, 'search: {by: top1, best: highest}'),
        ({'search': SEARCH, 'compare': {'by': 'top1'}}, 'compare: {by: top1, best: highest}'),
    ],
)
def test_a_use_without_a_direction_is_rejected_with_its_line(run, tmp_path, sections, line):
    with pytest.raises(bosphorus.ScenarioError, match=line):
        run(**sections)
    assert not [*tmp_path.rglob('manifest.json')]


@pytest.mark.parametrize(
    ('sections', 'message'),
    [
        ({'evaluate': {'target': {'declared': 0.6}, 'best': 'lowest'}}, 'Expected `highest`'),
        ({'compare': {'by': 'declared', 'best': 'lowest'}}, 'Expected `highest`'),
        ({'compare': {'by': 'final_loss', 'best': 'highest'}}, 'Expected `lowest`'),
        ({'search': SEARCH | {'by': 'final_loss', 'best': 'highest'}}, 'Expected `lowest`'),
        (
            {
                'evaluate': {'target': {'top1': 0.6}, 'best': 'highest'},
                'stop': {'metric': {'top1': 0.7}, 'best': 'lowest'},
            },
            'Expected `highest`',
        ),
        ({'evaluate': {'target': 0.6, 'best': 'highest'}}, 'names none'),
        ({'stop': {'best': 'highest'}}, 'not set'),
        ({'compare': {'best': 'highest'}}, 'not set'),
        ({'search': SEARCH | {'best': 'highest'}}, 'not set'),
    ],
)
def test_a_direction_that_contradicts_or_has_no_metric_is_rejected(run, sections, message):
    with pytest.raises(bosphorus.ScenarioError, match=message):
        run(**sections)


@pytest.mark.parametrize(
    'evaluate', [{'target': {'top1': 0.6}, 'best': 'highest'}, {'target': {'declared': 0.6}}]
)
def test_a_target_is_reached_when_the_curve_reaches_it(run, evaluate):
    results = run(evaluate=evaluate)
    expected = first_round(results, lambda values: values >= 0.6)
    assert results.totals()['rounds_to_target'][0] == expected > 0


@pytest.mark.parametrize('section', ['stop', 'evaluate'])
def test_one_statement_serves_both_targets_and_the_ranking(run, section):
    sections = {'stop': {'metric': {'top1': 0.6}}, 'evaluate': {'target': {'top1': 0.4}}}
    sections[section]['best'] = 'highest'
    results = run(**sections, compare={'by': 'top1'})
    totals = results.totals()
    assert totals['rounds'][0] == first_round(results, lambda values: values >= 0.6) < 12
    assert totals['rounds_to_target'][0] == first_round(results, lambda values: values >= 0.4)


def test_a_ranking_follows_the_stated_direction_without_new_runs(run):
    recorded = run(variants=VARIANTS)
    assert recorded.totals()['top1'].tolist() == recorded.totals()['test_accuracy'].tolist()
    with pytest.raises(bosphorus.BosphorusError, match="by='top1', best='highest'"):
        recorded.compare('top1')
    for best, winner in ('highest', 'fast'), ('lowest', 'slow'):
        assert recorded.compare('top1', best=best).table()['variant'][0] == winner
        results = run(variants=VARIANTS, compare={'by': 'top1', 'best': best})
        assert results.folders == recorded.folders
        assert results.compare('top1').table()['variant'][0] == winner
        assert f'{winner} has the {best}' in repr(results.compare()).lower().replace('had', 'has')


@pytest.mark.parametrize(('best', 'winner'), [('highest', 'fast'), ('lowest', 'slow')])
@pytest.mark.parametrize('section', ['search', 'compare'])
def test_a_search_follows_the_stated_direction(run, section, best, winner):
    sections = {'search': dict(SEARCH), 'compare': {}}
    sections[section] |= {'by': 'top1', 'best': best}
    [tuned] = run(**sections).runs
    assert tuned.manifest['tuned']['values'] == {LR: RATES[winner]}
    assert tuned.manifest['compare'] == {'by': 'top1', 'best': best}


def test_the_direction_of_a_search_does_not_pass_to_another_metric(run):
    search = SEARCH | {'by': 'top1', 'best': 'highest'}
    with pytest.raises(bosphorus.ScenarioError, match='by: mean_reward, best: highest'):
        run(search=search, compare={'by': 'mean_reward'})


@algorithm(compared_by='reward')
def rewarded(node, *, reward: float = 1.0):
    for _ in node.rounds():
        node.apply((yield node.all_reduce((yield node.gradient(node.model)))))
        node.report('reward', reward)


def test_the_default_metric_of_a_plugin_needs_a_direction(run):
    variants = {name: {'training': {'rewarded': {'reward': k}}} for k, name in enumerate(RATES)}
    sections = {'variants': variants, 'plugins': [rewarded], 'training': 'rewarded'}
    with pytest.raises(bosphorus.ScenarioError, match=r'compare: {best: highest}'):
        run(**sections)
    results = run(**sections, compare={'best': 'highest'})
    assert results.compare('reward').table()['variant'].tolist() == ['fast', 'slow']
