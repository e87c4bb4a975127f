"""Every table reader gives the same result with and without the row index that pandas saves."""

import re

import numpy as np
import pandas as pd
import pytest
from ruamel.yaml import YAML

from bosphorus.simulator.calibration.tables import Overrides, read_rows
from bosphorus.simulator.cluster.failures.availability import read_trace
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.placement.files import csv as read_operations
from bosphorus.simulator.registry import DATA, TOPOLOGIES
from tests.simulator.learning.data.test_huggingface import datasets  # noqa: F401 - a fixture

TABLE = pd.DataFrame(np.random.default_rng(0).normal(size=(20, 2)), columns=['a', 'b'])
TABLE['label'] = np.arange(20) % 2
SHUFFLED = TABLE.sample(frac=1, random_state=0)
FRAMES = {
    'shuffled': SHUFFLED,
    'concatenated': pd.concat([TABLE, TABLE]),
    'labels': TABLE.rename(index='r{}'.format),
    'dates': TABLE.set_index(pd.date_range('2020', periods=20)),
    'two levels': pd.concat([TABLE, TABLE], keys=[1, 2]),
    'text level': pd.concat([TABLE, TABLE], keys=['p', 'q']),
    'moved': SHUFFLED.assign(**{'Unnamed: 4': SHUFFLED.index}),
    'saved twice': SHUFFLED.reset_index(names='Unnamed: 0'),
}


def inputs_of(loader, file, frame, *, index=True, **options):
    getattr(frame, f'to_{file.suffix[1:]}')(file, index=index)
    with collect_warnings() as warnings:
        data = DATA[loader](path=str(file), target='label', **options)
    return data.train.inputs, ' '.join([*warnings, *data.notes])


@pytest.mark.usefixtures('datasets')
@pytest.mark.parametrize('frame', FRAMES.values(), ids=FRAMES)
@pytest.mark.parametrize(
    ('loader', 'name'), [('csv', 'a.csv'), ('huggingface', 'a.csv'), ('huggingface', 'a.parquet')]
)
def test_a_dataset_does_not_train_on_the_index(tmp_path, loader, name, frame):
    inputs, warnings = inputs_of(loader, tmp_path / name, frame)
    expected, _ = inputs_of(loader, tmp_path / name, frame[TABLE.columns], index=False)
    np.testing.assert_array_equal(inputs, expected)
    assert 'index' not in warnings


@pytest.mark.usefixtures('datasets')
def test_a_named_index_is_dropped_unless_it_is_listed_as_an_input(tmp_path):
    frame, file = SHUFFLED.rename_axis('id'), tmp_path / 'a.parquet'
    assert inputs_of('huggingface', file, frame)[0].shape[1] == 2
    assert inputs_of('huggingface', file, frame, inputs=['id', 'a', 'b'])[0].shape[1] == 3


@pytest.mark.usefixtures('datasets')
@pytest.mark.parametrize('loader', ['csv', 'huggingface'])
@pytest.mark.parametrize(
    ('name', 'values'),
    [
        ('Id', SHUFFLED.index),
        ('PassengerId', SHUFFLED.index // 5),
        ('Index', 10_000 + 7 * SHUFFLED.index),
        ('patient_id', [0, *range(19)]),
        ('patient_no', [0, *range(19)]),
    ],
)
def test_a_possible_id_is_rejected_until_it_is_dropped_or_kept(tmp_path, loader, name, values):
    file, frame = tmp_path / 'a.csv', TABLE.set_axis(pd.Index(values, name=name))
    with pytest.raises(DataError, match=f"may be ids \\('{name}'\\)") as caught:
        inputs_of(loader, file, frame)
    leaving_out, keeping = map(YAML(typ='safe').load, re.findall('`(.*?: .*?)`', str(caught.value)))
    expected, _ = inputs_of(loader, file, frame, index=False)
    np.testing.assert_array_equal(inputs_of(loader, file, frame, **leaving_out)[0], expected)
    inputs, warnings = inputs_of(loader, file, frame, **keeping)
    np.testing.assert_array_equal(inputs[:, 1:], expected)
    assert name not in warnings


def test_a_possible_id_in_categories_is_kept(tmp_path):
    frame = TABLE.assign(store_id=np.arange(20) % 3)
    assert inputs_of('csv', tmp_path / 'a.csv', frame, categories=['store_id'])[0].shape[1] == 5


def test_a_sorted_column_with_few_values_is_no_id(tmp_path):
    frame = TABLE.assign(year=2000 + np.arange(20) // 4)
    assert inputs_of('csv', tmp_path / 'a.csv', frame)[0].shape[1] == 3


def test_row_numbers_that_restart_in_each_file_are_rejected(tmp_path):
    for name, rows in ('a', 1), ('b', 20), ('test', 4):
        TABLE[:rows].rename_axis('n').to_csv(tmp_path / f'{name}.csv')
    a, b, test = (str(tmp_path / f'{name}.csv') for name in ('a', 'b', 'test'))
    with pytest.raises(DataError, match=r"`drop: \['a', 'n'\]`"):
        DATA['csv'](path=[a, b], test_path=test, target='label', drop=['a'])


def test_an_unnamed_column_of_measurements_is_kept(tmp_path):
    inputs, _ = inputs_of('csv', tmp_path / 'a.csv', TABLE.rename(columns={'a': ''}), index=False)
    assert inputs.shape[1] == 2


def edges_of(topology, **options):
    return lambda path: list(TOPOLOGIES[topology](path=path, **options).edges(data=True))


@pytest.mark.parametrize(
    ('read', 'columns'),
    [
        (edges_of('file'), {'source': ['p', 'q'], 'target': ['q', 'r']}),
        (edges_of('device_table'), {'bandwidth': ['1 Gb/s', '2 Gb/s']}),
        (
            edges_of('latency_matrix', measured='one_way'),
            {'site': ['p', 'q'], 'p': ['0 ms', '7 ms'], 'q': ['7 ms', '0 ms']},
        ),
        (
            edges_of('latency_matrix', measured='one_way'),
            {'p': ['0 ms', '7 ms'], 'q': ['7 ms', '0 ms']},
        ),
        (read_trace, {'device': [0, 1], 'from': [0, 5], 'to': [9, 8]}),
        (
            lambda path: read_rows(path, Overrides()),
            {'gpus': [8, 16], 'gpus_per_node': 8, 'bytes': 1024, 'time_us': [12.5, 30]},
        ),
    ],
)
@pytest.mark.parametrize('rows', [[0, 1], [1, 2]], ids=['pandas', 'R'])
def test_a_table_of_the_cluster_ignores_the_index(tmp_path, read, columns, rows):
    results = []
    for index in False, True:
        pd.DataFrame(columns, rows).to_csv(tmp_path / 'a.csv', index=index)
        with collect_warnings():
            results.append(read(str(tmp_path / 'a.csv')))
    assert results[0] == results[1]


def test_an_operation_graph_ignores_the_index(tmp_path):
    operations, edges = str(tmp_path / 'operations.csv'), str(tmp_path / 'edges.csv')
    pd.DataFrame({'id': ['a', 'b'], 'flops': [3, 5]}).to_csv(operations)
    pd.DataFrame({'source': ['b'], 'target': ['a']}).to_csv(edges)
    with collect_warnings():
        graph = read_operations(operations=operations, edges=edges)
    assert (graph.flops[graph.before].item(), graph.flops[graph.after].item()) == (5, 3)
