"""The tables and metrics of traffic, in whole runs."""

import numpy as np
import pytest

from bosphorus.simulator.recording.options import NOTHING

LINK = {'bandwidth': '100 Mb/s', 'latency': '200 us'}
RACKS = {
    'cluster': {'topology': {'dumbbell': {'workers': 6, 'bottleneck': 0.5}}, 'link': LINK},
    'training': {'collective': {'algorithm': 'ring', 'bytes': '600 kB', 'repeat': 25}},
}
PLAN = {
    'cluster': {'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2}}, 'device': 'a100'},
    'learning': {'simulate_as': 'gpt2'},
    'parallelism': {'data': 2, 'global_batch_size': 16},
    'stop': {'rounds': 3},
}
ASYNCHRONOUS = {'parameter_server': {'sync': 'asp'}}
MODEL_BYTES = 4 * 650


@pytest.mark.parametrize('transport', ['ideal', 'tcp'])
@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
def test_a_ring_on_two_racks_fills_their_uplink(simulate, sharing, transport):
    run = simulate({'cluster.sharing': sharing, 'cluster.transport': transport}, RACKS)
    summary, per_call = run.summary, 2 * 5 / 6 * 600e3
    assert summary['node_bytes_per_round'] == pytest.approx(per_call)
    assert summary['places']['node_bytes_per_round'] == 'worker 0, tied with 5 others'
    capacity = 50e6 / 8 * summary['simulated_seconds']
    assert summary['link_utilization'] == pytest.approx(25 * per_call / capacity)
    assert summary['places']['link_utilization'] == 'switch 6 → switch 7'
    assert summary['fullest_link']['bytes'] == pytest.approx(25 * per_call)
    detail = run.table('traffic_detail').query(f'link == {summary["fullest_link"]["link"]}')
    peak = (8e9 * detail['bytes'] / (detail['end_ns'] - detail['start_ns'])).max()
    assert 0.9 * 50e6 < peak < 1.000001 * 50e6


def test_a_slowdown_makes_a_link_the_fullest(simulate):
    run = simulate(
        {'cluster.faults': [{'slow_link': {'links': '1-6', 'factor': 10, 'at': '0 s'}}]}, RACKS
    )
    assert run.summary['places']['link_utilization'] == 'worker 1 → switch 6'
    capacity = 10e6 / 8 * run.summary['simulated_seconds']
    assert run.summary['link_utilization'] == pytest.approx(25e6 / capacity)
    assert run.table('links')['capacity_bytes'].min() == pytest.approx(capacity)


@pytest.mark.parametrize(('calls', 'after'), [(15, None), (30, 16), (258, 16), (300, 256)])
def test_the_tables_keep_their_size_and_the_last_complete_close_up(simulate, calls, after):
    changes = {'training.collective.repeat': calls, 'cluster.topology.dumbbell.workers': 10}
    run = simulate(changes | {'record.messages': False}, RACKS)
    traffic, detail = run.table('traffic'), run.table('traffic_detail')
    assert traffic['link'].nunique() == 17
    assert 256 <= traffic['start_ns'].nunique() <= 512
    assert np.log2(traffic['end_ns'][0] / 1000).is_integer()
    assert traffic['bytes'].sum() == pytest.approx(run.table('links')['bytes'].sum())
    assert detail.empty == (after is None)
    if after:
        call_ns = 1e9 * run.summary['collective']['seconds']
        assert detail['start_ns'].min() / call_ns == pytest.approx(after, abs=0.02)
        assert 4 <= detail['end_ns'].max() / call_ns - after <= 8.02


def test_only_the_bins_have_a_transfer_that_never_finished(simulate):
    run = simulate({'cluster.transport': 'ideal'}, stop={'time': '0.5 ms'})
    assert run.summary['bytes'] == 0
    assert run.summary['link_utilization'] == pytest.approx((0.5 - 0.2) / 0.5)
    assert not {'node_bytes_per_round', 'p99_message_latency'} & run.summary.keys()


def test_the_traffic_per_round_leaves_out_the_unfinished_round(simulate):
    seconds = simulate().summary['median_time_per_round']
    run = simulate(stop={'time': f'{2.5 * seconds} s'})
    assert run.table('hosts')['bytes_sent'].max() == 3 * 4 * MODEL_BYTES
    assert run.summary['node_bytes_per_round'] == 4 * MODEL_BYTES
    assert run.summary['places']['node_bytes_per_round'] == 'server 4'


def test_a_host_is_not_charged_for_the_bytes_that_it_forwards(simulate):
    cluster = {'topology': {'ring': {'workers': 6}}}
    run = simulate(cluster=cluster, training={'gossip': {'overlay': 'complete'}})
    assert run.table('links')['bytes'].sum() > 1.5 * run.summary['bytes']
    assert run.summary['node_bytes_per_round'] == 5 * MODEL_BYTES


def test_the_tail_latency_includes_retransmissions_and_names_a_lossy_route(simulate):
    summary = simulate(
        {'cluster.faults': [{'loss': {'links': '2-5', 'probability': 0.3, 'at': '0 s'}}]}
    ).summary
    assert summary['p99_message_latency'] > 0.2
    assert set(summary['places']['p99_message_latency'].split(' → ')) == {'worker 2', 'server 4'}


def test_the_metrics_do_not_depend_on_what_is_recorded(simulate):
    recorded = simulate(training=ASYNCHRONOUS)
    bare = simulate(training=ASYNCHRONOUS, record=NOTHING.model_dump())
    for table in ('traffic', 'hosts', 'rounds'):
        assert recorded.rows(table) > bare.rows(table) == 0
    for key, value in recorded.summary.items():
        assert 'wall' in key or bare.summary[key] == value


def test_a_plan_measures_the_traffic_between_its_workers(simulate):
    summary = simulate(base=PLAN, training='all_reduce').summary
    within = sum(summary['parallelism']['step_bytes'].values())
    assert summary['node_bytes_per_round'] == pytest.approx(summary['bytes'] / 3 / 2 - within)
    assert 0 < summary['link_utilization'] < 1
    alone = simulate({'parallelism.data': 4}, PLAN)
    assert not {'node_bytes_per_round', 'link_utilization'} & alone.summary.keys()
