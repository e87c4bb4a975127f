"""A table with one pair of hosts per row is read, at the latest after the advised change."""

import re

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.simulator.training.basics.overlays import fixed_overlays

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

MILLISECONDS = {(0, 1): 40, (0, 2): 110, (1, 2): 100}
HOSTS = [
    ('oslo', 'rome', 'lima'),
    ('0', '1', '2'),
    ('node1', 'node2', 'node3'),
    ('10.0.0.1', '10.0.0.2', '10.0.0.3'),
]
LAYOUTS = {
    'node1,node2,latency (ms)': '{},{},{}',
    'node1 node2 latency(ms)': '{} {} {}',
    'site,site,Latency [ms]': '{},{},{}',
    'source,target,latency_ms': '{},{},{}',
    'a,b,latency': '{},{},{}',
    'a,b,ms': '{},{},{}',
    'a,b,delay': '{},{},{} ms',
    'Site A;Site B;delay_ms': '{};{};{},0',
    'a\tb\tdelay (us)\tbw_mbps': '{}\t{}\t{}000\t80',
    ',a,b,delay (ms)': '7,{},{},{}',
    'latency (ms),a,b,remark': '{2},{0},{1},',
}


@pytest.fixture
def write(tmp_path):
    def write_table(header, row='{},{},{}', hosts=HOSTS[0], more=''):
        rows = [row.format(hosts[u], hosts[v], time) for (u, v), time in MILLISECONDS.items()]
        (tmp_path / 'links.csv').write_text('\n'.join([header, *rows, more]))
        return str(tmp_path / 'links.csv')

    return write_table


def milliseconds(graph):
    lengths = dict(nx.shortest_path_length(graph, weight='latency'))
    return {(u, v): round(1000 * lengths[u][v], 6) for u, v in MILLISECONDS}


@pytest.mark.parametrize('hosts', HOSTS)
@pytest.mark.parametrize(('header', 'row'), [*LAYOUTS.items(), ('a b delay (ms)', '{} {} {}')])
def test_an_edge_list_keeps_its_latencies(write, header, row, hosts):
    try:
        graph = TOPOLOGIES['file'](path=write(header, row, hosts), largest_component=True)
    except TopologyError as error:
        advised = re.search('Replace the header with `(.+?)`', str(error))[1]
        graph = TOPOLOGIES['file'](path=write(advised, row, hosts))
    assert milliseconds(graph) == MILLISECONDS


@pytest.mark.parametrize('hosts', HOSTS)
@pytest.mark.parametrize(('header', 'row'), LAYOUTS.items())
def test_latency_matrix_reads_pairs(write, header, row, hosts):
    path = write(header, row, hosts)
    graph = TOPOLOGIES['latency_matrix'](path=path, measured='one_way', unit='ms')
    assert milliseconds(graph) == MILLISECONDS
    assert tuple(graph.nodes[host]['label'] for host in range(3)) == hosts


def test_round_trips_are_halved_by_the_advised_topology(write):
    path = write('a,b,rtt_ms', more='rome,oslo,60')
    with pytest.raises(TopologyError, match='`latency_matrix`, and add `measured: round_trip`'):
        TOPOLOGIES['file'](path=path)
    link = TOPOLOGIES['latency_matrix'](path=path, measured='round_trip').edges[3, 4]
    assert (link['latency'], link['back']['latency']) == (0.02, 0.03)


def test_a_header_without_any_known_word_is_suspected(write):
    with pytest.raises(TopologyError, match='If those are column names'):
        TOPOLOGIES['file'](path=write('von,nach,Dauer'))


@pytest.mark.parametrize(
    ('table', 'message'),
    [
        ({'header': '', 'more': 'oslo,rome,7'}, ':5: .* already on line 2'),
        ({'header': 'a,b,value', 'more': 'oslo,pune,7'}, "'rome' to 'pune'.*missing: estimate"),
        ({'header': 'a,b,rtt', 'more': 'oslo,,7'}, ':5: A host has an empty name'),
        ({'header': 'a,b,min,max', 'row': '{},{},{},200'}, "found 'min', 'max'"),
    ],
)
def test_unclear_pairs_are_rejected(write, table, message):
    with pytest.raises(TopologyError, match=message):
        TOPOLOGIES['latency_matrix'](path=write(**table), measured='one_way', unit='ms')


