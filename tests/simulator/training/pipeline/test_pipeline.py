"""Pipelines in time: the bubble to its closed form, gradients as on one device, memory, crashes."""

import re

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.notices import collect_warnings
from tests.simulator.training.conftest import messages, model, run, short_run, table

SCHEDULES = 'fill_drain', 'one_forward_one_backward'
FREE = {'bandwidth': '1e9 Gb/s', 'latency': '0 s'}


def scenario(*, workers=4, cluster=None, hidden=(10, 10), kind=None, learning=None, **options):
    world = {'topology': {'ring': {'workers': workers}}, 'link': FREE, **(cluster or {})}
    kind = kind or {'pipeline': options}
    return short_run(kind, world, width=10, hidden=hidden, learning=learning)


def bubble_share(stages, micro_batches):
    """Return that of equal stages on free links."""
    return (stages - 1) / (micro_batches + stages - 1)


@pytest.mark.slow
@pytest.mark.parametrize('schedule', SCHEDULES)
@pytest.mark.parametrize(('stages', 'micro_batches'), [(3, 1), (3, 8), (1, 4)])
def test_the_bubble_of_equal_stages_on_free_links_matches_its_formula(
    tmp_path, schedule, stages, micro_batches
):
    # three layers of 10 x 10; the last one has no activation, so its device may be slower
    slower = {'overrides': {'devices': {'2': {'speed': f'{1e9 * 200 / 210:.3f} flop/s'}}}}
    options = {'stages': stages, 'micro_batches': micro_batches, 'schedule': schedule}
    equal = scenario(workers=stages, cluster=slower if stages > 1 else None, **options)
    summary = run(equal, tmp_path)
    share = bubble_share(stages, micro_batches)
    assert summary['predicted']['idle_share'] == pytest.approx(share, abs=1e-9)
    assert summary['bubble_share'] == pytest.approx(share, abs=1e-9)
    assert summary['measured']['idle_share'] == pytest.approx(share, abs=1e-9)
    spans = table(tmp_path, 'spans')
    took = (spans['end_ns'] - spans['start_ns']).groupby(spans['operation']).sum()
    assert took['backward'] == pytest.approx(2 * took['forward'], rel=1e-3)
    whole = took['forward'] + took['backward'] + took.get('idle', 0)
    assert took.get('idle', 0) / whole == pytest.approx(share, abs=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize('schedule', SCHEDULES)
@pytest.mark.parametrize('neighbours', ['stages', 'replicas'])
def test_the_bubble_is_as_predicted_where_replicas_share_links(tmp_path, schedule, neighbours):
    gpu_nodes = {'gpu_nodes': {'workers': 9, 'gpus_per_node': 3, 'nic': 'per_box'}}
    cluster = {'topology': gpu_nodes, 'link': {'bandwidth': '100 Mb/s', 'latency': '5 us'}}
    split = {'stages': 3, 'micro_batches': 4, 'schedule': schedule, 'neighbours': neighbours}
    summary = run(scenario(workers=9, cluster=cluster, hidden=(10, 30), **split), tmp_path)
    share = summary['measured']['idle_share']
    assert share > 1.1 * bubble_share(3, 4)  # that of equal stages and free links
    assert summary['predicted']['idle_share'] == pytest.approx(share, rel=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize('schedule', SCHEDULES)
@pytest.mark.parametrize('data', ['blobs', 'digits'])
def test_pipeline_training_matches_one_device(tmp_path, schedule, data):
    learning = {
        'data': data,
        'model': {'cnn': {}} if data == 'digits' else {'mlp': {'hidden': [10, 10]}},
        'optimizer': {'momentum': {'lr': 0.1}},
        'regularization': {'l2': 0.01},
    }
    split = {'stages': 3, 'micro_batches': 5, 'schedule': schedule}
    run(scenario(workers=3, learning=learning, **split), tmp_path / 'split')
    alone = {'all_reduce': {}}
    run(scenario(workers=1, learning=learning, kind=alone), tmp_path / 'alone')
    one, other = model(tmp_path / 'split'), model(tmp_path / 'alone')
    np.testing.assert_allclose(one, other, rtol=1e-4, atol=1e-6)


def test_replicas_learn_as_an_all_reduce_does(tmp_path):
    split = {'stages': 2, 'micro_batches': 4}
    both = [
        scenario(workers=4, data_parallel={'algorithm': 'halving_doubling'}, **split),
        scenario(workers=2, kind={'all_reduce': {}}),
    ]
    one, other = (run(made, tmp_path / str(k)) for k, made in enumerate(both))
    np.testing.assert_allclose(model(tmp_path / '0'), model(tmp_path / '1'), rtol=1e-4, atol=1e-6)
    assert one['train_loss'] == pytest.approx(other['train_loss'], rel=1e-5)
    # each stage adds up its own parameters only, and sends activations and their gradients
    through = 3 * 2 * 2 * 32 * 4 * 10  # steps, replicas, ways, samples, bytes, units
    assert one['bytes'] == pytest.approx(other['bytes'] + through)


def test_either_replicas_or_stages_are_placed_on_neighboring_devices(tmp_path):
    gpu_nodes = {
        'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}},
        'link': {'latency': '5 us'},
    }
    for k, (neighbours, groups) in enumerate({'stages': 2, 'replicas': 2}.items()):
        split = {'stages': 2, 'micro_batches': 2, 'neighbours': neighbours}
        run(scenario(workers=4, cluster=gpu_nodes, **split), tmp_path / str(k))
        sent = table(tmp_path / str(k), 'messages')
        through = sent[sent['kind'].str.startswith('activation')]
        same_box = through['source'] // groups == through['target'] // groups
        assert same_box.all() == (neighbours == 'stages')
        assert same_box.any() == (neighbours == 'stages')


def test_the_devices_option_orders_the_stages(tmp_path):
    run(scenario(workers=3, stages=3, devices=[2, 0, 1]), tmp_path)
    sent = table(tmp_path, 'messages')
    ways = sent[sent['kind'] == 'activation'][['source', 'target']].to_numpy()
    assert {tuple(way) for way in ways.tolist()} == {(2, 0), (0, 1)}


def test_1f1b_holds_fewer_micro_batches_in_less_memory(tmp_path):
    split = {'stages': 3, 'micro_batches': 8}
    first, second = (
        run(scenario(workers=3, schedule=schedule, **split), tmp_path / schedule)
        for schedule in SCHEDULES
    )
    assert [summary['pipeline']['held_micro_batches'] for summary in (first, second)] == [8, 3]
    # 110 parameters and their gradients; 4 samples each of inputs, flattened, and of the sums
    assert first['predicted']['peak_memory'] == 4 * (220 + 8 * 4 * 30)
    assert second['predicted']['peak_memory'] == 4 * (220 + 3 * 4 * 30)


def test_memory_is_checked_beforehand(tmp_path):
    split = {'stages': 3, 'micro_batches': 8}
    tight = {'device': {'memory': '3 kB'}}
    summary = run(scenario(workers=3, cluster=tight, **split), tmp_path)
    assert summary['predicted']['peak_memory'] <= 3000
    with collect_warnings() as warnings:  # only the activations do not fit
        assert not messages(scenario(workers=3, cluster=tight, schedule='fill_drain', **split))
    assert 'stage 0 requires 4.72 kB at peak' in warnings[0]
    assert 'smaller micro-batches with `schedule: 1f1b`' in warnings[0]
    order = {'overrides': {'devices': {'1': {'memory': '500 B'}}}}
    [message] = messages(scenario(workers=3, cluster=order, devices=[2, 1, 0], **split))
    assert 'stage 1 requires 1.52 kB at peak' in message
    assert 'device 1 has 500 B' in message


@pytest.mark.parametrize('key', ['clip_norm', 'clip_value'])
def test_micro_batches_are_not_clipped_one_by_one(key):
    learning = {'regularization': {key: 2.0}}
    [message] = messages(scenario(stages=2, micro_batches=4, learning=learning))
    name = 'max_grad_norm' if key == 'clip_norm' else key
    assert message.startswith(f'`{name}: 2` would clip each of the 4 micro-batches')
    assert messages(scenario(stages=2, micro_batches=1, learning=learning)) == []


def test_a_crash_aborts_the_step_and_changes_no_value(tmp_path):
    split = {'stages': 2, 'micro_batches': 4}
    quiet = run(scenario(**split), tmp_path / 'a')
    when = {'devices': 1, 'at': '20 us', 'until': '100 us'}
    broken = run(scenario(cluster={'faults': [{'churn': when}]}, **split), tmp_path / 'b')
    assert broken['simulated_seconds'] == pytest.approx(quiet['simulated_seconds'] + 100e-6)
    np.testing.assert_array_equal(model(tmp_path / 'a'), model(tmp_path / 'b'))


@pytest.mark.parametrize(
    ('options', 'wrong'),
    [
        ({'stages': 3}, '4 workers cannot be divided into pipelines of 3 devices'),
        ({'stages': 4, 'layers': [2, 4]}, 'one layer count for each of the 4 stages'),
        ({'stages': 2, 'layers': [2, 2]}, r'must sum to the number of model layers \(6\)'),
        ({'stages': 2, 'micro_batches': 33}, r'at most the mini-batch size \(32\), found 33'),
        ({'stages': 2, 'devices': [0, 1]}, 'each of the 4 workers exactly once'),
    ],
)
def test_an_invalid_pipeline_is_rejected_before_the_run(options, wrong):
    (message,) = messages(scenario(**options))
    assert re.search(wrong, message)


def test_more_stages_than_layers_are_rejected():
    assert any('layers (6)' in message for message in messages(scenario(workers=8, stages=8)))
