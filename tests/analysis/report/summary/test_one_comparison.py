"""The answer of a sweep makes one true comparison, and names no winner that an overshoot explains.

Set `BOSPHORUS_TEST_SEED` to generate other sweeps.
"""

import os
import random
import re
from itertools import product
from math import log
from statistics import fmean

import pytest

import bosphorus
from bosphorus.analysis.report.summary.headline import headline
from tests.analysis.report.sentences import text_of
from tests.analysis.report.summary.test_headline import (
    BYZANTINE,
    LUCK,
    WORKERS,
    bold_rows,
    sweep,
    times,
)
from tests.analysis.report.sweep_laws import (
    check_margins,
    check_sweep,
    count_results,
    quoted_cells,
    shows,
)

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SEED = os.environ.get('BOSPHORUS_TEST_SEED', '0')
RULE = 'training.fedavg.aggregation'
SEEDS = {'seed': [1, 2, 3, 4, 5]}
TRAINING = {
    'stop': {'rounds': 8},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'parameter_server',
}


@pytest.fixture
def run(tmp_path):
    return lambda **sections: bosphorus.run(
        TRAINING | sections, out=tmp_path, progress=False, jobs=1
    )


def answer(study):
    return str(headline(study.worst_case or study)[0])


def screen(results):
    return ' '.join(repr(results).split())


def means_of(results):
    return {cell: fmean(values) for cell, values in results.items()}


@pytest.mark.parametrize('variants', [1, 2, 4])
@pytest.mark.parametrize('by', ['time_to_target', 'final_accuracy'])
@pytest.mark.parametrize('baseline', [None, 'variant', 'value'])
@pytest.mark.parametrize('seeds', [2, 5])
def test_a_random_sweep_quotes_its_largest_gap(make_study, variants, by, baseline, seeds):
    rng = random.Random(f'{SEED} {variants} {by} {baseline} {seeds}')
    names = ['ring', 'star', 'tree', 'mesh'][:variants] if variants > 1 else ['']
    key, values = WORKERS, (2, 4, 8, 16)
    if baseline is None and variants > 1:
        key, values = rng.choice([(key, values), (RULE, ('krum', 'median', 'bulyan'))])
    # Any two means are over 5 % apart, and the seeds scale them alike, so all gaps are significant.
    cells = [*product(names, values)]
    levels = rng.sample(range(16), len(cells))
    means = {cell: 0.4 * 1.055**level for cell, level in zip(cells, levels, strict=True)}
    results = {cell: times(mean)[:seeds] for cell, mean in means.items()}
    reference = {'variant': names[-1] or None, 'value': values[1]}.get(baseline)
    compare = {'by': by} | ({'baseline': reference} if reference else {})
    text = answer(make_study(results, by=by, vary=key, compare=compare))
    means, best = means_of(results), max if by == 'final_accuracy' else min

    readings = check_sweep(text, means, best=best, baseline=reference)
    assert ('not tested' in text) == (seeds < 5)
    leaders = {best(names, key=lambda name, at=value: means[name, at]) for value in values}
    has_one_leader = variants > 1 and seeds == 5 and len(leaders) == 1
    assert (readings is None) == (has_one_leader and by == 'time_to_target')

    def gap(pair):
        first, second = (means[cell] for cell in pair)
        return abs(first - second if by == 'final_accuracy' else log(first / second))

    shared = 0 if variants == 1 or baseline == 'value' else 1
    pairs = [pair for pair in product(cells, repeat=2) if pair[0][shared] == pair[1][shared]]
    if baseline == 'variant' and variants > 1:
        pairs = [pair for pair in pairs if pair[0][0] == reference]
    assert not readings or gap(readings[0]) == pytest.approx(max(map(gap, pairs)))


@pytest.mark.parametrize('baseline', [None, 'ring', 'tree', 2])
@pytest.mark.parametrize('rivals', [1, 2])
def test_a_leader_in_time_gets_its_largest_and_smallest_lead(make_study, baseline, rivals):
    lines = {'ring': (1, 2, 3), 'tree': (1.014, 9, 4), 'star': (2, 2.5, 3.3)}
    results = sweep((2, 4, 8), **dict([*lines.items()][: 1 + rivals]))
    compare = {'by': 'time_to_target'} | ({'baseline': baseline} if baseline else {})
    text = answer(make_study(results, vary=WORKERS, compare=compare))
    assert check_margins(text, means_of(results), baseline=baseline)
    assert count_results(text) == 1 + rivals  # a rival without a margin gets its value
    assert '1.4 %' in text
    assert 'a factor of 4.5' in text


@pytest.mark.parametrize(
    ('line', 'is_optimum'),
    [
        ([times(2), times(1), times(3)], True),
        ([times(1.02), times(1), times(3)], False),
        ([times(1.1, LUCK), times(1), times(3)], False),
        ([times(1.1, LUCK), times(1), times(1.2, LUCK)], False),
    ],
)
def test_only_a_clear_optimum_is_called_the_lowest(make_study, line, is_optimum):
    results = {('', count): values for count, values in zip((2, 4, 8), line, strict=True)}
    text = answer(make_study(results, vary=WORKERS))
    assert check_sweep(text, means_of(results)) == [(('', 4), ('', 8))]
    assert ('lowest' in text) == is_optimum
    assert ('not significant' in text) == (fmean(line[-1]) < 2)


