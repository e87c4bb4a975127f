"""A headline names the right variants, claims only what was tested, and is short."""

from __future__ import annotations

import re

import pytest
from scipy import stats

import bosphorus
from bosphorus.analysis.ranking.verdict import select_crossovers
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.page import brief
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import answer_of, headline
from bosphorus.analysis.report.summary.sentence import render
from bosphorus.analysis.report.tables.results import answers
from bosphorus.analysis.totals import totals
from tests.analysis.report.sentences import text_of

FIVE = (0.98, 0.99, 1.0, 1.01, 1.02)
LUCK = (1.3, 0.7, 1.1, 0.9, 1.0)
NEVER = [None] * 5
WORKERS = 'cluster.topology.star.workers'
BYZANTINE = 'adversary.workers.count'


def times(factor, values=FIVE):
    return [factor * value for value in values]


def sweep(values, **lines):
    """Return the results of each variant at each of *values*. None is a failure in all seeds."""
    return {
        (name, value): times(mean) if mean else NEVER
        for name, line in lines.items()
        for value, mean in zip(values, line, strict=True)
    }


def named(study):
    """Return the variants whose values the headline gives, in order."""
    return re.findall('<b>(.*?)</b>', render(answer_of(study).result).lower())


def claims(study):
    pairs = answer_of(study).comparisons
    return {(a.first.variant, b.first.variant) for a, b, test in pairs if test.significant}


def table_row(study, name):
    """Return the text of a variant's row in the table under the answer."""
    table = brief(study).table
    rows = [row for part in (table, *table.folded) for row in part.rows if row.name == name]
    return ' | '.join(cell.text + cell.suffix for row in rows for cell in row.cells)


def bold_rows(study):
    return [row.name for row in answers(study).rows if row.cells[0].best]


def test_the_winner_comes_with_the_runner_up(make_study):
    results = {'server': times(1.06), 'ring': FIVE, 'star': times(1.3), 'tree': times(1.73)}
    study = make_study(results)
    assert named(study) == ['ring', 'server']
    assert bold_rows(study) == ['ring']
    assert text_of(study) == 'Ring reached 90 % accuracy first: 1 s, versus 1.06 s for server.'
    assert table_row(study, 'tree').startswith('1.73')


@pytest.mark.slow
@pytest.mark.parametrize(
    ('results', 'remark'),
    [
        ({'ring': FIVE, 'tree': times(1.1, LUCK)}, 'The difference is not significant'),
        ({'ring': FIVE, 'tree': [1.0, None, 1.0, 1.0, 1.0]}, 'missed the target in 1 of 5'),
        ({'ring': [1.0, 1.1], 'tree': [2.0, 2.1]}, 'Significance was not tested'),
        ({'ring': FIVE, 'tree': FIVE}, 'the same'),
        ({'ring': [2.0] * 30, 'tree': [*FIVE * 5, *[1.0] * 4, 40.0]}, 'paired test'),
    ],
)
def test_no_winner_is_named_without_evidence(make_study, results, remark):
    study = make_study(results)
    assert not bold_rows(study)
    assert ' first' not in text_of(study)
    assert remark in text_of(study)


@pytest.mark.slow
@pytest.mark.parametrize('baseline', [{}, {'baseline': 'ring'}, {'baseline': 'tree'}])
@pytest.mark.parametrize(('seeds', 'drawn'), [(5, True), (2, True), (1, False)])
@pytest.mark.parametrize('stopped', [0.5, 2.0])
def test_a_miss_loses_only_if_it_ran_longer_than_its_rival_needed(
    make_study, stopped, seeds, drawn, baseline
):
    results = {'ring': NEVER[:seeds], 'tree': FIVE[:seeds]}
    compare = {'by': 'time_to_target', **baseline}
    study = make_study(results, stopped=stopped, drawn=drawn, compare=compare)
    is_early, is_tested = stopped < 1, seeds != 2
    assert claims(study) == ({('tree', 'ring')} if is_tested and not is_early else set())
    assert ('stopped after 500 ms' in text_of(study)) == is_early
    if is_early:
        assert answers(study).rows[0].cells[0].detail == 'stopped after 500 ms'
        assert not study.criterion.contrast(*study.groups).significant


