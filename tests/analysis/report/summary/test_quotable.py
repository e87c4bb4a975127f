"""Small real studies get a fair tie, a complete grid, and a reason for an inert straggler."""

import re

import pytest

import bosphorus
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.ranking.budget import common_budget
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.figures.details import details
from bosphorus.analysis.report.figures.main_figure import answer
from bosphorus.analysis.report.render.page import brief
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.tables.results import frame
from tests.analysis.report.sentences import column, text_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SEEDS = {'seed': [1, 2, 3, 4, 5]}
SERVER = {'training': 'parameter_server'}
LR = 'learning.optimizer.sgd.lr'


@pytest.fixture
def simulate(tmp_path):
    def run(cluster=None, **sections):
        scenario = {
            'stop': {'rounds': 3},
            'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}, **(cluster or {})},
            'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
            'training': 'all_reduce',
        }
        results = bosphorus.run(scenario | sections, out=tmp_path, progress=False, jobs=1)
        return Study.of(load(list(results.folders)))

    return run


@pytest.mark.parametrize(('latency', 'is_slower'), [('1 ms', True), ('0 s', False)])
def test_the_table_gives_the_costs_of_a_tie(simulate, latency, is_slower):
    ring = {'training': {'all_reduce': {'compression': ['float16']}}}
    study = simulate(
        {'link': {'latency': latency}},
        variants={'server': SERVER, 'ring': ring},
        vary=SEEDS,
        compare={'by': 'final_accuracy'},
    )
    seconds, traffic = (column(study, title) for title in ('simulated time', 'bytes sent'))
    assert traffic['server'] > 2 * traffic['ring']
    assert (round(seconds['ring'] / seconds['server']) == 3) == is_slower  # 12 hops against 4


def test_a_tie_gets_the_caveat_on_step_sizes(simulate):
    study = simulate(
        {'link': {'bandwidth': '10 Mb/s', 'latency': '1 us'}},
        stop={'rounds': 100, 'accuracy': 0.8},
        evaluate={'every': '1 round'},
        variants={
            'ring': {'learning': {'optimizer': {'sgd': {'lr': 0.12}}}},
            'async': {'training': {'parameter_server': {'sync': 'asp'}}},
        },
        vary=SEEDS,
    )
    # Four steps of 0.1 per round, against one of 0.12.
    assert re.search('not significant.*Async has 3.3 times the step size', text_of(study))


@pytest.mark.parametrize(('step', 'is_negligible'), [('12 us', True), ('1 ms', False)])
def test_a_straggler_that_hardly_computes_is_explained(simulate, step, is_negligible):
    slow = {'cluster': {'stragglers': {'slow_nodes': {'nodes': [0], 'factor': 10}}}}
    study = simulate(
        {'device': {'step_time': step}, 'link': {'latency': '1 ms'}},
        variants={'even': {}, 'uneven': slow},
        compare={'by': 'time_per_round'},
    )
    assert ('device.speed or learning.simulate_as' in text_of(study)) == is_negligible
    # 120 us of computing, against 6 steps of the ring over 2 links of 1 ms each
    assert ('computing takes 1.0 % of a round' in text_of(study)) == is_negligible


def test_a_condition_is_not_offered_as_the_cheaper_choice(simulate):
    study = simulate(
        variants={'linear': {}, 'mlp': {'learning': {'model': 'mlp'}}},
        vary={'cluster.link.latency': ['1 ms', '10 ms']},
        compare={'by': 'final_accuracy', 'baseline': '1 ms'},
    )
    assert 'latency' not in text_of(study).partition('. ')[0]
    assert 'cheaper' not in text_of(study)


def curve_figure(study, metric):
    return {f.key: f for f in details(study)['Learning']}.get(metric.replace('_', '-'))


def plotted_rounds(study, metric):
    panels = curve_figure(study, metric).panels
    groups = [group for panel in panels for group in panel.draw.keywords['groups']]
    return [curve(group.first).dropna(subset=metric)['rounds'].tolist() for group in groups]


