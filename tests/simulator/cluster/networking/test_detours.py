"""A failed link is avoided after 150 ms if switches offer another route."""

import networkx as nx
import numpy as np
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.metrics.tasks import Tasks
from bosphorus.analysis.player.animation import _Stage
from bosphorus.analysis.player.scene import scene
from bosphorus.simulator.cluster.networking.search import RouteSearch

pytestmark = pytest.mark.slow

SPINES = {'leaf_spine': {'workers': 4, 'hosts_per_leaf': 2, 'spines': 2}}  # 6 and 7 are the spines


@pytest.fixture
def run(tmp_path):
    def run(*faults, topology=SPINES, collective=None, **cluster):
        """Broadcast 1 MB from host 0 to each other host, over links of 1 MB/s without latency."""
        flat = {'broadcast': {'shape': 'flat', 'segments': 1}}
        scenario = {
            'cluster': {
                'topology': topology,
                'link': {'bandwidth': '1 MB/s', 'latency': '0 s'},
                'routing': 'shortest',
                'transport': 'ideal',
                'faults': [{'link_down': fault} for fault in faults],
                **cluster,
            },
            'training': {'collective': {'algorithm': flat, 'bytes': '1 MB', **(collective or {})}},
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]

    return run


def seconds(run):
    return run.summary['simulated_seconds']


def carried(run, source, target):
    return run.table('links').query(f'source == {source} and target == {target}')['bytes'].item()


@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
@pytest.mark.parametrize('until', [{'until': '60 s'}, {}])
def test_messages_take_the_spare_spine_at_their_first_retry(run, sharing, until):
    failed = run({'links': '4-6', 'at': '0 s', **until}, sharing=sharing)
    assert seconds(failed) == pytest.approx(1.2 if sharing == 'none' else 3)
    assert (carried(failed, 4, 6), carried(failed, 4, 7)) == (0, 2e6)
    assert not failed.summary.get('warnings')


def test_an_all_reduce_survives_the_loss_of_its_busiest_spine_link(tmp_path):
    scenario = {
        'cluster': {'topology': {'leaf_spine': {'workers': 8, 'hosts_per_leaf': 4, 'spines': 2}}},
        'training': {'collective': {'algorithm': 'direct', 'bytes': '50 MB'}},
    }
    healthy = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    links = healthy.table('links').query('source >= 8 and target >= 8')
    source, target = links.loc[links['bytes'].idxmax(), ['source', 'target']].astype(int)
    fault = {'links': f'{source}-{target}', 'at': '10 ms', 'until': '60 s'}
    scenario['cluster']['faults'] = [{'link_down': fault}]
    failed = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    assert 0.2 < seconds(failed) < 0.2 + 2 * seconds(healthy)


@pytest.mark.parametrize('transport', ['ideal', 'tcp'])
def test_routes_move_back_after_the_repair(run, transport):
    fault = {'links': '4-6', 'at': '0 s', 'until': '1 s'}
    failed = run(fault, collective={'repeat': 3}, transport=transport)
    assert (carried(failed, 4, 6), carried(failed, 4, 7)) == (4e6, 2e6)
    moves = failed.table('reroutes').query('target == 2').merge(failed.table('links'), on='link')
    spines = moves.query('hop == 1')[['time_ns', 'target_y']].to_numpy().tolist()
    assert spines == [[150_000_000, 7], [1_150_000_000, 6]]


def test_the_analysis_charges_a_message_to_the_link_that_it_took(run):
    overrides = {'links': {'4-7': {'bandwidth': '0.1 MB/s'}}}
    failed = run({'links': '4-6', 'at': '0 s'}, overrides=overrides)
    spare = failed.table('links').query('source == 4 and target == 7')['link'].item()
    assert Tasks(failed, 0, 10**12).last_on(2, 10**12).link == spare


