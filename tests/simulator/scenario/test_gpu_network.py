"""The network between GPU nodes has the user's cards, PCIe and TCP, however it is described."""

import json

import pytest

from bosphorus.simulator.assembly.cluster import build_cluster_setup
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.scenario.tools.readings import cluster_reading
from tests.simulator.scenario.test_hardware import summary_of

GBPS = 1e9 / 8
SIZE = 1e9  # bytes, so that latencies are negligible
TIMING = {'stop': {'rounds': 1}, 'learning': {'simulate_as': 'bert_large', 'batch_size': 4}}


def cluster(bandwidth='100 Gb/s', *, device=None, transport='ideal', **nodes):
    return {
        'topology': {'gpu_nodes': {'workers': 16, 'gpus_per_node': 4, 'nic': 'per_gpu', **nodes}},
        'link': {'bandwidth': bandwidth},
        'device': device,
        'transport': transport,
    }


def spec_of(cluster, training=None, **sections):
    training = training or {'collective': {'algorithm': 'auto', 'bytes': f'{SIZE} B'}}
    scenario = {'cluster': cluster, 'training': training, **sections}
    (spec,) = load_text(json.dumps({key: value for key, value in scenario.items() if value}))
    return spec


def seconds(cluster, algorithm='auto'):
    training = {'collective': {'algorithm': algorithm, 'bytes': f'{SIZE} B'}}
    return summary_of(spec_of(cluster, training))['collective']['seconds']


def ring_seconds(rate, gpus=16):
    """Return the time of a bandwidth-optimal all-reduce (Patarasuk & Yuan 2009)."""
    return 2 * (gpus - 1) / gpus * SIZE / rate


def kinds(spec):
    return [warning.kind for warning in spec.warnings]


@pytest.mark.parametrize('algorithm', ['auto', 'ring'])
@pytest.mark.parametrize('cards', [1, 2, 3, 4, 8])
def test_all_reduce_uses_every_card_of_a_node(cards, algorithm):
    expected = ring_seconds(cards * 10 * GBPS)
    assert seconds(cluster('10 Gb/s', nic=cards), algorithm) == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize('size', ['1 kB', '1 MB'])
def test_the_hosts_of_one_rack_all_reduce_as_on_a_star(size):
    def seconds_on(**topology):
        training = {'collective': {'algorithm': 'auto', 'bytes': size}}
        spec = spec_of({'topology': topology, 'device': 'h100'}, training)
        return summary_of(spec)['collective']['seconds']

    rack = seconds_on(leaf_spine={'workers': 16, 'hosts_per_leaf': 16})
    assert rack == pytest.approx(seconds_on(star={'workers': 16}))


def test_leaf_uplink_is_oversubscribed_relative_to_the_cards():
    nodes = cluster('10 Gb/s', nic=2, nodes_per_leaf=2, oversubscription=4)
    assert seconds(nodes, 'ring') == pytest.approx(ring_seconds(2 * 2 * 10 * GBPS / 4), rel=0.01)


def test_upload_bandwidth_is_per_card():
    nodes = cluster('10 Gb/s', nic=2)
    nodes['link']['upload'] = '1 Gb/s'
    assert seconds(nodes, 'ring') == pytest.approx(ring_seconds(2 * GBPS), rel=0.01)


def test_check_prints_the_total_bandwidth_of_a_node():
    section = spec_of(cluster('25 Gb/s', nic=3)).scenario.cluster
    notes = cluster_reading(section, build_cluster_setup(section, 0))['notes']
    assert any('3 network cards, with 75 Gb/s in total' in note for note in notes)


@pytest.mark.parametrize('algorithm', ['auto', 'ring'])
@pytest.mark.parametrize(
    ('bandwidth', 'nodes', 'achieved'),
    [
        ('100 Gb/s', {'nic': 1}, 18),
        ('100 Gb/s', {'nic': 'per_gpu'}, 18),
        ('10 Gb/s', {'nic': 'per_gpu'}, 18),
        ('100 Gb/s', {'nic': 2, 'nodes_per_leaf': 2, 'tcp_bandwidth': '42 Gb/s'}, 42),
        ('10 Gb/s', {'nic': 1}, 10 * 1448 / 1500),
    ],
)
def test_tcp_limits_the_rate_of_a_whole_node(bandwidth, nodes, achieved, algorithm):
    measured = seconds(cluster(bandwidth, transport='tcp', **nodes), algorithm)
    assert measured == pytest.approx(ring_seconds(achieved * GBPS), rel=0.03)


def test_one_gpu_can_use_the_whole_tcp_bandwidth_of_its_node():
    nodes = cluster(workers=5, transport='tcp')
    broadcast = {'broadcast': {'shape': 'flat', 'segments': 1}}
    assert seconds(nodes, broadcast) == pytest.approx(SIZE / (18 * GBPS), rel=0.01)


