"""`cluster.worker_per_node` makes each GPU node one worker, under any algorithm."""

from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.assembly.speeds import MULTI_GPU_SLOWDOWN
from bosphorus.simulator.diagnostics.errors import ScenarioError

pytestmark = pytest.mark.slow

OPTION = 'cluster.worker_per_node=true'
NODES = 'cluster.topology.gpu_nodes'
SERVER = f'{NODES}.servers=1'
COMPUTE, CARD = 0.3, 1.0  # seconds for one step, and for one gradient on a network card
SUM = 2 * 3 / 4 * 0.1  # a ring all-reduce among four GPUs
close_to = partial(pytest.approx, rel=2e-3)


@pytest.mark.parametrize(
    ('sets', 'seconds'),
    [
        ([], COMPUTE + SUM + CARD),
        ([f'{NODES}.nic=per_gpu'], COMPUTE + SUM + CARD / 4),
        ([f'{NODES}.nic=per_gpu', f'{NODES}.workers=7'], COMPUTE + SUM + CARD / 3),
        ([f'{NODES}.workers=4'], COMPUTE + SUM),
        ([f'{NODES}.workers=20'], COMPUTE + SUM + 2 * 4 / 5 * CARD),
        ([f'{NODES}.workers=5'], COMPUTE + SUM + CARD),
        (['training.all_reduce.local_steps=5'], 5 * (COMPUTE + SUM) + CARD),
        (['training.all_reduce.compression=[float16]'], COMPUTE + SUM + CARD / 2),
        (['training={gossip: {protocol: {dpsgd: {overlap: false}}}}'], COMPUTE + SUM + CARD),
        ([SERVER, 'training=parameter_server'], COMPUTE + SUM + 4 * CARD),
    ],
)
def test_a_round_has_the_time_of_its_closed_form(run, sets, seconds):
    assert run(OPTION, *sets)['step'] == close_to(seconds)


def test_traffic_includes_the_sums_within_nodes(run):
    within, between = 2 * 2 * 3, 2  # gradients per round
    assert run(OPTION)['bytes'] == close_to(2 * (within + between) * 1e8)


def test_only_the_trained_layers_are_summed_within_a_node(tmp_path):
    @algorithm
    def last_layer(node):
        """Train only the last layer."""
        for _ in node.rounds():
            trained = yield node.train(node.model, 1, layers=list(node.layers)[-1:])
            node.apply(trained - node.model)

    scenario = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'gpu_nodes': {'workers': 4}}, 'worker_per_node': True},
        'learning': {'data': 'digits', 'model': {'mlp': {'hidden': [16]}}, 'optimizer': 'sgd'},
        'training': last_layer,
    }
    [result] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert result.summary['bytes'] == close_to(2 * 3 * 4 * (16 * 10 + 10))


def test_buckets_overlap_the_sum_with_the_backward_pass(run):
    summary = run(OPTION, f'{NODES}.workers=4', 'training.all_reduce.buckets=10')
    assert summary['step'] == close_to(COMPUTE + SUM / 10)


def test_a_bucket_is_compressed_and_sent_while_the_next_one_is_computed(run):
    """The first bucket leaves after 0.2 s, and the card is busy from then on."""
    options = 'buckets: 2, compression: [float16], encode_time: 10 ms'
    fast = f'{NODES}.intra_node_bandwidth=1000 GB/s'
    summary = run(OPTION, fast, f'training={{all_reduce: {{{options}}}}}')
    assert summary['step'] == close_to(0.2 + 0.005 + CARD / 2)


@pytest.mark.parametrize(
    'training',
    [
        'ddp',
        '{all_reduce: {local_steps: 3}}',
        '{all_reduce: {compression: [{top_k: {fraction: 0.1}}, error_feedback]}}',
        '{all_reduce: {aggregation: median}}',
        '{parameter_server: {aggregation: median}}',
        'gossip',
        '{fedavg: {local_steps: 2}}',
        '{diloco: {inner_steps: 2}}',
    ],
)
def test_a_node_trains_like_one_device_with_the_combined_batch(run, training):
    nodes = run(OPTION, SERVER, f'{NODES}.workers=12', f'training={training}')
    star = 'cluster.topology={star: {workers: 3, servers: 1}}'
    devices = run(star, 'learning.batch_size=32', f'training={training}')
    np.testing.assert_allclose(nodes['model'], devices['model'], atol=1e-6)
    assert nodes['samples'] == devices['samples']


