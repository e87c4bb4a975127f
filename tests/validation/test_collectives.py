"""What was measured on real sockets is predicted, and the manual says how well."""

import runpy
from pathlib import Path

import pytest

HERE = Path(__file__).parent


@pytest.fixture(scope='module')
def validation():
    script = runpy.run_path(str(HERE / 'collectives.py'))
    rows = script['compared']()
    return rows, script['table'](rows)


def test_manual_has_the_current_collectives_table(validation):
    assert validation[1] in (HERE / 'README.md').read_text('utf-8')


def test_large_collectives_are_within_4_percent(validation):
    rows, _ = validation
    off = (rows['measured'] / rows['predicted'] - 1).abs()
    excused = rows['operation'].str.startswith('Open MPI') | rows['note'].str.contains('dropped')
    large = (rows['bytes'] >= 1e6) & ~excused
    assert large.sum() == 12
    assert off[large].max() < 0.04