def test_a_pair_without_a_measurement_can_be_estimated(write):
    path = write('a,b,delay (ms)', more='rome,oslo,NaN')
    graph = TOPOLOGIES['latency_matrix'](path=path, measured='one_way', missing='estimate')
    assert milliseconds(graph) == MILLISECONDS


@pytest.mark.parametrize('hosts', HOSTS[:2])
@pytest.mark.parametrize(
    ('header', 'row'),
    [
        *LAYOUTS.items(),
        ('u v delay (ms)', '{} {} {}'),
        ('u v rtt [ms]', '{} {} {}'),
        ('a,b,rtt', '{},{},{}'),
        ('source,target,latency,latency_ms', '{0},{1},{2} ms,{2}'),
        ('Bandwidth between sites (2024)', '{} {} {}'),
        ('source,target,latency_ms,latency_us', '{0},{1},{2},{2}000'),
    ],
)
def test_an_overlay_needs_no_units(write, header, row, hosts):
    rng = np.random.default_rng(0)
    overlay = fixed_overlays.file(3, rng, 0, path=write(header, row, hosts))
    assert set(overlay.edges) == set(MILLISECONDS)


@pytest.mark.parametrize('hosts', HOSTS[:2])
@pytest.mark.parametrize(
    ('header', 'row'),
    [
        ('u v delay (ms)', '{} {} {}ms'),
        ('Latency between our sites (2024)', '{} {} {}ms 1'),
    ],
)
def test_latencies_with_units_need_no_other_header(write, header, row, hosts):
    assert milliseconds(TOPOLOGIES['file'](path=write(header, row, hosts))) == MILLISECONDS


@pytest.mark.parametrize(
    ('name', 'cell'), [('delay', '{}'), ('delay', '{} ms'), ('delay_us', '{}000')]
)
def test_the_warning_about_an_unused_delay_gives_its_new_name(write, name, cell):
    row = '{},{},' + cell
    [warning] = TOPOLOGIES['file'](path=write(f'source,target,{name}', row)).graph['unused']
    advised = re.search('rename it to `(.+?)`', warning)[1]
    graph = TOPOLOGIES['file'](path=write(f'source,target,{advised}', row))
    assert milliseconds(graph) == MILLISECONDS


@pytest.mark.parametrize('position', range(3))
@pytest.mark.parametrize('name', ['ping-host', 'Jackson MS', 'delay'])
@pytest.mark.parametrize(
    'text',
    [
        '{},{},{}\n0,40,110\n40,0,100\n110,100,0',
        '{},{},{}\n2,40,110\n40,1,100\n110,100,3.5',
        '{},{},{}\n-,40,110\n,-,100\n,,-',
        '{},{},{}\nNaN,40,110\n40,NaN,100\n110,100,NaN',
        '{},{},{}\n0 ms,40 ms,0.11 s\n40 ms,0 ms,0.1 s\n0.11 s,0.1 s,0 ms',
        '{};{};{}\n0,5;40,0;110\n40,0;0,5;100\n110;100;0,5',
        ',{},{},{}\n0,0,40,110\n1,40,0,100\n2,110,100,0',
        ',{0},{1},{2}\n{0},0,40,110\n{1},40,0,100\n{2},110,100,0',
        '{},0,40,110\n{},40,0,100\n{},110,100,0',
    ],
)
def test_a_host_of_a_matrix_may_be_named_like_a_latency(tmp_path, text, name, position):
    hosts = ['oslo', 'rome']
    hosts.insert(position, name)
    file = tmp_path / 'matrix.csv'
    file.write_text(text.format(*hosts))
    graph = TOPOLOGIES['latency_matrix'](path=str(file), measured='one_way', unit='ms')
    assert milliseconds(graph) == MILLISECONDS
    assert [graph.nodes[host]['label'] for host in range(3)] == hosts


def test_three_pairs_with_a_small_diagonal_are_no_matrix(tmp_path):
    file = tmp_path / 'pairs.csv'
    file.write_text('a,b,ms\n0,1,5\n2,0,6\n1,2,1')
    graph = TOPOLOGIES['latency_matrix'](path=str(file), measured='one_way')
    assert milliseconds(graph) == {(0, 1): 5, (0, 2): 6, (1, 2): 1}