def test_times_within_three_percent_get_one_value(make_study):
    text = answer(make_study(sweep((2, 4, 8), **{'': (5.08, 5.04, 5)}), vary=WORKERS))
    assert count_results(text) == 1
    assert 'about 5 s at every' in text


def test_variants_that_tie_are_compared_along_the_key(make_study):
    results = sweep((2, 8), ring=(1, 3)) | {
        ('tree', 2): times(1.1, LUCK),
        ('tree', 8): times(3, LUCK),
    }
    text = answer(make_study(results, vary=WORKERS))
    assert check_sweep(text, means_of(results)) == [(('ring', 2), ('ring', 8))]


def test_equal_variants_are_named_together(make_study):
    results = sweep((2, 8), ring=(1, 3), tree=(1, 3))
    text = answer(make_study(results, vary=WORKERS))
    assert check_sweep(text, means_of(results))
    assert text.startswith('<b>Ring</b> and <b>tree</b> did equally well at every')
    assert text.count('<b>') == 2


def test_a_key_without_effect_is_not_named(run):
    vary = {
        'cluster.link.bandwidth': ['1 Gb/s', '2 Gb/s'],
        'cluster.link.latency': ['50 us', '51 us'],
    }
    results = run(
        variants={'slow': {}, 'fast': {'learning': {'optimizer': {'sgd': {'lr': 0.5}}}}},
        vary=vary,
        compare={'by': 'final_accuracy'},
    )
    assert count_results(results.headline) == 2
    assert not re.search('Gb/s|latency|largest', results.headline)


@pytest.mark.parametrize('rules', [['median'], ['median', 'trimmed_mean']])
def test_a_worst_attack_study_quotes_no_unattacked_run(run, rules):
    results = run(
        cluster={'topology': {'star': {'workers': 7, 'servers': 1}}},
        adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
        variants={
            rule: {'training': {'parameter_server': {'aggregation': rule}}} for rule in rules
        },
        vary={BYZANTINE: [0, 1, 3], 'adversary.workers.attack': ['sign_flip', 'zero']},
    )
    worst = results.totals().groupby(['variant', BYZANTINE], observed=True)['test_accuracy'].min()
    quoted = re.findall(r'0\.\d{3}', results.headline)
    assert quoted
    assert {*quoted} <= {f'{value:.3f}' for (_, count), value in worst.items() if count}


@pytest.mark.parametrize(
    ('stopped', 'expected'),
    [
        (
            100,
            'largest gap .* at 8 workers: 2 s for <b>ring</b>, versus at least 100 s for <b>tree',
        ),
        (3, r'\. At 2 workers, time to 90 % accuracy was 1 s for <b>ring</b>, versus 4 s for'),
    ],
)
def test_a_missed_target_counts_as_a_gap(make_study, stopped, expected):
    results = sweep((2, 8), ring=(1, 2), tree=(4, None))
    assert re.search(expected, answer(make_study(results, vary=WORKERS, stopped=stopped)))


@pytest.mark.parametrize('keys', [(2, 4), ('',)], ids=['sweep', 'swept names'])
@pytest.mark.parametrize('baseline', [{}, {'baseline': 'c'}])
@pytest.mark.parametrize(('own', 'stated'), [(0.9, '0.900'), (0.1, '0.990')])
def test_a_sweep_gives_one_success_rate_and_prefers_that_of_its_leader(
    make_study, keys, baseline, own, stated
):
    accuracies = {'a': 0.9, 'b': 0.8, 'c': 0.6, 'd': 0.2}
    cells = [*product(accuracies, keys)]
    results = {(n, at) if at else ('', n): times(accuracies[n]) for n, at in cells}
    options = {
        'vary': WORKERS if keys[1:] else RULE,
        'compare': {'by': 'final_accuracy'} | baseline,
    }
    study = make_study(results, by='final_accuracy', **options)
    rates = {0.9: own, 0.8: 0.99, 0.6: 0.5, 0.2: 0.0}
    for group in study.groups:
        for stored in group.runs:
            stored.summary['attack_success_rate'] = rates[round(study.criterion.mean(group), 1)]
    text = answer(study)
    assert count_results(text) == 3
    assert f'success rate reached {stated}' in text


def test_a_grid_compares_two_results_that_differ_in_one_key(run):
    keys = {'learning.optimizer.sgd.lr': [0.05, 0.4], 'learning.partition': ['iid', 'shards']}
    results = run(
        variants={'server': {}, 'fedavg': {'training': 'fedavg'}}, vary=keys, stop={'time': '5 ms'}
    )
    means = results.totals().groupby(['variant', *keys], observed=True)['test_accuracy'].mean()
    assert quoted_cells(answer(results._study()), dict(means))


def diloco(steps):
    return {'training': {'diloco': {'inner_steps': steps, 'outer_optimizer': {'sgd': {'lr': 1}}}}}


