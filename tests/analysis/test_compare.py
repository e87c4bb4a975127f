from __future__ import annotations

import numpy as np
import pytest

from analysis.compare import compare
from analysis.load import load


@pytest.fixture(scope='module')
def compared(study):
    return compare(study)


def test_runs_stand_side_by_side_with_their_seeds(compared, healthy):
    table = compared.table().set_index(['variant', 'measure'])
    ring = [run.summary['bytes'] for run in load(healthy).runs if 'ring' in run.variant]
    row = table.loc['ring all-reduce', 'bytes_sent']

    assert row['seeds'] == 2
    assert row['mean'] == pytest.approx(np.mean(ring))
    assert row['interquartile_mean'] == pytest.approx(np.mean(ring))
    assert np.isnan(row['low'])  # of two seeds
    assert row['front']
    assert not table.loc['parameter server', 'bytes_sent']['front']


def test_what_differs_is_spelled_out(compared):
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


def test_what_is_no_part_of_it_is_named(compared):
    reasons = {skipped.folder.name: skipped.reason for skipped in compared.skipped}
    assert reasons['unfinished'] == 'The run did not finish (status: interrupted).'
    assert 'holiday pictures' in reasons


def test_unknown_variants_are_told_which_there_are(compared):
    with pytest.raises(KeyError, match='Valid variants: parameter server, ring all-reduce'):
        compared['tree']


def test_nothing_compares_with_nothing(tmp_path):
    assert compare(tmp_path).groups == ()
    assert compare(tmp_path).table().empty
