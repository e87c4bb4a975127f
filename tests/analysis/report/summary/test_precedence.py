"""The answer leads with a failure, and otherwise gives the results of a sweep and its leads.

Generated studies combine these effects. The expected answer is read from the report's table.
Set `BOSPHORUS_TEST_SEED` to generate other studies.
"""

import os
import random
import re
from itertools import product

import pytest

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.page import brief
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import headline, says_untested
from bosphorus.simulator.recording.folder import note
from tests.analysis.report.sentences import disagreements, text_of
from tests.recorded_warnings import recorded_warnings

SEED = os.environ.get('BOSPHORUS_TEST_SEED', '0')
ATTACKERS = 'adversary.workers.count'
WAIT_FOR = 'training.parameter_server.sync.backup.wait_for'
COUNTS = (0, 2, 4)
CHANCE = 0.1
NOISE = (-0.002, -0.001, 0.0, 0.001, 0.002)
VERBS = {'stall': 'stalled', 'divergence': 'diverged', 'chance': 'ended at chance'}


def seeds(mean):
    return [mean + noise for noise in NOISE]


@pytest.fixture
def write(make_study, tmp_path):
    """Return a study of accuracies by variant and condition: means, lists or keys of `VERBS`."""

    def study_of(means, vary=ATTACKERS, **options):
        special = {'stall': seeds(0.5), 'divergence': [None] * 5, 'chance': seeds(CHANCE + 0.01)}
        figures = {
            cell: mean if isinstance(mean, list) else special.get(mean) or seeds(mean)
            for cell, mean in means.items()
        }
        for run in make_study(figures, by='final_accuracy', vary=vary, **options).runs:
            cell = (run.variant, run.vary[vary]) if vary in run.vary else run.variant
            note(run.folder, commonest=CHANCE)
            if means[cell] == 'stall':
                note(run.folder, status='failed', stalled=True, error='The simulation stalled.')
        return Study.of(load(tmp_path / 'runs'))

    return study_of


def generate(rng, failure, *, collapses, crosses):
    names = rng.sample(['krum', 'mean', 'median', 'bulyan'], rng.choice([2, 3]))
    means = {}
    for (rank, name), count in product(enumerate(names), COUNTS):
        is_overtaken = crosses and count == COUNTS[-1] and not rank
        fall = rng.uniform(0.4, 0.41) if collapses and count == COUNTS[-1] else 0.01 * count
        means[name, count] = 0.95 - 0.02 * rank - 0.1 * is_overtaken - fall
    if failure:
        means[rng.choice(names), rng.choice(COUNTS)] = failure
    cells = sorted(means, key=lambda cell: (rng.random() if cell[1] else 0, cell[1]))
    return {cell: means[cell] for cell in cells}


def expected_answer(table):
    """Return a pattern for the largest effect in a table, and the names that it needs."""
    rows = {row.name: row.cells for row in table.rows}
    for (name, cells), column in product(rows.items(), range(len(COUNTS))):
        cell = cells[column]
        is_at_chance = cell.value and 0 < cell.value.mean < 0.13
        if cell.text in ('stalled', 'diverged') or is_at_chance:
            verb = 'ended at chance' if is_at_chance else cell.text
            return f'^{name} {verb} at {COUNTS[column]} byzantine nodes. there, ', {*rows}
    first, final = (
        next(name for name, cells in rows.items() if cells[column].best) for column in (0, -1)
    )
    leads = 'at every' if first == final else f'at 0 and 2 byzantine nodes, and {final} at 4'
    return f'^{first} led {leads}', {first, final}


@pytest.mark.parametrize('failure', ['', *VERBS])
@pytest.mark.parametrize('collapses', [False, True])
@pytest.mark.parametrize('crosses', [False, True])
def test_the_answer_states_the_largest_effect_in_the_table(write, failure, collapses, crosses):
    rng = random.Random(f'{SEED} {failure} {collapses} {crosses}')
    study = write(generate(rng, failure, collapses=collapses, crosses=crosses))
    table, [sentence] = brief(study).table, headline(study)
    pattern, names = expected_answer(table)
    planted = VERBS.get(failure) or ('0 and 2' if crosses else 'at every')
    assert planted in pattern
    assert re.search(pattern, text_of(study).lower())
    assert set(re.findall('<b>(.*?)</b>', sentence.lower())) >= names
    assert not disagreements(sentence, table)
    assert ' lost ' not in sentence


