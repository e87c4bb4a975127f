"""Tensor parallelism in time: closed forms, learning as on one device, memory, crashes."""

import re
from itertools import pairwise

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.collectives import Ranks
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.registry import COLLECTIVES
from tests.simulator.training.conftest import messages, model, run, short_run, table

ALPHA, BETA, SPEED = 10e-6, 8e-10, 1e9
LINK = {'bandwidth': '10 Gb/s', 'latency': '5 us'}
BATCH, FLOAT = 32, 4
FREE = {'bandwidth': '1e9 Gb/s', 'latency': '0 s'}


def scenario(*, workers=4, cluster=None, hidden=(16, 16), kind=None, learning=None, **options):
    world = {'topology': {'star': {'workers': workers}}, 'link': LINK, **(cluster or {})}
    kind = kind or {'tensor_parallel': options}
    return short_run(kind, world, width=8, hidden=hidden, learning=learning)


def gathering(block):
    """Return the time of a ring all-gather over 4 ranks, with *block* values per sample."""
    return 3 * (ALPHA + BATCH * FLOAT * block * BETA)


def adding(name, numbers):
    return (
        COLLECTIVES.entry(name)
        .properties.predict(Ranks(4), BATCH * FLOAT * numbers, ALPHA, BETA)
        .seconds
    )


def forward(*widths):
    """Return the flops of a sample: products and activations (of hidden units alone)."""
    products = 2 * sum(a * b for a, b in pairwise(widths))
    return products + sum(widths[1:-1])


@pytest.mark.parametrize('algorithm', ['ring', 'halving_doubling', 'tree'])
def test_a_column_split_step_matches_its_closed_form(tmp_path, algorithm):
    summary = run(scenario(split='columns', algorithm=algorithm), tmp_path)
    talk = 2 * gathering(4) + gathering(2) + 2 * adding(algorithm, 16)
    work = 3 * BATCH * forward(8, 16, 16, 8) / 4 / SPEED
    assert summary['measured']['step_seconds'] == pytest.approx(work + talk, rel=1e-6)
    assert summary['predicted']['step_seconds'] == pytest.approx(work + talk, rel=1e-6)
    assert summary['tensor_parallel']['communication_share'] == pytest.approx(
        talk / (work + talk), rel=1e-6
    )


def test_a_row_split_step_matches_its_closed_form(tmp_path):
    summary = run(scenario(split='rows'), tmp_path)
    talk = 2 * adding('ring', 16) + adding('ring', 8) + 2 * gathering(4)
    # everybody applies the activation to the sums
    work = 3 * BATCH * (forward(8, 16, 16, 8) / 4 + 2 * 16 * 3 / 4) / SPEED
    assert summary['measured']['step_seconds'] == pytest.approx(work + talk, rel=1e-6)
    assert summary['predicted']['step_seconds'] == pytest.approx(work + talk, rel=1e-6)


def test_a_paired_split_step_matches_its_closed_form(tmp_path):
    made = scenario(hidden=(64, 8, 64), split='alternating')
    summary = run(made, tmp_path)
    talk = 3 * adding('ring', 8)  # two forward, one backward: the inputs need no gradient
    work = 3 * BATCH * (forward(8, 64, 8, 64, 8) / 4 + 8 * 3 / 4) / SPEED
    assert summary['measured']['step_seconds'] == pytest.approx(work + talk, rel=1e-6)
    assert summary['bytes'] == 3 * 3 * 2 * 3 * BATCH * FLOAT * 8
    assert summary['tensor_parallel']['all_reduces'] == 3
    spans = table(tmp_path, 'spans')
    took = (spans['end_ns'] - spans['start_ns']).groupby(spans['operation']).sum()
    assert took['backward'] == pytest.approx(2 * took['forward'], rel=1e-3)
    assert took['all_reduce'] / 4 / 3 * 1e-9 == pytest.approx(talk, rel=1e-3)


@settings(max_examples=12)
@given(
    st.sampled_from(['columns', 'rows', 'alternating']),
    st.integers(1, 3),
    st.integers(1, 3),
    st.lists(st.integers(1, 12), max_size=3),
    st.sampled_from(['ring', 'butterfly', 'all_to_all', 'double_binary_tree']),
    st.sampled_from(['ring', 'direct', 'bruck']),
)
def test_traffic_is_as_predicted(
    tmp_path_factory, split, degree, replicas, hidden, algorithm, gather
):
    how = {'split': split, 'degree': degree, 'algorithm': algorithm, 'gather': gather}
    how['data_parallel'] = {'algorithm': algorithm}
    made = scenario(workers=degree * replicas, hidden=hidden, **how)
    summary = run(made, tmp_path_factory.mktemp('run'))
    before = predict_metrics(made)
    for name in ('bytes', 'messages'):
        assert summary[name] == pytest.approx(before[name])
        assert summary['predicted'][name] == before[name]
    # uneven blocks make the closed form a little slow
    if 'step_seconds' in before:
        assert summary['measured']['step_seconds'] <= before['step_seconds'] * (1 + 1e-6)
        assert summary['measured']['step_seconds'] >= before['step_seconds'] * 0.7


