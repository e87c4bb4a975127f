"""`variants.csv` has the values of the main table, under headings that name the metric."""

import numpy as np
import pandas as pd
import pytest

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.page import brief
from bosphorus.analysis.report.study import Study

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SCENARIO = {
    'stop': {'rounds': 12},
    'evaluate': {'every': '1 round', 'target': 0.5},
    'cluster': {
        'topology': {'star': {'workers': 5, 'servers': 1}},
        'device': {'speed': '10 Mflop/s'},
        'stragglers': {'lognormal': {'sigma': 0.5}},
    },
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 1.0}}},
    'training': 'parameter_server',
}
VARIANTS = {'server': {}, 'ring': {'training': 'all_reduce'}}
RULES = ('mean', 'median')


def export(folder, **sections):
    """Return the runs, the main table and `variants.csv`."""
    results = bosphorus.run(SCENARIO | sections, out=folder, progress=False, jobs=1)
    results.report(folder / 'report.html')
    table = brief(Study.of(load([run.folder for run in results.runs]))).table
    return results.runs, table, pd.read_csv(folder / 'report-data/variants.csv', index_col=0)


def assert_same(value, cell):
    if isinstance(value, str) or pd.isna(value):
        assert cell.text == ('' if pd.isna(value) else value)
    else:
        assert value == pytest.approx(cell.value.mean)


def test_a_list_has_each_column_with_the_same_value(tmp_path):
    runs, table, csv = export(tmp_path, variants=VARIANTS, vary={'seed': [1, 2, 3]})
    assert {'rounds', 'time per round', 'bytes to target'} < {*table.head}
    for row in table.rows:
        for heading, cell in zip(table.head, row.cells, strict=True):
            value = csv.loc[row.name, heading.removeprefix('mean ')]
            assert_same(value, cell)
        own = [run.summary for run in runs if run.variant == row.name]
        paces = [summary['time_to_target'] / summary['rounds_to_target'] for summary in own]
        columns = [f'time per round{suffix}' for suffix in ('', ', deviation', ', seeds')]
        assert csv.loc[row.name, columns].tolist() == pytest.approx(
            [np.mean(paces), np.std(paces, ddof=1), 3]
        )


def test_a_sweep_names_the_metric_and_the_condition(tmp_path):
    runs, _, csv = export(
        tmp_path,
        adversary={'workers': {'attack': 'sign_flip'}},
        variants={
            rule: {'training': {'parameter_server': {'aggregation': rule}}} for rule in RULES
        },
        vary={'adversary.workers.count': [0, 2]},
        compare={'by': 'final_accuracy'},
    )
    for run in runs:
        heading = f'final test accuracy at {run.vary["adversary.workers.count"]} Byzantine nodes'
        assert csv.loc[run.variant, heading] == pytest.approx(run.summary['test_accuracy'])


def test_a_sweep_of_one_variant_has_the_other_columns_of_its_table(tmp_path):
    vary = {'cluster.link.latency': ['1 ms', '10 ms']}
    _, table, csv = export(tmp_path, vary=vary, compare={'by': 'time_to_target'})
    assert 'time per round' in table.head
    for row in table.rows:
        for heading, cell in zip(table.head, row.cells, strict=True):
            [value] = csv[f'{heading} at a latency of {row.name}']
            assert_same(value, cell)
