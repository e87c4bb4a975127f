"""The shape of a scenario decides what its answer compares, and the results fill it in."""

import re

import pandas as pd
import pytest

import bosphorus
from analysis.reading.load import load
from analysis.report.render.page import brief, content, frames
from analysis.report.study import Study
from analysis.values.totals import totals
from tests.analysis.report.sentences import text_of
from tests.analysis.report.summary.test_headline import WORKERS, sweep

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
    results = run(variants={'plain': {}, 'other': change}, vary={RULE: ['median', 'trimmed_mean']})
    assert 'With median and trimmed_mean, final accuracy was' in results.headline
    for name, rows in results.totals().groupby('variant', observed=True):
        assert '{:.3f} and {:.3f} for {}'.format(*rows['test_accuracy'], name) in results.headline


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
    assert {'plain', 'skewed'} <= {*data['variants']}
    assert {*data['curves']['variant']} == {'median', 'mean'}


def test_a_sweep_gives_all_of_three_variants_in_natural_units(make_study):
    results = sweep((2, 128), ring=(0.0082, 0.0413), tree=(0.016, 0.113), master=(0.017, 2.03))
    assert text_of(make_study(results, vary=WORKERS)).endswith(
        '8.2 ms and 41.3 ms with ring, 16 ms and 113 ms with tree, '
        'and 17 ms and 2.03 s with master.'
    )


def test_variants_that_sweep_their_own_options_each_get_a_clause(run):
    keys = 'training.fedavg.clients_per_round', 'training.fedbuff.concurrency'
    results = run(
        variants={'FedAvg': {}, 'FedBuff': {'training': {'fedbuff': {'buffer_size': 2}}}},
        vary={'include': [dict.fromkeys(keys, count) for count in (2, 4)]},
        compare={'by': 'bytes_sent'},
    )
    # In each of 2 rounds, every client of a round downloads and uploads 650 floats.
    assert '20.8 kB at 2 clients per round to 41.6 kB at 4 with FedAvg' in results.headline
    assert re.search('concurrency[^;]* with FedBuff', results.headline)


def test_many_conditions_without_an_order_give_their_extremes(make_study):
    results = sweep(('a', 'b', 'c', 'd'), heft=(2, 1, 4, 3), hash=(6, 8, 5, 7))
    text = text_of(make_study(results, by='makespan', vary='training.placement.scheduler'))
    assert text == (
        'Heft led under all conditions. '
        'Makespan was between 1 s with b and 4 s with c for heft, and between 5 s with c and 8 s '
        'with b for hash.'
    )


@pytest.mark.parametrize(
    ('last', 'fact'),
    [
        (9, 'gap to the baseline was with b: 2 s for smart, versus 4 s for fifo.'),
        (None, 'Fifo missed the target with d.'),
    ],
)
def test_similar_ranges_do_not_hide_a_gap_to_the_baseline(make_study, last, fact):
    results = sweep(('a', 'b', 'c', 'd'), smart=(1, 2, 5, 9), fifo=(1, 4, 6, last))
    study = make_study(results, vary=RULE, compare={'by': 'time_to_target', 'baseline': 'fifo'})
    assert fact in text_of(study)


def test_the_gap_to_a_baseline_without_the_swept_key_names_its_condition(run):
    attacks = ['sign_flip', 'label_flip', 'alie', 'ipm']
    results = run(
        stop={'rounds': 6},
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={'clean': {'adversary': None}, 'attacked': {}},
        vary={'adversary.workers.attack': attacks, 'seed': [1, 2, 3, 4, 5]},
        compare={'by': 'final_loss', 'baseline': 'clean'},
    )
    losses = results.totals().groupby('adversary.workers.attack', observed=True)['test_loss'].mean()
    assert re.search(f'gap to the baseline was [^:]*{losses.idxmax()}', results.headline)


@pytest.mark.parametrize('direction', [1, -1])
def test_the_best_and_the_worst_do_not_depend_on_which_end_is_harder(make_study, direction):
    times = {'best': (9, 3), 'b': (20, 1), 'c': (30, 5), 'd': (40, 4), 'worst': (55, 2)}
    results = sweep((2, 8), **{name: ends[::direction] for name, ends in times.items()})
    assert re.findall(r's with (\w+)', text_of(make_study(results, vary=WORKERS))) == [
        'best',
        'b',  # it leads at one end
        'worst',
    ]


@pytest.mark.parametrize(
    ('rival', 'shown'), [((1, 2, 3), ['best', 'rival', 'worst']), ((2, 3, 4), ['best', 'worst'])]
)
def test_a_rival_is_given_if_it_denies_the_best_a_lead(make_study, rival, shown):
    times = {
        'best': (1, 2, 2.5),
        'rival': rival,
        'c': (3, 4, 5),
        'd': (4, 5, 6),
        'worst': (7, 8, 9),
    }
    text = text_of(make_study(sweep((2, 4, 8), **times), vary=WORKERS))
    assert re.findall(r's with (\w+)', text) == shown