@pytest.mark.parametrize('is_sweep', [False, True])
@pytest.mark.parametrize(('steps', 'is_fair'), [(24, False), (40, True)])
def test_a_variant_that_passes_the_limit_does_not_win_by_it(run, is_sweep, steps, is_fair):
    """With 24 steps, the second round of 20 ends at 40."""
    results = run(
        stop={'steps': steps},
        cluster={'topology': {'star': {'workers': 2}}},
        variants={f'H={count}': diloco(count) for count in (2, 20)},
        vary=SEEDS | ({'learning.batch_size': [16, 32]} if is_sweep else {}),
        compare={'by': 'final_loss'},
    )
    assert ('H=20 processed 1.67 times the samples' in results.headline) != is_fair
    assert ('different numbers of samples' in screen(results)) != is_fair
    assert is_fair or not re.search(' led |lowest', results.headline)
    assert is_fair or not bold_rows(results._study())


def test_a_survivor_that_passes_the_limit_does_not_lead_unremarked(run):
    def variant(steps, rule):
        return {'training': {'diloco': diloco(steps)['training']['diloco'] | {'aggregation': rule}}}

    results = run(
        stop={'steps': 24},
        cluster={'topology': {'star': {'workers': 4}}},
        adversary={'workers': {'count': 1, 'attack': {'sign_flip': {'factor': 20}}}},
        variants={
            'H=2': variant(2, 'median'),
            'H=20': variant(20, 'median'),
            'mean': variant(2, 'mean'),
        },
        vary={BYZANTINE: [0, 1]},
        compare={'by': 'final_loss'},
    )
    assert results.headline.startswith('Mean ended at chance at 1 Byzantine node. There')
    assert 'H=20 processed 1.67 times the samples' in results.headline


def test_an_overshoot_does_not_hide_a_tie_with_the_baseline(run):
    results = run(
        stop={'steps': 24},
        cluster={'topology': {'star': {'workers': 2}}},
        variants={
            'base': diloco(2),
            'other batches': diloco(2) | {'learning': {'batch_size': 33}},
            'H=20': diloco(20),
        },
        vary=SEEDS,
        compare={'by': 'final_loss', 'baseline': 'base'},
    )
    assert 'H=20 processed 1.67 times the samples' in results.headline
    assert 'Other batches does not differ significantly from base' in results.headline


def test_a_lead_that_holds_at_equal_samples_keeps_its_winner(run):
    faster = diloco(20) | {'learning': {'optimizer': {'sgd': {'lr': 0.5}}}}
    results = run(
        stop={'steps': 24},
        evaluate={'every': '1 round'},
        cluster={'topology': {'star': {'workers': 2}}},
        variants={'slow': diloco(2), 'fast': faster},
        vary=SEEDS,
        compare={'by': 'final_loss'},
    )
    assert results.headline.startswith('Fast had the lowest')
    assert 'even beyond stop.steps' in screen(results)


def test_a_total_has_no_winner_if_its_rival_passed_the_limit(run):
    results = run(
        stop={'steps': 24},
        cluster={'topology': {'star': {'workers': 2}}, 'device': {'step_time': '1 s'}},
        variants={f'H={count}': diloco(count) for count in (2, 20)},
        compare={'by': 'simulated_seconds'},
    )
    assert 'H=20 processed 1.67 times the samples' in results.headline
    assert not re.search('least|lowest|not tested', results.headline)


@pytest.mark.parametrize('is_sweep', [False, True])
def test_a_lead_from_a_longer_run_comes_with_both_times(run, is_sweep):
    variants = {f'loss {loss}': {'cluster': {'link': {'message_loss': loss}}} for loss in (0, 0.5)}
    results = run(
        stop={'rounds': 20},
        cluster={
            'topology': {'star': {'workers': 8}},
            'link': {'bandwidth': '100 Mb/s', 'latency': '5 ms'},
            'transport': 'ideal',
            'retransmit': {'attempts': 1},
        },
        learning=TRAINING['learning']
        | {'partition': {'dirichlet': {'alpha': 0.3}}, 'optimizer': {'sgd': {'lr': 0.3}}},
        training={'gossip': {'protocol': {'push': {'period': '5.2 ms'}}}},  # one transfer
        **(
            {'vary': SEEDS | {'cluster.link.message_loss': [0, 0.5]}}
            if is_sweep
            else {'vary': SEEDS, 'variants': variants}
        ),
    )
    seconds = results.totals()['simulated_seconds'].sort_values().to_numpy()
    clean, lossy = seconds.reshape(2, -1).mean(axis=1)
    slower, faster = re.search('took (.*?), and .* took (.*?);', results.headline).groups()
    assert shows(slower, lossy)
    assert shows(faster, clean)
    assert 'at equal time, the order reverses' in results.headline


def test_a_sweep_of_the_budget_itself_has_a_best_result(run):
    results = run(vary={'stop.rounds': [2, 8, 30]})
    assert 'highest at 30' in results.headline
    assert 'winner' not in text_of(results._study())