def test_the_replay_has_each_route_from_the_time_of_its_change(run):
    failed = run({'links': '4-6', 'at': '0 s', 'until': '1 s'}, collective={'repeat': 3})
    shown = scene(failed, 10**10, '')
    assert shown['routes']['0>2'] == [0, 4, 6, 5, 2]
    changes = [(150_000_000, [0, 4, 7, 5, 2]), (1_150_000_000, [0, 4, 6, 5, 2])]
    assert shown['reroutes']['0>2'] == changes

    stage = _Stage(Figure().subplots(), shown, shown['messages']['names']['kind'], 1e6)
    sent = [row for row, target in enumerate(shown['messages']['target']) if target == 2]
    halfway = [stage._message_position(row, 0.5) for row in sent[-3:]]
    nearest = [np.hypot(*(stage.places - place).T).argmin() for place in halfway]
    assert nearest == [7, 6, 6]


def test_a_failure_shorter_than_the_delay_moves_nothing(run):
    failed = run({'links': '4-6', 'at': '0 s', 'until': '0.1 s'})
    assert carried(failed, 4, 7) == len(failed.table('reroutes')) == 0


def test_waiting_messages_take_the_spine_that_returns_first(run):
    faults = {'links': '4-6', 'at': '0 s'}, {'links': '5-7', 'at': '0 s', 'until': '10 s'}
    assert 12.15 <= seconds(run(*faults)) <= 14.15  # the sender probes every 2 s


def test_a_route_that_is_first_used_during_the_failure_avoids_it(tmp_path):
    scenario = {
        'stop': {'rounds': 6},
        'cluster': {
            'topology': {'leaf_spine': {'workers': 8, 'hosts_per_leaf': 4, 'spines': 2}},
            'device': {'step_time': '1 s'},
            'faults': [{'link_down': {'links': '10-*', 'at': '0 s'}}],
        },
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
        'training': {'gossip': {'protocol': 'pairwise', 'overlay': 'complete'}},
    }
    failed = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    assert (failed.table('messages')['attempt'] == 0).all()
    assert carried(failed, 8, 11) > 0


def test_a_spare_route_with_equal_hops_may_have_another_latency(run):
    failed = run({'links': '4-6', 'at': '0 s'}, overrides={'links': {'4-7': {'latency': '1 s'}}})
    assert carried(failed, 4, 7) == 2e6
    # The sender's link carries 3 MB without a pause, and the last bytes then cross the slow link.
    assert seconds(failed) == pytest.approx(3 + 1)
    healthy = run(overrides={'links': {link: {'latency': '1 s'} for link in ('4-6', '4-7')}})
    assert seconds(healthy) == pytest.approx(3 + 1)


@pytest.mark.parametrize(
    'topology',
    [
        {'leaf_spine': {'workers': 16, 'hosts_per_leaf': 4, 'spines': 4}},
        {'fat_tree': {'workers': 16}},
        {'dragonfly': {'workers': 16}},
    ],
)
def test_cables_of_different_lengths_change_no_route(run, topology):
    def routes(latency):
        cluster = {'topology': topology, 'routing': 'ecmp', 'link': {'latency': latency}}
        return run(collective={'algorithm': 'direct'}, **cluster).table('routes')

    assert routes({'uniform': {'low': '4.99 us', 'high': '5.01 us'}}).equals(routes('5 us'))


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_directly_wired_hosts_wait_for_the_repair_and_the_run_warns(run):
    fault = {'links': '1-2', 'at': '0 s', 'until': '60 s'}
    failed = run(fault, topology={'ring': {'workers': 4}})
    assert seconds(failed) > 60
    [warning] = failed.summary['warnings']
    assert 'the failed link 1-2, although the route 0>3>2 was up' in warning


def test_a_host_that_is_cut_off_has_no_unused_route(run):
    failed = run({'links': '2-*', 'at': '0 s', 'until': '60 s'}, topology={'ring': {'workers': 4}})
    assert seconds(failed) > 60
    assert not failed.summary.get('warnings')


def test_a_stall_names_the_route_that_is_up(run):
    with pytest.raises(bosphorus.BosphorusError, match='the route 0>3>2 was up'):
        run({'links': '1-2', 'at': '0 s'}, topology={'ring': {'workers': 4}})