def test_tcp_has_no_limit_on_other_topologies():
    star = cluster(transport='tcp') | {'topology': {'star': {'workers': 16}}}
    assert seconds(star, 'ring') < ring_seconds(50 * GBPS)


@pytest.mark.parametrize('transport', ['ideal', 'tcp'])
def test_link_override_names_a_card_under_any_transport(transport):
    nodes = cluster(nic=1, transport=transport)
    nodes['overrides'] = {'links': {'17-20': {'bandwidth': '1 Gb/s'}}}
    assert seconds(nodes, 'ring') == pytest.approx(ring_seconds(GBPS), rel=0.04)


@pytest.mark.parametrize(
    ('device', 'nodes', 'rate'),
    [
        ('V100', {}, 0.3 * 16e9),
        ('A100', {}, 0.3 * 32e9),
        ('H100', {}, 0.3 * 64e9),
        (None, {}, 0.3 * 16e9),
        ('H100', {'intra_node_bandwidth': '10 GB/s'}, 3e9),
        ('H100', {'intra_node_bandwidth': '10 GB/s', 'pcie_efficiency': 1}, 10e9),
    ],
)
def test_pcie_efficiency_replaces_that_of_the_preset(device, nodes, rate):
    node = cluster(device=device, workers=8, gpus_per_node=8, intra_node_link='pcie', **nodes)
    assert seconds(node) == pytest.approx(ring_seconds(rate, gpus=8), rel=0.01)


@pytest.mark.parametrize('device', ['RTX 4090', 'l40s'])
@pytest.mark.parametrize('topology', [{'gpu_nodes': {'workers': 8}}, {'multi_site': {'sites': 1}}])
def test_a_preset_without_nvlink_has_pcie(device, topology):
    expected = ring_seconds(0.3 * 32e9, gpus=8)
    assert seconds({'topology': topology, 'device': device}) == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize(
    ('constants', 'rate'),
    [
        ('gemm_efficiency: 0.7', 0.3 * 32e9),
        ('stack: megatron', 0.3 * 32e9),
        ('intra_node_efficiency: 0.5\nswitch_reduction_gain: 1', 0.5 * 32e9),
    ],
)
def test_a_profile_without_nvlink_has_pcie_unless_it_describes_the_link(tmp_path, constants, rate):
    path = tmp_path / 'gpu.yaml'
    path.write_text(f'name: RTX 4090\n{constants}\n')
    node = cluster(device={'profile': str(path)}, workers=8, gpus_per_node=8)
    assert seconds(node) == pytest.approx(ring_seconds(rate, gpus=8), rel=0.01)


def test_a_preset_that_supplies_only_pcie_has_an_effect():
    sites = {'topology': {'multi_site': {'sites': 1}}, 'device': 'l40s'}
    ring = {'collective': {'algorithm': 'ring', 'bytes': '1 GB'}}
    assert 'no_effect' not in kinds(spec_of(sites, ring))


@pytest.mark.parametrize('option', [{'pcie_efficiency': 0.5}, {'tcp_bandwidth': '30 Gb/s'}])
def test_constant_of_an_unused_link_warns(option):
    assert kinds(spec_of(cluster(**option))) == ['no_effect']
    assert not kinds(spec_of(cluster(transport='tcp', intra_node_link='pcie', **option)))


@pytest.mark.parametrize(
    ('settings', 'assumes_rdma'),
    [({}, True), ({'transport': 'tcp'}, False), ({'workers': 4}, False)],
)
def test_expected_error_states_rdma_between_nodes(settings, assumes_rdma):
    summary = summary_of(spec_of(cluster(device='A100', **settings), 'ddp', **TIMING))
    assert any('assume RDMA' in text for text in summary.get('margins', ())) == assumes_rdma


@pytest.mark.parametrize(
    ('training', 'topology', 'algorithm'),
    [
        ('ddp', 'gpu_nodes', 'auto'),
        ({'ddp': {'buckets': 1, 'compression': ['float16']}}, 'gpu_nodes', 'auto'),
        ({'ddp': {'algorithm': 'ring'}}, 'gpu_nodes', 'ring'),
        ({'ddp': {'compression': ['top_k']}}, 'gpu_nodes', 'ring'),
        ('all_reduce', 'gpu_nodes', 'ring'),
        ('ddp', 'star', 'ring'),
    ],
)
def test_ddp_defaults_to_auto_on_gpu_nodes(training, topology, algorithm):
    spec = spec_of({'topology': {topology: {'workers': 16}}}, training, **TIMING)
    assert spec.scenario.training.options['algorithm'].name == algorithm


@pytest.mark.parametrize('base', ['ddp', 'all_reduce', {'ddp': {'buckets': 3}}])
def test_null_restores_the_defaults_of_ddp(base):
    variants = {'reset': {'training': {'ddp': {'buckets': None}}}}
    scenario = {'cluster': cluster(), 'training': base, 'variants': variants, **TIMING}
    [spec] = load_text(json.dumps(scenario))
    assert spec.resolved['training'] == spec_of(cluster(), 'ddp', **TIMING).resolved['training']


