"""The kind as a whole: every protocol on every topology, what is measured, predicted, refused."""

import inspect

import numpy as np
import pytest

from bosphorus.simulator.registry import KINDS, MIXES, OVERLAYS, PROTOCOLS, TOPOLOGIES
from bosphorus.simulator.training import Every, RunInfo
from bosphorus.simulator.training.measurement.scores.evaluation import average
from tests.simulator.training.conftest import write_traces

SMALL = {
    'fat_tree': {'workers': 4, 'ports': 4},
    'leaf_spine': {'workers': 4, 'leaves': 2, 'spines': 2},
    'hypercube': {'workers': 4},
    'small_world': {'workers': 6},
    'random_regular': {'workers': 6},
    'expander': {'workers': 8},
    'gpu_nodes': {'workers': 4},
    'wide_area': {'workers': 4},
    'graph': {'workers': 4, 'edges': [[2, 0], [0, 1], [1, 3]]},
}
PLACES = [name for name in TOPOLOGIES if 'path' not in TOPOLOGIES.entry(name).parameters]


def options_of(protocol):
    if protocol == 'relay_sgd':
        return {'overlay': 'line'}
    return {'compression': ['int8']} if protocol == 'choco' else {}


def small(topology):
    known = inspect.signature(TOPOLOGIES[topology]).parameters
    options = SMALL.get(topology, {'workers': 5})
    return {key: value for key, value in options.items() if key in known}


@pytest.mark.slow
@pytest.mark.parametrize('topology', PLACES)
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_every_protocol_runs_on_every_topology(tools, protocol, topology):
    experiment = tools.make(topology, **small(topology), rounds=2, rate=0.1)
    run = tools.gossip(experiment, protocol, **options_of(protocol))
    assert run.summary['rounds'] == 2
    assert run.problems == []
    if 'bytes' in run.predicted:
        assert run.predicted['bytes'] == pytest.approx(run.summary['bytes'], rel=1e-12)
        assert run.predicted['messages'] == run.summary['messages']


@pytest.mark.slow
@pytest.mark.parametrize('workers', [1, 2])
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_gossip_runs_with_one_or_two_peers(tools, protocol, workers):
    experiment = tools.make('ring', workers=workers, rounds=6, rate=0.1)
    run = tools.gossip(experiment, protocol, **options_of(protocol))
    assert run.summary['rounds'] == 6  # AD-PSGD takes up to three steps before a reply arrives
    assert run.summary['messages'] > 0 or workers == 1


@pytest.mark.slow
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_every_protocol_learns(tools, protocol):
    every = Every(60, 'rounds')
    experiment = tools.make('star', workers=5, rounds=60, rate=0.5, sigma=0.5, every=every)
    before = float(experiment.learning.evaluate(experiment.learning.initial).loss)
    run = tools.gossip(experiment, protocol, local_steps=2, **options_of(protocol))
    assert run.summary['test_loss'] < 0.93 * before


@pytest.mark.slow
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_the_same_seed_leaves_the_same_traces(tools, protocol):
    contents = []
    for _ in range(2):
        experiment = tools.make('ring', workers=4, rounds=5, rate=0.1, sigma=0.5, loss=0.02)
        tools.gossip(experiment, protocol, **options_of(protocol))
        folder = write_traces(experiment)
        parts = sorted(folder.rglob('*.parquet'))
        contents.append({path.relative_to(folder): path.read_bytes() for path in parts})
    assert contents[0] == contents[1] != {}


@pytest.mark.slow
@pytest.mark.parametrize('protocol', PROTOCOLS)
def test_more_frequent_evaluation_changes_nothing(tools, protocol):
    models = []
    for every in (1, 5):
        experiment = tools.make(
            'ring', workers=4, rounds=10, rate=0.3, sigma=0.5, every=Every(every, 'rounds')
        )
        models.append(tools.gossip(experiment, protocol, **options_of(protocol)).models)
    np.testing.assert_array_equal(*models)


