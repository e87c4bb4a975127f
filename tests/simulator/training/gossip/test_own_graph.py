"""Gossip on the user's graph: in every form, messages travel on exactly its edges."""

import matplotlib.figure
import networkx as nx
import numpy as np
import pytest
import yaml
from click.testing import CliRunner
from scipy.sparse import csr_matrix

import bosphorus
from bosphorus.analysis.figures.overlay import draw_overlay
from bosphorus.analysis.groups import group
from bosphorus.analysis.report.tables.differences import choices
from bosphorus.simulator.cli import main

GRAPH = nx.Graph([(3, 0), (0, 5), (5, 1), (1, 3), (4, 5), (2, 4)])
DIRECTED = nx.cycle_graph([4, 0, 2, 5, 1, 3], nx.DiGraph)
KARATE = nx.karate_club_graph()
LAZY = (np.eye(6) + nx.to_numpy_array(DIRECTED, range(6)).T) / 2
KEY = 'training.gossip.overlay'


def scenario(overlay=None, topology=None, workers=6, **gossip):
    return {
        'stop': {'rounds': 2},
        'cluster': {'topology': topology or {'star': {'workers': workers}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 2},
        'training': {'gossip': {'overlay': overlay, **gossip}},
    }


def used_edges(run):
    messages = run.table('messages')
    return set(zip(messages.source, messages.target, strict=True))


def arcs(graph):
    return set(graph.to_directed().edges)


@pytest.mark.filterwarnings('ignore:.*attributes are not used')
@pytest.mark.parametrize(
    ('written', 'expected'),
    [
        (scenario(GRAPH), GRAPH),
        (scenario(topology=GRAPH), GRAPH),
        (scenario({'graph': GRAPH}), GRAPH),
        (scenario({'graph': {'edges': nx.MultiGraph(GRAPH).edges}}), GRAPH),
        (scenario({'graph': {'edges': nx.grid_2d_graph(1, 6).edges}}), nx.path_graph(6)),
        (scenario(nx.star_graph('cabd'), nx.cycle_graph('abcd')), nx.star_graph([2, 0, 1, 3])),
        (scenario(protocol={'dpsgd': {'weights': csr_matrix(LAZY)}}), DIRECTED),
        (scenario({'graph': {'edges': GRAPH.edges}}), GRAPH),
        (scenario(topology={'graph': {'edges': np.array(GRAPH.edges)}}), GRAPH),
        (scenario(DIRECTED, protocol='push_sum'), DIRECTED),
        (scenario({'graph': {'edges': DIRECTED.edges, 'directed': True}}), DIRECTED),
        (scenario(KARATE, workers=34), KARATE),
        (scenario(topology=KARATE), KARATE),
        (scenario('star'), nx.Graph((0, peer) for peer in range(1, 6))),
        (scenario({'tree': {'arity': 3}}), nx.Graph((i, (i - 1) // 3) for i in range(1, 6))),
        (scenario('dumbbell'), nx.barbell_graph(3, 0)),
    ],
)
def test_messages_travel_on_exactly_the_edges(tmp_path, written, expected):
    [run] = bosphorus.run(written, out=tmp_path, progress=False).runs
    assert used_edges(run) == arcs(expected)


@pytest.mark.parametrize('name', ['group', 'role', 'kind', 'x'])
def test_an_attribute_that_means_something_else_is_ignored(tmp_path, capsys, name):
    graph = GRAPH.copy()
    nx.set_node_attributes(graph, 'student', name)
    [run] = bosphorus.run(scenario(topology=graph), out=tmp_path).runs
    assert used_edges(run) == arcs(GRAPH)
    assert f'Ignored the node attribute `{name}`' in capsys.readouterr().err


def test_self_loops_in_an_edge_list_are_no_links(tmp_path):
    graph = nx.Graph([*GRAPH.edges, (2, 2)])
    nx.write_edgelist(graph, path := tmp_path / 'loop.txt')
    for topology in ({'file': {'path': path}}, {'graph': {'edges': graph.edges}}):
        [run] = bosphorus.run(scenario(topology=topology), out=tmp_path).runs
        assert used_edges(run) == arcs(GRAPH)


def test_a_redrawn_graph_keeps_its_shape(tmp_path):
    [run] = bosphorus.run(scenario(GRAPH, redraw_every=1), out=tmp_path, progress=False).runs
    assert used_edges(run) > arcs(GRAPH)
    assert run.summary['messages'] == 2 * len(arcs(GRAPH))


@pytest.mark.parametrize(
    ('written', 'message'),
    [
        (scenario(GRAPH, workers=7), r'overlay graph \(6 nodes, 6 edges\): Expected 7 nodes'),
        (scenario(nx.empty_graph(6)), 'not connected'),
        (scenario(topology=nx.empty_graph(6)), 'not connected'),
        (scenario(nx.path_graph(6, nx.DiGraph), protocol='push_sum'), 'not strongly connected'),
        (scenario(topology={'graph': {'edges': [[0, 1]], 'workers': 1}}), 'Expected 1 node,'),
        (scenario(topology={'graph': {'edges': [[0, 1]], 'directed': True}}), '`overlay`'),
    ],
)
def test_an_unfit_graph_is_rejected_and_leaves_no_file(tmp_path, written, message):
    with pytest.raises(bosphorus.ScenarioError, match=message):
        bosphorus.run(written, out=tmp_path, progress=False)
    assert not list(tmp_path.rglob('*.json'))


def test_varied_graphs_have_labels_and_their_stored_scenarios_rerun(tmp_path):
    graphs = {
        'graph (6 nodes, 6 edges)': GRAPH,
        'graph 2 (6 nodes, 6 edges)': DIRECTED.to_undirected(),
        'p = 1/2': nx.Graph(nx.wheel_graph(6), name='p = 1/2'),
        'ring 2': nx.Graph(nx.path_graph(6), name='ring'),
    }
    sweep = {'vary': {KEY: [*graphs.values(), 'ring']}, 'compare': {'baseline': 'p = 1/2'}}
    results = bosphorus.run(scenario() | sweep, out=tmp_path, progress=False)
    assert list(results.totals()[KEY]) == [*graphs, 'ring']
    assert choices(group(results.runs))[KEY] == [*graphs, 'ring']
    assert [*map(used_edges, results.runs[:4])] == [*map(arcs, graphs.values())]
    stored = results.runs[0].folder / 'scenario.yaml'
    [again] = bosphorus.run(stored, out=tmp_path / 'again', progress=False).runs
    assert used_edges(again) == arcs(GRAPH)


def test_check_shows_the_numbers_of_named_nodes(tmp_path):
    overlay, topology = ({'graph': {'edges': [list(names)]}} for names in ('ba', 'yx'))
    (path := tmp_path / 'named.yaml').write_text(yaml.safe_dump(scenario(overlay, topology)))
    output = CliRunner().invoke(main, ['check', str(path)]).output
    assert "hosts are numbered 0 = 'y', 1 = 'x'" in output
    assert "peers are numbered 0 = 'b', 1 = 'a'" in output


@pytest.mark.slow
def test_the_report_draws_the_overlay_and_its_attackers(tmp_path):
    attack = {'adversary': {'peers': {'nodes': [5], 'attack': 'zero'}}}
    results = bosphorus.run(scenario(GRAPH) | attack, out=tmp_path, progress=False)
    page = results.report(tmp_path / 'report.html').read_text()
    assert 'Lines join the neighbors.' in page
    assert 'Byzantine peer<' in page
    stored = results.runs[0].manifest['overlay']
    ax = draw_overlay(matplotlib.figure.Figure().subplots(), stored['targets'], stored['attackers'])
    peers = {text.get_position(): int(text.get_text()) for text in ax.texts}
    lines, _, attackers = ax.collections
    drawn = nx.Graph([peers[tuple(end)] for end in line] for line in lines.get_segments())
    assert arcs(drawn) == arcs(GRAPH)
    assert [peers[tuple(point)] for point in attackers.get_offsets()] == [5]