def sweep(**lines):
    return {(name, n): mean for name in lines for n, mean in zip(COUNTS, lines[name], strict=True)}


@pytest.mark.parametrize(
    ('accuracies', 'outcome'),
    [
        ([0.02, 0.03, 0.05, 0.2, 0.28], 'ended at chance in 3 of 5 seeds'),
        ([None, None, 0.02, 0.03, 0.28], 'ended at chance in 2 of 5 seeds'),
        ([0.08, 0.09, 0.1, 0.11, 0.15], 'ended at chance'),
    ],
)
def test_a_mean_at_chance_does_not_hide_a_seed_that_learned(
    make_study, tmp_path, accuracies, outcome
):
    for run in make_study({'mean': accuracies, 'krum': seeds(0.9)}, by='final_accuracy').runs:
        note(run.folder, commonest=CHANCE)
    assert text_of(Study.of(load(tmp_path / 'runs'))).startswith(f'Mean {outcome}. Krum')


def test_a_condition_under_which_all_variants_stall_is_named(write):
    study = write(sweep(krum=(0.9, 0.9, 'stall'), median=(0.95, 0.92, 'stall')))
    assert text_of(study) == (
        'Every variant stalled at 4 Byzantine nodes. '
        'At 2 Byzantine nodes, final accuracy was 0.920 for median and 0.900 for krum.'
    )


@pytest.mark.parametrize('failure', ['divergence', 'chance'])
def test_the_values_of_a_sweep_end_before_all_variants_fail(write, failure):
    text = text_of(write(sweep(krum=(0.9, 0.7, failure), median=(0.9, 0.8, failure))))
    assert text.startswith(f'Every variant {VERBS[failure]} at 4 Byzantine nodes. Median led at 2')
    assert re.findall(r'0\.\d+', text) == ['0.800', '0.700']


@pytest.mark.parametrize('is_sweep', [False, True])
@pytest.mark.parametrize(
    ('krum', 'mean', 'opening'),
    [
        ('chance', 'chance', 'Every variant ended at chance'),
        ('divergence', 'divergence', 'Every variant diverged'),
        ('stall', 'divergence', 'Krum stalled[^.]* and mean diverged'),
        ('divergence', 'chance', 'Krum diverged[^.]* and mean ended at chance'),
    ],
)
def test_failures_come_first_and_nothing_wins_if_all_fail(write, krum, mean, opening, is_sweep):
    means = sweep(krum=[krum] * 3, mean=[mean] * 3) if is_sweep else {'krum': krum, 'mean': mean}
    [answer] = headline(write(means))
    assert re.match(opening, answer.striptags())
    assert not re.search(' led |highest', answer)
    assert answer.endswith('Final accuracy was 0.110.') == (mean == 'chance')


def test_the_best_and_the_worst_of_many_survivors_are_named(write):
    last = {'mean': 'divergence', 'krum': 0.7, 'median': 0.85, 'bulyan': 0.6, 'clipping': 0.8}
    study = write(sweep(**{name: (0.9, 0.9, value) for name, value in last.items()}))
    assert text_of(study) == (
        'Mean diverged at 4 Byzantine nodes. '
        'There, final accuracy ranged from 0.850 for median to 0.600 for bulyan.'
    )


def test_a_survivor_with_a_diverged_seed_is_not_named_as_the_best(write):
    unstable = [*seeds(0.89)[:4], None]
    last = {'mean': 'divergence', 'krum': unstable, 'median': 0.85, 'bulyan': 0.6, 'clipping': 0.8}
    study = write(sweep(**{name: (0.9, 0.9, value) for name, value in last.items()}))
    assert 'ranged from 0.850 for median to' in text_of(study)


@pytest.mark.parametrize('best', [1, 2])
def test_a_diverged_setting_does_not_hide_the_best_one(write, best):
    means = {(name, size): 0.8 for name in ('mean', 'krum') for size in (1, 2, 4)}
    means |= {('mean', 1): 'divergence', ('krum', best): 0.95}
    text = text_of(write(means, vary='learning.batch_size'))
    assert text.startswith('Mean diverged at a batch size of 1. There, krum reached')
    assert text.count('0.950') == 1
    assert ('was highest for krum at a batch size of 2: 0.950.' in text) == (best == 2)