def test_the_best_mean_under_a_condition_is_given_although_it_is_no_lead(make_study):
    means = {'a': (1, 5), 'b': (1.01, 5.1), 'c': (3, 6), 'lucky': (4, 4), 'worst': (8, 9)}
    results = sweep((2, 8), **means) | {('lucky', 8): [1, 7, 2, 6, 4]}
    text = text_of(make_study(results, vary=WORKERS))
    assert re.findall(r's with (\w+)', text) == ['a', 'lucky', 'worst']


def test_every_named_leader_gets_its_values(make_study):
    times = {'a': (1, 3, 3), 'b': (4, 1, 4), 'c': (5, 5, 1), 'd': (6, 6, 6), 'worst': (9, 9, 9)}
    text = text_of(make_study(sweep((2, 4, 8), **times), vary=WORKERS))
    assert re.findall(r's with (\w+)', text) == ['a', 'b', 'c', 'worst']


@pytest.mark.parametrize(
    ('middle', 'is_given'),
    [([0.5, 1.2, 0.9, 1.1, 0.8], False), ([0.5, 0.51, 0.52, 0.53, 0.54], True)],
)
def test_beside_a_rival_only_a_significant_minimum_is_given(make_study, middle, is_given):
    results = sweep((2, 4, 8), ring=(1, 1, 2), tree=(3, 4, 5)) | {('ring', 4): middle}
    assert ('minimum' in text_of(make_study(results, vary=WORKERS))) == is_given


def test_equal_ends_do_not_hide_a_noisy_peak(make_study):
    results = sweep((2, 4, 8), ring=(1, 1, 1), tree=(3, 4, 5)) | {('ring', 4): [1, 30, 1, 40, 1]}
    assert 'with ring (maximum: 14.6 s at 4)' in text_of(make_study(results, vary=WORKERS))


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
    assert text_of(make_study(results, vary=WORKERS)) == (
        'No winner is named, because significance was not tested (needs 5 seeds). From 1 worker to '
        '3, time to 90 % accuracy went from 3 s to 9 s with bus and from 4 s to 12 s with tree.'
    )


def test_a_minimum_that_ties_with_its_neighbor_is_not_called_a_lead(make_study):
    times = {1: [9.0] * 5, 2: [1.0, 1.2, 0.9, 1.1, 1.0], 4: [1.2, 1.0, 1.1, 0.9, 1.1], 8: [7.0] * 5}
    text = text_of(make_study({('', count): times[count] for count in times}, vary=WORKERS))
    assert text.endswith('at 2 and at 4 is not significant.')
    assert 'lead' not in text


def test_only_the_most_frequent_winners_are_named(make_study):
    winners = 'abbccdd'
    results = {(v, n): [1 + (v != best)] for v in 'abcd' for n, best in enumerate(winners, 1)}
    [answer] = brief(make_study(results, vary=WORKERS, drawn=False)).headline
    assert 'b led at 2 and 3 workers, c at 4 and 5, d at 6 and 7, and others' in answer.striptags()


@pytest.mark.parametrize(
    ('cells', 'by', 'clause'),
    [
        ('abc', 'final_accuracy', 'was 0.990 for a, 0.020 (accuracy 0.850) for b and 0.500 for c.'),
        ('abc', 'attack_success_rate', 'Clean accuracy was 0.850 for b and 0.900 for c.'),
        ([('', 1), ('', 2), ('', 3)], 'final_accuracy', '0.990 at 1, 0.020 at 2 and 0.500 at 3.'),
    ],
)
def test_a_backdoor_stands_beside_the_accuracy(make_study, cells, by, clause):
    rates = {0.95: 0.99, 0.85: 0.02, 0.9: 0.5}
    results = {cell: [accuracy] for cell, accuracy in zip(cells, rates, strict=True)}
    study = make_study(results, by='final_accuracy', vary=WORKERS, drawn=False, compare={'by': by})
    for stored in study.runs:
        stored.summary['attack_success_rate'] = rates[stored.summary['test_accuracy']]
    assert clause in text_of(study)


def test_the_worst_attack_does_not_hide_a_backdoor(run):
    results = run(
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={
            rule: {'training': {'fedavg': {'aggregation': rule}}} for rule in ('mean', 'median')
        },
        vary={'adversary.workers.attack': ['sign_flip', 'backdoor']},
    )
    for name, rows in results.totals().groupby('variant', observed=True):
        assert f'{rows["attack_success_rate"].max():.3f} for {name}' in results.headline
        assert set(rows['worst_accuracy']) == {rows['test_accuracy'].min()}


@pytest.mark.parametrize(
    ('training', 'is_sampled'), [('fedavg', True), ('parameter_server', False)]
)
def test_traffic_gets_a_verdict_or_the_reason_why_the_seed_matters(run, training, is_sampled):
    results = run(
        training=training,
        variants={'linear': {}, 'mlp': {'learning': {'model': 'mlp'}}},
        compare={'by': 'bytes_down'},
    )
    assert ('not tested' in results.headline) == is_sampled
    assert ('which clients are sampled' in ' '.join(repr(results).split())) == is_sampled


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