def test_a_sweep_has_no_winner_where_a_run_was_stopped_early(make_study):
    results = sweep((2, 4), ring=(None, 0.1), tree=(1, 0.2))
    study = make_study(results, vary=WORKERS, stopped=0.5)
    assert claims(study) == {('ring', 'tree')}
    assert 'Ring led at 4 workers; there was no clear winner at 2' in text_of(study)
    assert 'missed the target at 2 workers' in text_of(study)


@pytest.mark.parametrize(
    'results',
    [
        {'ring': [1.0, 1.1, 1.2], 'star': [2.0, 2.1, 2.2], 'tree': NEVER[:3]},
        {'ring': [1.0, 1.1, 1.2], 'tree': [0.1, 0.11, None]},
    ],
)
def test_too_few_seeds_do_not_rank_a_run_that_was_stopped_early(make_study, results):
    study = make_study(results, stopped=0.2)
    assert re.search(r'undecided between ring \(1.1 s\) and tree\. .*200 ms', text_of(study))


def test_a_rare_miss_does_not_give_the_slower_variant_the_better_mean(make_study):
    results = {'ring': FIVE * 2, 'tree': [*times(0.1, FIVE * 2)[1:], None]}
    text = text_of(make_study(results, stopped=0.2))
    assert '(1 of 10 seeds missed the target) for tree. The latter did better in most seeds' in text


@pytest.mark.parametrize(('stopped', 'is_open'), [(0.5, True), (5.0, False)])
def test_the_minimum_of_a_sweep_is_in_doubt_if_a_run_was_stopped_early(
    make_study, stopped, is_open
):
    results = sweep((2, 4, 8, 16), **{'': (2, 1, 3, None)})
    study = make_study(results, vary=WORKERS, stopped=stopped)
    assert text_of(study).startswith('Training missed the target at 16 workers. ')
    assert ('lowest at 4 workers: 1 s' in text_of(study)) != is_open
    assert ('might still be ahead' in text_of(study)) == is_open


def test_times_to_different_targets_are_not_ranked(make_study):
    results = {'server': times(2.0), 'ring': FIVE}
    study = make_study(results, targets={'ring': 0.8}, beside={'test_accuracy': 0.95})
    assert study.criterion.by == 'time_to_target'
    assert not bold_rows(study)
    assert 'the targets differ' in text_of(study)


@pytest.mark.parametrize('baseline', [{}, {'baseline': 0.8}])
def test_targets_may_be_varied(make_study, baseline):
    results = sweep((0.8, 0.9), server=(2, 4), ring=(1, 3))
    compare = {'by': 'time_to_target', **baseline}
    study = make_study(results, vary='evaluate.target', targets={0.8: 0.8}, compare=compare)
    assert text_of(study).startswith('Ring led at every')


def test_a_baseline_is_compared_with_the_best_and_the_worst(make_study):
    results = {'base': FIVE} | {f'v{k}': times(0.94 + k / 10) for k in range(12)}
    results['v1'] = times(1.04, LUCK)
    study = make_study(results, compare={'by': 'time_to_target', 'baseline': 'base'})
    assert named(study) == ['v0', 'v11', 'base']
    assert 'from 0.94 s with v0 to 2.04 s with v11, versus 1 s with base.' in text_of(study)


def test_a_difference_from_the_baseline_is_marked_if_it_may_be_luck(make_study):
    results = {'base': FIVE, 'lucky': times(0.9, LUCK), 'slow': times(2)}
    study = make_study(results, compare={'by': 'time_to_target', 'baseline': 'base'})
    assert claims(study) == {('base', 'slow')}
    assert text_of(study).endswith('. Lucky does not differ significantly from base.')


def test_two_differences_that_may_be_luck_share_a_sentence(make_study):
    results = {'base': FIVE, 'lucky': times(0.9, LUCK), 'unlucky': times(1.1, LUCK)}
    study = make_study(results, compare={'by': 'time_to_target', 'baseline': 'base'})
    assert text_of(study).endswith('1 s with base. Neither differs significantly from base.')


