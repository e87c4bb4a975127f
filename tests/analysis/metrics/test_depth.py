"""Critical paths, compute time, latencies, fronts, staleness: by hand."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import activity_shares, area, curve, staleness
from bosphorus.analysis.metrics.activity import activity_seconds
from bosphorus.analysis.metrics.critical import trace_back
from bosphorus.analysis.metrics.curves import round_ends
from bosphorus.analysis.metrics.latency import payload_latency
from bosphorus.analysis.metrics.pareto import efficient
from bosphorus.analysis.metrics.scaling import workers
from bosphorus.analysis.metrics.tasks import Tasks
from bosphorus.analysis.reading.load import load, read_run

MS = 1_000_000


def critical_path(run, start, end):
    """Return the segments between two times in chronological order, in seconds."""
    first, last = round(start * 1e9), round(end * 1e9)
    path = [segment[:4] for segment in trace_back(Tasks(run, first, last), first, last)]
    frame = pd.DataFrame(path[::-1], columns=['activity', 'device', 'start', 'end'])
    return frame.assign(start=frame['start'] / 1e9, end=frame['end'] / 1e9)


def messages(*rows):
    names = ('source', 'target', 'bytes', 'sent_ns', 'started_ns', 'delivered_ns')
    columns = {name: [row[i] for row in rows] for i, name in enumerate(names)}
    n = len(rows)
    return {
        'message': range(n), 'kind': ['model'] * n, 'step': [1] * n, 'collective': [-1] * n,
        'attempt': [0] * n, **columns,
    }  # fmt: skip


def spans(*rows):
    names = ('device', 'activity', 'start_ns', 'end_ns')
    columns = {name: [row[i] for row in rows] for i, name in enumerate(names)}
    return {'operation': ['x'] * len(rows), 'step': [1] * len(rows), **columns}


def metrics(*rows):
    names = ('time_ns', 'step', 'device', 'metric', 'value')
    columns = {name: [row[i] for row in rows] for i, name in enumerate(names)}
    return {'epoch': [0.0] * len(rows), **columns}


@pytest.fixture
def line(make, tmp_path):
    """Hosts 0, 1, 2 in a row: 1 kB/ms and 1 ms, then 2 kB/ms and 3 ms."""

    def build(**tables):
        ends = [(0, 1, 8e6, MS), (1, 0, 8e6, MS), (1, 2, 1.6e7, 3 * MS), (2, 1, 1.6e7, 3 * MS)]
        links = {
            'link': range(4), 'source': [e[0] for e in ends], 'target': [e[1] for e in ends],
            'bandwidth_bps': [e[2] for e in ends], 'latency_ns': [e[3] for e in ends],
            'bytes': [0.0] * 4, 'messages': [0] * 4, 'busy_ns': [0] * 4,
        }  # fmt: skip
        routes = {
            'source': [0, 0, 2, 2, 1, 2], 'target': [2, 2, 1, 0, 0, 0],
            'hop': [0, 1, 0, 0, 0, 1], 'link': [0, 2, 3, 3, 1, 1],
        }  # fmt: skip
        nodes = {
            'node': range(3), 'kind': ['host'] * 3, 'role': ['server', 'worker', 'worker'],
            'x': [0.0, 1.0, 2.0], 'y': [0.0] * 3,
        }  # fmt: skip
        count = len(tables.get('messages', {'bytes': []})['bytes'])
        summary = {'simulated_seconds': 0.1, 'messages': count, 'rounds': 1, 'epochs': 2.0}
        folder = tmp_path / f'{len(list(tmp_path.iterdir()))}'
        return read_run(
            make(
                folder,
                tables={'links': links, 'nodes': nodes, 'routes': routes, **tables},
                summary=summary,
            )
        )

    return build


def test_latency_runs_from_sending_to_delivery(line):
    run = line(messages=messages((0, 2, 4e3, 0, 0, 10 * MS), (2, 1, 2e3, 0, 0, 4 * MS)))

    assert payload_latency(run).mean == pytest.approx(7e-3)


def test_a_critical_path_is_traced_back_from_the_last_event(line):
    run = line(
        spans=spans(
            (1, 'compute', 0, 20 * MS),
            (2, 'compute', 0, 5 * MS),  # done early: not on the path
            (0, 'wait', 0, 30 * MS),
            (0, 'aggregate', 32 * MS, 40 * MS),
        ),
        messages=messages(
            (2, 0, 1.0, 5 * MS, 5 * MS, 15 * MS),
            (1, 0, 1.0, 20 * MS, 21 * MS, 30 * MS),
            (0, 1, 1.0, 40 * MS, 40 * MS, 44 * MS),
            (0, 2, 1.0, 40 * MS, 40 * MS, 50 * MS),
        ),
    )

    path = critical_path(run, 0.0, 0.05)

    assert path['activity'].tolist() == ['compute', 'transfer', 'wait', 'aggregate', 'transfer']
    assert path['device'].tolist() == [1, 0, 0, 0, 2]
    assert path['end'].tolist() == pytest.approx([0.02, 0.03, 0.032, 0.04, 0.05])


def test_a_rank_waits_for_its_sends_and_retransmissions(line):
    """0 sends to 1, then to 2, whose message is lost once and sent again after 15 ms."""
    sent = messages(
        (0, 1, 1.0, 0, 0, 10 * MS),
        (0, 2, 1.0, 10 * MS, 10 * MS, -1),
        (0, 2, 1.0, 25 * MS, 25 * MS, 30 * MS),
    )
    sent |= {'message': [0, 1, 1], 'attempt': [0, 0, 1], 'first_sent_ns': [0, 10 * MS, 10 * MS]}
    run = line(messages=sent | {'collective': [0] * 3})

    path = critical_path(run, 0.0, 0.03)

    assert path['activity'].tolist() == ['transfer', 'transfer']
    assert path['start'].tolist() == pytest.approx([0.0, 0.01])


def test_a_path_is_cut_at_the_round_and_may_lack_a_cause(line):
    run = line(spans=spans((1, 'compute', 10 * MS, 30 * MS)))
    assert critical_path(run, 0.02, 0.03)['start'].tolist() == pytest.approx([0.02])
    assert critical_path(run, 0.0, 0.03)['activity'].tolist() == ['wait', 'compute']
    assert critical_path(run, 0.04, 0.05).empty


def test_an_outage_during_a_computation_is_not_computing(line):
    run = line(spans=spans((1, 'compute', 0, 30 * MS), (1, 'down', 5 * MS, 25 * MS)))
    path = critical_path(run, 0.0, 0.03)
    assert path['activity'].tolist() == ['compute', 'down', 'compute']
    assert path['end'].tolist() == pytest.approx([0.005, 0.025, 0.03])


def test_path_segments_are_contiguous_and_cover_the_round(healthy):
    for run in load(healthy).runs:
        for start, end in pairwise(round_ends(run).iloc[:4]):
            path = critical_path(run, start, end)
            np.testing.assert_allclose(path['start'][1:], path['end'][:-1], atol=1e-12)
            assert (path['start'].iloc[0], path['end'].iloc[-1]) == pytest.approx((start, end))


GOLDEN = Path(__file__).parents[2] / 'golden'


@pytest.fixture
def golden(make, tmp_path):
    """Return a run of `tests/golden`, and where its last round ends, s."""

    def build(name):
        tables = {
            table: {column: list(values) for column, values in frame.items()}
            for table in ('messages', 'spans')
            for frame in [pd.read_csv(GOLDEN / f'{name}.{table}.csv')]
        }
        end = max(*tables['spans']['end_ns'], *tables['messages']['delivered_ns'])
        summary = {'messages': len(tables['messages']['bytes'])}
        return read_run(make(tmp_path / name, tables=tables, summary=summary)), end / 1e9

    return build


def test_the_path_of_a_parameter_server_goes_through_its_slow_worker(golden):
    path = critical_path(golden('parameter_server')[0], 0.0, 0.059)

    # three models of 4 kB share 1 kB/ms; 3 x 12 ms of computing; one gradient alone; the update
    assert path['activity'].tolist() == ['transfer', 'compute', 'transfer', 'aggregate']
    assert path['device'].tolist() == [2, 2, 3, 3]
    took = path['end'] - path['start']
    assert took.tolist() == pytest.approx([0.014, 0.036, 0.006, 0.003])


def test_the_path_of_a_ring_waits_for_the_slowest_rank_every_round(golden):
    run, end = golden('all_reduce')
    path = critical_path(run, 0.0, end)

    computing = path[path['activity'] == 'compute']
    assert computing['device'].tolist() == [2, 2]
    assert (computing['end'] - computing['start']).tolist() == pytest.approx([0.036, 0.036])
    assert 'wait' not in {*path['activity']}
    # each round two steps are added up on the path, and four chunks travel 10/3 ms each
    lasting = (path['end'] - path['start']).groupby(path['activity']).sum()
    assert lasting['transfer'] == pytest.approx(8 * 0.01 / 3)
    assert lasting['reduce'] == pytest.approx(4 * 0.004 / 3)


def test_a_critical_path_needs_all_messages(line):
    run = line(spans=spans((1, 'compute', 0, MS)))
    assert split_rounds(group([run])[0]) is None


def test_compute_time_agrees_with_the_spans(healthy):
    for run in load(healthy).runs:
        table = run.table('spans', ['device', 'activity', 'start_ns', 'end_ns'])
        own = table[table['activity'] == 'compute']
        total = (own['end_ns'] - own['start_ns']).sum() / 1e9
        assert activity_seconds(run)['compute'].sum() == pytest.approx(total)


def test_worker_count_excludes_servers_and_unused_hosts(line):
    assert workers(line()) == 2


def test_area_under_a_curve_is_its_mean_height(line):
    run = line(
        metrics=metrics(
            (0, 0, -1, 'test_accuracy', 0.0),
            (40 * MS, 1, -1, 'test_accuracy', 0.8),
            (40 * MS, 1, -1, 'bytes', 10.0),
            (80 * MS, 2, -1, 'test_accuracy', 0.8),
        )
    )

    assert area(run, 'test_accuracy') == pytest.approx(0.6)
    assert area(run, 'test_accuracy', until=0.04) == pytest.approx(0.4)
    assert area(run, 'test_accuracy', until=0.16) == pytest.approx(0.7)
    assert area(run, 'test_accuracy', x='rounds') == pytest.approx(0.6)
    assert np.isnan(area(run, 'test_accuracy', x='bytes'))
    assert np.isnan(area(run, 'val_loss'))
    assert len(curve(run)) == 3


def test_staleness_comes_from_the_traces(line):
    run = line(
        metrics=metrics(
            (MS, 1, 0, 'test_accuracy', 0.5),
            (MS, 1, 1, 'test_accuracy', 0.6),
            (2 * MS, 2, 1, 'test_accuracy', 0.9),
            (MS, 1, 1, 'staleness', 2.0),
            (MS, 1, 2, 'staleness', 0.0),
            (2 * MS, 1, 2, 'staleness', 2.0),
        )
    )

    assert staleness([run, run]).to_dict() == {0: 2, 2: 4}
    assert staleness([line()]).empty


def test_pareto_front_contains_the_undominated_points():
    points = np.random.default_rng(3).integers(0, 6, (60, 3)).astype(float)

    front = efficient(points)

    for i, own in enumerate(points):
        beaten = any((other <= own).all() and (other < own).any() for other in points)
        assert front[i] == (not beaten)
    assert efficient([[1.0, np.nan], [2.0, 2.0]]).tolist() == [False, True]
    assert efficient(pd.DataFrame({'a': [1, 1]})).tolist() == [True, True]


def test_the_outage_of_an_uninvolved_device_is_not_on_the_path(line):
    """Device 0 is offline until the run ends, which is also the end of the round."""
    run = line(spans=spans((0, 'down', 0, 30 * MS), (1, 'compute', 0, 30 * MS)))
    assert critical_path(run, 0.0, 0.03)['activity'].tolist() == ['compute']


def test_an_outage_that_delays_the_round_is_on_the_path(line):
    run = line(spans=spans((1, 'down', 0, 10 * MS), (1, 'compute', 10 * MS, 30 * MS)))
    assert critical_path(run, 0.0, 0.03)['activity'].tolist() == ['down', 'compute']


def test_the_time_breakdown_has_idle_workers_but_no_unused_hosts(make, tmp_path):
    nodes = {
        'node': range(4), 'kind': ['host'] * 4, 'role': ['worker'] * 3 + [''],
        'x': [0.0] * 4, 'y': [0.0] * 4,
    }  # fmt: skip
    rows = spans((0, 'compute', 0, 30 * MS), (1, 'down', 0, 30 * MS), (3, 'down', 0, 30 * MS))
    tables = {'nodes': nodes, 'spans': rows}
    run = read_run(make(tmp_path / 'run', tables=tables, summary={'simulated_seconds': 0.03}))
    shares = activity_shares(group([run])[0])
    assert shares.index.tolist() == ['worker']
    assert shares.loc['worker', ['compute', 'down', 'other']].tolist() == pytest.approx([1 / 3] * 3)
