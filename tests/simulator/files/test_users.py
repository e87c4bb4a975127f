"""Each user of the table reader reads files as people save them, and reports what it assumes."""

import json
import math

import numpy as np
import pytest

from bosphorus.simulator.assembly.datasets import dataset_of
from bosphorus.simulator.cluster.failures.availability import read_trace
from bosphorus.simulator.diagnostics.errors import DataError, PlacementError, TopologyError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Task
from bosphorus.simulator.registry import DATA, MODELS, OPERATION_GRAPHS, TOPOLOGIES
from bosphorus.simulator.scenario.load import load_text


@pytest.fixture(params=['python', 'arrow'])
def write(request, tmp_path, monkeypatch):
    if request.param == 'arrow':
        monkeypatch.setattr('bosphorus.simulator.files.table.LARGE_BYTES', 0)

    def write_file(text, name='t.csv'):
        (tmp_path / name).write_text(text, encoding='utf-8')
        return str(tmp_path / name)

    return write_file


@pytest.fixture
def warnings():
    with collect_warnings() as messages:
        yield messages


def lines(header, rows):
    return '\n'.join([header, *(','.join(map(str, row)) for row in rows)])


def size(data):
    return len(data.train.inputs) + len(data.test.inputs)


@pytest.mark.parametrize('missing', ['refuse', 'drop', 'mean'])
def test_none_is_a_category_and_a_class(write, warnings, missing):
    rows = [
        (n / 7, 'none' if n % 4 else 'bank', ('none', 'mild', 'severe')[n % 3]) for n in range(120)
    ]
    data = DATA['csv'](path=write(lines('x,guarantor,pain', rows)), target='pain', missing=missing)
    assert (size(data), data.classes, data.task.inputs) == (120, ('mild', 'none', 'severe'), (3,))
    assert warnings == []


@pytest.mark.parametrize(
    ('missing', 'rows', 'expected'),
    [
        ('drop', 20, ["t.csv: Dropped 3 of 23 rows with missing values in 'x', 'y'."]),
        (
            'mean',
            22,
            [
                "t.csv: Dropped 1 of 23 rows with missing values in 'y'.",
                "t.csv: Filled in 2 of 23 rows with missing values in 'x'.",
            ],
        ),
    ],
)
def test_dropped_and_filled_rows_are_counted(write, warnings, missing, rows, expected):
    cells = [*((n / 3, n % 2) for n in range(20)), ('', 0), ('None', 1), (0.5, 'NA')]
    data = DATA['csv'](path=write(lines('x,y', cells)), target='y', missing=missing)
    assert (size(data), warnings) == (rows, expected)


def test_possible_ids_are_named_and_a_saved_index_is_dropped(write):
    rows = [(n, n * 7 % 20, 100 + n, f'p{n}', n / 3, n % 2) for n in range(20)]
    path = write(lines(',PatientId,number,code,valid,y', rows))
    with pytest.raises(DataError, match=r"`drop: \['PatientId', 'number', 'code'\]`"):
        DATA['csv'](path=path, target='y')
    assert DATA['csv'](path=path, target='y', keep_ids=True).task.inputs == (23,)


def test_labels_that_differ_in_punctuation_are_reported(write, warnings):
    rows = [(n / 3, ('no', 'yes')[n % 2] + '.' * (n >= 30)) for n in range(60)]
    DATA['csv'](path=write(lines('x,label', rows)), target='label')
    [warning] = warnings
    assert "('no', 'no.'; 'yes', 'yes.')" in warning


@pytest.mark.parametrize(
    ('header', 'target'),
    [
        ('Survey 2024,,\n,,\nx,z,label', 'label'),
        ('X,Z,Label', 'label'),
        ('', 3),
        ('', '3'),
        ('', -1),
    ],
)
def test_titles_letter_case_and_missing_headers_change_nothing(write, header, target):
    rows = [(n / 3, f'A{n % 5}', 1 + n % 2) for n in range(40)]
    clean = DATA['csv'](path=write(lines('x,z,label', rows)), target='label')
    data = DATA['csv'](path=write(lines(header, rows)), target=target)
    np.testing.assert_array_equal(data.train.inputs, clean.train.inputs)
    np.testing.assert_array_equal(data.train.targets, clean.train.targets)


def test_a_numeric_header_can_be_declared(write):
    path = write(lines('2019,2020', [(n / 3, n % 2) for n in range(20)]))
    assert size(DATA['csv'](path=path, target=-1, header=True)) == 20
    assert size(DATA['csv'](path=path, target='2020')) == 20
    with pytest.raises(DataError, match='has no header, so specify a position from 1 to 2'):
        DATA['csv'](path=path, target='label')


def test_channels_first_images_are_converted_or_rejected(tmp_path, warnings):
    images = np.random.default_rng(0).random((20, 3, 8, 8), np.float32)
    path = str(tmp_path / 'a.npz')
    np.savez(path, inputs=images, targets=np.arange(20) % 2)
    converted = DATA['npz'](path=path, layout='channels_first')
    np.testing.assert_array_equal(converted.train.inputs[0], images[0].transpose(1, 2, 0))
    assert warnings == []
    stored = DATA['npz'](path=path)
    assert warnings == []
    content = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'data': {'npz': {'path': path}}, 'model': 'cnn', 'optimizer': 'sgd'},
        'training': 'all_reduce',
    }
    [spec] = load_text(json.dumps(content))
    inputs = dataset_of(spec.scenario.learning, 0).train.inputs
    np.testing.assert_array_equal(inputs, converted.train.inputs)
    for task in (stored.task, Task((1, 28, 28), 2)):
        with pytest.raises(DataError, match='Set `layout: channels_first`'):
            MODELS['cnn'](task, pool_size=1)


