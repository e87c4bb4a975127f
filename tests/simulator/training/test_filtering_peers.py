"""A peer's training counts as in `gossip`, also if its neighbors do not aggregate its model."""

import pytest

import bosphorus
from bosphorus.plugin import algorithm

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]


@algorithm
def first_neighbor(node):
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.send(node.neighbors, model=trained)
        offers = yield node.collect('model', senders=node.in_neighbors)
        node.model = (trained + (yield node.aggregate(offers[:1]))) / 2


def test_every_peer_counts_one_batch_per_round(tmp_path):
    scenario = {
        'stop': {'rounds': 5},
        'cluster': {'topology': {'star': {'workers': 6}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
        'training': first_neighbor,
    }
    overrides = {'training.overlay': 'complete'}
    [run] = bosphorus.run(scenario, overrides=overrides, out=tmp_path, progress=False).runs
    assert run.summary['samples'] == 5 * 6 * 4
