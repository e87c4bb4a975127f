"""`Results.table` warns if earlier runs of a study lack a table or a column."""

import shutil

import pytest

import bosphorus
from bosphorus import BosphorusWarning
from tests.analysis.recomputed.stored import BASE
from tests.compatibility.conftest import FORMAT3_RELEASE
from tests.recorded_warnings import recorded_warnings


@pytest.mark.slow
def test_columns_and_tables_that_earlier_runs_lack_are_named(releases, tmp_path):
    shutil.copytree(releases / FORMAT3_RELEASE / 'runs' / 'sharded', tmp_path / 'sharded')
    with recorded_warnings():
        bosphorus.run(BASE | {'training': 'all_reduce'}, out=tmp_path, progress=False)
        results = bosphorus.load(tmp_path)
    with pytest.warns(BosphorusWarning, match='`carried_bytes`.*4 of 5 runs'):
        results.table('messages')
    with pytest.warns(BosphorusWarning, match='4 of 5 runs. An earlier version'):
        results.table('updates')
