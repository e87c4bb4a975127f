"""The shape of a scenario decides what its answer compares, and the results fill it in."""

import re

import pandas as pd
import pytest

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.page import brief, content, frames
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.totals import totals
from tests.analysis.report.sentences import text_of
from tests.analysis.report.summary.test_headline import WORKERS, sweep
from tests.analysis.report.sweep_laws import count_results, quoted_cells

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

FEDERATED = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'fedavg',
}
RULE = 'training.fedavg.aggregation'


@pytest.fixture
def run(tmp_path):
    return lambda **sections: bosphorus.run(FEDERATED | sections, out=tmp_path, progress=False)


@pytest.mark.parametrize(
    'change',
    [
        {'training': {'fedavg': {'local_epochs': 5}}},
        {'learning': {'optimizer': {'sgd': {'lr': 0.5}}}},
        {'learning': {'partition': 'shards'}},
    ],
)
def test_variants_are_compared_under_a_swept_rule(run, change):
    results = run(
        variants={'plain': {}, 'other': change}, vary={RULE: ['median', 'geometric_median']}
    )
    means = results.totals().groupby(['variant', RULE], observed=True)['test_accuracy'].mean()
    [answer] = brief(results._study()).headline
    assert {first[1] == second[1] for first, second in quoted_cells(answer, dict(means))} == {True}


@pytest.mark.parametrize('attacks', [['sign_flip'], ['sign_flip', 'label_flip']])
def test_the_csv_files_keep_a_swept_rule_as_their_rows(run, tmp_path, attacks):
    """Scripts that were written for 0.11.0 select these rows."""
    run(
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={'plain': {}, 'skewed': {'learning': {'partition': 'shards'}}},
        vary={RULE: ['median', 'mean'], 'adversary.workers.attack': attacks},
    )
    report = content(Study.of(load(tmp_path)))
    data = frames(report)
    assert [row.name for row in report.table.rows] == ['plain', 'skewed']
    assert data['variants'].iloc[:, 0].tolist() == ['median', 'mean']
    assert {'plain', 'skewed'} <= {name.partition(' with ')[2] for name in data['variants']}
    assert {*data['curves']['variant']} == {'median', 'mean'}


def test_variants_that_sweep_their_own_options_are_compared_at_their_best(run):
    keys = 'training.fedavg.clients_per_round', 'training.fedbuff.concurrency'
    results = run(
        variants={'FedAvg': {}, 'FedBuff': {'training': {'fedbuff': {'buffer_size': 2}}}},
        vary={'include': [dict.fromkeys(keys, count) for count in (2, 4)]},
        compare={'by': 'bytes_sent'},
    )
    # In each of 2 rounds, every client of a round downloads and uploads 650 floats.
    assert re.findall(r'([\d.]+) kB for (\w+)', results.headline) == [
        ('20.8', 'FedAvg'),
        ('20.8', 'FedBuff'),
    ]


def test_the_gap_to_a_baseline_without_the_swept_key_names_its_condition(run):
    attacks = ['sign_flip', 'label_flip', 'ipm']
    results = run(
        stop={'rounds': 6},
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={'clean': {'adversary': None}, 'attacked': {}},
        vary={'adversary.workers.attack': attacks, 'seed': [1, 2, 3, 4, 5]},
        compare={'by': 'final_loss', 'baseline': 'clean'},
    )
    losses = results.totals().groupby('adversary.workers.attack', observed=True)['test_loss'].mean()
    assert re.search(f'gap to the baseline [^:]*{losses.idxmax()}', results.headline)


def test_a_tie_for_the_lead_names_its_variants(make_study):
    results = sweep((2, 8), ring=(1, 4), tree=(2, 4), star=(9, 9))
    text = text_of(make_study(results, vary=WORKERS))
    assert text.startswith('Ring led at 2 workers; ring and tree did equally well at 8.')


def test_three_conditions_of_a_lead_are_named(make_study):
    results = sweep(('a', 'b', 'c', 'd', 'e'), smart=(1, 2, 3, 4, 5), fifo=(2, 3, 4, 4, 5))
    text = text_of(make_study(results, vary=RULE))
    assert text.startswith('Smart led with a, b and c; there was no clear winner with d and e.')


def test_a_tie_of_four_names_its_variants(make_study):
    times = [1.0, 1.3, 1.6, 1.9, 2.2]
    results = {n: [t + 0.01 * k for t in times[k:] + times[:k]] for k, n in enumerate('abcd')}
    assert 'not significantly ahead of b, c and d.' in text_of(make_study(results))


def test_a_sweep_claims_no_lead_and_no_direction_without_a_test(make_study):
    results = {(name, n): [n * len(name)] for name in ('bus', 'tree') for n in (1, 2, 3)}
    text = text_of(make_study(results, vary=WORKERS))
    assert not re.search(' led |lowest|winner', text)
    assert text.endswith('Significance was not tested (needs 5 seeds).')


def test_only_the_most_frequent_winners_are_named(make_study):
    winners = 'abbccdd'
    results = {(v, n): [1 + (v != best)] for v in 'abcd' for n, best in enumerate(winners, 1)}
    [answer] = brief(make_study(results, vary=WORKERS, drawn=False)).headline
    assert 'b led at 2 and 3 workers, c at 4 and 5, d at 6 and 7, and others' in answer.striptags()


