"""Switches that sum, against closed forms and published rates."""

from tempfile import mkdtemp

import networkx as nx
import pytest

import bosphorus
from bosphorus.analysis.export.timeline import LINKS, events
from bosphorus.analysis.figures.activity import timeline_messages
from bosphorus.analysis.groups import group
from bosphorus.analysis.report.render import player

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')]

STAR = {'star': {'workers': 8}}
# One step takes 1 s at 3 Tflop/s, and the gradient has 100 MB.
LEARNING = {
    'data': 'digits',
    'model': 'linear',
    'batch_size': 10,
    'optimizer': {'sgd': {'lr': 0.1}},
    'simulate_as': {'parameters': '25M', 'flops': '100 Gflop'},
}


def benchmark(topology=STAR, size='100 MB', algorithm='auto', *, sums=True, **cluster):
    link = {'bandwidth': '100 MB/s', 'latency': '0 s'}
    cluster = {'transport': 'ideal', **cluster}
    return {
        'cluster': {'topology': topology, 'link': link, 'in_network_reduction': sums, **cluster},
        'training': {'collective': {'algorithm': algorithm, 'bytes': size}},
    }


def training(name='all_reduce', *, sums=True, **options):
    return benchmark(sums=sums, device={'speed': '3 Tflop/s'}) | {
        'stop': {'rounds': 3},
        'learning': LEARNING,
        'training': {name: {'algorithm': 'auto', **options}},
    }


@pytest.fixture
def run(tmp_path):
    return lambda scenario: bosphorus.run(scenario, out=mkdtemp(dir=tmp_path), progress=False).runs[
        0
    ]


@pytest.fixture
def seconds(run):
    return lambda scenario: run(scenario).summary['simulated_seconds']


@pytest.mark.parametrize('workers', [3, 8, 64])
def test_each_worker_sends_the_vector_once(run, workers):
    summary = run(benchmark({'star': {'workers': workers}})).summary
    assert summary['simulated_seconds'] == pytest.approx(1)
    assert summary['bytes'] == summary['predicted']['bytes'] == workers * 1e8
    assert summary['summed_in_switches'] == 1e8


@pytest.mark.parametrize(
    ('settings', 'expected'),
    [
        ({'sums': False}, 1.75),
        ({'size': '1 kB', 'link': {'bandwidth': '100 MB/s', 'latency': '1 ms'}}, 0.00401),
        ({'topology': {'fat_tree': {'workers': 16, 'oversubscription': 4}}}, 4),
        ({'faults': {'slow_link': {'links': '0-8', 'factor': 3, 'at': '0 s'}}}, 3),
        ({'device': {'reduce': '1 MB/s'}}, 1),
    ],
)
def test_the_time_is_that_of_the_slowest_link_and_two_routes(seconds, settings, expected):
    assert seconds(benchmark(**settings)) == pytest.approx(expected)


@pytest.mark.parametrize('sums', [True, False])
def test_no_view_presents_a_sum_as_a_message_between_hosts(run, tmp_path, sums):
    stored = run(benchmark({'star': {'workers': 3}}, sums=sums))  # the switch is node 3
    boxes = [event for event in events(stored) if (event['pid'], event['ph']) == (LINKS, 'X')]
    ends = {box['name'].split()[-1] for box in boxes}
    assert ends == ({'0>3', '1>3', '2>3', '3>0', '3>1', '3>2'} if sums else {'0>1', '1>2', '2>0'})
    assert timeline_messages(stored, 10).empty == sums
    page = player.write(group([stored]), tmp_path / 'watch.html').read_text(encoding='utf-8')
    assert ('not a message between two hosts' in page) == sums


def racks(hosts):
    """Return racks of 2, 3 and 4 of the *hosts*, whose links have different latencies."""
    graph = nx.Graph()
    graph.add_nodes_from(range(9), kind='host')
    graph.add_nodes_from(range(9, 13), kind='switch')
    graph.add_edges_from([(rack, 12) for rack in (9, 10, 11)], latency='1 ms')
    for place, host in enumerate(hosts):
        graph.add_edge(int(host), 9 + (place >= 2) + (place >= 5), latency=f'{place} ms')
    return graph


