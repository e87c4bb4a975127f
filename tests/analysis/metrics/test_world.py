"""Where time went, who sent what to whom, how long it took: all by hand on a tiny world."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import (
    activity_seconds,
    activity_shares,
    bus_bandwidth,
    by_link,
    by_node,
    call_seconds,
    first_call,
    predictions,
    ranks,
    whole,
)
from bosphorus.analysis.metrics.latency import Distribution, payload_latency
from bosphorus.analysis.metrics.traffic import by_pair
from bosphorus.analysis.reading.load import load, read_run

SECOND = 1_000_000_000


@pytest.fixture
def tiny(make, tmp_path):
    """Two hosts and a switch: host 0 computes 2 s and sends 10 B to host 1; one is lost."""
    tables = {
        'nodes': {
            'node': [0, 1, 2],
            'kind': ['host', 'host', 'switch'],
            'role': ['worker', 'server', ''],
            'x': [0.0, 1.0, 0.5],
            'y': [0.0, 0.0, 0.5],
        },
        'spans': {
            'device': [0, 0, 1],
            'activity': ['compute', 'wait', 'wait'],
            'operation': ['gradient', 'model', 'gradient'],
            'step': [1, 1, 1],
            'start_ns': [0, 2 * SECOND, 0],
            'end_ns': [2 * SECOND, 3 * SECOND, 4 * SECOND],
        },
        'messages': {
            'message': [0, 1, 2],
            'kind': ['gradient', 'gradient', 'model'],
            'source': [0, 0, 1],
            'target': [1, 1, 0],
            'bytes': [10.0, 5.0, 20.0],
            'step': [1, 1, 1],
            'collective': [-1, -1, -1],
            'attempt': [0, 0, 0],
            'sent_ns': [2 * SECOND, 2 * SECOND, 3 * SECOND],
            'started_ns': [2 * SECOND, int(2.5 * SECOND), 3 * SECOND],
            'delivered_ns': [3 * SECOND, -1, 4 * SECOND],
        },
        'links': {
            'link': [0, 1, 2, 3],
            'source': [0, 2, 1, 2],
            'target': [2, 1, 2, 0],
            'bandwidth_bps': [80.0, 80.0, 80.0, 160.0],
            'latency_ns': [0, 0, 0, 0],
            'bytes': [15.0, 10.0, 20.0, 20.0],
            'messages': [2, 1, 1, 1],
            'busy_ns': [2 * SECOND, SECOND, SECOND, SECOND],
        },
        'routes': {
            'source': [0, 0, 1, 1],
            'target': [1, 1, 0, 0],
            'hop': [0, 1, 0, 1],
            'link': [0, 1, 2, 3],
        },
    }
    summary = {'simulated_seconds': 5.0, 'messages': 3, 'bytes': 35.0, 'predicted': {'bytes': 30.0}}
    return read_run(make(tmp_path / 'run', tables=tables, summary=summary))


def test_seconds_of_each_device_add_up_to_the_simulated_time(tiny):
    table = activity_seconds(tiny)

    columns = ['compute', 'transfer', 'wait', 'other']
    assert table.loc[0, columns].tolist() == [2.0, 2.0, 0.0, 1.0]
    assert table.loc[1, columns].tolist() == [0.0, 2.0, 2.0, 1.0]
    assert table['role'].tolist() == ['worker', 'server']


def test_time_fractions_sum_to_one(tiny):
    shares = activity_shares(group([tiny])[0])

    assert shares.loc['worker', 'compute'] == pytest.approx(0.4)
    assert shares['devices'].tolist() == [1, 1]
    np.testing.assert_allclose(shares.drop(columns='devices').sum(axis=1), 1.0)


def test_traffic_is_summed_by_pair_and_by_node(tiny):
    assert whole(tiny)
    assert by_pair(tiny)['bytes'].to_dict() == {(0, 1): 15.0, (1, 0): 20.0}
    nodes = by_node(tiny)
    assert nodes['sent'].tolist() == [15.0, 20.0]
    assert nodes['received'].tolist() == [20.0, 15.0]


def test_link_utilization_is_a_fraction_of_capacity(tiny):
    links = by_link(tiny)

    assert links['name'].tolist()[0] == 'server 1 → switch 2'
    assert links['utilisation'].tolist() == pytest.approx([0.4, 0.2, 0.3, 0.2])
    assert links['busy'].tolist() == pytest.approx([0.2, 0.2, 0.4, 0.2])


def test_traffic_of_thinned_traces_comes_from_the_host_links(make, tmp_path, tiny):
    tables = {'nodes': dict(tiny.table('nodes')), 'links': dict(tiny.table('links'))}
    run = read_run(make(tmp_path / 'thin', tables=tables, summary=dict(tiny.summary)))

    assert not whole(run)
    assert by_node(run)['sent'].tolist() == [15.0, 20.0]
    assert by_node(run)['received'].tolist() == [20.0, 10.0]  # the lost message never came


def test_latency_covers_only_delivered_messages(tiny):
    latencies = payload_latency(tiny)

    assert (latencies.size, latencies.mean) == (2, 1.0)


def test_measured_values_are_paired_with_predictions(tiny):
    row = predictions(group([tiny])[0]).loc['bytes']

    assert row.to_dict() == {'predicted': 30.0, 'measured': 35.0, 'ratio': pytest.approx(7 / 6)}


durations = st.lists(st.integers(0, 10**12), min_size=1, max_size=60)


@given(durations, st.floats(0.01, 1.0))
@settings(max_examples=60)
def test_quantiles_are_accurate_to_one_bin(values, share):
    array = np.array(values, np.int64)
    exact = np.quantile(array, share, method='inverted_cdf') / 1e9

    assert Distribution.of(array).quantile(share) == pytest.approx(exact, rel=0.011)


def test_zero_durations_count_toward_a_quantile():
    durations = Distribution.of(np.array([0, 0, 0, 1, 2, 4]) * SECOND)
    assert [durations.quantile(share) for share in (0.5, 0.6, 0.8, 1.0)] == [0.0, 1.0, 2.0, 4.0]


@given(durations, durations)
@settings(max_examples=30)
def test_distributions_can_be_merged(first, second):
    both = Distribution.of(np.array(first)) + Distribution.of(np.array(second))

    whole = Distribution.of(np.array(first + second))
    assert both.size == whole.size == len(first) + len(second)
    assert both.mean == pytest.approx(np.mean(first + second) / 1e9)
    np.testing.assert_array_equal(both.counts, whole.counts)


def test_cdf_has_few_steps_and_ends_at_one():
    many = Distribution.of(np.random.default_rng(1).integers(1, 10**12, 20_000))

    steps = many.steps(most=300)

    assert len(steps) <= 300
    assert steps['share'].iloc[-1] == 1.0
    assert steps['seconds'].is_monotonic_increasing
    assert np.isnan(Distribution.empty().quantile(0.5))


def test_collective_calls_have_a_duration_and_bandwidth(sizes):
    [run] = load(sizes / 'ring' / 'ring6').runs  # 1 MB

    assert ranks(run) == 4
    # 2 (m - 1) (alpha + n / m beta) with alpha 100 us and 1 Gb/s
    assert call_seconds(run) == pytest.approx(6 * (1e-4 + 2.5e5 / 1.25e8))
    assert bus_bandwidth(run) == pytest.approx(1.5 * 1e6 / call_seconds(run))
    assert len(first_call(run)) == 6 * 4


def test_a_call_that_delivers_nothing_is_not_the_first(make, tmp_path):
    messages = {
        'message': [0, 1], 'kind': ['ring'] * 2, 'source': [0, 0], 'target': [1, 1],
        'bytes': [5.0] * 2, 'step': [0, 0], 'collective': [0, 1],
        'attempt': [0, 0], 'sent_ns': [0, SECOND], 'started_ns': [0, SECOND],
        'delivered_ns': [-1, 2 * SECOND],
    }  # fmt: skip
    lost = {**messages, 'delivered_ns': [-1, -1]}

    call = first_call(read_run(make(tmp_path / 'crashed', tables={'messages': messages})))
    nothing = first_call(read_run(make(tmp_path / 'stopped', tables={'messages': lost})))

    assert call[['collective', 'start', 'end']].values.tolist() == [[1, 1.0, 2.0]]
    assert nothing.empty