@pytest.mark.parametrize('option', [{'buckets': 3}, {'algorithm': 'tree'}])
@pytest.mark.parametrize('prefix', ['training', 'training.ddp'])
def test_a_dotted_null_restores_the_defaults_of_ddp(prefix, option):
    key = f'{prefix}.{next(iter(option))}'
    scenario = {'cluster': cluster(), 'training': {'ddp': option}, **TIMING}
    [overridden] = load_text(json.dumps(scenario), sets=[f'{key}=null'])
    varied, _ = load_text(json.dumps(scenario | {'vary': {key: [None, *option.values()]}}))
    expected = spec_of(cluster(), 'ddp', **TIMING).resolved['training']
    assert overridden.resolved['training'] == varied.resolved['training'] == expected
    assert not [text for text in (*overridden.warnings, *varied.warnings) if key in text]


def test_default_algorithm_follows_the_variant():
    variants = {
        'ddp': {},
        'plain': {'training': 'all_reduce'},
        'star': {'cluster': {'topology': {'star': {'workers': 4}}}},
        'tree': {'training': {'ddp': {'algorithm': 'tree'}}},
        'reset': {'training': {'ddp': {'algorithm': None}}},
    }
    scenario = {'cluster': cluster(), 'training': 'ddp', 'variants': variants, **TIMING}
    specs = load_text(json.dumps(scenario))
    names = [spec.scenario.training.options['algorithm'].name for spec in specs]
    assert names == ['auto', 'ring', 'ring', 'tree', 'auto']


@pytest.mark.slow
def test_ddp_on_256_gpus_is_limited_by_bandwidth_and_not_by_latency():
    nodes = cluster(
        '200 Gb/s', device={'preset': 'A100', 'step_time': '20 ms'}, workers=256, gpus_per_node=8
    )
    assert summary_of(spec_of(nodes, 'ddp', **TIMING))['simulated_seconds'] < 0.1


@pytest.mark.slow
@pytest.mark.parametrize(
    'settings',
    [{}, {'nic': 2}, {'nic': 1, 'transport': 'tcp'}, {'nic': 1, 'intra_node_link': 'pcie'}],
    ids=str,
)
def test_ddp_takes_as_long_as_a_data_parallel_plan(settings):
    nodes = cluster('25 Gb/s', device={'preset': 'A100', 'stack': 'fsdp'}, **settings)
    learning = {'simulate_as': 'gpt3_1b'}
    ddp = spec_of(nodes, 'ddp', stop={'rounds': 1}, learning=learning | {'batch_size': 4})
    parallelism = {'micro_batch_size': 4, 'global_batch_size': 64}
    plan = spec_of(
        nodes, 'single_worker', stop={'steps': 1}, learning=learning, parallelism=parallelism
    )
    expected = summary_of(plan)['simulated_seconds']
    assert summary_of(ddp)['simulated_seconds'] == pytest.approx(expected, rel=0.1)


@pytest.mark.parametrize('algorithm', ['auto', 'ring', 'hierarchical', 'alltoall'])
def test_one_site_takes_as_long_as_gpu_nodes(algorithm):
    nodes = cluster(device='H100')
    site = {'multi_site': {'sites': 1, 'gpus_per_site': 16, 'gpus_per_node': 4}}
    assert seconds(nodes | {'topology': site}, algorithm) == pytest.approx(
        seconds(nodes, algorithm)
    )


def test_auto_uses_every_card_within_several_sites():
    sites = {
        'gpus_per_site': 8,
        'gpus_per_node': 4,
        'wan_bandwidth': '10 Tb/s',
        'wan_latency': '0 s',
    }
    fast_wan = cluster(transport='ideal') | {'topology': {'multi_site': sites}}
    assert seconds(fast_wan) == pytest.approx(ring_seconds(4 * 100 * GBPS), rel=0.01)


@pytest.mark.parametrize(('name', 'count'), [('per_node', 1), ('per_gpu', 4)])
def test_named_cards_equal_their_number(name, count):
    assert seconds(cluster(nic=name), 'hierarchical') == seconds(cluster(nic=count), 'hierarchical')


@pytest.mark.parametrize(('gpus', 'expected'), [(1, 0.34850), (8, 0.35461), (32, 0.37519)])
def test_measured_step_is_slower_among_several_gpus(gpus, expected):
    """ResNet-50 on V100s with InfiniBand, from Oneflow-Inc/DLPerf."""
    device = {'preset': 'V100', 'step_time': '348.5 ms'}
    nodes = cluster(device=device, workers=gpus, gpus_per_node=8, nic=1)
    learning = {'simulate_as': 'resnet50', 'batch_size': 128}
    summary = summary_of(spec_of(nodes, 'ddp', stop={'rounds': 1}, learning=learning))
    assert summary['simulated_seconds'] == pytest.approx(expected, rel=0.04 if gpus > 1 else 1e-6)
