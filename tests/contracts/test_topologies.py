"""What every topology of the catalogue promises."""

import numpy as np
import pytest

from bosphorus.simulator.contracts.cluster import TOPOLOGY
from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.topologies.mixing import host_graph, spectral_gap
from bosphorus.topologies.order import ring_order
from tests.topologies.weights import max_degree, metropolis

WORKERS, SERVERS = 15, 1  # together a power of two


@pytest.fixture(params=sorted(TOPOLOGIES))
def name(request):
    return request.param


@pytest.fixture
def build(name, tmp_path):
    """Return a function that builds the topology."""
    star, matrix = tmp_path / 'star.csv', tmp_path / 'matrix.csv'
    star.write_text('source,target\n' + ''.join(f'{host},switch\n' for host in range(16)))
    rows = [['', *range(16)], *([host, *range(1, 17)] for host in range(16))]
    matrix.write_text('\n'.join(','.join(map(str, row)) for row in rows))
    devices = tmp_path / 'devices.csv'
    devices.write_text('speed,upload\n' + '1 GFLOPS,8 Mb/s\n' * 16)
    extra = {
        'device_table': {'path': str(devices)},
        'file': {'path': str(star), 'switches': ['switch']},
        'graph': {'edges': [[host, 15] for host in range(15)]},
        'latency_matrix': {'path': str(matrix), 'measured': 'one_way', 'unit': 'ms'},
    }.get(name, {})
    sites = {'sites': 3, 'gpus_per_site': WORKERS // 3, 'gpus_per_node': 4}
    size = sites if name == 'multi_site' else {'workers': WORKERS}

    def build():
        context = [np.random.default_rng(3)] if TOPOLOGIES.entry(name).context else []
        return TOPOLOGIES[name](*context, servers=SERVERS, **size, **extra)

    return build


@pytest.fixture
def graph(build):
    return build()


def test_a_topology_meets_its_contract(build):
    for check in TOPOLOGY.checks(build):
        check(build, np.random.default_rng(0))


def test_hosts_have_the_requested_roles(graph):
    roles = [role for _, role in sorted(graph.nodes(data='role')) if role]
    assert roles == ['worker'] * WORKERS + ['server'] * SERVERS


def test_groups_cover_all_hosts_or_none(graph):
    groups = [n.get('group') for n in graph.nodes.values() if n['kind'] == 'host']
    assert all(g is None for g in groups) or all(isinstance(g, int) for g in groups)


def test_a_ring_by_topology_goes_through_all_hosts(graph):
    assert sorted(ring_order(graph)) == list(range(WORKERS + SERVERS))


def test_gossip_weights_are_doubly_stochastic_and_mix(graph):
    near = host_graph(graph)
    for weights in (metropolis(near), max_degree(near)):
        np.testing.assert_allclose(weights, weights.T)
        np.testing.assert_allclose(weights.sum(axis=1), 1.0)
        assert weights.min() >= 0
        assert 0 < spectral_gap(weights) <= 1


def test_a_topology_has_its_name_and_a_description(name, graph):
    assert graph.name == name
    assert TOPOLOGIES[name].__doc__