@pytest.mark.parametrize('baseline', [{}, {'baseline': 'ring'}])
def test_a_sweep_shows_its_ties_without_unfolding(make_study, baseline):
    results = sweep((2, 8), ring=(1, 1), star=(5, 5))
    results |= {('tree', count): times(1.1, LUCK) for count in (2, 8)}
    study = make_study(results, vary=WORKERS, compare={'by': 'time_to_target', **baseline})
    assert text_of(study).startswith(
        'No variant was clearly ahead of all others at any number of workers.'
    )
    details = {row.name: [cell.detail for cell in row.cells] for row in brief(study).table.rows}
    assert details == {'ring': ['', ''], 'star': ['', ''], 'tree': ['tie', 'tie']}
    assert brief(study).text().count('(tie)') == 2


@pytest.mark.parametrize(('last', 'is_overtaken'), [(times(0.5), True), (times(0.9, LUCK), False)])
def test_only_a_significant_change_of_sign_overtakes_the_baseline(make_study, last, is_overtaken):
    results = sweep((2, 4, 8), ring=(1, 1, 1), tree=(3, 2, 1)) | {('tree', 8): last}
    study = make_study(results, vary=WORKERS, compare={'by': 'time_to_target', 'baseline': 'ring'})
    assert ('Ring led at 2 and 4 workers, and tree at 8.' in text_of(study)) == is_overtaken


def test_a_sweep_names_each_winner_only_where_it_won(make_study):
    results = sweep((1, 2, 3, 4, 5), ring=(1, 1, 1, 2, 9), tree=(2, 2, 2, 2, 1))
    text = text_of(make_study(results, vary=WORKERS))
    assert text.startswith(
        'Ring led at 1 to 3 workers, and tree at 5; there was no clear winner at 4.'
    )


def test_each_categorical_condition_has_its_winner(make_study):
    results = sweep(('wide', 'thin'), heft=(1, 2), hash=(3, 1))
    study = make_study(results, by='makespan', vary='training.placement.graph')
    assert 'Heft led with the wide graph, and hash with the thin graph' in text_of(study)


@pytest.mark.parametrize(('tree', 'has_tie'), [(times(1.1, LUCK), True), (times(2), False)])
def test_conditions_without_a_winner_are_mentioned(make_study, tree, has_tie):
    results = sweep((2, 8), ring=(1, 1), tree=(3, 1)) | {('tree', 8): tree}
    assert ('no clear winner at 8' in text_of(make_study(results, vary=WORKERS))) == has_tie


def test_a_lead_has_only_a_bound_if_the_rival_missed_the_target(make_study):
    text = text_of(make_study(sweep((2, 8), ring=(1, 1), tree=(1.1, None)), vary=WORKERS))
    assert text.startswith('Tree missed the target at 8 workers. Ring led at every number of')
    assert text.endswith('at 8 workers: 1 s for ring, versus at least 1,000 s for tree.')


def test_a_close_lead_has_the_size_of_the_paired_test(make_study):
    results = {'ring': (1, 1, 1, 1, 100), 'tree': (1.04, 1.04, 1.04, 1.04, 102)}
    text = text_of(make_study(results, compare={'by': 'time_to_target', 'baseline': 'ring'}))
    assert 'is close (3.6 %)' in text  # (1.04**4 * 1.02) ** (1 / 5)


def test_a_close_lead_is_flagged_wherever_it_is_close(make_study):
    study = make_study(sweep((2, 4, 8), ring=(1, 1, 1), tree=(2, 1.03, 1.01)), vary=WORKERS)
    assert 'at 4 and 8 workers is close (at most 3.0 %)' in text_of(study)


def test_a_baseline_value_gives_the_largest_change(make_study):
    results = sweep((2, 8), ring=(1, 3), star=(1, 4), tree=(2, 1))
    study = make_study(results, vary=WORKERS, compare={'by': 'time_to_target', 'baseline': 2})
    assert named(study) == ['star']
    assert '3.0' in table_row(study, 'ring')


