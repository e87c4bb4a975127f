"""The notes, notices and table cells that accompany a headline."""

from __future__ import annotations

import numpy as np
import pytest

import bosphorus
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.report.remarks import notes
from bosphorus.analysis.report.render.page import brief, content, frames
from bosphorus.analysis.report.tables.results import answers, frame

FIVE = (0.98, 0.99, 1.0, 1.01, 1.02)
RATE = 'learning.optimizer.sgd.lr'


def times(factor):
    return [factor * value for value in FIVE]


def test_a_perplexity_beyond_all_numbers_has_diverged(make_study):
    study = make_study(
        {'mean': [None] * 5, 'median': [12.0] * 5},
        by='final_perplexity',
        beside={'test_loss': 800.0},
    )
    assert answers(study).rows[0].cells[0].text == 'diverged'


def test_tuning_is_noted_and_the_edge_of_its_range_reaches_the_terminal(make_study):
    study = make_study({'ring': times(1.0), 'tree': times(2.0)})
    ring, tree = study.groups
    ring.first.manifest['tuned'] = {'by': 'final_loss', 'trials': 4, 'values': {}}
    how = 'tuned for final_loss before the comparison (random search, 4'
    assert notes(study)[-1].striptags().startswith(f'Only ring was {how} trials')
    tree.first.manifest['tuned'] = {'by': 'final_loss', 'trials': 9, 'values': {}}
    assert notes(study)[-1].startswith(f'Each variant was {how} to 9 trials')
    tree.first.manifest['tuned']['at_an_end'] = ['learning.optimizer.sgd.lr']
    assert 'best learning rate for tree is at the edge of the values tried' in brief(study).text()


def test_variants_that_details_leave_out_are_named(make_study):
    study = make_study({f'v{k}': times(1.0 + k) for k in range(7)})
    assert [group.label for group in study.left_out] == ['v3']
    assert notes(study)[-1].striptags() == 'Some detail figures omit v3.'


def test_a_warning_that_differs_only_in_its_numbers_is_one_note(make_study):
    study = make_study({'ring': FIVE, 'tree': times(2.0)})
    for run in study.groups[1].runs:
        run.summary['warnings'] = [f'{run.seed} of 10 clients were late.']
    assert [note.striptags() for note in notes(study)] == [
        '1 of 10 clients were late (applies to tree; the numbers are from the first of 5 runs).'
    ]


@pytest.mark.parametrize(('rounds', 'expected'), [(1, 0), (50, 1)])
def test_a_model_is_not_blamed_for_learning_nothing_in_one_round(make_study, rounds, expected):
    study = make_study({'ring': [0.1]}, by='final_accuracy', beside={'rounds': rounds})
    study.runs[0].manifest['commonest'] = 0.1
    assert brief(study).text().count('majority class') == expected
    assert not any('majority class' in note for note in notes(study))


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
@pytest.mark.parametrize(
    ('signal', 'changes'),
    [
        (0, {}),
        (0, {'vary': {'seed': [1, 2]}}),
        (0, {'vary': {'learning.batch_size': [32, 64]}}),
        (0, {'evaluate': {'target': 0.99}}),
        (0, {'evaluate': {'target_loss': 0.01}}),
        (0, {'evaluate': {'target_loss': 0.3}}),
        (0, {'compare': {'by': 'final_loss'}}),
        (5, {}),
    ],
)
def test_a_single_variant_says_that_it_ignores_the_rare_class(tmp_path, signal, changes):
    labels = (np.arange(600) % 20 == 0).astype(int)
    inputs = np.random.default_rng(0).normal(size=(600, 4)) + signal * labels[:, None]
    scenario = {
        'stop': {'rounds': 20},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'data': (inputs, labels), 'model': 'linear', 'optimizer': {'sgd': {'lr': 1}}},
        'training': 'all_reduce',
    }
    results = bosphorus.run(scenario | changes, out=tmp_path, jobs=1, progress=False)
    assert ('majority class' in repr(results)) == (signal == 0)