@pytest.mark.slow
@pytest.mark.parametrize('neighbours', ['blocks', 'replicas'])
@pytest.mark.parametrize('algorithm', ['ring', 'halving_doubling', 'tree', 'all_to_all'])
def test_devices_that_share_a_network_card_wait_as_predicted(tmp_path, algorithm, neighbours):
    gpu_nodes = {'gpu_nodes': {'workers': 16, 'gpus_per_node': 4, 'nic': 'per_box'}}
    cluster = {'topology': gpu_nodes, 'link': {'bandwidth': '10 Mb/s', 'latency': '5 us'}}
    how = {'degree': 8, 'algorithm': algorithm, 'neighbours': neighbours}
    made = scenario(hidden=(64, 64), cluster=cluster, **how)
    measured = run(made, tmp_path)['measured']['step_seconds']
    assert predict_metrics(made)['step_seconds'] == pytest.approx(measured, rel=1e-2)


SETUPS = {
    'adam': {'optimizer': {'adam': {'lr': 0.01}}, 'regularization': {'l2': 0.01}},
    'momentum': {
        'optimizer': {'momentum': {'lr': 0.1}},
        'model': {'mlp': {'hidden': [7, 5], 'batch_norm': True, 'dropout': 0.2}},
    },
    'transformer': {
        'data': 'digits',
        'model': {'transformer': {'width': 12, 'heads': 3, 'ffn_size': 10}},
    },
}


@pytest.mark.slow
@pytest.mark.parametrize('split', ['columns', 'rows', 'alternating'])
@pytest.mark.parametrize('setup', SETUPS)
def test_tensor_parallel_training_matches_one_device(tmp_path, setup, split):
    learning = SETUPS[setup]
    one = run(scenario(workers=3, learning=learning, split=split), tmp_path / 'split')
    alone = scenario(workers=1, learning=learning, kind={'all_reduce': {}})
    other = run(alone, tmp_path / 'alone')
    np.testing.assert_allclose(
        model(tmp_path / 'split'), model(tmp_path / 'alone'), rtol=1e-3, atol=1e-5
    )
    assert one['test_loss'] == pytest.approx(other['test_loss'], rel=1e-4)


def test_a_team_of_one_equals_one_device_bitwise(tmp_path):
    learning = {'optimizer': {'momentum': {'lr': 0.1}}}
    kinds = [{'tensor_parallel': {}}, {'all_reduce': {}}]
    one, other = (
        run(scenario(workers=1, learning=learning, kind=kind), tmp_path / str(k))
        for k, kind in enumerate(kinds)
    )
    np.testing.assert_array_equal(model(tmp_path / '0'), model(tmp_path / '1'))
    assert one['simulated_seconds'] == pytest.approx(other['simulated_seconds'])
    assert one['bytes'] == 0


def test_replicas_learn_as_an_all_reduce_does(tmp_path):
    both = [
        scenario(workers=4, degree=2, data_parallel={'algorithm': 'halving_doubling'}),
        scenario(workers=2, kind={'all_reduce': {}}),
    ]
    one, other = (run(made, tmp_path / str(k)) for k, made in enumerate(both))
    np.testing.assert_allclose(model(tmp_path / '0'), model(tmp_path / '1'), rtol=1e-4, atol=1e-6)
    assert one['train_loss'] == pytest.approx(other['train_loss'], rel=1e-5)
    # blocks are sent once, what both devices hold twice; on either way 16 sums, 8 parts and sums
    sent = table(tmp_path / '0', 'messages').groupby('kind')['bytes'].sum()
    assert sent['gradient_all_reduce'] == pytest.approx(other['bytes'] + 3 * 2 * FLOAT * (16 + 8))
    assert one['bytes'] == pytest.approx(sent.sum())


