"""What was measured on real sockets is predicted, and the manual says how well."""

import re
import runpy
from pathlib import Path

import pytest

import bosphorus
from tests.docs.manual import DOCS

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


def test_a_run_and_the_manual_state_the_same_errors_for_nccl(tmp_path):
    scenario = {
        'cluster': {'topology': {'gpu_nodes': {'workers': 8}}, 'device': 'A100'},
        'training': {'collective': {'algorithm': 'auto', 'bytes': '1 MB'}},
    }
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    manual = (DOCS / 'validation.md').read_text('utf-8')
    section = manual.partition('## NCCL all-reduce\n')[2].partition('\n#')[0]
    errors = re.compile(r'(?:\d+ to )?\d+ %').findall
    assert errors(' '.join(run.summary['collective']['margins'])) == errors(section) != []