@pytest.mark.parametrize(
    ('cells', 'by', 'clause'),
    [
        ('abc', 'final_accuracy', 'was 0.990 for a, 0.020 for b and 0.500 for c.'),
        ('abc', 'attack_success_rate', 'Clean accuracy was 0.950 for a, 0.850 for b and 0.900'),
        ([('', 1), ('', 2), ('', 3)], 'final_accuracy', 'reached 0.990 at 1 worker.'),
    ],
)
def test_a_backdoor_stands_beside_the_accuracy(make_study, cells, by, clause):
    rates = {0.95: 0.99, 0.85: 0.02, 0.9: 0.5}
    results = {cell: [accuracy] for cell, accuracy in zip(cells, rates, strict=True)}
    study = make_study(results, by='final_accuracy', vary=WORKERS, drawn=False, compare={'by': by})
    for stored in study.runs:
        stored.summary['attack_success_rate'] = rates[stored.summary['test_accuracy']]
    assert clause in text_of(study)


def test_the_lowest_success_of_a_backdoor_is_given_for_an_unquoted_variant(make_study):
    rates = {0.95: 0.5, 0.9: 0.6, 0.85: 0.7, 0.8: 0.02, 0.75: 0.99, 0.7: 0.8}
    results = {name: [accuracy] for name, accuracy in zip('abcdef', rates, strict=True)}
    study = make_study(results, by='final_accuracy', drawn=False)
    for stored in study.runs:
        stored.summary['attack_success_rate'] = rates[stored.summary['test_accuracy']]
    assert '0.020 (accuracy 0.800) for d' in text_of(study)


def test_the_worst_attack_does_not_hide_a_backdoor(run):
    results = run(
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={
            rule: {'training': {'fedavg': {'aggregation': rule}}} for rule in ('mean', 'median')
        },
        vary={'adversary.workers.attack': ['sign_flip', 'backdoor']},
    )
    highest = results.totals().nlargest(1, 'attack_success_rate').iloc[0]
    assert f'{highest.attack_success_rate:.3f} for {highest.variant}' in results.headline
    assert count_results(results.headline) == 3
    for _, rows in results.totals().groupby('variant', observed=True):
        assert set(rows['worst_accuracy']) == {rows['test_accuracy'].min()}


@pytest.mark.parametrize(
    ('options', 'is_random'),
    [
        ({}, False),
        ({'clients_per_round': 2}, False),
        ({'clients_per_round': 2, 'sampling': 'poisson'}, True),
        ({'clients_per_round': 2, 'over_selection': 1.5}, True),
        ({'deadline': '1 s'}, True),
    ],
)
def test_traffic_gets_a_verdict_unless_the_seed_can_change_it(run, options, is_random):
    results = run(
        training={'fedavg': options},
        variants={'linear': {}, 'mlp': {'learning': {'model': 'mlp'}}},
        compare={'by': 'bytes_down'},
    )
    assert ('not tested' in results.headline) == is_random


@pytest.mark.parametrize(('small_lr', 'large_lr'), [(0.5, 0.01), (0.01, 0.5)])
def test_only_a_leader_with_larger_rounds_gets_their_caveat(run, small_lr, large_lr):
    def variant(batch_size, lr):
        return {'learning': {'batch_size': batch_size, 'optimizer': {'sgd': {'lr': lr}}}}

    results = run(
        stop={'rounds': 20},
        evaluate={'every': '1 round'},
        cluster=FEDERATED['cluster'] | {'device': {'speed': '100 Mflop/s'}},
        training='parameter_server',
        variants={'small': variant(16, small_lr), 'large': variant(64, large_lr)},
    )
    assert ('samples per round' in ' '.join(repr(results).split())) == (large_lr > small_lr)


def test_a_single_total_is_not_compared_with_its_value_before_training(run):
    # In each of 2 rounds, 4 clients upload 650 floats.
    assert run(compare={'by': 'bytes_up'}).headline == 'Upload volume was 20.8 kB.'


def test_the_data_has_the_compared_metric(tmp_path):
    scenario = {
        'cluster': {
            'topology': {'star': {'workers': 4}},
            'link': {'bandwidth': '8 Gb/s', 'latency': '1 us'},
            'transport': 'ideal',
        },
        'training': {'collective': {'algorithm': 'ring', 'bytes': '1 GB'}},
        'compare': {'by': 'bus_bandwidth'},
    }
    results = bosphorus.run(scenario, out=tmp_path, progress=False)
    results.report(tmp_path / 'report.html')
    for frame in (results.totals(), pd.read_csv(tmp_path / 'report-data/runs.csv')):
        assert frame['bus_bandwidth'].item() == pytest.approx(
            1e9, rel=0.01
        )  # a ring fills its links


def test_the_default_metric_has_a_column_too(make_study):
    study = make_study({'a': [0.5], 'b': [0.7]}, by='final_accuracy', compare={'baseline': 'a'})
    assert totals(study.runs)['final_accuracy'].tolist() == [0.5, 0.7]
