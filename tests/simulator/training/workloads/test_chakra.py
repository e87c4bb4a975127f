"""Chakra traces as its tools write them: binary files, queues, process groups and messages."""

import gzip
import json
import sys

import pytest

from bosphorus import BosphorusError
from bosphorus.simulator.assembly.inputs import input_files
from bosphorus.simulator.diagnostics.errors import PlacementError, StalledError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.placement.chakra import binary
from bosphorus.simulator.placement.chakra.ranks import read_ranks
from bosphorus.simulator.placement.traces import read_trace
from bosphorus.simulator.registry import FAULTS
from bosphorus.simulator.seeds import Seeds
from tests.simulator.training.conftest import BANDWIDTH, LATENCY

ALPHA = 2 * LATENCY
SIZE = 12_000


def node(number, kind='COMP_NODE', ms=0, after=(), parents=(), **attributes):
    keys = {bool: 'boolVal', int: 'int64Val', str: 'stringVal'}
    return {
        'id': str(number),
        'type': kind,
        'durationMicros': str(ms * 1000),
        'dataDeps': [str(other) for other in after],
        'ctrlDeps': [str(other) for other in parents],
        'attr': [{'name': name, keys[type(value)]: value} for name, value in attributes.items()],
    }


def all_reduce(number, **more):
    return node(number, 'COMM_COLL_NODE', **{'comm_type': 0, 'comm_size': SIZE, **more})


def send(number, target, **more):
    return node(number, 'COMM_SEND_NODE', **{'comm_dst': target, 'comm_size': SIZE, **more})


def receive(number, source, **more):
    return node(number, 'COMM_RECV_NODE', comm_src=source, **more)


def groups(**ranks):
    listed = json.dumps([{'pg_name': name, 'ranks': members} for name, members in ranks.items()])
    inputs = {'values': json.dumps([listed])}
    return {'id': '99', 'name': '## process_group:init ##', 'type': 1, 'inputs': inputs}


def ring_seconds(ranks):
    return 2 * (ranks - 1) * (ALPHA + SIZE / ranks / BANDWIDTH)


@pytest.fixture
def write(tmp_path):
    """Write one list of nodes per rank, and return the path to give."""

    def write_ranks(*ranks):
        for rank, nodes in enumerate(ranks):
            objects = [{'version': '0.0.4'}, *nodes]
            (tmp_path / f'run.{rank}.json').write_text('\n'.join(map(json.dumps, objects)))
        return str(tmp_path / ('run' if len(ranks) > 1 else 'run.0.json'))

    return write_ranks


@pytest.fixture
def replay(make_experiment, train, write):
    """Return the seconds of a replay on four workers, or on one per trace."""

    def replay_ranks(*ranks, fault=None):
        workers = len(ranks) if len(ranks) > 1 else 4
        experiment = make_experiment(workers=workers, servers=0, stop={})
        if fault:
            FAULTS.read(fault)(experiment.cluster, Seeds(1))
        result = train(experiment, 'execution_trace', path=write(*ranks))
        if not fault:
            assert result.summary['bytes'] == pytest.approx(result.predicted['bytes'])
        return result.summary['execution_trace']['seconds']

    return replay_ranks


