"""Comparisons in which the obvious ranking is wrong. The scenarios are in `verdict_cases/`."""

import re
import shlex
from pathlib import Path

import numpy as np
import pytest

import bosphorus
from analysis.compare import compare
from analysis.load import load
from analysis.report.render.page import brief
from analysis.report.study import Study
from analysis.report.summary.notes import notes
from analysis.verdict import evaluate, verdicts

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

CASES = Path(__file__).with_name('verdict_cases')
UNRECORDED = ['record.messages=false', 'record.spans=false']


@pytest.fixture
def simulate(tmp_path):
    def run(case, *sets):
        file = CASES / f'{case}.yaml'
        results = bosphorus.run(file, sets=[*UNRECORDED, *sets], out=tmp_path, progress=False)
        return Study.of(load(list(results.folders)))

    return run


def winner(study):
    group = evaluate(study.criterion, study.compared).winner
    return group and group.label


def text_of(study):
    return ' '.join(sentence.striptags() for sentence in brief(study).headline)


def suggested_settings(study):
    [command] = re.findall('<code>(--set .*?)</code>', brief(study).notice)
    return shlex.split(command)[1::2]


@pytest.mark.slow
def test_a_run_that_was_stopped_early_does_not_lose(simulate):
    case = 'round_budget_reverses_time_verdict'
    study = simulate(case)
    assert winner(study) is None
    assert 'undecided' in text_of(study)
    assert winner(simulate(case, *suggested_settings(study))) == 'ring'


@pytest.mark.slow
def test_a_missed_target_is_not_replaced_by_the_final_accuracy(simulate):
    case = 'missed_target_ranks_final_accuracy'
    study = simulate(case)
    assert study.criterion.by == 'time_to_target'
    assert text_of(study) == 'No variant reached a test accuracy of 0.9.'
    assert suggested_settings(study) == ['stop.rounds=100', 'stop.accuracy=0.9']
    assert winner(simulate(case, *suggested_settings(study))) == 'compressed'


@pytest.mark.slow
@pytest.mark.parametrize(
    ('sets', 'expected'), [([], 'three epochs'), (['evaluate.check_target=false'], None)]
)
def test_coarse_evaluation_does_not_reverse_the_verdict(simulate, sets, expected):
    """Stored runs of earlier releases checked the target only at their evaluations."""
    assert winner(simulate('coarse_evaluation_reverses_verdict', *sets)) == expected


def test_a_final_value_names_its_budget_and_the_verdict_at_equal_time(simulate):
    study = simulate('final_value_at_unequal_time')
    assert winner(study) == 'dense'
    assert 'after 30 rounds' in text_of(study)
    assert '8.4 times the time and 9.6 times the traffic' in text_of(study)
    compressed = np.mean([run.summary['test_accuracy'] for run in study.groups[1].runs])
    assert f'compressed was ahead, with {compressed:.3f}' in text_of(study)


@pytest.mark.slow
@pytest.mark.parametrize(('speed', 'is_reversed'), [('1 Mflop/s', True), ('1 Pflop/s', False)])
def test_a_monotone_trend_gives_the_verdict_at_equal_time(simulate, speed, is_reversed):
    study = simulate('trend_at_unequal_time', f'cluster.device.speed={speed}')
    assert 'went from' in text_of(study)
    assert ('of 4 was ahead' in text_of(study)) == is_reversed


def test_diverged_seeds_count_against_the_training_loss(simulate):
    study = simulate('diverged_seeds_left_out')
    assert [group.label for group in study.criterion.ranked(study.compared)] == ['safe', 'risky']
    assert winner(study) != 'risky'
    assert 'diverged in 7 of 12 seeds' in text_of(study)


@pytest.mark.slow
def test_variants_are_ranked_on_the_same_test_data(simulate):
    study = simulate('mixed_test_sets')
    for group in study.compared:
        per_client = np.mean([run.summary['client_accuracy'] for run in group.runs])
        assert study.criterion.mean(group) == pytest.approx(per_client, abs=0.02)
    assert "clients' test splits" in text_of(study)


@pytest.mark.slow
def test_rounds_of_different_size_are_not_ranked(simulate):
    study = simulate('rounds_of_different_size')
    assert winner(study) is None
    assert 'rounds differ in size' in text_of(study)
    assert winner(simulate('rounds_of_different_size', 'compare.by=samples_to_target')) == 'FedBuff'


@pytest.mark.slow
def test_variants_that_differ_significantly_are_not_tied(simulate):
    study = simulate('tied_but_significantly_different')
    for verdict in verdicts(study.criterion, study.design):
        assert not {'steady', 'slower'} <= {group.first.variant for group in verdict.leaders}
    assert 'tied' not in text_of(study)


def test_an_unguarded_gauntlet_relies_on_its_rule(simulate):
    study = simulate('gauntlet_unguarded_no_tolerance_note')
    [run] = study.runs
    assert 'filtered' not in run.manifest['promises']
    run.manifest['promises']['filtered'] = True  # as version 0.3.0 stored it
    assert 'tolerates 3 Byzantine nodes, but 5 are present' in ' '.join(notes(study))


def test_the_table_of_a_comparison_has_the_order_of_the_report(make_study, tmp_path):
    make_study({'never': [None] * 5, 'mostly': [1.0, None, 2.0, None, 3.0], 'always': [9.0] * 5})
    table = compare(tmp_path / 'runs', by='time_to_target').table()
    assert table['variant'].tolist() == ['always', 'mostly', 'never']


def headline_with(tmp_path, **sections):
    """Return the headline of an all-reduce without latency, whose time is that of its messages."""
    scenario = {
        'stop': {'rounds': 3},
        'cluster': {
            'topology': {'star': {'workers': 2}},
            'link': {'bandwidth': '1 Mb/s', 'latency': '0 s'},
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
        'training': 'all_reduce',
    } | sections
    scenario['vary'] = sections.get('vary', {}) | {'seed': [1, 2, 3, 4, 5]}
    results = bosphorus.run(scenario, out=tmp_path, progress=False)
    return text_of(Study.of(load(list(results.folders))))


@pytest.mark.slow
@pytest.mark.parametrize('options', [{}, {'baseline': 'fast'}, {'baseline': 'slow'}])
def test_without_a_better_final_value_the_headline_gives_the_cost(tmp_path, options):
    variants = {'fast': {'cluster': {'link': {'bandwidth': '4 Mb/s'}}}, 'slow': {}}
    text = headline_with(tmp_path, variants=variants, compare=options)
    assert 'Slow used 4.0 times the time of fast' in text


@pytest.mark.slow
def test_a_trend_in_a_final_value_names_its_budget(tmp_path):
    text = headline_with(tmp_path, vary={'training.all_reduce.local_steps': [1, 8]})
    assert 'at 8 local steps used 8.0 times the samples' in text


@pytest.mark.slow
def test_a_trend_within_the_bounds_is_undecided(tmp_path):
    text = headline_with(
        tmp_path,
        stop={'rounds': 20},
        evaluate={'target': 0.5, 'every': '20 rounds', 'check_target': False},
        vary={'cluster.link.bandwidth': ['1 Mb/s', '2 Mb/s']},
    )
    assert 'undecided' in text
    assert 'between two evaluations' in text
