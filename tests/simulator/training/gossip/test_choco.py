"""CHOCO: compressed differences, and yet the average kept and consensus reached."""

import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.compression import compose_stages
from bosphorus.simulator.registry import COMPRESSORS
from bosphorus.simulator.training import Every
from bosphorus.simulator.training.basics.overlays.consensus import default_consensus_step
from tests.computed import next_gradient
from tests.topologies.weights import metropolis

TOP = [{'top_k': {'count': 2}}]


def choco(step, **options):
    return {'choco': {'consensus_step': step, **options}}


@pytest.mark.parametrize(
    ('compressor', 'expected'),
    [
        ('sign', 0.75 * (1 / 2) ** 2 / (1 / 3)),  # (E|x|)^2 / E x^2 for uniform x
        ({'top_k': {'fraction': 0.1}}, 0.75 * (1 - 0.9**3)),
        ({'top_k': {'fraction': 0.01}}, 0.75 * (1 - 0.99**3)),
        ({'top_k': {'fraction': 0.9}}, 0.9),
        ({'random_k': {'fraction': 0.1}}, 0.1),
    ],
    ids=str,
)
def test_the_default_step_follows_the_contraction_of_uniform_vectors(compressor, expected):
    stages = compose_stages([COMPRESSORS.read(compressor)])
    assert default_consensus_step(stages, 10_000) == pytest.approx(expected, rel=0.03)


def test_choco_without_compression_is_plain_mixing(tools):
    run = tools.gossip(
        tools.make('ring', workers=6, rounds=4), choco(1.0), compression=['identity'], start='own'
    )
    matrix = metropolis(run.experiment.cluster.graph)
    np.testing.assert_allclose(
        run.models, np.linalg.matrix_power(matrix, 4) @ run.starts, atol=1e-5
    )


@pytest.mark.parametrize('sigma', [None, 1.0])
def test_choco_matches_the_algorithm_of_its_paper(tools, sigma):
    options = {'workers': 5, 'rate': 0.2}
    experiment = tools.make('ring', **options, rounds=5, sigma=sigma)
    protocol = {'choco': {'consensus_step': 0.3, 'overlap': True}}
    run = tools.gossip(experiment, protocol, compression=TOP, start='own')
    matrix = metropolis(experiment.cluster.graph)
    learning = tools.make('ring', **options).learning
    models, public = run.starts, np.tile(learning.initial, (5, 1))  # which all peers know
    for _ in range(5):
        half = np.stack(
            [models[w] - np.float32(0.2) * next_gradient(learning, w, models[w]) for w in range(5)]
        )
        for peer, difference in enumerate(models - public):
            kept = np.argsort(-np.abs(difference), kind='stable')[:2]
            public[peer, kept] += difference[kept]
        models = (half + 0.3 * (matrix @ public - public)).astype(np.float32)
    np.testing.assert_allclose(run.models, models, atol=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize(
    'compression',
    [
        TOP,
        ['sign'],
        [{'qsgd': {'levels': 1}}],
        [{'random_k': {'count': 3}}],
        [{'top_k': {'count': 4}}, 'float16'],
        [{'threshold': {'value': 0.01}}],
    ],
)
def test_peers_converge_to_the_average_under_any_compressor(tools, compression):
    experiment = tools.make('ring', workers=5, rounds=100, every=Every(100, 'rounds'))
    step = 0.2 if 'threshold' in compression[0] else None
    run = tools.gossip(experiment, choco(step), compression=compression, start='own')
    expected = run.starts.mean(axis=0)
    before = np.linalg.norm(run.starts - expected, axis=1).mean()
    np.testing.assert_allclose(run.average, expected, atol=1e-4)
    assert run.summary['consensus'] < 0.1 * before
    assert run.problems == []


@pytest.mark.slow
def test_a_peer_that_misses_a_difference_gets_the_whole_model(tools):
    experiment = tools.make(
        'ring', workers=5, rounds=120, loss=0.2, link_settings=LinkSettings(resend=0.01, attempts=1)
    )
    run = tools.gossip(experiment, choco(0.3, timeout='5 ms'), compression=TOP, start='own')
    assert run.summary['consensus'] < 0.1
    sizes = set(run.table('messages').bytes)
    assert max(sizes) == 4 * experiment.parameters > min(sizes)


def test_a_peer_that_crashed_begins_with_a_copy(tools):
    experiment = tools.make('ring', workers=5, rounds=150)
    tools.faulted(experiment, {'churn': {'devices': 2, 'at': '20 ms', 'until': '60 ms'}})
    protocol = choco(0.3, timeout='10 ms')
    run = tools.gossip(experiment, protocol, compression=TOP, start='own')
    assert run.summary['consensus'] < 0.05


def test_traffic_is_predicted_and_counted(tools):
    experiment = tools.make('ring', workers=6, rounds=7, rate=0.1)
    run = tools.gossip(experiment, 'choco', compression=TOP)
    assert run.predicted['bytes'] == pytest.approx(run.summary['bytes'], rel=1e-12)
    assert run.predicted['messages'] == run.summary['messages']
    assert run.summary['compression_ratio'] == pytest.approx(
        4 * 9 * run.summary['messages'] / run.summary['bytes']
    )


def test_the_residual_of_a_model_is_sent_later_with_or_without_error_feedback(tools):
    packers = [TOP, [*TOP, 'error_feedback']]
    runs = [tools.gossip(tools.make('ring', rate=0.1), compression=stages) for stages in packers]
    np.testing.assert_array_equal(runs[0].models, runs[1].models)


@pytest.mark.slow
@pytest.mark.parametrize('protocol', ['dpsgd', 'epidemic', 'push', 'pull', 'push_pull'])
def test_other_protocols_send_compressed_models_too(tools, protocol):
    rates = {}
    for compression in ([], ['int8']):
        experiment = tools.make('star', workers=5, rounds=10, rate=0.1)
        run = tools.gossip(experiment, protocol, compression=compression)
        rates[len(compression)] = run.summary['bytes'] / run.summary['messages']
        accuracy = run.summary['test_accuracy']
    assert rates[1] < rates[0]
    assert accuracy > 0.3


def test_dpsgd_keeps_the_average_of_compressed_models(tools):
    experiment = tools.make('ring', workers=6, rounds=10)
    run = tools.gossip(experiment, 'dpsgd', compression=[{'top_k': {'count': 3}}], start='own')
    np.testing.assert_allclose(run.average, run.starts.mean(axis=0), atol=1e-5)
