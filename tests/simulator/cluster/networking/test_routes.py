"""Networks as flat arrays, and the shortest routes through them."""

from dataclasses import replace

import networkx as nx
import numpy as np
import pytest
from cluster_reference.worlds import random_network
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.networking.routes import RouteTable
from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.registry import TOPOLOGIES

seeds = st.integers(0, 2**32 - 1)


def as_graph(network):
    graph = nx.DiGraph()
    ends = zip(network.source.tolist(), network.target.tolist(), strict=True)
    for link, (source, target) in enumerate(ends):
        graph.add_edge(source, target, link=link, latency=network.latency[link])
    return graph


@settings(max_examples=25, deadline=None)
@given(seed=seeds, routing=st.sampled_from(['shortest', 'ecmp']))
def test_every_route_is_a_shortest_one_if_all_nodes_may_relay(seed, routing):
    rng = np.random.default_rng(seed)
    nodes = int(rng.integers(2, 14))
    network = random_network(rng, nodes=nodes, extra=int(rng.integers(nodes)))
    graph, table = as_graph(network), RouteTable(replace(network, hosts=0), routing)
    for source in range(network.hosts):
        seconds = nx.single_source_dijkstra_path_length(graph, source, weight='latency')
        for target in range(network.hosts):
            number = table.of(source, target)
            links, route = table.links_of(number), table.routes[number]
            assert (route['source'], route['target'], route['hops']) == (source, target, len(links))
            assert route['latency'] == pytest.approx(network.latency[links].sum(), rel=1e-12)
            assert route['latency'] == pytest.approx(seconds[target], rel=1e-8)
            walk = [source, *network.target[links].tolist()]
            assert walk[-1] == target
            assert network.source[links].tolist() == walk[:-1]
            assert len(set(walk)) == len(walk)


@settings(max_examples=15, deadline=None)
@given(seed=seeds, routing=st.sampled_from(['shortest', 'ecmp']))
def test_routes_do_not_depend_on_how_queries_are_batched(seed, routing):
    rng = np.random.default_rng(seed)
    network = random_network(rng, nodes=24, extra=20)
    devices = rng.permutation(network.hosts)
    pairs = rng.integers(network.hosts, size=(2, 400))
    one, other = RouteTable(network, routing), RouteTable(network, routing)
    together = one.between(devices, *pairs)
    for number, source, target in zip(together, *devices[pairs].tolist(), strict=True):
        assert one.of(source, target) == number
        alone = other.links_of(other.of(source, target))
        assert one.links_of(number).tolist() == alone.tolist()
    assert one.count == len({tuple(pair) for pair in pairs.T.tolist()})


def test_latency_ties_are_broken_by_hop_count_and_then_by_node_id():
    graph = nx.Graph([(0, 5), (5, 1), (0, 4), (4, 1), (0, 2), (2, 3), (3, 1)])
    nx.set_edge_attributes(graph, 3.0, 'latency')
    for u, v in ((0, 2), (2, 3), (3, 1)):
        graph.edges[u, v]['latency'] = 2.0
    network = Network.of(graph, hosts=6, bandwidth=1.0, latency=0.0)
    table = RouteTable(network)
    nodes = lambda route: network.target[table.links_of(route)].tolist()
    assert nodes(table.of(0, 1)) == [4, 1]
    assert nodes(table.of(1, 0)) == [4, 0]


@pytest.mark.slow
@pytest.mark.parametrize('seed', range(12))
def test_ties_pick_the_lowest_route_in_each_direction(seed):
    rng = np.random.default_rng(seed)
    wired = nx.connected_watts_strogatz_graph(20, 4, 0.3, seed=seed)
    network = Network.of(wired, hosts=20, bandwidth=1.0, latency=0.0)
    tenths = rng.integers(1 + seed % 4, size=len(network.latency))
    network.latency[:] = tenths / 10  # of which sums differ in their last bits
    graph, alone, together = as_graph(network), RouteTable(network), RouteTable(network)
    together.between(np.arange(20), *np.divmod(np.arange(400), 20))
    length = lambda _, __, edge: 100 * tenths[edge['link']] + 1
    for source, target in np.ndindex(20, 20):
        lowest = min(nx.all_shortest_paths(graph, source, target, length), key=lambda e: e[::-1])
        if wired.has_edge(source, target):
            lowest = [source, target]
        for table in (alone, together):
            assert network.target[table.links_of(table.of(source, target))].tolist() == lowest[1:]


@pytest.mark.slow
@pytest.mark.parametrize('topology', ['gpu_nodes', 'leaf_spine', 'star'])
def test_route_search_cost_is_independent_of_the_cluster_size(topology):
    def links_followed(workers):
        graph = TOPOLOGIES[topology](workers=workers)
        table = RouteTable(Network.of(graph, hosts=workers, bandwidth=1.0, latency=5e-5))
        table.of(0, workers - 1)
        return table._search.links_followed

    assert 0 < links_followed(4096) == links_followed(1024)


