from __future__ import annotations

import numpy as np
import pytest

from bosphorus.analysis.compare import compare
from bosphorus.analysis.reading.load import load
from bosphorus.simulator.diagnostics.errors import BosphorusError
from tests.analysis.conftest import Log


@pytest.fixture(scope='module')
def compared(study):
    return compare(study)


def test_comparison_groups_runs_with_their_seeds(compared, healthy):
    table = compared.table().set_index(['variant', 'measure'])
    ring = [run.summary['bytes'] for run in load(healthy).runs if 'ring' in run.variant]
    row = table.loc['ring all-reduce', 'bytes_sent']

    assert row['seeds'] == 2
    assert row['mean'] == pytest.approx(np.mean(ring))
    assert row['interquartile_mean'] == pytest.approx(np.mean(ring))
    assert np.isnan(row['low'])  # of two seeds
    assert row['front']
    assert not table.loc['parameter server', 'bytes_sent']['front']


def test_comparison_lists_differing_settings(compared):
    assert ', '.join(compared.differs_in) == 'cluster.topology.star.servers, training'


def test_differences_are_paired_and_improvement_counts_pairs(compared):
    names = ('parameter server', 'ring all-reduce')
    pace = {
        name: [run.summary['simulated_seconds'] / 40 for run in compared[name].runs]
        for name in names
    }

    found = compared.difference('time_per_round', *names)
    assert found.value == pytest.approx(np.exp(np.mean(np.log(np.divide(*pace.values())))))
    assert not found.significant  # of two seeds
    wins = [a > b for a in pace[names[0]] for b in pace[names[1]]]
    assert compared.improvement('time_per_round', *names[::-1]) == np.mean(wins)


def test_skipped_folders_are_listed_with_reasons(compared):
    reasons = {skipped.folder.name: skipped.reason for skipped in compared.skipped}
    assert reasons['unfinished'] == 'The run did not finish (status: interrupted).'
    assert 'holiday pictures' in reasons


def test_an_unknown_variant_error_lists_the_valid_names(compared):
    with pytest.raises(KeyError, match='Valid variants: parameter server, ring all-reduce'):
        compared['tree']


def test_an_empty_folder_gives_an_empty_comparison(tmp_path):
    assert compare(tmp_path).groups == ()
    assert compare(tmp_path).table().empty


def write_curves(make, folder, **variants):
    """Write runs without a target from (seconds, accuracy) points, with one round per second."""
    for order, (variant, curves) in enumerate(variants.items()):
        for seed, points in enumerate(curves):
            log = Log()
            for second in range(points[-1][0] + 1):
                log.metric(second, second, 'round_seconds', 1.0)
            for second, accuracy in [(0, 0.1), *points]:
                log.metric(second, second, 'test_accuracy', accuracy)
                log.metric(second, second, 'bytes', 100 * second)
            end, accuracy = points[-1]
            make(
                folder / f'{variant}-{seed}',
                scenario=f'seed: {seed}',
                manifest={'variant': variant, 'seed': seed, 'order': order},
                summary={
                    'test_accuracy': accuracy, 'test_loss': 1.0, 'rounds': end,
                    'simulated_seconds': end, 'bytes': 100 * end,
                },
                tables={'metrics': log.columns('metrics')},
            )  # fmt: skip


COSTS = ['seconds_to_chosen_target', 'seconds_to_target', 'rounds_to_target', 'bytes_to_target']


@pytest.mark.slow
@pytest.mark.parametrize('by', COSTS)
def test_misses_of_a_chosen_target_count_against_a_variant(make, tmp_path, by):
    lucky = [[(2, 0.9)], *[[(50, 0.2)]] * 4]
    write_curves(make, tmp_path, lucky=lucky, steady=[[(9, 0.5), (10, 0.9)]] * 5)
    comparison = compare(tmp_path, by=by)
    assert comparison.table()['variant'].tolist() == ['steady', 'lucky']
    assert comparison.improvement(by, 'steady', 'lucky') == 0.8


@pytest.mark.slow
@pytest.mark.parametrize('by', COSTS)
@pytest.mark.parametrize(('last_miss', 'is_decided'), [(1, False), (30, True)])
def test_bounds_decide_the_cost_to_a_chosen_target(make, tmp_path, by, last_miss, is_decided):
    """A variant that was evaluated rarely may have reached the target right after its last miss."""
    rare = [[(last_miss, 0.5), (40 + seed, 0.9)] for seed in range(5)]
    write_curves(make, tmp_path, rare=rare, frequent=[[(9, 0.5), (10, 0.9)]] * 5)
    comparison = compare(tmp_path, by=by)
    difference = comparison.difference(by, 'rare', 'frequent')
    assert difference.value == (3200 if 'bytes' in by else 32)
    assert difference.significant == is_decided
    assert ('undecided' in repr(comparison)) != is_decided


def make_rewards(make, folder, **manifest):
    for variant, reward in {'good': 9.0, 'bad': 1.0}.items():
        own = {'variant': variant, 'compare': {'by': 'mean_reward'}, 'drawn': False}
        summary = {'mean_reward': reward, 'mean_staleness': reward}
        make(folder / variant, manifest=own | manifest, summary=summary)


def test_a_metric_without_a_direction_has_a_difference_but_no_ranking(make, tmp_path):
    make_rewards(make, tmp_path)
    assert compare(tmp_path).improvement('mean_staleness', 'good', 'bad') == 0
    assert 'declares no direction' in repr(compare(tmp_path))
    difference = compare(tmp_path).difference('mean_reward', 'good', 'bad')
    assert (difference.value, difference.significant) == (8, True)
    with pytest.raises(BosphorusError, match="best='highest'"):
        compare(tmp_path, by='mean_reward')
    with pytest.raises(BosphorusError, match="best='highest'"):
        compare(tmp_path).improvement('mean_reward', 'good', 'bad')
    stated = compare(tmp_path, by='mean_reward', best='highest')
    assert stated.improvement('mean_reward', 'good', 'bad') == 1


def test_runs_of_an_earlier_release_keep_the_direction_that_it_assumed(make, tmp_path):
    make_rewards(make, tmp_path, format=13)
    assert compare(tmp_path, by='mean_reward').table()['variant'].tolist() == ['bad', 'good']
    stated = compare(tmp_path, by='mean_reward', best='highest')
    assert stated.table()['variant'].tolist() == ['good', 'bad']
