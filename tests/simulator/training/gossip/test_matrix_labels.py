"""The labels of a mixing matrix name its peers, and rounded weights are rescaled."""

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.training.basics.overlays.weights import MatrixFile, load_matrix
from tests.simulator.training.gossip.test_own_graph import GRAPH, arcs, scenario, used_edges
from tests.simulator.training.gossip.test_weights import gossip

W = np.array([[0.5, 0.5, 0, 0], [0.1, 0.6, 0.3, 0], [0, 0.2, 0.4, 0.4], [0.25, 0, 0, 0.75]])
ORDER = [2, 0, 3, 1]
SHUFFLED = pd.DataFrame(W).loc[ORDER, ORDER]
NAMES = ['Oslo', 'Lima', 'New York', 'NA']


def load(folder, text, peers=4, namings=()):
    (path := folder / 'W.csv').write_text(text)
    with collect_warnings() as warnings:
        matrix = load_matrix(MatrixFile(file={'path': str(path)}), peers, *namings)
    return matrix, ' '.join(warnings)


def labeled_matrix(graph):
    frame = nx.to_pandas_adjacency(graph)
    return 0.2 * frame + np.diag(1 - 0.2 * frame.sum(axis=1))


def metropolis(graph):
    adjacency = nx.to_numpy_array(graph, weight=None)
    degrees = adjacency.sum(axis=1)
    matrix = adjacency / (1 + np.maximum.outer(degrees, degrees))
    return matrix + np.diag(1 - matrix.sum(axis=1))


@pytest.mark.parametrize('separator', [',', '\t', ' ', ';'])
@pytest.mark.parametrize(
    'options',
    [{}, {'index': False}, {'header': False}, {'index_label': 'peer'}, {'index_label': False}],
    ids=str,
)
def test_numbered_labels_give_the_order(tmp_path, options, separator):
    matrix, warnings = load(tmp_path, SHUFFLED.to_csv(sep=separator, **options))
    np.testing.assert_array_equal(matrix, W)
    assert not warnings


@pytest.mark.parametrize('labels', [range(4), range(1, 5), NAMES])
def test_columns_are_matched_to_rows(tmp_path, labels):
    frame = pd.DataFrame(W, labels, labels).iloc[:, ORDER]
    np.testing.assert_array_equal(load(tmp_path, frame.to_csv())[0], W)


def test_the_labels_may_be_in_any_column(tmp_path):
    frame = SHUFFLED.assign(note='checked', peer=ORDER)
    matrix, warnings = load(tmp_path, frame.to_csv(index=False))
    np.testing.assert_array_equal(matrix, W)
    assert "Ignored the columns 'note'" in warnings


def test_named_rows_take_the_numbers_of_their_peers(tmp_path):
    text = pd.DataFrame(W, NAMES, NAMES).iloc[ORDER, ORDER].to_csv()
    np.testing.assert_array_equal(load(tmp_path, text, namings=[(), NAMES])[0], W)
    assert "no peer is named 'Oslo'" in load(tmp_path, text, namings=[['oslo', *NAMES[1:]]])[1]


@pytest.mark.parametrize(
    ('frame', 'message'),
    [
        (pd.DataFrame(W, [*'abcd'], [*'abce']), "'d', 'e' label only a row or only a column"),
        (pd.DataFrame(metropolis(nx.path_graph(4)), columns=ORDER), 'in different orders'),
    ],
)
def test_doubtful_labels_are_reported(tmp_path, frame, message):
    assert message in load(tmp_path, frame.to_csv())[1]


@pytest.mark.slow
@pytest.mark.parametrize('place', ['numbers', 'overlay', 'topology'])
def test_a_data_frame_connects_the_peers_that_it_names(tmp_path, place):
    names = [*range(6)] if place == 'numbers' else ['a', 'b, c', 'd # e', '0.5', 'f"', 'NA']
    named = nx.empty_graph(names)
    named.add_edges_from((names[one], names[other]) for one, other in GRAPH.edges)
    weights = labeled_matrix(nx.relabel_nodes(GRAPH, dict(enumerate(names))))
    graphs = {} if place == 'numbers' else {place: named}
    written = scenario(protocol={'dpsgd': {'weights': weights}}, **graphs)
    [run] = bosphorus.run(written, out=tmp_path, progress=False).runs
    assert used_edges(run) == arcs(GRAPH)
    assert not run.summary.get('warnings')


@pytest.mark.parametrize('form', ['%.2f', '%.3f', '%.3g'])
@pytest.mark.parametrize('is_symmetric', [True, False])
def test_rounded_weights_become_doubly_stochastic_again(tmp_path, form, is_symmetric):
    exact = metropolis(nx.barbell_graph(6, 2))
    exact = exact if is_symmetric else np.roll(exact, 1, axis=0)
    text = pd.DataFrame(exact).to_csv(float_format=form)
    matrix, _ = load(tmp_path, text, len(exact))
    np.testing.assert_allclose(matrix.sum(axis=1), 1, atol=1e-9)
    np.testing.assert_allclose(matrix.sum(axis=0), 1, atol=2e-4)
    np.testing.assert_allclose(matrix, exact, atol=0.01)
    assert np.array_equal(matrix, matrix.T) == is_symmetric


@pytest.mark.parametrize('row', [[0.5, 0.4, 0], [0.5, 0.49, 0], [0.333, 0.333, 0.33], [0, 0, 0]])
def test_rounding_does_not_excuse_a_wrong_row(row):
    with pytest.raises(TopologyError, match='row 0 sums to'):
        load_matrix([row, [0.25, 0.5, 0.25], [0.5, 0.25, 0.25]], 3)


@pytest.mark.slow
def test_a_ring_with_rounded_thirds_has_the_gap_of_exact_ones():
    """The eigenvalues of a ring are 1/3 + 2/3 cos(2 pi k / n)."""
    run = gossip(metropolis(nx.cycle_graph(6)).round(3).tolist(), 'd2', workers=6)
    assert run.summary['spectral_gap'] == pytest.approx(1 / 3)
    assert not run.warnings
