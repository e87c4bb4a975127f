"""An answer gives the work, time or traffic that its scores would hide, and judges no fairness."""

import re

import pytest

import bosphorus
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.report.remarks import caveat_line, notes
from tests.analysis.report.sweep_laws import shows

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SCENARIO = {
    'stop': {'rounds': 8},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
}


@pytest.fixture
def run(tmp_path):
    return lambda **sections: bosphorus.run(
        SCENARIO | sections, out=tmp_path, progress=False, jobs=1
    )


def means(results, column):
    return results.totals().groupby('variant', observed=True)[column].mean()


def test_a_lead_over_training_alone_stands_with_its_times(run):
    results = run(
        cluster={'topology': {'star': {'clients': 20, 'servers': 1}}},
        learning=SCENARIO['learning'] | {'batch_size': 24, 'optimizer': {'sgd': {'lr': 1.5}}},
        variants={'FedAvg': {'training': 'fedavg'}, 'alone': {'training': 'local'}},
    )
    assert results.headline.startswith('FedAvg had the highest')
    stated = re.search(r'FedAvg took (.*), and alone took (.*)\.', results.headline).groups()
    assert all(map(shows, stated, means(results, 'simulated_seconds')[['FedAvg', 'alone']]))
    assert 'equal time' not in repr(results)


@pytest.mark.parametrize(
    'more',
    [
        {'stop': {'rounds': 24}},
        {'stop': {'rounds': None, 'steps': 24}},
        {'training': {'all_reduce': {'local_steps': 3}}},
    ],
)
def test_work_that_the_scenario_asks_for_keeps_its_winner_and_is_stated(run, more):
    results = run(training='all_reduce', variants={'more': more, 'less': {}})
    assert results.headline.startswith('More had the highest')
    assert 'ore processed 3.0 times the samples in' in results.headline


def test_a_loss_that_exploded_does_not_win_because_its_rival_diverged(run):
    results = run(
        stop={'rounds': 20},
        learning={'data': 'diabetes', 'model': 'linear'},
        training='all_reduce',
        variants={name: {'learning': {'optimizer': name}} for name in ('sgd', 'adam')},
        vary={'learning.optimizer.lr': [0.1, 30], 'seed': [1, 2, 3, 4, 5]},
    )
    last_cells = [
        line.rsplit('  ', 1)[-1] for line in re.findall('(?m)^(?:sgd|adam)  .*', repr(results))
    ]
    assert last_cells[0] == 'diverged'
    assert re.match(r'\d{3} ±', last_cells[1])  # without the winner's star


def test_a_huge_final_loss_counts_as_diverged_and_does_not_hide_the_best_rate(run):
    results = run(
        stop={'rounds': 20},
        cluster={'topology': {'star': {'workers': 4, 'servers': 1}}},
        learning={'data': 'diabetes', 'model': 'linear', 'optimizer': 'sgd'},
        variants={s: {'training': {'parameter_server': {'sync': s}}} for s in ('bsp', 'asp')},
        vary={'learning.optimizer.lr': [0.001, 0.04, 1.0]},
    )
    losses = results.totals().groupby('learning.optimizer.lr', observed=True)['test_loss']
    assert 1e6 < losses.min().max() <= losses.max().max() < float('inf')
    assert results.headline.startswith('Every variant diverged at a learning rate of 1.0.')
    assert f'learning rate of 0.04, final loss was {losses.min().min():.3f}' in results.headline


def test_the_cause_names_a_swept_time_beside_the_duration_of_a_round(run):
    results = run(training='all_reduce', vary={'cluster.link.latency': ['1 ms', '50 ms']})
    text = ' '.join(repr(results).split())
    assert re.search(r'Why: .* at a latency of 50 ms, versus .* at a latency of 1 ms', text)


def test_a_larger_batch_under_a_limit_on_steps_is_no_overshoot(run):
    sizes = {'small': 1, 'large': 64}
    results = run(
        stop={'steps': 8},
        training='all_reduce',
        variants={name: {'learning': {'batch_size': size}} for name, size in sizes.items()},
    )
    assert results.headline.startswith('Large had the highest')
    assert 'processed 64 times the samples' in results.headline


@pytest.mark.parametrize('rates', [[0.3], [0.1, 0.3]])
@pytest.mark.parametrize(('compression', 'saving'), [(['float16'], '2.0'), ([], None)])
def test_a_tie_gives_the_cost_that_differs(run, rates, compression, saving):
    results = run(
        variants={
            'plain': {'training': 'all_reduce'},
            'other': {'training': {'all_reduce': {'compression': compression}}},
        },
        vary={'learning.optimizer.sgd.lr': rates},
        compare={'by': 'final_accuracy'},
    )
    stated = re.search(r'ther needed (\S+) times less traffic than plain', results.headline)
    assert (stated and stated[1]) == saving


def test_the_caveat_is_not_about_a_variant_that_the_answer_omits(run):
    def variant(lr, sync):
        return {
            'training': {'parameter_server': {'sync': sync}},
            'learning': {'optimizer': {'sgd': {'lr': lr}}},
        }

    results = run(
        stop={'epochs': 2},
        variants={
            'a': variant(0.3, 'asp'),
            'b': variant(0.2, 'asp'),
            'c': variant(0.2, 'bsp'),
            'd': variant(0.1, 'asp'),
        },
        compare={'by': 'final_loss'},
    )
    study = results._study()
    assert not re.search(r'\bc\b', f'{results.headline} {caveat_line(study)}')
    assert any('the step size of <b>c</b>' in note for note in notes(study))


@pytest.mark.parametrize('by', ['attack_success_rate', 'final_accuracy'])
@pytest.mark.parametrize(('until', 'has_ended'), [(6, True), (12, False), (20, False)])
def test_an_attack_that_ends_early_gets_its_success_at_that_time(run, by, until, has_ended):
    results = run(
        stop={'rounds': 12},
        evaluate={'every': '2 rounds'},
        training='fedavg',
        adversary={'workers': {'count': 2, 'attack': 'backdoor', 'until': f'{until} rounds'}},
        compare={'by': by},
    )
    rates = curve(results.runs[0]).set_index('rounds')['attack_success_rate']
    stated = re.findall(r'during the attack, the success rate was (\d\.\d+)', results.headline)
    assert stated == [f'{rates[6]:.3f}'] * has_ended


@pytest.mark.parametrize(('sizes', 'is_random'), [([8, 8, 16, 16], False), ('full', True)])
def test_seeds_are_requested_only_if_they_can_change_the_batches(run, sizes, is_random):
    results = run(
        stop={'rounds': 2},
        training='all_reduce',
        learning=SCENARIO['learning'] | {'partition': {'dirichlet': {'alpha': 1}}},
        variants={'equal': {}, 'different': {'learning': {'batch_size': sizes}}},
        compare={'by': 'throughput'},
    )
    assert ('seeds' in results.headline) == is_random
