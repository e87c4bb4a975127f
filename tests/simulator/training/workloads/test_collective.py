"""A collective alone: times and bytes against the closed forms."""

import pytest

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import COLLECTIVES
from tests.simulator.training.conftest import NO_TRACES, run


# under fifo, reductions at a master overlap with later deliveries: there is no closed form
@pytest.mark.parametrize(
    ('algorithm', 'sharing', 'reduce'),
    [
        ('ring', 'fair', float('inf')),
        ('ring', 'fifo', float('inf')),
        ('ring', 'fair', 1e6),
        ('ring', 'fifo', 1e6),
        ('master_worker', 'fair', float('inf')),
        ('master_worker', 'fifo', float('inf')),
        ('master_worker', 'fair', 1e6),
    ],
)
def test_time_and_traffic_are_those_of_the_closed_form(
    make_experiment, train, algorithm, sharing, reduce
):
    experiment = make_experiment(workers=5, servers=0, sharing=sharing, reduce=reduce, stop={})
    study = train(experiment, 'collective', algorithm=algorithm, bytes='1 MB', repeat=3)
    assert study.summary['measured']['collective_seconds'] == pytest.approx(
        study.predicted['collective_seconds'], rel=1e-9
    )
    assert study.summary['bytes'] == pytest.approx(study.predicted['bytes'], rel=1e-9)
    assert study.summary['rounds'] == 3
    assert experiment.clock.now == pytest.approx(3 * study.predicted['collective_seconds'])


def test_one_rank_has_nothing_to_do(make_experiment, train):
    study = train(
        make_experiment(workers=1, servers=0, stop={}), 'collective', algorithm='ring', bytes='1 MB'
    )
    assert study.summary['bytes'] == 0
    assert study.summary['collective']['seconds'] == 0.0


def scenario(topology, algorithm, study=None, **cluster):
    cluster = {'topology': topology, 'link': {'bandwidth': '8 Mb/s', 'latency': '1 ms'}, **cluster}
    study = {'collective': {'algorithm': algorithm, 'bytes': '12 kB', **(study or {})}}
    return Scenario.model_validate({'name': 'a', 'cluster': cluster, 'training': study})


def test_a_ring_by_topology_pays_for_one_hop(tmp_path):
    torus = {'torus': {'workers': 12, 'shape': [3, 4]}}
    made = scenario(torus, {'ring': {'order': 'by_topology'}})
    summary = run(made, tmp_path / 'a')
    assert summary['collective']['seconds'] == pytest.approx(22 * (1e-3 + 1e-3), rel=1e-9)
    assert summary['collective']['seconds'] == pytest.approx(
        predict_metrics(made)['collective_seconds']
    )
    assert run(scenario(torus, 'ring'), tmp_path / 'b')['collective']['seconds'] > 0.05


def test_a_crash_at_the_very_end_of_a_call_aborts_it(tmp_path):
    crash = {'churn': {'devices': 0, 'at': '20 ms', 'until': '33 ms'}}
    cluster = {'device': {'speed': '1 Gflop/s'}, 'faults': [crash]}
    made = scenario(
        {'star': {'workers': 1}}, 'ring', study={'work': '10 Mflop', 'repeat': 5}, **cluster
    )
    # the second of five calls of 10 ms is repeated when the worker is back
    assert run(made, tmp_path)['simulated_seconds'] == pytest.approx(0.033 + 4 * 0.01)


UNLIKE = {
    'ring': {'ring': {'workers': 8}},
    'tree': {'tree': {'workers': 16, 'arity': 4, 'oversubscription': 4}},
    'boxes': {'gpu_nodes': {'workers': 16, 'gpus_per_node': 4, 'nic': 'per_box'}},
    'dumbbell': {'dumbbell': {'workers': 8}},
    'dragonfly': {'dragonfly': {'workers': 16}},
}