def test_summary_and_metrics_match_the_peer_models(tools):
    experiment = tools.make('ring', workers=6, rounds=3, rate=0.2)
    run = tools.gossip(experiment, start='own', measured_peers=3)
    np.testing.assert_array_equal(run.average, average(list(run.models)))
    alone = experiment.learning.evaluate(run.models[[0, 2, 4]])
    assert run.summary['test_accuracy'] == pytest.approx(alone.accuracy.mean())
    assert run.summary['test_loss'] == pytest.approx(alone.loss.mean())
    assert run.summary['lowest_accuracy'] == alone.accuracy.min() < alone.accuracy.mean()
    nobodys = experiment.learning.evaluate(run.average).accuracy
    assert run.summary['average_model_accuracy'] == nobodys != run.summary['test_accuracy']
    by_name = {}
    for _, step, _, device, name, value in run.metrics:
        by_name.setdefault((name, device), {})[step] = value
    assert {device for name, device in by_name if name == 'test_accuracy'} == {-1, 0, 2, 4}
    assert sorted(by_name['consensus', -1]) == [0, 1, 2, 3]
    for device in (0, 2, 4):
        alone = experiment.learning.evaluate(run.models[device]).accuracy
        assert by_name['test_accuracy', device][3] == alone
    apart = np.linalg.norm(run.models - run.average, axis=1)
    assert run.summary['consensus'] == pytest.approx(apart.mean(), rel=1e-5)
    own = [by_name['consensus', device][3] for device in (0, 2, 4)]
    np.testing.assert_allclose(own, apart[[0, 2, 4]], rtol=1e-5)


def test_a_resampled_overlay_changes_each_period(tools):
    experiment = tools.make('star', workers=10, rounds=6)
    run = tools.gossip(experiment, overlay={'random_regular': {'degree': 3}}, redraw_every=2)
    graphs = [sorted(run.runtime.neighbors.graph(round_).graph.edges) for round_ in range(1, 7)]
    assert graphs[0] == graphs[1] != graphs[2] == graphs[3] != graphs[4]
    assert run.predicted['messages'] == run.summary['messages'] == 6 * 30
    assert np.isnan([run.predicted['spectral_gap'], run.summary['spectral_gap']]).all()


def test_a_resampled_ring_reorders_its_peers(tools):
    experiment = tools.make('star', workers=9, rounds=40)
    still = tools.gossip(experiment, overlay='ring', start='own')
    experiment = tools.make('star', workers=9, rounds=40)
    redrawn = tools.gossip(experiment, overlay='ring', redraw_every=1, start='own')
    degrees = {degree for _, degree in redrawn.runtime.neighbors.graph(7).graph.degree()}
    assert degrees == {2}
    assert redrawn.summary['consensus'] < 0.1 * still.summary['consensus']


@pytest.mark.slow
@pytest.mark.parametrize('overlay', sorted({*OVERLAYS} - {'graph', 'file'}))  # see test_own_graph
def test_every_overlay_carries_gossip_over_one_switch(tools, overlay):
    experiment = tools.make('star', workers=8, rounds=3, rate=0.1)
    run = tools.gossip(experiment, 'push_sum', overlay=overlay)
    assert run.summary['rounds'] == 3
    assert run.runtime.neighbors.graph(1).connected


def test_the_mixing_rule_can_be_replaced(tools):
    def halfway(own, received, weights):
        return (own + np.median([own, *received], axis=0)) / 2

    MIXES.add({'halfway': halfway}, 'a test')
    try:
        experiment = tools.make('ring', workers=5, rounds=1)
        run = tools.gossip(experiment, aggregation='halfway', start='own')
    finally:
        MIXES.remove('a test')
    for peer in range(5):
        near = [run.starts[(peer + k) % 5] for k in (-1, 0, 1)]
        expected = (run.starts[peer] + np.median(near, axis=0)) / 2
        np.testing.assert_allclose(run.models[peer], expected, atol=1e-6)


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        (
            {'protocol': 'choco', 'compression': [{'threshold': {'value': 1.0}}]},
            'Set `consensus_step`',
        ),
        ({'protocol': 'push_sum', 'compression': ['int8']}, 'does not support `compression`'),
        ({'redraw_every': 2}, 'requires an overlay'),
        ({'protocol': 'choco', 'overlay': 'directed_ring'}, 'requires bidirectional links'),
        ({'protocol': 'pairwise', 'overlay': 'exponential'}, 'requires bidirectional links'),
        (
            {'protocol': 'push_sum', 'overlay': {'exponential': {'one_peer': True}}},
            'requires `redraw_every`',
        ),
        ({'overlay': {'random_regular': {'degree': 9}}}, 'degree'),
        ({'overlay': 'hypercube'}, 'power of two'),
    ],
)
def test_invalid_gossip_settings_are_rejected(options, message):
    choice = KINDS.read({'gossip': options})
    info = RunInfo(workers=6, parameters=10)
    problems = list(choice.properties.check(info, **choice.options))
    assert any(message in problem for problem in problems), problems


def test_workers_connected_only_through_servers_are_rejected(tools):
    graph = TOPOLOGIES['ring'](workers=4, servers=1)
    graph.remove_edge(1, 2)
    info = RunInfo(workers=4, servers=1, parameters=10, graph=graph)
    choice = KINDS.read('gossip')
    problems = list(choice.properties.check(info, **choice.options))
    assert problems == [
        (
            'The workers do not form a connected graph, because servers do not forward gossip '
            'messages. Set `overlay`.'
        )
    ]