def varint(number):
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + varint(number // 128)


def field(number, value):
    """Encode a protobuf field without the library that the reader uses."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def framed(*messages):
    return b''.join(varint(len(message)) + message for message in messages)


def attribute(name, number, value):
    return field(10, field(1, name) + field(number, value))


KERNEL = field(2, b'gemm') + field(3, 4) + field(7, 1500) + attribute(b'stream', 9, 7)
REDUCE = (
    field(1, 300)
    + field(3, 7)
    + field(4, varint(77))
    + field(5, varint(0))
    + attribute(b'comm_type', 9, 0)
    + attribute(b'comm_size', 13, 2**33)
    + attribute(b'is_cpu_op', 27, 0)
    + attribute(b'pg_name', 29, b'5')
)


@pytest.mark.parametrize('pack', [bytes, gzip.compress])
@pytest.mark.parametrize(
    'metadata',
    [
        field(1, b'0.0.4'),
        field(2, field(1, b'pid') + field(13, 7)),
        field(1, b'v' * (ord('{') - 2)),
    ],
    ids=['version', 'attributes', 'starts like JSON'],
)
def test_binary_traces_are_read(tmp_path, metadata, pack):
    (tmp_path / 'a.et').write_bytes(pack(framed(metadata, KERNEL, REDUCE)))
    trace = read_trace(str(tmp_path / 'a.et'))
    assert trace.graph.names == ('gemm #0', '#300')
    assert trace.seconds.tolist() == [1.5e-3, 0]
    assert (trace.graph.before.tolist(), trace.queues[0]) == ([0], 'stream 7')
    assert (trace.collectives, trace.group_names) == ({1: ('all_reduce', 2**33)}, {1: '5'})


def test_a_cut_off_binary_trace_and_a_missing_protobuf_are_explained(tmp_path, monkeypatch):
    (tmp_path / 'a.et').write_bytes(framed(field(1, b'0.0.4'), KERNEL)[:-1])
    with pytest.raises(PlacementError, match=r'message at byte 8 is truncated\.'):
        read_trace(str(tmp_path / 'a.et'))
    binary._build_classes.cache_clear()
    monkeypatch.setitem(sys.modules, 'google.protobuf', None)
    with pytest.raises(PlacementError, match='pip install protobuf'):
        read_trace(str(tmp_path / 'a.et'))


@pytest.mark.parametrize(
    'nodes',
    [
        [node(5, ms=1, parents=[3]), node(6, ms=1, parents=[3], after=[5])],
        [node(1, ms=1, after=[2]), node(2, ms=1, parents=[1])],
    ],
    ids=['absent caller', 'cycle through the caller'],
)
def test_only_data_dependencies_count(replay, nodes):
    assert replay(nodes) == pytest.approx(2e-3)


@pytest.mark.parametrize(
    ('first', 'second', 'seconds'),
    [
        ({'is_cpu_op': True}, {'is_cpu_op': False}, 0.1),
        ({'is_cpu_op': True, 'tid': 1}, {'is_cpu_op': True, 'tid': 2}, 0.2),
        ({'is_cpu_op': False, 'tid': 7}, {'is_cpu_op': False, 'tid': 14}, 0.1),
        ({'stream': 7}, {'stream': 8}, 0.1),
        ({'stream': 7}, {'stream': 7}, 0.2),
        ({}, {}, 0.2),
    ],
)
def test_the_host_and_each_stream_run_side_by_side(replay, first, second, seconds):
    assert replay([node(1, ms=100, **first), node(2, ms=100, **second)]) == pytest.approx(seconds)


def test_a_queue_takes_operations_as_they_become_ready(replay):
    host = [node(1, ms=10, is_cpu_op=True), node(2, ms=50, after=[5], is_cpu_op=True)]
    kernels = [node(3, ms=20), node(4, ms=30, after=[1]), node(5, ms=1)]
    assert replay([*host, *kernels]) == pytest.approx(0.071)


@pytest.mark.parametrize(
    ('fault', 'seconds'),
    [
        ({'slow_device': {'devices': 0, 'factor': 2, 'at': '150 ms'}}, 0.21),
        ({'device_down': {'devices': 0, 'at': '150 ms', 'until': '1150 ms'}}, 1.18),
        ({'churn': {'devices': 0, 'at': '150 ms', 'until': '1 s'}}, 1.18),
    ],
)
def test_faults_affect_all_queues(replay, fault, seconds):
    nodes = [node(1, ms=100), node(2, ms=80, after=[1], is_cpu_op=True)]
    assert replay(nodes, fault=fault) == pytest.approx(seconds)


def test_a_launch_on_the_host_takes_its_time_and_needs_no_size(replay):
    nodes = [node(1, 'COMM_COLL_NODE', ms=1, is_cpu_op=True), all_reduce(2, after=[1])]
    assert replay(nodes) == pytest.approx(1e-3 + ring_seconds(4))


@pytest.mark.parametrize(
    ('members', 'ranks'), [([0, 1], 2), ([0, 2], 2), ([0, 1, 2], 3), ([], 4), ([0], 1)]
)
def test_a_collective_runs_within_its_process_group(replay, members, ranks):
    nodes = [groups(tp=members), all_reduce(1, pg_name='tp')]
    assert replay(nodes) == pytest.approx(ring_seconds(ranks))


def test_the_collectives_of_a_group_run_in_order(replay):
    nodes = [node(1, ms=50), all_reduce(2, after=[1]), all_reduce(3)]
    assert replay(nodes) == pytest.approx(0.05 + 2 * ring_seconds(4))
    nodes[-1] = all_reduce(3, pg_name='other')
    assert replay(nodes) == pytest.approx(0.05 + ring_seconds(4))


def test_each_rank_replays_its_own_file(replay):
    fast = [all_reduce(7, pg_name='a')]
    slow = [node(1, ms=30), all_reduce(2, after=[1], pg_name='b')]
    other = [all_reduce(1, pg_name='b')]
    assert replay(fast, fast, slow, other) == pytest.approx(0.03 + ring_seconds(2))


@pytest.mark.parametrize(('kind', 'bytes_on_root'), [(3, 3 * SIZE), (4, 0.75 * SIZE)])
def test_gather_and_scatter_pass_through_the_root(replay, kind, bytes_on_root):
    assert replay([all_reduce(1, comm_type=kind)]) == pytest.approx(
        ALPHA + bytes_on_root / BANDWIDTH
    )


def test_a_receive_waits_for_the_send_with_its_tag(replay):
    first = [
        send(1, 1, comm_tag=5, comm_size=0),
        node(2, ms=100),
        send(3, 1, after=[2], comm_tag=6),
    ]
    second = [receive(1, 0, comm_tag=6), node(2, ms=20, after=[1]), receive(3, 0, comm_tag=5)]
    assert replay(first, second) == pytest.approx(0.12 + ALPHA + SIZE / BANDWIDTH)


def test_in_a_shared_trace_peers_shift_with_the_rank(replay):
    with collect_warnings() as warnings:
        seconds = replay([send(1, 1), receive(2, 3), node(3, ms=5, after=[2])])
    assert seconds == pytest.approx(5e-3 + ALPHA + SIZE / BANDWIDTH)
    assert 'treated as an offset' in warnings[0]


def test_a_deadlock_names_the_receives(replay):
    ranks = [[receive(1, peer), send(2, peer, after=[1])] for peer in (1, 0)]
    with pytest.raises(StalledError, match=r'rank 0 waits for message 1 \(tag 0\) from rank 1'):
        replay(*ranks)


@pytest.mark.parametrize(
    ('ranks', 'workers', 'message'),
    [
        ([[node(1, ms=1)]] * 2, 3, 'The trace has 2 ranks, but the cluster has 3 workers'),
        ([[receive(1, 1)], [node(1, ms=1)]], 2, 'rank 1, but that message is never sent'),
        ([[all_reduce(1)], [all_reduce(1), all_reduce(2)]], 2, 'call different collectives'),
        ([[groups(g=[0, 5]), all_reduce(1, pg_name='g')]], 2, 'contains rank 5'),
        ([[send(1, 4)]], 2, 'with rank 4, but the cluster has only 2 workers.'),
    ],
)
def test_traces_that_do_not_fit_together_are_rejected(write, ranks, workers, message):
    with pytest.raises(PlacementError, match=message):
        read_ranks(write(*ranks), workers)


def test_ranks_are_found_by_prefix_folder_or_list_and_are_inputs_of_the_run(write, tmp_path):
    prefix = write(*([node(1, ms=rank + 1)] for rank in range(11)))
    files = [f'{prefix}.{rank}.json' for rank in range(11)]
    for path in (prefix, str(tmp_path), files):
        durations = [plan.trace.seconds[0] for plan in read_ranks(path, 11)]
        assert durations == pytest.approx([(rank + 1) * 1e-3 for rank in range(11)])
        inputs = input_files({'training': {'execution_trace': {'path': path}}})
        assert list(map(str, inputs)) == files


def test_an_all_reduce_with_two_sizes_is_rejected(replay):
    with pytest.raises(
        BosphorusError, match=r'12,000 to 24,000 bytes\. Write the same `comm_size`'
    ):
        replay([all_reduce(1)], [all_reduce(1, comm_size=2 * SIZE)])


def test_an_all_to_all_may_have_two_sizes(replay):
    small, large = ([all_reduce(1, comm_type=6, comm_size=size)] for size in (SIZE, 2 * SIZE))
    assert replay(small, large) == replay(large, large)