@pytest.mark.slow
@pytest.mark.parametrize('topology', UNLIKE)
@pytest.mark.parametrize(
    ('algorithm', 'rel'),
    [
        ('ring', 1e-9),
        ('tree', 1e-9),
        ('halving_doubling', 1e-9),
        ('hierarchical', 1e-9),
        ('all_to_all', 0.03),  # messages of other lengths of way end apart
        ('double_binary_tree', 0.35),  # its two trees take their steps at other times
    ],
)
def test_time_is_as_predicted_where_messages_share_links(tmp_path, topology, algorithm, rel):
    # The prediction lets the messages of a step reach a shared link at once. With latency, those of
    # halving and doubling on a ring do not, which the next test covers.
    is_staggered = (topology, algorithm) == ('ring', 'halving_doubling')
    link = {'bandwidth': '8 Mb/s', 'latency': '0 ms' if is_staggered else '1 ms'}
    made = scenario(UNLIKE[topology], algorithm, link=link)
    measured, foretold = run(made, tmp_path)['collective']['seconds'], predict_metrics(made)
    assert foretold['collective_seconds'] == pytest.approx(measured, rel=rel)


def test_messages_that_reach_a_link_one_after_the_other_beat_the_prediction(tmp_path):
    """The steps cross 1, 2 and 4 links of 1 ms, and each fills its busiest link for 6 ms.

    In the last, both ways around the ring tie. Four flows then take the link from 1 to 0.
    """
    made = scenario(UNLIKE['ring'], 'halving_doubling', routing='shortest')
    summary = run(made, tmp_path)
    at_once = 2 * (6 + 6 + 6 + 1 + 2 + 4) * 1e-3
    never_idle = 2 * (6 + 6 + 6 + 1 + 1 + 1) * 1e-3
    assert predict_metrics(made)['collective_seconds'] == pytest.approx(at_once)
    assert 'collective_seconds' in summary['approximate']
    assert never_idle < summary['collective']['seconds'] < 0.99 * at_once


@pytest.mark.parametrize(
    ('link_settings', 'rel'),
    [
        ({'routing': 'shortest'}, 1e-9),
        ({'sharing': 'none'}, 1e-9),
        ({'sharing': 'fifo'}, 0.25),  # links serve one message while others still come
    ],
)
def test_time_is_as_predicted_for_every_transport_setting(tmp_path, link_settings, rel):
    made = scenario({'fat_tree': {'workers': 16}}, 'halving_doubling', **link_settings)
    measured = run(made, tmp_path)['collective']['seconds']
    assert predict_metrics(made)['collective_seconds'] == pytest.approx(measured, rel=rel)


def test_uneven_collisions_make_the_prediction_an_approximate_upper_bound(tmp_path):
    """Ranks whose flows collide less enter the next step early."""
    made = scenario({'fat_tree': {'workers': 16}}, 'halving_doubling', routing='ecmp')
    summary = run(made, tmp_path)
    assert 'collective_seconds' in summary['approximate']
    assert 0.95 < summary['collective']['seconds'] / predict_metrics(made)['collective_seconds'] < 1


def test_many_paths_make_a_collective_on_a_fat_tree_faster(tmp_path):
    seconds = [
        run(scenario({'fat_tree': {'workers': 16}}, 'direct', routing=routing), tmp_path / routing)
        for routing in ('shortest', 'ecmp')
    ]
    one, other = (summary['collective']['seconds'] for summary in seconds)
    assert other < 0.95 * one


def study(topology, algorithm, size, folder, *, bandwidth, latency):
    """The figures of a collective, and its closed form."""
    made = Scenario.model_validate(
        {
            'name': 'a',
            'cluster': {
                'topology': topology,
                'link': {'bandwidth': bandwidth, 'latency': latency},
            },
            'training': {'collective': {'algorithm': algorithm, 'bytes': size}},
            'record': NO_TRACES,
        }
    )
    summary = run(made, folder)
    return {**summary['collective'], 'predicted': summary['predicted'].get('collective_seconds')}


@pytest.mark.slow
@pytest.mark.parametrize('name', COLLECTIVES)
def test_no_bus_bandwidth_exceeds_that_of_the_links(name, tmp_path):
    star = {'star': {'workers': 8}}
    found = study(star, name, '1 GB', tmp_path, bandwidth='10 Gb/s', latency='1 us')
    assert found['bus_bandwidth'] <= 1.25e9 * (1 + 1e-9)
    if name in ('ring', 'direct', 'halving_doubling', 'all_gather', 'reduce_scatter'):
        assert found['bus_bandwidth'] > 0.999 * 1.25e9


