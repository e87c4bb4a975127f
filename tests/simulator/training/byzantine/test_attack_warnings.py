"""Warnings about attacked gossip runs appear only where they are true."""

from __future__ import annotations

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]


@pytest.fixture
def warnings_of(tmp_path):
    def run(training, attackers, partition='iid', **cluster):
        scenario = {
            'stop': {'rounds': 12},
            'cluster': {'topology': {'star': {'workers': 12}}, **cluster},
            'learning': {
                'data': 'digits',
                'model': 'linear',
                'optimizer': {'sgd': {'lr': 0.3}},
                'partition': partition,
            },
            'training': training,
            'adversary': {'workers': {'attack': 'gaussian', **attackers}},
        }
        [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
        return ' '.join(run.summary.get('warnings', ()))

    return run


@algorithm
def screened(node):
    """Fetch the models of the ring neighbors that announce a small norm."""
    ring = [(node.id - 1) % 12, (node.id + 1) % 12]
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.send(ring, 'sketch', sketch=trained[:20])
        sketches = yield node.collect('sketch', senders=ring)
        accepted = [m.source for m in sketches if np.linalg.norm(m.sketch.value) < 10]
        for peer in ring:
            node.send(peer, 'want', yes=int(peer in accepted))
        wants = yield node.collect('want', senders=ring)
        node.send([m.source for m in wants if m.yes], model=trained)
        node.model = trained
        if accepted:
            models = yield node.collect('model', senders=accepted)
            node.model = (trained + (yield node.aggregate(models))) * 0.5


@algorithm
def blocking(node):
    """Average with all peers except the first two, without reporting that filter."""
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.send(node.neighbors, model=trained)
        models = yield node.collect('model', senders=node.in_neighbors)
        node.model = (trained + (yield node.aggregate([m for m in models if m.source > 1]))) * 0.5


@algorithm
def ring_average(node):
    """Average with both ring neighbors."""
    ring = [(node.id - 1) % 12, (node.id + 1) % 12]
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.send(ring, model=trained)
        models = yield node.collect('model', senders=ring)
        node.model = (trained + (yield node.aggregate(models))) * 0.5


SKEWED = {'dirichlet': {'alpha': 0.3}}


@pytest.mark.parametrize('training', [screened, blocking])
def test_a_filter_that_rejects_every_attacker_has_met_the_attack(warnings_of, training):
    assert 'No attacked input' not in warnings_of(training, {'nodes': [0, 1]})
    assert 'No attacked input' in warnings_of(training, {'nodes': [0, 1], 'from': '99 rounds'})


def test_a_filtered_peer_is_not_called_late(warnings_of):
    text = warnings_of(blocking, {'nodes': [0]}, SKEWED)
    assert 'filtered out every update of 1 of 12' in text
    assert 'arrived in time' not in text


def test_a_peer_between_two_attackers_is_not_called_late(warnings_of):
    assert 'arrived in time' not in warnings_of(ring_average, {'nodes': [0, 2]}, SKEWED)


@pytest.mark.parametrize(
    ('options', 'misses_attackers'),
    [({'overlay': 'ring'}, False), ({'protocol': 'epidemic', 'overlay': 'complete'}, True)],
    ids=['fixed neighbors', 'sampled neighbors'],
)
def test_gossip_is_not_told_to_aggregate_all_workers(warnings_of, options, misses_attackers):
    text = warnings_of({'gossip': {'aggregation': 'krum', **options}}, {'count': 1}, SKEWED)
    assert 'all workers at once' not in text
    assert ('no attacker took part' in text) == misses_attackers


LONG_STEPS = {'device': {'speed': '10 Mflop/s'}}


@pytest.mark.parametrize(
    ('attack', 'cluster', 'warns'),
    [
        ('backdoor', {}, True),
        ('backdoor', LONG_STEPS, True),
        ('backdoor', LONG_STEPS | {'stragglers': {'lognormal': {'sigma': 0.1}}}, False),
        ('none', {}, False),
    ],
    ids=['slow exchanges', 'rejected offers', 'advice followed', 'no attack'],
)
def test_pairwise_warns_if_an_attack_meets_few_averagings(warnings_of, attack, cluster, warns):
    training = {'gossip': {'protocol': 'pairwise', 'overlay': 'complete'}}
    text = warnings_of(training, {'count': 3, 'attack': attack}, **cluster)
    assert ('can weaken an attack' in text) == warns