def cluster_of(folder, graph, hosts):
    """Return the keys of a cluster for a *graph* whose latencies are in microseconds."""
    saved = nx.empty_graph(len(graph))  # a file numbers its switches in order
    saved.add_edges_from(
        (a, b, {'latency': f'{us} us'}) for a, b, us in graph.edges(data='latency')
    )
    nx.write_graphml(saved, folder / 'net.graphml')
    file = {'path': str(folder / 'net.graphml'), 'switches': [*range(hosts, len(graph))]}
    return {'topology': {'file': file}, 'link': {'bandwidth': '1 MB/s'}}


@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
def test_a_detour_may_have_more_hops_and_latency(run, tmp_path, sharing):
    graph = nx.Graph()
    nx.add_path(graph, [0, 2, 1], latency=1000)
    nx.add_path(graph, [0, 3, 4, 5, 6, 1], latency=2000)
    cluster = cluster_of(tmp_path, graph, hosts=2)
    failed = run({'links': '0-2', 'at': '0 s', 'until': '9 s'}, sharing=sharing, **cluster)
    assert seconds(failed) == pytest.approx(0.2 + 5 * 0.002 + 1)  # the retry, the latency and 1 MB
    message = Tasks(failed, 0, 10**12).last_on(1, 10**12)
    assert message.flowing - message.sent == 5 * 2_000_000


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
@pytest.mark.parametrize('seed', range(4))
def test_each_route_is_the_shortest_one_through_switches_that_is_up(run, tmp_path, seed):
    rng, hosts = np.random.default_rng(seed), 5
    graph = nx.relabel_nodes(nx.circulant_graph(6, [1, 2]), lambda node: node + hosts)
    for host in range(hosts):
        graph.add_edges_from((host, k) for k in rng.choice(6, 1 + host % 3, replace=False) + hosts)
    for a, b in graph.edges:  # no shortest route passes through a host while all links are up
        graph.edges[a, b]['latency'] = int(rng.integers(1, 1000)) + 2000 * (min(a, b) < hosts)
    edges = [*graph.edges]
    outages = [(edges[k], *sorted(rng.choice(12, 2, replace=False))) for k in rng.choice(20, 25)]
    faults = [
        {'links': f'{a}-{b}', 'at': f'{at} s', 'until': f'{until} s'}
        for (a, b), at, until in outages
    ]
    collective = {'algorithm': 'direct', 'repeat': 12}
    failed = run(*faults, collective=collective, **cluster_of(tmp_path, graph, hosts))
    assert seconds(failed) > 12
    hops = [failed.table('routes').assign(time_ns=-1), failed.table('reroutes')]
    latency = failed.table('links').set_index('link')['latency_ns'] / 1000
    for time in range(12):
        up = nx.restricted_view(graph, [], [edge for edge, a, b in outages if a <= time < b])
        for (source, target), original in hops[0].groupby(['source', 'target']):
            usable = up.subgraph([source, target, *range(hosts, len(graph))])
            moves = hops[1].query(f'source == {source} and target == {target}')
            moves = moves[moves['time_ns'] < (time + 0.5) * 1e9]
            route = moves[moves['time_ns'] == moves['time_ns'].max()] if len(moves) else original
            if nx.has_path(usable, source, target):
                shortest = nx.shortest_path_length(usable, source, target, 'latency')
                assert latency[route['link']].sum() == shortest


def test_a_change_of_a_link_searches_only_the_routes_of_its_host(run, tmp_path, monkeypatch):
    def searches(hosts):
        graph = nx.complete_bipartite_graph(hosts, 2)
        nx.set_edge_attributes(graph, {edge: edge[1] for edge in graph.edges}, 'latency')
        faults = [
            {'links': f'{host}-{hosts}', 'at': f'{host / 10} s', 'until': f'{5 + host / 10} s'}
            for host in range(1, hosts)
        ]
        counts.clear()
        run(*faults, collective={'repeat': 9}, **cluster_of(tmp_path, graph, hosts))
        return sum(counts)

    counts, find = [], RouteSearch.find
    monkeypatch.setattr(
        RouteSearch, 'find', lambda self, *ends: counts.append(len(ends[0])) or find(self, *ends)
    )
    assert searches(hosts=20) == 19