def test_three_failures_each_get_their_condition(write):
    lines = sweep(
        mean=(0.9, 'divergence', 'divergence'),
        krum=(0.9, 0.8, 'divergence'),
        bulyan=(0.9, 0.8, 'chance'),
        median=(0.9, 0.8, 0.7),
    )
    assert text_of(write(lines)).startswith(
        'Mean diverged at 2 and 4 Byzantine nodes, krum diverged at 4 Byzantine nodes, and bulyan '
        'ended at chance at 4 Byzantine nodes.'
    )


@pytest.mark.parametrize('failure', VERBS)
def test_a_variant_that_always_fails_hides_no_change_of_the_lead(write, failure):
    lines = sweep(mean=[failure] * 3, krum=(0.9, 0.7, 0.6), median=(0.8, 0.8, 0.7))
    assert text_of(write(lines)).startswith(
        f'Mean {VERBS[failure]} at every number of Byzantine nodes. '
        'Krum led at 0 Byzantine nodes, and median at 2 and 4.'
    )


def test_the_remaining_seeds_of_a_failure_do_not_deny_a_lead(make_study):
    results = sweep(
        mean=[[None, None, None, 0.95, 0.95]] * 3, krum=[seeds(0.9)] * 3, median=[seeds(0.7)] * 3
    )
    text = text_of(make_study(results, by='final_accuracy', vary=ATTACKERS))
    assert 'Krum led at every number of Byzantine nodes.' in text


def test_the_only_variant_that_does_not_stall_keeps_its_name_and_its_sweep(write):
    text = text_of(write(sweep(mean=['stall'] * 3, krum=(0.9, 0.8, 0.7))))
    assert re.search('With krum, .* at 0 Byzantine nodes: 0.900, versus 0.700 at 4', text)


def test_the_only_variant_that_does_not_stall_is_quoted_under_each_named_condition(write):
    means = {('mean', 'iid'): 'stall', ('krum', 'iid'): 0.9}
    means |= {('mean', 'shards'): 'stall', ('krum', 'shards'): 0.7}
    text = text_of(write(means, vary='learning.partition'))
    assert 'With krum, final accuracy was 0.700 with shards and 0.900 with iid.' in text


def run_beside_a_stall(folder, vary, **sections):
    """Run a quorum, and a variant that waits for a worker that has crashed."""
    scenario = {
        'name': 'study',
        'stop': {'rounds': 6},
        'cluster': {
            'topology': {'star': {'workers': 4, 'servers': 1}},
            'faults': [{'churn': {'devices': 1, 'at': '0 s'}}],
        },
        'learning': {'data': 'digits', 'model': 'linear', 'batch_size': 4, 'optimizer': 'sgd'},
        'training': {'parameter_server': {'sync': {'backup': {'wait_for': 3}}}},
        'compare': {'by': 'final_accuracy'},
        'variants': {'BSP': {'training': {'parameter_server': {'sync': 'bsp'}}}, 'quorum': {}},
        'vary': {'learning.optimizer.sgd.lr': [0.5], **vary},
        **sections,
    }
    with recorded_warnings():
        bosphorus.run(scenario, out=folder, progress=False)
    return Study.of(load(folder / 'study'))


@pytest.mark.slow
def test_the_only_variant_that_does_not_stall_is_named_in_a_sweep_over_two_keys(tmp_path):
    vary = {'learning.optimizer.sgd.lr': [0.3, 0.5], 'learning.batch_size': [8, 16]}
    study = run_beside_a_stall(tmp_path, vary)
    assert 'BSP stalled under all conditions. With quorum, ' in text_of(study)
    assert says_untested(study)


@pytest.mark.slow
def test_a_swept_key_that_the_stalled_variant_lacks_stays_a_sweep_of_the_other(tmp_path):
    study = run_beside_a_stall(tmp_path, {WAIT_FOR: [2, 3]})
    low, high = (run.summary['test_accuracy'] for run in study.runs)
    assert text_of(study).startswith('BSP stalled. With quorum, final accuracy was')
    assert f'{high:.3f} with backup.wait_for = 3, versus {low:.3f} at 2' in text_of(study)