def test_a_grid_shows_every_cell_and_compares_curves_with_one_schedule(simulate):
    rates, batches = [0.03, 0.1, 0.3, 1.0], [4, 16, 128]
    study = simulate(stop={'rounds': 4}, vary={LR: rates[::-1], 'learning.batch_size': batches})
    table = brief(study).table
    assert [len(row.cells) for row in table.rows] == [3] * 4
    for run in study.runs:
        row = table.rows[rates.index(run.vary[LR])]
        cell = row.cells[batches.index(run.vary['learning.batch_size'])]
        assert cell.text == f'{run.summary["test_accuracy"]:.3f}'
    # Only the batch size of 128 ends an epoch early: 3 x 4 x 128 samples, of about 1,400.
    assert plotted_rounds(study, 'test_accuracy') == [[0, 3, 4]] * 4
    assert plotted_rounds(study, 'train_loss') == [[1, 2, 3, 4]] * 12
    assert 'Not drawn: 8 of 12 curves' in curve_figure(study, 'test_accuracy').caption


def test_a_sweep_without_test_curves_shows_the_batch_loss_under_every_condition(simulate):
    variants = {'linear': {}, 'mlp': {'learning': {'model': 'mlp'}}}
    study = simulate(stop={'rounds': 3}, variants=variants, vary={'learning.batch_size': [2, 4]})
    assert curve_figure(study, 'test_accuracy') is None
    assert plotted_rounds(study, 'train_loss') == [[1, 2, 3]] * 4
    assert 'set evaluate.every' in curve_figure(study, 'train_loss').caption


def test_models_are_compared_under_each_partition(simulate):
    vary = {'learning.partition': ['iid', 'shards'], 'learning.model': ['linear', 'mlp']}
    table = brief(simulate(vary=vary)).table
    assert table.head == ['iid', 'shards']
    assert [row.name for row in table.rows] == ['linear', 'mlp']


def test_a_grid_has_one_unit_and_names_the_region_of_each_winner(simulate):
    # With n = 20.8 kb, the ring takes 12 L + 1.5 n / B and the server 4 L + 8 n / B.
    # The ring thus wins if L B < 16.9 kb.
    vary = {
        'cluster.link.bandwidth': ['1 Mb/s', '100 Mb/s', '10 Gb/s'],
        'cluster.link.latency': ['10 us', '100 ms', '1 s'],
    }
    study = simulate(
        variants={'ring': {}, 'server': SERVER}, vary=vary, compare={'by': 'time_per_round'}
    )
    region = 'with bandwidth 1 Mb/s or 100 Mb/s, and latency 10 us'
    assert f'Ring led {region}, and server with' in text_of(study)
    table = brief(study).table
    assert [cell.text.split()[-1] for row in table.rows for cell in row.cells] == ['ms'] * 18
    assert len(re.findall(r'\* \d', brief(study).text())) == 9
    assert frame(table)['variant'].tolist() == ['ring', 'server']
    cells = answer(study).panels[0].draw.keywords['cells']
    assert [cell for cell, (_, name, _) in cells.items() if name == 'ring'] == [(0, 0), (1, 0)]


def test_a_grid_that_the_baseline_wins_everywhere_shows_its_rival(simulate):
    study = simulate(
        variants={'server': SERVER, 'ring': {}},
        vary={'cluster.link.latency': ['1 s', '2 s'], 'learning.batch_size': [2, 4]},
        compare={'by': 'time_per_round', 'baseline': 'server'},
    )
    # 4 latencies against 12, whatever the batch size
    assert text_of(study).startswith(
        'Server led under all conditions, by a factor of 3.0 over ring.'
    )
    figure = answer(study).panels[0].draw.keywords
    assert [row.split()[-1] for row in figure['rows']] == ['server', 'ring'] * 2
    # 4 hops against 12
    assert [row[0] for row in figure['values']] == pytest.approx([4, 12, 8, 24], rel=0.01)


@pytest.mark.parametrize('others', [[], ['mean']])
def test_equivalent_rules_do_not_make_the_choice_of_rule_ineffective(simulate, others):
    rules = ['median', {'trimmed_mean': {'f': 1}}, *others]
    study = simulate(
        {'topology': {'star': {'workers': 3, 'servers': 1}}},
        vary={'training.parameter_server.aggregation': rules},
        **SERVER,
    )
    assert 'identical' in text_of(study)
    assert ('had no effect' in text_of(study)) == (not others)


def test_a_last_round_that_overshoots_the_epochs_shows_in_the_budget(simulate):
    variants = {f'{k} steps': {'training': {'all_reduce': {'local_steps': k}}} for k in (1, 12)}
    study = simulate(stop={'epochs': 3}, variants=variants)
    # 34 and 36 steps of 4 x 32 samples, of about 1,440
    assert common_budget(study.groups) == '3 to 3.2 epochs'
