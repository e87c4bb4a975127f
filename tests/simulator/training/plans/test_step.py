"""One step of a parallel plan, against closed forms and against the simulation of every flow."""

from dataclasses import replace

import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.passes import pipeline_passes, stage_order
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.step import simulate_step
from bosphorus.topologies.boxes import gpu_nodes
from bosphorus.topologies.sites import multi_site

MODEL = Architecture(24, 4096, 32, 32, 16_384, 51_200, 2048)
LAYERS_ONLY = replace(MODEL, vocab_size=1)
PROFILE = DeviceProfile()
IDEAL = replace(
    PROFILE,
    intra_node_efficiency=1.0,
    network_efficiency=1.0,
    hop_seconds=0,
    intra_node_fill_seconds=0,
    gradient_exposed=1.0,
)


def network_of(graph, bandwidth=25e9, latency=2e-6):
    hosts = sum(kind == 'host' for _, kind in graph.nodes(data='kind'))
    return Network.of(graph, hosts=hosts, bandwidth=bandwidth, latency=latency)


def free_network(gpus):
    return network_of(gpu_nodes(workers=gpus, gpus_per_node=1), 1e18, 0.0)


@pytest.mark.parametrize(
    ('schedule', 'virtual_stages'), [('gpipe', 1), ('1f1b', 1), ('1f1b', 2), ('1f1b', 3)]
)
def test_bubble_matches_narayanan(schedule, virtual_stages):
    plan = ParallelPlan(
        pipeline=4, global_batch_size=8, schedule=schedule, virtual_stages=virtual_stages
    )
    parts = simulate_step(LAYERS_ONLY, plan, IDEAL, free_network(4)).breakdown
    assert parts.bubble / parts.compute == pytest.approx(3 / 8 / virtual_stages, rel=0.02)


def test_interleaved_order_matches_megatron():
    plan = ParallelPlan(pipeline=2, virtual_stages=2, global_batch_size=4)
    passes = zip(*stage_order(plan, 1), strict=True)
    order = ' '.join(f'{"FB"[way]}{batch}c{chunk}' for way, chunk, batch in passes)
    assert order == (
        'F0c1 F1c1 F0c3 B0c3 F1c3 B1c3 F2c1 B0c1 F3c1 B1c1 F2c3 B2c3 F3c3 B3c3 B2c1 B3c1'
    )


def test_each_micro_batch_crosses_each_boundary_both_ways():
    passes = pipeline_passes(ParallelPlan(pipeline=3, virtual_stages=2, global_batch_size=6))
    assert len(passes.sender) == 2 * 5 * 6
    assert (passes.micro_batch[passes.sender] == passes.micro_batch[passes.receiver]).all()
    direction = passes.chunk[passes.receiver] - passes.chunk[passes.sender]
    assert (direction == 1 - 2 * passes.kind[passes.sender]).all()


def test_longest_stage_sets_the_pace():
    def seconds(layers):
        plan = ParallelPlan(pipeline=2, global_batch_size=128, layers=layers)
        return simulate_step(LAYERS_ONLY, plan, IDEAL, free_network(2)).seconds

    assert seconds((18, 6)) / seconds((12, 12)) == pytest.approx(18 / 12, rel=0.02)


def test_vocabulary_is_padded_as_in_megatron():
    sizes = [ParallelPlan(tensor=tensor).padded_vocabulary(50_257) for tensor in (1, 8)]
    assert sizes == [50_304, 51_200]


@pytest.mark.parametrize(('gpus_per_node', 'rate'), [(1, 25e9), (4, 100e9), (16, 300e9)])
def test_gradient_ring_uses_the_links_of_all_gpus_of_a_node(gpus_per_node, rate):
    plan = ParallelPlan(data=16, global_batch_size=16, algorithm='ring', ddp_buckets=False)
    network = network_of(gpu_nodes(workers=16, gpus_per_node=gpus_per_node))
    step = simulate_step(MODEL, plan, IDEAL, network)
    sent = 2 * 15 / 16 * 2 * MODEL.parameters
    assert step.breakdown.data == pytest.approx(sent / rate, rel=0.01)
    assert step.bytes['data'] == pytest.approx(16 * sent)


def test_zero_3_adds_half_the_traffic_and_tensor_parallelism_has_four_all_reduces_per_layer():
    network = network_of(gpu_nodes(workers=8))
    plan = ParallelPlan(tensor=2, data=4, global_batch_size=4)
    plain, zero_1, zero_3 = (
        simulate_step(MODEL, replace(plan, zero=zero), IDEAL, network).bytes for zero in (0, 1, 3)
    )
    assert zero_1['data'] == pytest.approx(plain['data'])
    assert zero_3['data'] == pytest.approx(1.5 * plain['data'])
    assert plain['tensor'] == pytest.approx(8 * 24 * 4 * 2 * 2048 * 4096)


