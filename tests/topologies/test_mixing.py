"""Gossip matrices: known spectral gaps, weights and neighbors."""

from math import cos, pi

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.topologies.mixing import host_graph, spectral_gap
from tests.topologies.weights import MIXINGS, max_degree, metropolis

few = settings(max_examples=20, deadline=None)


@given(st.integers(3, 40))
@few
def test_the_spectral_gap_of_a_ring_matches_its_closed_form(hosts):
    gap = spectral_gap(metropolis(host_graph(TOPOLOGIES['ring'](workers=hosts))))
    eigenvalues = [abs(1 + 2 * cos(2 * pi * k / hosts)) / 3 for k in range(1, hosts)]
    assert gap == pytest.approx(1 - max(eigenvalues))


@given(st.integers(1, 6))
@few
def test_the_spectral_gap_of_a_hypercube_matches_its_closed_form(bits):
    near = host_graph(TOPOLOGIES['hypercube'](workers=2**bits))
    eigenvalues = [abs(1 + bits - 2 * k) / (bits + 1) for k in range(1, bits + 1)]
    assert spectral_gap(max_degree(near)) == pytest.approx(1 - max(eigenvalues))


def test_the_spectral_gap_counts_negative_eigenvalues():
    """Between two halves that hear of each other alone, each round turns it around."""
    halves = nx.complete_bipartite_graph(3, 3)
    assert spectral_gap(metropolis(halves)) == pytest.approx(1 - abs(1 - 3) / 4)


@pytest.mark.parametrize('mixing', sorted(MIXINGS))
@given(st.integers(0, 99), st.integers(2, 30))
@few
def test_disagreement_shrinks_by_the_second_eigenvalue(mixing, seed, hosts):
    rng = np.random.default_rng(seed)
    graph = TOPOLOGIES['erdos_renyi'](rng, workers=hosts)
    weights = MIXINGS[mixing](host_graph(graph))
    values = rng.normal(size=(hosts, 3))
    mixed = weights @ values
    np.testing.assert_allclose(mixed.mean(axis=0), values.mean(axis=0))
    before, after = (np.linalg.norm(v - v.mean(axis=0)) for v in (values, mixed))
    assert after <= (1 - spectral_gap(weights)) * before * (1 + 1e-9) + 1e-12


def test_metropolis_weights_use_the_larger_of_two_degrees():
    weights = metropolis(nx.star_graph(3))
    assert weights[0, 1] == 1 / 4
    assert weights[1, 1] == 3 / 4
    assert weights[1, 2] == 0


def test_hosts_are_neighbors_through_switches_but_not_through_other_hosts():
    near = host_graph(TOPOLOGIES['fat_tree'](workers=9))
    assert near.number_of_edges() == 36
    assert host_graph(TOPOLOGIES['line'](workers=4)).number_of_edges() == 3
    dumbbell = TOPOLOGIES['dumbbell'](workers=6, ends='hosts')
    assert list(nx.bridges(host_graph(dumbbell))) == [(2, 3)]


def test_hosts_that_do_not_participate_have_no_weight():
    near = host_graph(TOPOLOGIES['ring'](workers=5), [0, 1, 3])
    assert sorted(near.edges) == [(0, 1)]
    assert metropolis(near).tolist() == [[0.5, 0.5, 0.0], [0.5, 0.5, 0.0], [0.0, 0.0, 1.0]]
    assert spectral_gap(metropolis(near)) == pytest.approx(0.0)


def test_one_host_agrees_with_itself():
    assert spectral_gap(metropolis(host_graph(TOPOLOGIES['star'](workers=1)))) == 1.0