@pytest.mark.slow
def test_the_only_variant_that_does_not_stall_is_named_where_it_misses_the_target(tmp_path):
    evaluate, compare = {'every': '2 rounds', 'target': 0.99}, {'by': 'time_to_target'}
    study = run_beside_a_stall(tmp_path, {WAIT_FOR: [2, 3]}, evaluate=evaluate, compare=compare)
    assert text_of(study).startswith('BSP stalled. With quorum, training never reached 99')


@pytest.mark.slow
def test_a_variant_that_stalled_at_one_value_is_not_described_as_a_whole_sweep(tmp_path):
    study = run_beside_a_stall(tmp_path, {WAIT_FOR: [2, 3, 4]})
    assert len(study.runs) == 2
    for run in study.runs:
        accuracy = run.summary['test_accuracy']
        assert f'{accuracy:.3f} for quorum, backup.wait_for = {run.vary[WAIT_FOR]}' in text_of(
            study
        )


def test_a_lead_under_the_only_condition_without_stalls_keeps_its_doubt(write):
    results = {('krum', 0): [0.9, 0.7, 0.85, 0.75, 0.85], ('median', 0): 0.8}
    results |= {('krum', 2): 'stall', ('median', 2): 'stall'}
    assert text_of(write(results)).endswith('The lead is not significant.')


def test_beside_a_stall_the_more_harmful_attack_is_quoted(write):
    means = {('krum', 'alie'): 'stall', ('median', 'alie'): 0.6}
    means |= {('krum', 'ipm'): 'stall', ('median', 'ipm'): 0.9}
    study = write(means, vary='adversary.workers.attack', compare={'by': 'worst_accuracy'})
    assert 'With the alie attack, median reached an accuracy of 0.600.' in text_of(study)


def test_a_stall_does_not_remove_the_doubt_on_a_lead(make_study, tmp_path):
    results = {(name, n): [0.8] for name in ('krum', 'median', 'mean') for n in (0, 2)}
    for run in make_study(results | {('krum', 2): [0.9]}, by='final_accuracy', vary=ATTACKERS).runs:
        if (run.variant, run.vary[ATTACKERS]) == ('mean', 2):
            note(run.folder, status='failed', stalled=True, error='The simulation stalled.')
    text = text_of(Study.of(load(tmp_path / 'runs')))
    assert text.endswith('0.800 for median. Significance was not tested (needs 5 seeds).')


def test_a_variant_just_above_chance_keeps_its_value(write):
    lines = sweep(mean=(0.9, 0.8, 'chance'), krum=(0.9, 'chance', 0.2), median=(0.9, 0.8, 0.7))
    assert '0.700 for median and 0.200 for krum.' in text_of(write(lines))


def test_a_survivor_does_not_win_by_luck(make_study):
    results = {(name, n): seeds(0.8) for name in ('krum', 'median', 'mean') for n in (0, 2)}
    results |= {('mean', 2): [None] * 5, ('krum', 2): [0.9, 0.7, 0.85, 0.75, 0.85]}
    assert text_of(make_study(results, by='final_accuracy', vary=ATTACKERS)) == (
        'Mean diverged at 2 Byzantine nodes. There, final accuracy was 0.810 for krum and 0.800 '
        'for median. The lead is not significant.'
    )


def test_a_condition_under_which_all_variants_stall_keeps_its_column(write):
    table = brief(write(sweep(krum=(0.9, 'stall', 0.8), median=(0.95, 'stall', 0.9)))).table
    assert table.head == [f'{count} Byzantine nodes' for count in COUNTS]
    assert [row.cells[1].text for row in table.rows] == ['stalled'] * 2


def test_a_survivor_that_failed_elsewhere_learned_only_under_its_condition(write):
    lines = sweep(mean=(0.9, 'divergence', 'divergence'), median=(0.9, 0.8, 'chance'))
    assert 'At 2 Byzantine nodes, median reached an accuracy of 0.800.' in text_of(write(lines))


def test_equal_results_and_results_at_chance_are_not_the_best(write):
    study = write(sweep(krum=(0.9, 0.8, 0.09), median=(0.9 + 1e-7, 0.9, 0.08)))
    krum, median = ([cell.text for cell in row.cells] for row in brief(study).table.folded[0].rows)
    assert [krum[0], median[0], median[1], krum[2]] == ['same', 'same', 'best', 'at chance']
    assert median[2] == 'at chance'