@pytest.mark.parametrize(
    ('hosts', 'is_fixed', 'nodes'),
    [(4, False, [1]), (3, False, [1]), (2, False, [2, 3, 1]), (4, True, [2, 3, 1])],
)
def test_only_switches_and_supplied_routes_bypass_a_direct_link(hosts, is_fixed, nodes):
    graph = nx.cycle_graph([0, 2, 3, 1])
    graph.edges[0, 1]['latency'] = 10.0
    if is_fixed:
        graph.graph['routes'] = np.array([0, 4]), np.array([0, 2, 3, 1])
    network = Network.of(graph, hosts=hosts, bandwidth=1.0, latency=1.0)
    table = RouteTable(network)
    route = table.of(0, 1)
    assert network.target[table.links_of(route)].tolist() == nodes
    assert table.routes['latency'][route] == (10 if nodes == [1] else 3)


def test_latencies_of_years_do_not_overflow():
    network = Network.of(nx.cycle_graph(5), hosts=5, bandwidth=1.0, latency=1e9)
    table = RouteTable(network)
    assert network.target[table.links_of(table.of(0, 3))].tolist() == [4, 3]


def test_routes_are_found_in_batches_and_cached():
    graph = TOPOLOGIES['star'](workers=200)
    network = Network.of(graph, hosts=200, bandwidth=1.0, latency=0.5)
    table = RouteTable(network)
    source, target = np.divmod(np.arange(200 * 200), 200)
    numbers = table.between(np.arange(200), source, target)
    assert sorted(numbers) == list(range(40_000))
    assert (table.routes['hops'][numbers] == np.where(source == target, 0, 2)).all()
    assert (table.between(np.arange(200), source, target) == numbers).all()
    assert table.hops == 2


def test_one_node_alone_has_a_route_to_itself():
    network = Network.of(nx.empty_graph(1), hosts=1, bandwidth=1.0, latency=1.0)
    table = RouteTable(network)
    assert table.links_of(table.of(0, 0)).tolist() == []


def test_links_are_laid_out_in_pairs():
    graph = nx.Graph()
    graph.add_edge(2, 1, bandwidth=5.0, latency=0.25)
    graph.add_edge(0, 2, scale=3.0)
    network = Network.of(graph, hosts=2, bandwidth=10.0, latency=np.array([0.5, 1.0]), loss=0.125)
    assert network.source.tolist() == [0, 2, 1, 2]
    assert network.target.tolist() == [2, 0, 2, 1]
    assert network.bandwidth.tolist() == [30.0, 30.0, 5.0, 5.0]
    assert network.latency.tolist() == [0.5, 0.5, 0.25, 0.25]
    assert network.loss.tolist() == [0.125] * 4
    leaving = [
        network.links_by_source[network.first[node] : network.first[node + 1]].tolist()
        for node in range(3)
    ]
    assert leaving == [[0], [2], [1, 3]]


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'bandwidth': 0.0}, 'link 0-1: `bandwidth` must be finite and positive, found 0'),
        ({'bandwidth': np.inf}, r'link 0-1: `bandwidth` .* found inf B/s'),
        ({'latency': -1.0}, r'link 0-1: `latency` .* non-negative, found -1\.0 s'),
        ({'latency': np.nan}, r'link 0-1: `latency` .* found nan s'),
        ({'loss': 1.5}, r'link 0-1: `loss` must be between 0 and 1, found 1\.5'),
    ],
)
def test_invalid_links_are_rejected(options, message):
    with pytest.raises(TopologyError, match=message):
        Network.of(nx.path_graph(2), hosts=2, **{'bandwidth': 1.0, 'latency': 1.0} | options)


def test_a_disconnected_graph_is_rejected():
    with pytest.raises(TopologyError, match=': it has 2 components'):
        Network.of(nx.empty_graph(2), hosts=2, bandwidth=1.0, latency=1.0)


@settings(max_examples=15, deadline=None)
@given(seed=seeds, routing=st.sampled_from(['shortest', 'ecmp']))
def test_expected_routes_are_identical_and_count_as_used_only_on_request(seed, routing):
    rng = np.random.default_rng(seed)
    network = random_network(rng, nodes=24, extra=20)
    hosts = np.arange(network.hosts)
    expected, singly, together = rng.integers(network.hosts, size=(3, 2, 30))
    one, other = RouteTable(network, routing), RouteTable(network, routing)
    one.expect(*expected)
    for table in (one, other):
        for source, target in singly.T.tolist():
            table.of(source, target)
        table.between(hosts, *together)
    assert {name: column.tolist() for name, column in one.used().items()} == {
        name: column.tolist() for name, column in other.used().items()
    }


def test_prepared_routes_are_those_found_one_by_one_and_count_as_used():
    line = Network.of(nx.path_graph(4), hosts=4, bandwidth=1e9, latency=1e-3)
    table = RouteTable(line)
    table.expect(np.array([3, 1]), np.array([1, 2]))
    table.prepare(np.array([3, 0]), np.array([1, 1]))
    used = table.used()
    assert [*zip(used['source'], used['target'], strict=True)] == [(0, 1), (3, 1), (3, 1)]
    for pair in ((3, 1), (0, 1), (1, 3)):
        alone = RouteTable(line)
        route, expected = table.of(*pair), alone.of(*pair)
        assert table.links_of(route).tolist() == alone.links_of(expected).tolist()