@pytest.mark.parametrize(
    'text',
    [
        'source;target;bandwidth;latency\nOslo;Lima;125.000;0,05\n',
        'Links\nLatency (ms)\tTo\tFrom\tBandwidth [kB/s]\tOwner\n50\tLima\tOslo\t125\tus\n',
        'Oslo,Lima,50 ms,1 Mb/s,\n',
    ],
)
def test_edge_lists_in_any_dialect_agree(write, text):
    graph = TOPOLOGIES['file'](path=write(text))
    assert [node['label'] for node in graph.nodes.values()] == ['Oslo', 'Lima']
    assert graph.edges[0, 1] == {'bandwidth': 125e3, 'latency': 0.05}


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('source,target\na,b\n,b\n', 't.csv:3: The `source` cell is empty'),
        (',a,b\na,0,1\nb,1,0\n', 'Use the `latency_matrix` topology'),
    ],
)
def test_ambiguous_edge_lists_are_rejected(write, text, message):
    with pytest.raises(TopologyError, match=message):
        TOPOLOGIES['file'](path=write(text))


def test_similar_node_names_and_gaps_in_an_edge_list_are_reported(write, warnings):
    TOPOLOGIES['file'](path=write('source,target,latency\nOslo,Lima,1 ms\nLima,oslo,null\n'))
    assert "('Oslo', 'oslo')" in warnings[0]
    assert '`latency` is missing for 1 of 2 links. `cluster.link.latency`' in warnings[1]


def one_way_ms(path, **options):
    graph = TOPOLOGIES['latency_matrix'](path=path, measured='one_way', unit='ms', **options)
    return [round(graph.edges[ends]['latency'] * 1e3, 6) for ends in ((3, 4), (3, 5), (4, 5))]


@pytest.mark.parametrize(
    'text',
    [
        ',a,b,c,\na,0,210,90,\nb,210,0,250,\nc,90,250,0,\n',
        'RTT\nfrom/to;C;A;B;note\na;90,0;;210;x\nb;250;210;;y\nc;;90;250;z\n',
        'a,b,c\na,0,210,90\nb,210,0,250\nc,90,250,0\n',
        'a,b,c\n0,210,90\n210,0,250\n90,250,0\n',
        'a,0,210,90\nb,210,0,250\nc,90,250,0\n',
        'b,a,host,c\n210,0,a,90\n0,210,b,250\n250,90,c,0\n',
        '- 210 90\n210 - 250\n90 250 -\n',
        '0 210 90\n210 0 250\n90 250 0\n',
        ',0,1,2\n0,,210,90\n1,210,,250\n2,90,250,\n',
        ',a,b,c\na,,210,90\nb,,,250\nc,,,\n',
    ],
)
def test_matrices_in_any_dialect_agree(write, text):
    assert one_way_ms(write(text)) == [210, 90, 250]


def test_zeros_off_the_diagonal_are_estimated_and_reported(write, warnings):
    path = write(',Oslo,Lima,Cairo\nOslo,0,210,0\nLima,210,0,250\nCairo,0,250,0\n')
    assert one_way_ms(path, zeros='keep') == [210, 0, 250]
    assert warnings == []
    assert one_way_ms(path) == [210, 460, 250]
    assert 'Treated 2 off-diagonal zeros as unmeasured (first: Oslo to Cairo)' in warnings[0]


def test_empty_cells_are_estimated_on_request(write):
    assert one_way_ms(write(',a,b,c\na,0,NA,1\nb,7,0,2\nc,1,2,0\n'), missing='estimate') == [
        7,
        1,
        2,
    ]
    with pytest.raises(TopologyError, match="column 'c': No latency from 'a' to 'c' was measured"):
        one_way_ms(write(',a,b,c\na,0,7,0\nb,7,0,0\nc,0,0,0\n'))


@pytest.mark.parametrize(
    'text',
    [
        'Device,From,To,Reason\n0,1.25,2.5,battery\n1,3,,moved\n',
        'to;device;from\n2,5 s;0;1,25\nNA;1;3\n',
        '0,1.25,2.5\n1,3,\n',
    ],
)
def test_availability_traces_in_any_dialect_agree(write, text):
    assert read_trace(write(text)) == {0: [(1.25, 2.5)], 1: [(3.0, math.inf)]}


def test_operation_lists_in_any_dialect_agree(write, warnings):
    operations = write('Model\nFLOPs;ID;Line\n1,5 Gflop;a;12\n2.000;b;14\n', 'operations.csv')
    graph = OPERATION_GRAPHS['csv'](None, operations=operations, edges=write('a,b\n'))
    assert (graph.names, graph.flops.tolist(), graph.after.tolist()) == (
        ('a', 'b'),
        [1.5e9, 2000],
        [1],
    )
    assert "operations.csv: Ignored the unknown columns 'Line'." in warnings
    with pytest.raises(PlacementError, match=r'has no header\. Add a first line'):
        OPERATION_GRAPHS['csv'](None, operations=write('a,5\nb,7\n', 'o.csv'), edges=write('a,b\n'))


def test_a_null_cost_is_reported(write, warnings):
    content = {'nodes': [{'id': 'a', 'flops': None}, {'id': 'b', 'flops': '1 Gflop'}]}
    OPERATION_GRAPHS['json'](None, path=write(json.dumps(content), 'ops.json'))
    assert warnings == ["ops.json: `flops` is missing for 1 operation ('a'). Using 0 instead."]