@pytest.mark.parametrize(('variants', 'expected'), [('abc', 'bca'), ('abcdef', 'bfa')])
def test_two_rivals_of_a_baseline_are_named(make_study, variants, expected):
    results = {name: times(factor) for factor, name in enumerate(variants, 1)}
    study = make_study(results, compare={'by': 'time_to_target', 'baseline': 'a'})
    assert named(study) == list(expected)


def test_a_miss_does_not_hide_that_the_baseline_was_overtaken(make_study):
    results = sweep((2, 8), ring=(1, 1), tree=(3, 0.5), star=(None, None))
    study = make_study(results, vary=WORKERS, compare={'by': 'time_to_target', 'baseline': 'ring'})
    assert re.match('Star missed .* Ring led at 2 workers, and tree at 8', text_of(study))


@pytest.mark.parametrize(
    ('stopped', 'ending'), [(2.0, ', but was stopped after 2 s.'), (4.0, '3 s for tree.')]
)
def test_a_miss_that_had_less_time_than_the_runner_up_gives_its_limit(make_study, stopped, ending):
    study = make_study({'ring': FIVE, 'tree': times(3), 'star': NEVER}, stopped=stopped)
    assert text_of(study).startswith('Star missed the target. Ring reached')
    assert text_of(study).endswith(ending)