def test_the_numbers_of_the_hosts_do_not_matter(run, rng):
    runs = [
        run(benchmark(racks(rng.permutation(9)), link={'bandwidth': '100 MB/s'})) for _ in range(4)
    ]
    assert len({stored.summary['simulated_seconds'] for stored in runs}) == 1
    for stored in runs:
        assert set(stored.table('links')['bytes']) == {1e8}


def test_routes_that_leave_the_tree_warn(run):
    with pytest.warns(bosphorus.BosphorusWarning, match='put 2 vectors on a link'):
        assert run(benchmark({'dragonfly': {'workers': 72}})).summary['busiest_link'] == 2e8


def test_training_is_faster_and_gives_the_same_model(run, seconds):
    summed, plain = (run(training(sums=sums)).summary for sums in (True, False))
    assert summed['simulated_seconds'] == pytest.approx(6)
    assert summed['test_loss'] == plain['test_loss']
    assert seconds(training(compression=['float16'])) == pytest.approx(4.5, rel=1e-3)


@pytest.mark.parametrize('name', ['all_reduce', 'ddp', 'diloco'])
def test_the_bytes_of_training_are_predicted(run, name):
    summary = run(training(name, **({'inner_steps': 2} if name == 'diloco' else {}))).summary
    assert [summary['bytes'], summary['predicted']['bytes']] == pytest.approx([3 * 8e8] * 2)


@pytest.mark.parametrize(
    'options', [{'aggregation': 'median'}, {'compression': ['top_k']}, {'algorithm': 'ring'}]
)
def test_other_exchanges_gain_nothing_and_warn(run, options):
    with pytest.warns(bosphorus.BosphorusWarning):
        summary, plain = (run(training(sums=sums, **options)).summary for sums in (True, False))
    assert summary['simulated_seconds'] == plain['simulated_seconds']
    assert sum('in_network_reduction' in warning for warning in summary['warnings']) == 1
    assert 'summed_in_switches' not in summary


@pytest.mark.parametrize(
    ('nodes', 'gpus', 'cards', 'published', 'tolerance'),
    [
        (64, 1, 1, 0.95 * 25, 0.1),  # measured on HDR InfiniBand by Graham et al. (2020)
        (16, 8, 4, 80, 0.25),  # a maintainer's estimates in NVIDIA/nccl issue 320
        (16, 8, 8, 110, 0.25),
    ],
)
def test_a100_nodes_reach_the_published_rates(seconds, nodes, gpus, cards, published, tolerance):
    topology = {'gpu_nodes': {'workers': nodes * gpus, 'gpus_per_node': gpus, 'nic': cards}}
    scenario = benchmark(topology, '4 GB', device='A100', link={'bandwidth': '200 Gb/s'})
    assert 4 / seconds(scenario) == pytest.approx(published, rel=tolerance)


def plan(*, sums=True, **options):
    nodes = {'gpu_nodes': {'workers': 32, 'nic': 1}}
    return {
        'stop': {'rounds': 2},
        'cluster': benchmark(nodes, sums=sums, device='A100')['cluster'] | {'transport': 'ideal'},
        'learning': {'simulate_as': 'gpt2'},
        'parallelism': {'data': 32, 'global_batch_size': 32, **options},
    }


def test_a_network_bound_plan_gains_unless_it_has_no_all_reduce(seconds):
    assert seconds(plan(sums=False)) / seconds(plan()) == pytest.approx(2 * 31 / 32, rel=0.05)
    with pytest.warns(bosphorus.BosphorusWarning, match='in_network_reduction` had no effect'):
        assert seconds(plan(zero=3)) == seconds(plan(zero=3, sums=False))


@pytest.mark.parametrize(
    ('settings', 'message'),
    [({'topology': {'torus': {'workers': 16}}}, 'join all'), ({'transport': 'tcp'}, 'ideal')],
)
def test_a_network_that_cannot_sum_is_rejected(run, settings, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(benchmark(**settings))
