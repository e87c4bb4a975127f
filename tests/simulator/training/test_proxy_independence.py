"""Under `simulate_as`, time and traffic are those of the simulated model, whatever the proxy."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.registry import ALL_REDUCES
from tests.recorded_warnings import recorded_warnings

pytestmark = pytest.mark.slow

PARAMETERS = 25e6
BYTES = 4 * PARAMETERS
RATE = 1e9
LINEAR = {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'}  # 650 parameters
MLP = {**LINEAR, 'model': {'mlp': {'hidden': [40]}}}
DIVISIBLE = {**LINEAR, 'model': {'mlp': {'hidden': [4, 4]}}}  # 330 parameters


@pytest.fixture
def costs(tmp_path):
    """Return the seconds, the bytes and the warnings about costs of one round."""

    def costs(training, proxy, workers=24, servers=0, simulate_as=None, **cluster):
        large = simulate_as or {'parameters': '25M', 'flops': '1 flop'}
        scenario = {
            'name': 'proxy',
            'stop': {'rounds': 1},
            'record': {'messages': False, 'spans': False},
            'training': training,
            'cluster': {
                'topology': {'star': {'workers': workers, 'servers': servers}},
                'link': {'bandwidth': '1 GB/s', 'latency': '0 s'},
                'transport': 'ideal',
                **cluster,
            },
            'learning': {'simulate_as': large, 'batch_size': 4, **proxy},
        }
        out = tmp_path / str(len([*tmp_path.iterdir()]))
        with recorded_warnings() as seen:
            totals = bosphorus.run(scenario, out=out, jobs=1, progress=False).totals()
        about_costs = [str(item.message) for item in seen if 'simulate_as' in str(item.message)]
        return totals.simulated_seconds[0], totals.bytes[0], about_costs

    return costs


@pytest.mark.parametrize(
    'training',
    [
        *({'all_reduce': {'algorithm': name}} for name in ALL_REDUCES),
        {'all_reduce': {'buckets': 8}},
        {'all_reduce': {'compression': ['float16']}},
        {'all_reduce': {'compression': ['int8']}},
        {'all_reduce': {'compression': ['top_k']}},
        {'all_reduce': {'aggregation': 'median'}},
        {'diloco': {'local_steps': 2}},
        'gossip',
    ],
    ids=str,
)
def test_a_small_proxy_costs_as_much_as_a_timing_only_run(costs, training):
    *trained, notes = costs(training, LINEAR)
    assert trained == pytest.approx(costs(training, {})[:2], rel=1e-3)
    assert not notes


@pytest.mark.parametrize('compression', [[], ['float16'], ['int8']], ids=str)
def test_buckets_that_do_not_divide_the_proxy_are_equal(costs, compression):
    # The buckets contend for the links, which amplifies a difference of one parameter.
    options = {'buckets': 3, 'algorithm': 'halving_doubling', 'compression': compression}
    training, torus = {'all_reduce': options}, {'torus': {'workers': 36}}
    expected = costs(training, DIVISIBLE, topology=torus)[:2]
    for proxy in LINEAR, {}:
        *measured, notes = costs(training, proxy, topology=torus)
        assert measured == pytest.approx(expected, rel=1e-5)
        assert not notes


@pytest.mark.parametrize('name', ['all_reduce', 'parameter_server'])
@pytest.mark.parametrize('speed', ['10 Gflop/s', '400 Gflop/s'])
def test_buckets_overlap_the_backward_pass_whatever_the_proxy(costs, name, speed):
    options = {'workers': 2, 'servers': 1, 'simulate_as': 'resnet50', 'device': {'speed': speed}}
    small, large = (costs({name: {'buckets': 60}}, proxy, **options)[0] for proxy in (LINEAR, MLP))
    assert small == pytest.approx(large, rel=1e-9)


def test_a_ring_of_128_takes_its_closed_form_with_650_parameters(costs):
    seconds, size, _ = costs({'all_reduce': {'algorithm': 'ring'}}, LINEAR, workers=128)
    assert seconds == pytest.approx(2 * 127 / 128 * BYTES / RATE, rel=1e-3)
    assert size == pytest.approx(2 * 127 * BYTES)


@algorithm
def scatter(node):
    for _ in node.rounds():
        node.apply((yield node.reduce_scatter((yield node.gradient(node.model)))))


def test_a_reduce_scatter_sends_equal_parts(costs):
    assert costs(scatter, LINEAR)[0] == pytest.approx(23 / 24 * BYTES / RATE, rel=1e-3)


def test_shards_that_the_proxy_cannot_make_equal_warn(costs):
    training = {'parameter_server': {'shards': 64}}
    [note] = costs(training, LINEAR, workers=2, servers=64)[2]
    assert '8 % more' in note  # 11 instead of 650 / 64 parameters
    assert not costs(training, MLP, workers=2, servers=64)[2]


def test_layers_that_share_a_bucket_because_of_the_proxy_warn(costs):
    training = {'all_reduce': {'buckets': 'layers', 'compression': ['top_k']}}
    [note] = costs(training, LINEAR, workers=2, simulate_as='resnet50')[2]
    assert 'bucket_cap_mb' in note


def sparse_sender(encode):
    @algorithm
    def sparse(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            mask = np.arange(len(gradient)) % 10 == 0
            node.send(node.others, values=gradient[mask], where=encode(mask))
            yield node.collect('values', senders=node.others)
            node.apply(gradient)

    return sparse


@pytest.mark.parametrize(
    ('encode', 'bytes_per_parameter'),
    [(lambda mask: np.flatnonzero(mask).astype(np.int32), 0.4), (np.copy, 1), (np.packbits, 1 / 8)],
)
def test_indices_and_masks_scale_like_their_values(costs, encode, bytes_per_parameter):
    _, size, notes = costs(sparse_sender(encode), LINEAR, workers=2)
    assert size == pytest.approx(2 * (0.4 + bytes_per_parameter) * PARAMETERS, rel=3e-3)
    assert not notes


def test_another_array_keeps_its_size_with_a_warning(costs):
    _, size, [note] = costs(sparse_sender(lambda _: np.arange(10)), LINEAR, workers=2)
    assert size == pytest.approx(2 * (0.4 * PARAMETERS + 80), abs=1)
    assert '`where`' in note