BOXES = {
    'workers': 32,
    'gpus_per_node': 8,
    'intra_node_bandwidth': '300 GB/s',
    'intra_node_latency': '1 us',
}
CARDS = {'bandwidth': '200 Gb/s', 'latency': '2 us'}


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ['ring', 'all_gather', 'reduce_scatter'])
def test_a_node_runs_one_ring_per_network_card(algorithm, tmp_path):
    cards = study({'gpu_nodes': BOXES}, algorithm, '8 GB', tmp_path / 'a', **CARDS)
    # DGX A100 reach 192 GB/s; eight cards of 25 GB/s are the bound
    assert 185e9 < cards['bus_bandwidth'] < 200e9
    assert cards['seconds'] == pytest.approx(cards['predicted'], rel=1e-9)
    one = {algorithm: {'channels': 1}}
    for number, (nic, chosen) in enumerate([('per_gpu', one), ('per_box', algorithm)]):
        gpu_nodes = {'gpu_nodes': {**BOXES, 'nic': nic}}
        shared = study(gpu_nodes, chosen, '8 GB', tmp_path / str(number), **CARDS)
        assert shared['bus_bandwidth'] == pytest.approx(25e9, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ['double_binary_tree', 'hierarchical'])
def test_trees_of_several_channels_use_all_network_cards(algorithm, tmp_path):
    several, one = (
        study({'gpu_nodes': BOXES}, {algorithm: options}, '1 GB', tmp_path / str(k), **CARDS)
        for k, options in enumerate([{}, {'channels': 1}])
    )
    assert several['bus_bandwidth'] > 4 * one['bus_bandwidth']


@pytest.mark.slow
@pytest.mark.parametrize('size', ['1 kB', '1 MB', '1 GB'])
@pytest.mark.parametrize(
    'algorithm', ['double_binary_tree', 'broadcast', 'tree', 'reduce', 'hierarchical']
)
def test_segments_fit_the_size_of_the_message(algorithm, size, tmp_path):
    options = {'tree': {'shape': 'binary'}, 'hierarchical': {'inner': 'chain'}}
    options = options.get(algorithm, {} if 'double' in algorithm else {'shape': 'chain'})
    star, links = {'star': {'workers': 32}}, {'bandwidth': '10 Gb/s', 'latency': '50 us'}

    def seconds(number, **more):
        chosen = {algorithm: {**options, **more}}
        return study(star, chosen, size, tmp_path / str(number), **links)['seconds']

    best = min(seconds(segments, segments=segments) for segments in (1, 8, 64, 512))
    chosen = seconds(0)
    assert chosen < 1.1 * best
    if (algorithm, size) == ('double_binary_tree', '1 kB'):
        assert chosen == pytest.approx(1.8e-3, rel=0.01)


def test_a_ring_by_topology_takes_the_wide_links(tmp_path):
    """Eight V100 in a box: some pairs have two NVLinks, some one."""
    wide = ['0,3', '0,4', '1,2', '1,5', '2,3', '4,7', '5,6', '6,7']
    narrow = ['0,1', '0,2', '1,3', '2,6', '3,7', '4,5', '4,6', '5,7']
    file = tmp_path / 'box.csv'
    lines = [f'{pair},{rate}' for pairs, rate in ((wide, 50e9), (narrow, 25e9)) for pair in pairs]
    file.write_text('\n'.join(['source,target,bandwidth', *lines]))
    as_given, by_topology = (
        study(
            {'file': {'path': str(file)}},
            {'ring': {'order': order}},
            '100 MB',
            tmp_path / order,
            bandwidth='1 GB/s',
            latency='5 us',
        )['seconds']
        for order in ('as_given', 'by_topology')
    )
    assert by_topology == pytest.approx(3.57e-3, rel=0.001)
    assert as_given > 1.9 * by_topology