def test_equal_results_beside_a_failure_are_given_once(write):
    study = write(sweep(krum=(0.9, 0.8, 'stall'), median=(0.9, 0.8, 'stall')))
    assert text_of(study).endswith('krum and median reached an accuracy of 0.800.')


def test_a_variant_that_was_stopped_at_chance_is_not_undecided(make_study):
    results = {'krum': seeds(1.0), 'mean': [None] * 5}
    study = make_study(results, stopped=0.5, beside={'rounds': 20})
    for run in study.runs:
        run.manifest['commonest'] = CHANCE
        run.summary['test_accuracy'] = CHANCE if run.variant == 'mean' else 0.9
    assert 'at chance' in [cell.text for cell in brief(study).table.rows[1].cells]


def test_the_survivors_of_a_single_condition_are_still_ranked(write):
    study = write({'ring': 'stall', 'mean': 'divergence', 'krum': 0.8, 'median': 0.9})
    assert text_of(study) == (
        'Ring stalled and mean diverged. Median had the highest final accuracy: 0.900, '
        'versus 0.800 for krum.'
    )
    assert [row.cells[0].text for row in brief(study).table.rows][2:] == ['diverged', 'stalled']


def test_a_run_that_failed_for_another_reason_did_not_stall(write):
    study = write({'ring': 'stall', 'median': 0.9})
    for run in study.aside:
        del run.manifest['stalled']
    assert 'stalled' not in text_of(study)


def test_a_crossing_follows_the_change_from_a_baseline_value(write):
    study = write(sweep(krum=(0.9, 0.9, 0.9), median=(0.95, 0.95, 0.85)), compare={'baseline': 0})
    assert text_of(study).startswith('Median led at 0 and 2 Byzantine nodes, and krum at 4.')


@pytest.mark.parametrize(('count', 'shown'), [(1, ('0.9113', '0.9111')), (5, ('0.9133', '0.9131'))])
def test_a_tiny_significant_difference_shows_only_in_the_table(make_study, count, shown):
    results = {'krum': seeds(0.9131)[:count], 'bulyan': seeds(0.9133)[:count]}
    study = make_study(results, by='final_accuracy', drawn=count > 1)
    expected = f'Bulyan and krum had about the same final accuracy: {shown[0]}.'
    assert text_of(study) == expected
    assert tuple(row.cells[0].text[:6] for row in brief(study).table.rows) == shown


def test_a_skipped_cell_does_not_hide_a_collapse(write):
    means = sweep(krum=(0.6, 0.85, 0), median=(0.9, 0.9, 0.4))
    del means['krum', 4]
    assert 'Median fell far behind in accuracy at 4' in text_of(write(means))


@pytest.mark.parametrize('count', [2, 3])
def test_untested_values_that_are_shown_as_equal_have_no_winner(make_study, count):
    results = {'krum': seeds(0.9131)[:count], 'bulyan': seeds(0.9133)[:count]}
    study = make_study(results, by='final_accuracy', drawn=count > 1)
    assert re.match(r'Bulyan and krum had the same final accuracy: 0\.91\d\.$', text_of(study))
    assert not brief(study).table.has_bold


@pytest.mark.parametrize(
    'name', ['x link.bandwidth', 'x final test loss', 'x a test accuracy of 0.9', 'x; <b>no `f`']
)
def test_a_name_is_given_as_it_was_written(make_study, name):
    results = {
        (n, value): seeds(1 + (n == 'b')) for n in (name, 'b') for value in ('1 b/s', '2 b/s')
    }
    assert f'{name} led at' in text_of(make_study(results, vary='cluster.link.bandwidth'))


def test_a_sentence_has_the_unit_of_the_table(make_study):
    study = make_study({'fast': [1777.0], 'slow': [24898.0]}, drawn=False)
    assert [row.cells[0].text for row in brief(study).table.rows] == ['0.494 h', '6.92 h']
    assert text_of(study).endswith('first: 0.494 h, versus 6.92 h for slow.')


def test_long_names_hide_no_failure_and_no_survivor(write):
    names = [f'a variant with a long name {k}' for k in range(6)]
    lines = {name: (0.9, 0.9, 'chance' if k < 3 else 0.1 * k + 0.2) for k, name in enumerate(names)}
    assert re.findall(r'name (\d)', text_of(write(sweep(**lines)))) == [*'01253']