def test_either_blocks_or_replicas_are_placed_on_one_node(tmp_path):
    gpu_nodes = {'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}}}
    for neighbours in ('blocks', 'replicas'):
        folder = tmp_path / neighbours
        run(scenario(cluster=gpu_nodes, degree=2, neighbours=neighbours), folder)
        sent = table(folder, 'messages')
        same_box = sent['source'] // 2 == sent['target'] // 2
        within = sent['kind'] != 'gradient_all_reduce'
        assert (same_box == within).all() == (neighbours == 'blocks')
        assert (same_box != within).all() == (neighbours == 'replicas')


def test_the_devices_option_orders_the_team(tmp_path):
    run(scenario(degree=2, devices=[3, 0, 1, 2]), tmp_path)
    sent = table(tmp_path, 'messages')
    ways = sent[sent['kind'] != 'gradient_all_reduce'][['source', 'target']].to_numpy()
    assert {tuple(sorted(way)) for way in ways.tolist()} == {(0, 3), (1, 2)}


def test_the_slowest_device_sets_the_pace(tmp_path):
    slow = {'overrides': {'devices': {'2': {'speed': '0.5 Gflop/s'}}}, 'link': FREE}
    plain = run(scenario(cluster={'link': FREE}), tmp_path / 'a')
    halved = run(scenario(cluster=slow), tmp_path / 'b')
    assert halved['simulated_seconds'] == pytest.approx(2 * plain['simulated_seconds'], rel=1e-6)
    np.testing.assert_array_equal(model(tmp_path / 'a'), model(tmp_path / 'b'))


def test_stragglers_change_the_time_and_no_value(tmp_path):
    law = {'stragglers': {'lognormal': {'sigma': 0.5}}}
    plain = run(scenario(), tmp_path / 'a')
    late = run(scenario(cluster=law), tmp_path / 'b')
    assert late['simulated_seconds'] > plain['simulated_seconds']
    np.testing.assert_array_equal(model(tmp_path / 'a'), model(tmp_path / 'b'))


def test_memory_is_divided_and_enforced(tmp_path):
    made = {p: run(scenario(workers=p, hidden=[16]), tmp_path / str(p)) for p in (1, 2)}
    # parameters and their gradients; inputs, flattened; hidden units before and after activation
    alone = FLOAT * (2 * (8 * 16 + 16 + 16 * 8 + 8) + BATCH * (8 + 8 + 16 + 16))
    pair = FLOAT * (2 * (8 * 8 + 8 + 8 * 8 + 8) + BATCH * (8 + 8 + 8 + 8))
    assert made[1]['predicted']['peak_memory'] == alone
    assert made[2]['predicted']['peak_memory'] == pair
    limit = {'device': {'memory': f'{pair} B'}}
    run(scenario(workers=2, hidden=[16], cluster=limit), tmp_path / 'fits')
    with collect_warnings() as warnings:  # only the activations do not fit
        assert not messages(scenario(workers=1, hidden=[16], cluster=limit))
    assert 'The job does not fit' in warnings[0]
    (message,) = messages(scenario(workers=1, hidden=[16], cluster={'device': {'memory': '2 kB'}}))
    assert message == (
        'Not enough memory: tensor-parallel rank 0 requires 8.384 kB at peak (weights 1.12 kB, '
        'gradients 1.12 kB, activations 6.144 kB), but device 0 has 2 kB. Use a larger '
        '`degree`, smaller mini-batches, or devices with more memory.'
    )


def test_a_crash_aborts_the_step_and_changes_no_value(tmp_path):
    quiet = run(scenario(degree=2), tmp_path / 'a')
    when = {'devices': 1, 'at': '20 us', 'until': '100 us'}
    broken = run(scenario(degree=2, cluster={'faults': [{'churn': when}]}), tmp_path / 'b')
    assert broken['simulated_seconds'] == pytest.approx(quiet['simulated_seconds'] + 100e-6)
    np.testing.assert_array_equal(model(tmp_path / 'a'), model(tmp_path / 'b'))


@pytest.mark.parametrize(
    ('options', 'wrong'),
    [
        ({'degree': 3}, 'cannot be divided into tensor-parallel groups of 3 devices. Set `degree`'),
        ({'devices': [0, 1]}, 'each of the 4 workers exactly once'),
        ({'learning': {'model': 'cnn', 'data': 'digits'}}, 'convolutional or recurrent layers'),
        ({'learning': {'model': 'gru', 'data': 'digits'}}, 'convolutional or recurrent layers'),
        ({'degree': 2, 'learning': {'batch': [8, 16]}}, 'requires the same mini-batch size'),
    ],
)
def test_an_invalid_split_is_rejected_before_the_run(options, wrong):
    (message,) = messages(scenario(**options))
    assert re.search(wrong, message)


@pytest.mark.parametrize('name', ['mlp', 'transformer'])
def test_a_lone_device_holds_as_much_as_a_pipeline_of_one_stage(tmp_path, name):
    learning = {'model': name, 'data': 'digits'}
    kinds = [{'tensor_parallel': {}}, {'pipeline': {'stages': 1}}]
    one, other = (
        predict_metrics(scenario(workers=1, learning=learning, kind=kind))['peak_memory']
        for kind in kinds
    )
    assert one == other


SMALL_ONES = {
    'narrow': {'transformer': {'width': 16, 'heads': 8, 'ffn_size': 64, 'num_layers': 2}},
    'wide': {'transformer': {'width': 64, 'heads': 8, 'ffn_size': 128, 'num_layers': 3}},
    'mlp': {'mlp': {'hidden': [32, 32]}},
}


@pytest.fixture(scope='module')
def stand_ins(tmp_path_factory):
    """One step of Llama 7B on 64 GPUs, 8 a team, 128 sequences each, by three small models."""
    gpu_nodes = {
        'workers': 64,
        'gpus_per_node': 8,
        'nic': 'per_gpu',
        'intra_node_bandwidth': '450 GB/s',
    }
    cluster = {
        'topology': {'gpu_nodes': gpu_nodes},
        'link': {'bandwidth': '400 Gb/s', 'latency': '5 us'},
        'device': {'speed': '500 Tflop/s'},
    }
    found = {}
    for name, small in SMALL_ONES.items():
        learning = {
            'data': 'digits',
            'model': small,
            'batch': 128,
            'optimizer': {'adam': {'lr': 0.003}},
            'simulate_as': {'llama_7b': {'precision': 'float32' if name == 'mlp' else 'bfloat16'}},
        }
        made = scenario(cluster=cluster, degree=8, learning=learning)
        made = made.model_copy(update={'stop': made.stop.model_copy(update={'rounds': 1})})
        found[name] = run(made, tmp_path_factory.mktemp(name))
    return found


@pytest.mark.slow
def test_bytes_time_and_memory_are_those_of_the_large_model(stand_ins):
    one, other = stand_ins['narrow'], stand_ins['wide']
    for figure in ('bytes', 'messages', 'simulated_seconds', 'measured', 'predicted'):
        assert one[figure] == other[figure]
    assert one['bytes'] == pytest.approx(one['predicted']['bytes'])
    assert one['simulated_seconds'] == pytest.approx(one['predicted']['step_seconds'], rel=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize(('name', 'element'), [('narrow', 2), ('mlp', 4)])
def test_the_bytes_of_a_llama_step_match_the_closed_form(stand_ins, name, element):
    """What Megatron's operators send, over the 8 teams of 8 devices.

    The activations of a team are 128 sequences of 2048 tokens of 4096 numbers: 2^30. Each of the 32
    blocks adds them up 4 times: after attention, after the feed-forward layer, and on the way back
    before either. A ring sends 2 (8 - 1) times what it adds up. So blocks alone send
    8 * 14 * 128 * 2^30 numbers: 61.6 TB as float32, 30.8 TB as bfloat16.
    The vocabulary adds one sum on each way, and 3 numbers a token for the loss. At last each
    parameter is added up over the 8 teams; norms, 65 of 4096, are held by all 8 devices of a team.
    """
    activations = 128 * 2048 * 4096
    blocks = 8 * 14 * 32 * 4 * activations
    assert blocks * 4 == pytest.approx(61.6e12, rel=1e-3)
    vocabulary = 8 * 14 * (2 * activations + 3 * 128 * 2048)
    gradients = 14 * (6_738_415_616 + 7 * 65 * 4096)
    wanted = element * (blocks + vocabulary + gradients)
    assert stand_ins[name]['bytes'] == pytest.approx(wanted, rel=1e-9)


def test_the_time_of_a_llama_step_matches_the_closed_form(stand_ins):
    """Three forward passes of 128 sequences over 8 devices, and 131 sums over NVLink."""
    computing = 3 * 128 * 29.26e12 / 8 / 500e12
    talking = 130 * 14 / 8 * 2 * 2**30 / 450e9
    found = stand_ins['narrow']['simulated_seconds']
    assert found == pytest.approx(computing + talking, rel=0.02)


@pytest.mark.parametrize(
    'kind',
    [
        {'tensor_parallel': {}},
        {'pipeline': {'stages': 4}},
        {'model_parallel': {'placement': 'hash'}},
    ],
    ids=str,
)
def test_splitting_a_model_given_only_by_size_is_rejected(kind):
    learning = {'simulate_as': {'parameters': '7G', 'flops': '60 Tflop'}}
    assert 'gives only a size' in str(messages(scenario(kind=kind, learning=learning)))