@pytest.mark.parametrize(
    ('seconds', 'expected'),
    [
        ([4e-9, 0.0014], ['4 ns', '1.4 ms']),
        ([4e-9, 5e-6], ['4 ns', '5 µs']),
        ([0.002, 120.0], ['2 ms', '120 s']),
        ([0.32, 1.08], ['0.32 s', '1.08 s']),
    ],
)
def test_a_tiny_value_does_not_set_the_unit_of_its_column(make_study, seconds, expected):
    summary = brief(make_study({'ring': seconds[:1], 'tree': seconds[1:]}))
    assert [row.cells[0].text for row in summary.table.rows] == expected
    assert all(text in summary.headline[0] for text in expected)


def test_the_summary_says_where_no_variant_learned_anything(make_study):
    figures = {('ring', 2): [0.09], ('tree', 2): [0.9], ('ring', 4): [0.09], ('tree', 4): [0.1]}
    study = make_study(figures, by='final_accuracy', vary='star.workers')
    for run in study.runs:
        run.manifest['commonest'] = 0.1
    notice = 'No variant did better than always predicting the majority class at 4 workers.'
    assert notice in brief(study).text()


def test_the_notice_on_chance_does_not_repeat_the_answer(make_study):
    figures = {('ring', 2): [0.8], ('tree', 2): [0.9], ('ring', 4): [0.09], ('tree', 4): [0.1]}
    study = make_study(figures, by='final_accuracy', vary='star.workers')
    for run in study.runs:
        run.manifest['commonest'] = 0.1
    text = brief(study).text()
    assert text.startswith('Every variant ended at chance at 4 workers.')
    assert 'majority class' not in text


def test_a_table_of_worst_cases_is_titled_by_its_metric(make_study):
    figures = {(rule, attack): [0.5] for rule in ('krum', 'median') for attack in ('alie', 'ipm')}
    options = {'vary': 'adversary.workers.attack', 'compare': {'by': 'worst_accuracy'}}
    study = make_study(figures, by='final_accuracy', **options)
    assert 'worst' in brief(study).table.title.lower()


def test_a_comparison_without_a_size_gives_its_direction(make_study):
    compare = {'by': 'time_to_target', 'baseline': 'slow'}
    study = make_study({'slow': [None] * 5, 'fast': FIVE}, compare=compare)
    table = answers(study)
    column = table.head.index('compared with slow')
    assert [row.cells[column].text for row in table.rows] == ['–', 'better']


def test_long_numbers_are_rounded_in_headings(make_study):
    rates = (0.5572531543657844, 1e12)
    figures = {(name, rate): times(k) for k, name in enumerate('ab', 1) for rate in rates}
    table = answers(make_study(figures, vary=RATE))
    assert list(table.head) == ['learning rate 0.557', 'learning rate 1e+12']
    assert frame(table).columns[1].endswith(' at a learning rate of 0.557')


def test_an_empty_value_is_named_by_its_key_in_text_but_not_in_csv_files(make_study):
    figures = {('', None): times(2), ('', 'sign'): FIVE}
    study = make_study(figures, vary='training.all_reduce.compression')
    assert 'versus 2 s for no compression' in brief(study).headline[0].striptags()
    assert list(frames(content(study))['variants']['variant']) == ['compression none', 'sign']


def test_rates_per_second_are_compared_by_ratio(make_study):
    study = make_study({'ring': FIVE, 'tree': FIVE}, beside={'tokens_per_second': 5.0})
    assert Criterion(study.groups, 'tokens_per_second').relative


def test_a_baseline_of_false_is_not_the_number_zero(make_study):
    figures = {('ring', count): FIVE for count in (0, 1)}
    compare = {'by': 'time_to_target', 'baseline': False}
    assert make_study(figures, vary='adversary.workers.count', compare=compare).design.ends == []


def test_a_baseline_of_zero_still_selects_false(make_study):
    figures = {('', False): times(2), ('', True): FIVE}
    compare = {'by': 'time_to_target', 'baseline': 0}
    study = make_study(figures, vary='learning.optimizer.sgd.nesterov', compare=compare)
    assert brief(study).headline[0].striptags().count('versus 2 s with nesterov off') == 1