def test_replicas_share_the_wide_area_link():
    graph = multi_site(sites=2, gpus_per_site=8, wan_bandwidth=1e6, wan_latency=0.0)
    plan = ParallelPlan(tensor=2, pipeline=2, data=4, global_batch_size=4)
    step = simulate_step(MODEL, plan, IDEAL, network_of(graph))
    assert step.seconds == pytest.approx(2 * 4 * 2 * 2048 * 4096 / 1e6, rel=0.02)


def test_sends_on_one_connection_arrive_one_after_another():
    graph = multi_site(sites=3, gpus_per_site=1, wan_bandwidth=1e5, wan_latency=0.0)
    plan = ParallelPlan(pipeline=3, global_batch_size=8, schedule='gpipe')
    step = simulate_step(MODEL, plan, IDEAL, network_of(graph))
    assert step.seconds == pytest.approx(2 * (8 + 1) * 2 * 2048 * 4096 / 1e5, rel=0.01)


def test_one_slow_gpu_slows_all_replicas():
    plan = ParallelPlan(tensor=2, data=4, global_batch_size=16)
    slowdown = np.ones(8)
    slowdown[5] = 3.0
    usual, slow = (
        simulate_step(MODEL, plan, IDEAL, free_network(8), slowdown=factors).seconds
        for factors in (None, slowdown)
    )
    assert slow == pytest.approx(3 * usual, rel=0.01)


SYMMETRIC = [
    (gpu_nodes(workers=32), ParallelPlan(4, 2, 4, 32, virtual_stages=2, zero=1)),
    (gpu_nodes(workers=32), ParallelPlan(1, 1, 32, 64, zero=3, recompute='full')),
    (gpu_nodes(workers=32), ParallelPlan(2, 8, 2, 32, zero=2, order='tp-pp-dp')),
    (gpu_nodes(workers=32, nic='per_node'), ParallelPlan(2, 2, 8, 32, zero=3)),
    (gpu_nodes(workers=32, nic='per_node'), ParallelPlan(16, 2, 1, 8, schedule='gpipe')),
    (multi_site(sites=4, gpus_per_site=8), ParallelPlan(2, 4, 4, 32)),
    (multi_site(sites=4, gpus_per_site=8), ParallelPlan(2, 2, 8, 32, order='tp-pp-dp')),
]


@pytest.mark.slow
@pytest.mark.parametrize('stragglers', [False, True])
@pytest.mark.parametrize(('graph', 'plan'), SYMMETRIC)
def test_symmetry_agrees_with_the_full_simulation(graph, plan, stragglers):
    slowdown = np.where(np.arange(32) == 13, 1.5, 1.0) if stragglers else None
    reduced, full = (
        simulate_step(MODEL, plan, PROFILE, network_of(graph), slowdown=slowdown, symmetry=symmetry)
        for symmetry in (True, False)
    )
    assert reduced.seconds == pytest.approx(full.seconds, rel=0.01)
    assert reduced.bytes == pytest.approx(full.bytes)
    assert sum(reduced.breakdown) == pytest.approx(reduced.seconds)


@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
def test_symmetry_sees_one_slow_link(sharing):
    plan, settings = ParallelPlan(8, 1, 4, 8), LinkSettings(sharing=sharing)
    network = network_of(gpu_nodes(workers=32))
    usual = simulate_step(MODEL, plan, PROFILE, network, settings=settings)
    network.bandwidth[(network.source == 21) & (network.target == 36)] /= 10
    reduced, full = (
        simulate_step(MODEL, plan, PROFILE, network, settings=settings, symmetry=symmetry)
        for symmetry in (True, False)
    )
    assert reduced.seconds == pytest.approx(full.seconds)
    assert reduced.breakdown.data == pytest.approx(10 * usual.breakdown.data, rel=0.01)


@pytest.mark.parametrize('slow_link', [False, True])
@pytest.mark.parametrize(
    'plan',
    [
        ParallelPlan(data=32, expert=32, global_batch_size=64, zero=1),
        ParallelPlan(2, 2, 4, 16, context=2, expert=8, expert_tensor=2, zero=3),
        ParallelPlan(2, 2, 8, 16, sequence_parallel=True, tensor_overlap=True, expert=4),
    ],
)
def test_symmetry_agrees_with_experts_on_an_oversubscribed_network(plan, slow_link):
    model = replace(MODEL, num_layers=4, experts=32, top_k=4, expert_ffn_size=1024)
    graph = gpu_nodes(workers=32, gpus_per_node=4, nodes_per_leaf=2, oversubscription=4)
    network = network_of(graph)
    network.bandwidth[(network.source == 13) & (network.target > 40)] /= 10 if slow_link else 1
    reduced, full = (
        simulate_step(model, plan, PROFILE, network, symmetry=symmetry)
        for symmetry in (True, False)
    )
    assert reduced.seconds == pytest.approx(full.seconds, rel=0.02)
    assert reduced.bytes == pytest.approx(full.bytes)
    assert sum(reduced.breakdown) == pytest.approx(reduced.seconds)
