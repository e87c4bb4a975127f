"""Tables of devices, availability traces that repeat, and latency tables that are not square."""

from itertools import islice
from math import inf

import pytest

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.cluster.failures.availability import read_trace
from bosphorus.simulator.cluster.failures.churn import _gaps, _repeated, check_churn
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.scenario.load import load_text
from bosphorus.topologies.device_table import device_table
from bosphorus.topologies.latencies import latency_matrix


@pytest.fixture
def written(tmp_path):
    def write(text):
        (tmp_path / 'table.csv').write_text(text)
        return str(tmp_path / 'table.csv')

    return write


def test_each_row_is_a_client_and_missing_columns_come_from_the_scenario(written):
    path = written(
        'device,Speed,upload (Mb/s),latency [ms]\n0,2 GFLOPS,8,30\n1,1 GFLOPS,1 Gb/s,0\n'
    )
    graph = device_table(path=path)
    network = Network.of(graph, hosts=3, bandwidth=7.0, latency=0.5)
    assert [graph.nodes[client]['speed'] for client in (0, 1)] == [2e9, 1e9]
    assert network.bandwidth.tolist() == [1e6, 7.0, 1.25e8, 7.0, 7.0, 7.0]
    assert network.latency.tolist() == [0.03, 0.03, 0.0, 0.0, 0.5, 0.5]


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('upload\n8 Mb/s\n8\n', r'table\.csv:3: upload: .*unit'),
        ('upload (Mb/s),latency (ms)\n0,1\n', r'table\.csv:2: upload: '),
        ('upload (Mb/s),latency (ms)\n8,\n', r'table\.csv:2: latency: Expected a value'),
        ('uplod,speed\n8 Mb/s,1 GFLOPS\n', "Did you mean 'upload'"),
        ('a,b\n1,2\n', 'Expected a header'),
        ('upload,speed\n', 'has no devices'),
    ],
)
def test_bad_tables_are_rejected(written, text, message):
    with pytest.raises(TopologyError, match=message):
        device_table(path=written(text))


@pytest.mark.parametrize(
    ('column', 'rate'), [('upload', 1e6), ('bandwidth', 1e6), ('download', 5e6)]
)
def test_the_default_upload_rate_does_not_replace_the_table(written, column, rate):
    path = written(f'{column},latency\n8 Mb/s,1 ms\n8 Mb/s,1 ms\n')
    cluster = f"topology: {{device_table: {{path: '{path}'}}}}, link: {{upload: 40 Mb/s}}"
    training = 'training: {collective: {algorithm: ring, bytes: 1 B}}'
    [spec] = load_text(f'cluster: {{{cluster}}}\n{training}')
    network = build_setup(spec.scenario).info.network
    assert network.bandwidth[::2].tolist() == [rate, rate, 5e6]


@pytest.mark.slow
def test_a_table_of_100_000_clients(written):
    rows = ''.join(f'{k + 1},{k + 8},{k % 90}\n' for k in range(100_000))
    graph = device_table(path=written('speed (MFLOPS),bandwidth (kb/s),latency (ms)\n' + rows))
    assert graph.edges[99_999, 100_001] == {'latency': 0.009, 'bandwidth': 100_007 * 125}


def test_the_header_of_an_availability_trace_may_have_units(written):
    trace = read_trace(written('device,from (h),to [min]\n0,0.5,90\n1,10 s,\n'))
    assert trace == {0: [(1800.0, 5400.0)], 1: [(10.0, inf)]}


@pytest.mark.parametrize(
    ('absences', 'expected'),
    [
        ([(2.0, 3.0)], [(2, 3), (12, 13), (22, 23)]),
        ([(8.0, inf)], [(8, 10), (18, 20), (28, 30)]),
        ([*_gaps([(2.0, 3.0)])], [(0, 2), (3, 12), (13, 22)]),
        ([*_gaps([(0.0, 10.0)])], []),
        ([(0.0, 10.0)], [(0, inf)]),
    ],
)
def test_a_trace_repeats_without_a_return_at_the_end_of_the_period(absences, expected):
    assert list(islice(_repeated(absences, 10.0), 3)) == expected


def test_a_trace_must_fit_its_period(written):
    with pytest.raises(ValueError, match='Increase `period`'):
        check_churn(trace=written('device,from,to\n0,5,11\n'), period=10.0)


def test_hosts_with_only_a_row_or_a_column_are_estimated(written):
    path = written('from,a,b,column\na,,10,30\nb,12,,50\nrow,7,40,\n')
    with pytest.raises(TopologyError, match='missing: estimate'):
        latency_matrix(path=path, measured='one_way', unit='ms')
    graph = latency_matrix(path=path, measured='one_way', unit='ms', missing='estimate')
    assert [graph.nodes[host]['label'] for host in range(4)] == ['a', 'b', 'row', 'column']
    assert graph.edges[4, 6]['latency'] == pytest.approx(0.007)
    assert graph.edges[6, 7]['latency'] == pytest.approx(0.037)


@pytest.mark.parametrize('names', ['name,name', 'Name,NAME'])
def test_the_first_of_two_name_columns_labels_the_devices(written, names):
    with collect_warnings() as warnings:
        graph = device_table(path=written(f'{names},speed\nphone,owner,2 GFLOPS\n'))
    assert (graph.nodes[0]['name'], graph.nodes[0]['speed']) == ('phone', 2e9)
    assert 'Ignored' in str(warnings)
