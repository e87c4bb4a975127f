"""`Results.table` warns if some runs lack a table."""

import pytest

import bosphorus
from bosphorus import BosphorusWarning
from tests.analysis.recomputed.stored import BASE
from tests.recorded_warnings import recorded_warnings

pytestmark = pytest.mark.slow


def run_pair(second, out):
    scenario = BASE | {'training': 'fedavg', 'variants': {'first': {}, 'second': second}}
    with recorded_warnings():
        return bosphorus.run(scenario, out=out, progress=False, jobs=1)


@pytest.mark.parametrize(
    ('second', 'table', 'reason'),
    [
        ({'training': 'local'}, 'updates', 'record_inputs'),
        ({'record': {'metrics': False}}, 'confusion', 'record.metrics'),
        ({'record': {'messages': False}}, 'messages', 'turns it off'),
    ],
)
def test_a_missing_table_warns_with_its_reason(tmp_path, second, table, reason):
    results = run_pair(second, tmp_path)
    with pytest.warns(BosphorusWarning, match=f'1 of 2 runs.*{reason}'):
        assert set(results.table(table)['variant']) == {'first'}
    with recorded_warnings() as caught:
        results.table('spans')
        results.table('critical')
    assert not caught