@pytest.mark.parametrize(('attack', 'may_arrive'), [('none', True), ('sign_flip', False)])
def test_an_early_stop_does_not_excuse_a_rising_loss(tmp_path, attack, may_arrive):
    slow = {'cluster': {'link': {'latency': '1 s'}}}
    short = {
        'stop': {'rounds': 3},
        'cluster': {'link': {'latency': '100 ms'}},
        'adversary': {'workers': {'count': 3, 'attack': attack}},
    }
    scenario = {
        'stop': {'rounds': 30, 'loss': 1.5},
        'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}, 'transport': 'ideal'},
        'learning': {'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.2}}},
        'training': 'parameter_server',
        'variants': {'fast': {}, 'slow': slow, 'short': short},
    }
    bosphorus.run(scenario, out=tmp_path, progress=False)
    text = text_of(Study.of(load(tmp_path)))
    expected = 'Short missed the target, but was stopped' if may_arrive else 'Short ended at chance'
    assert expected in text


def test_the_table_shows_where_a_variant_in_between_breaks_down(make_study):
    lines = {'mean': (0.9, 0.2, 0.1), 'krum': (0.9, 0.88, 0.4), 'median': (0.9, 0.89, 0.88)}
    results = sweep((0, 1, 2), **lines)
    study = make_study(results, by='final_accuracy', vary=BYZANTINE, compare={'baseline': 0})
    assert 'Krum fell far behind in accuracy at 2' in text_of(study)
    assert re.match('0.900.* 0.880.* 0.400', table_row(study, 'krum'))


@pytest.mark.parametrize(('last', 'is_lost'), [(0.47, False), (0.2, True)])
def test_accuracy_falls_only_if_the_loss_is_significant(make_study, last, is_lost):
    results = {('', 0): times(0.5), ('', 1): times(0.49), ('', 2): times(last, LUCK)}
    study = make_study(results, by='final_accuracy', vary=BYZANTINE, compare={'baseline': 0})
    assert ('highest' in text_of(study)) == ('not significant' not in text_of(study)) == is_lost


@pytest.mark.parametrize(
    ('line', 'expected'),
    [
        ((1, 9, 3), 'at 2 workers: 1 s, versus 9 s at 4'),
        ((1, 1, 1), '1 s at every number of workers'),
        ((1, 2, None), 'missed the target at 8 workers.* at least 1,000 s at 8'),
        ((None, None, None), '^Training never reached 90 % accuracy.$'),
    ],
)
def test_a_single_variant_is_described_along_its_sweep(make_study, line, expected):
    results = sweep((2, 4, 8), **{'': line})
    assert re.search(expected, text_of(make_study(results, vary=WORKERS)))


def test_the_worst_attack_decides_among_those_that_all_variants_faced(make_study):
    results = sweep(('flip', 'noise'), mean=(0.9, 0.1), krum=(0.8, 0.7))
    results['krum', 'alie'] = times(0.05)
    options = {'vary': 'adversary.workers.attack', 'compare': {'by': 'worst_accuracy'}}
    study = make_study(results, by='final_accuracy', **options)
    assert claims(study) == {('krum', 'mean')}
    assert '0.700, versus 0.100' in text_of(study)


def test_the_worst_node_follows_the_mean_over_nodes(make_study):
    results = {'ring': times(0.5), 'torus': times(0.75)}
    study = make_study(results, by='final_accuracy', beside={'lowest_accuracy': 0.25})
    assert 'mean test accuracy' in brief(study).table.head[0]
    assert '0.250' in table_row(study, 'ring')


def test_a_metric_that_was_not_recorded_is_not_ranked(make_study, tmp_path):
    study = make_study({'ring': [None], 'tree': [None]}, by='time_per_call')
    assert 'no run recorded it' in text_of(study)
    study = make_study({'ring': [2.0], 'tree': [None]}, by='time_per_call', folder=tmp_path / 'one')
    assert not bold_rows(study)
    assert 'not recorded for tree' in brief(study).text().replace('\n', ' ')


@pytest.mark.parametrize(
    ('key', 'phrase'),
    [
        ('cluster.link.message_loss', 'at a message loss of 1'),
        ('learning.data.passes', 'at 1 pass,'),
        ('learning.data.copies', 'at 1 copy,'),
        ('cluster.stragglers.slow_nodes.count', 'at 1 slow node,'),
        ('cluster.faults.crash.at', 'with crash.at = 1'),
        ('training.my_algorithm.max_clients', 'with my_algorithm.max_clients = 1'),
    ],
)
def test_a_swept_value_is_named_with_its_noun_or_key(make_study, key, phrase):
    assert phrase in text_of(make_study({('', 1): FIVE, ('', 2): times(3.0)}, vary=key))


def test_the_largest_gain_over_the_baseline_is_not_hidden_by_a_larger_loss(make_study):
    figures = sweep([2, 4], base=[10, 10], good=[9, 6], bad=[50, 40])
    study = make_study(figures, vary=WORKERS, compare={'by': 'time_to_target', 'baseline': 'base'})
    assert 'by 67 % over base at 4' in text_of(study)
    assert '0.60' in table_row(study, 'good')


def test_a_baseline_that_never_arrives_is_not_given_as_the_result(make_study):
    figures = {'base': NEVER, 'mostly': [1.0, 1.1, 1.2, 1.3, None]}
    text = text_of(make_study(figures, compare={'by': 'time_to_target', 'baseline': 'base'}))
    assert text.startswith('No variant reached 90 % accuracy in every seed.')


def test_a_tie_has_its_confidence_interval_in_the_table(make_study):
    first, second = [0.90, 0.92, 0.91, 0.93, 0.89], [0.905, 0.91, 0.912, 0.925, 0.888]
    interval = stats.ttest_rel(first, second).confidence_interval()
    study = make_study({'ring': first, 'tree': second}, by='final_accuracy')
    ends = re.search(r'−([\d.]+) to \+?([\d.]+)', table_row(study, 'tree')).groups()
    assert [*map(float, ends)] == pytest.approx([interval.high, -interval.low], abs=0.001)
    assert text_of(study).endswith('0.908 for tree. The difference is not significant.')


def test_variants_that_are_named_like_numbers_keep_their_rows(make_study):
    study = make_study({'10 %': FIVE, '18 %': times(2)})
    assert [row.name for row in answers(study).rows] == ['10 %', '18 %']


def test_swept_bandwidths_sort_by_value_and_keep_their_labels(make_study):
    key, labels = 'cluster.link.bandwidth', ('1 Gb/s', '10 Mb/s', '100 Gb/s')
    frame = totals(make_study(sweep(labels, ring=(2, 3, 1)), vary=key).runs)
    assert frame.groupby(key).size().index.tolist() == ['10 Mb/s', '1 Gb/s', '100 Gb/s']


def test_a_variant_that_ties_with_the_best_is_not_last(make_study):
    results = {'ring': FIVE, 'star': times(1.05, LUCK), 'tree': times(1.1, LUCK)}
    text = text_of(make_study(results))
    assert 'last' not in text
    assert '1.1 s for tree. None of them is significantly ahead' in text


@pytest.mark.parametrize('baseline', [{}, {'baseline': 'ring'}])
def test_conditions_that_dwarf_the_variants_are_left_to_the_table(make_study, baseline):
    results = sweep((2, 8), ring=(1, 10), tree=(1.2, 12))
    study = make_study(results, vary=WORKERS, compare={'by': 'time_to_target', **baseline})
    assert text_of(study).endswith('by 20 % over tree.')
    assert re.match(r'1\.2.*\| 12', table_row(study, 'tree'))


@pytest.mark.parametrize(
    ('baseline', 'heft', 'single', 'opening'),
    [
        ('heft', (1, 10), (1.2, 11), 'Heft led'),
        ('fifo', (1, 1.2), (10, 11), 'Fifo led'),
    ],
)
def test_the_factor_that_has_the_baseline_is_compared(make_study, baseline, heft, single, opening):
    results = sweep(('fifo', 'most_successors'), heft=heft, single=single)
    compare = {'by': 'makespan', 'baseline': baseline}
    study = make_study(results, by='makespan', vary='training.placement.scheduler', compare=compare)
    assert text_of(study).startswith(opening)


def test_conditions_that_differ_by_luck_are_not_a_trend(make_study):
    by_workers = {2: FIVE, 8: times(1.2, LUCK)}
    results = {(name, n): by_workers[n] for name in ('ring', 'tree') for n in by_workers}
    assert text_of(make_study(results, vary=WORKERS)).endswith('The difference is not significant.')


def test_the_runner_up_is_named_although_only_the_last_depends_on_the_seed(make_study):
    study = make_study({'ring': [1, 1], 'star': [2, 2], 'tree': [3, 3.1]}, drawn=['tree'])
    assert named(study) == ['ring', 'star', 'tree']
    assert 'Significance was not tested' in text_of(study)


def test_leaders_that_tie_are_named_together(make_study):
    study = make_study({'ring': FIVE, 'tree': times(1.1, LUCK), 'star': times(5)})
    assert text_of(study) == (
        'Ring and tree reached 90 % accuracy first: 1 s and 1.1 s. '
        'The difference is not significant. Time to 90 % accuracy was 5 s for star.'
    )


@pytest.mark.parametrize(
    'results',
    [
        {'ring': FIVE, 'tree': times(1.2), 'star': times(26)},
        {'ring': [1], 'tree': [1.2], 'star': [26]},
        {'ring': FIVE, 'tree': FIVE, 'star': times(26)},
        {'ring': FIVE, 'tree': NEVER, 'star': times(26)},
        sweep((2, 8), ring=(1, 1), tree=(30, 1.1), star=(26, 26)),
        sweep((2, 8), ring=(1, 2), tree=(30, 1), star=(26, 26)),
    ],
    ids=['winner', 'one seed', 'equal', 'miss', 'one leader', 'two leaders'],
)
def test_an_answer_names_all_of_three_variants(make_study, results):
    [answer] = headline(make_study(results, vary=WORKERS))
    assert set(re.findall('<b>(.*?)</b>', answer.lower())) == {'ring', 'tree', 'star'}
    assert '26 s for star' in answer.striptags()


def test_a_sweep_names_the_only_rival_of_its_leader(make_study):
    study = make_study(sweep((2, 8), ring=(1, 1), tree=(26, 26)), vary=WORKERS)
    assert text_of(study) == 'Ring led at every number of workers, by a factor of 26 over tree.'


@pytest.mark.parametrize(('lead', 'crossings'), [(1.0003, 0), (1.1, 1)])
def test_a_tie_is_no_change_of_lead(make_study, lead, crossings):
    results = {('ring', 2): [1], ('tree', 2): [lead], ('ring', 8): [lead], ('tree', 8): [1]}
    study = make_study(results, vary=WORKERS, drawn=False)
    assert ('equally well' in text_of(study)) == (not crossings)
    assert len(select_crossovers(study.criterion, study.design)) == crossings