@pytest.mark.parametrize('nic', ['per_node', 'per_gpu'])
def test_a_server_takes_as_long_as_with_its_default_sums(run, nic):
    sets = SERVER, f'{NODES}.nic={nic}', 'training=parameter_server'
    assert run(OPTION, *sets)['step'] == close_to(run(*sets)['step'])


def test_a_partly_filled_node_has_a_smaller_batch(run):
    assert run(OPTION, f'{NODES}.workers=6')['samples'] == 2 * 6 * 8


@pytest.mark.parametrize('gpu', [0, 2])
def test_a_node_waits_for_its_slowest_gpu(run, gpu):
    summary = run(OPTION, f'cluster.overrides.devices.{gpu}.step_time=2 s')
    assert summary['step'] == close_to(2 * MULTI_GPU_SLOWDOWN + SUM + CARD)


@pytest.mark.parametrize('gpu', [0, 2])
def test_a_slow_link_within_a_node_slows_down_the_sum(run, gpu):
    slow = f'cluster.overrides.links.{gpu}-4.bandwidth=100 MB/s'
    assert run(OPTION, f'{NODES}.workers=4', slow)['step'] == close_to(COMPUTE + 10 * SUM)


def test_random_stragglers_apply_to_every_gpu(run):
    """The maximum of four exponential times has the mean 1 + 1/2 + 1/3 + 1/4."""
    sets = f'{NODES}.workers=4', 'stop.rounds=400', 'cluster.stragglers=exponential'
    assert run(OPTION, *sets)['step'] - SUM == pytest.approx((1 + 25 / 12) * COMPUTE, rel=0.1)


@pytest.mark.parametrize('gpu', [4, 6])
def test_a_paused_gpu_pauses_its_node(run, gpu):
    fault = f'cluster.faults=[{{device_down: {{devices: {gpu}, at: 0.1 s, until: 5.1 s}}}}]'
    assert run(OPTION, fault)['simulated_seconds'] == close_to(5 + 2 * (COMPUTE + SUM + CARD))


@pytest.mark.parametrize('training', ['all_reduce', 'ddp', 'gossip', 'parameter_server'])
@pytest.mark.parametrize('at', [0.1, 0.4, 1.0])  # computing, summing, sending
def test_a_crash_of_any_gpu_is_a_crash_of_its_node(run, training, at):
    first, other = (
        run(
            *(OPTION, SERVER, f'training={training}', 'stop.rounds=3'),
            f'cluster.faults=[{{churn: {{devices: {gpu}, at: {at} s, until: 20 s}}}}]',
        )
        for gpu in (4, 6)
    )
    assert first['simulated_seconds'] > 20
    assert other['simulated_seconds'] == close_to(first['simulated_seconds'])
    np.testing.assert_array_equal(other['model'], first['model'])


def test_an_added_attacker_is_a_whole_node(run):
    attack = 'adversary={workers: {count: 1, added: true, attack: sign_flip}}'
    summary = run(OPTION, attack, 'training.all_reduce.aggregation=median')
    assert summary['samples'] in (2 * 8 * 8, 2 * 12 * 8)
    assert summary['byzantine']['workers'] in ([0], [4], [8])


def test_memory_is_that_of_one_gpu(run):
    large = 'learning.simulate_as=resnet50'
    per_gpu, per_node = (run(large, *sets)['predicted']['peak_memory'] for sets in ([], [OPTION]))
    assert per_node == per_gpu


def test_the_smallest_gpu_of_a_node_must_hold_the_model(load):
    with pytest.raises(ScenarioError, match='Not enough memory'):
        load(OPTION, 'cluster.overrides.devices.2.memory=1 MB')


@pytest.mark.parametrize(
    ('setting', 'message'),
    [
        ('cluster.topology={star: {workers: 8}}', 'star has no GPU nodes'),
        ('training={pipeline: {stages: 2}}', 'assigns work to single GPUs'),
        ('adversary={workers: {nodes: 1, attack: sign_flip}}', 'Valid node numbers are 0, 4'),
    ],
)
def test_settings_that_conflict_with_the_option_are_rejected(load, setting, message):
    with pytest.raises(ScenarioError, match=message):
        load(OPTION, setting)
