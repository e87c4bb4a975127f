"""A quadratic without a bias: the loss of the average model, against a loop in NumPy."""

import numpy as np
import pytest

import bosphorus
from bosphorus.analysis.groups import group
from bosphorus.analysis.ranking.measures import Criterion

PEERS, LR, TARGET = 4, 0.2, 1e-3
INPUTS = np.array([[1.0, 0.5], [-1.0, 2.0], [0.5, 1.5], [2.0, -0.5]])
TARGETS = INPUTS @ [0.7, -1.3]
RING = sum(np.roll(np.eye(PEERS), shift, 0) for shift in (-1, 0, 1)) / 3
MIXINGS = {'ring': RING, 'all_reduce': np.full((PEERS, PEERS), 1 / PEERS)}
VARIANTS = {
    'ring': {
        'training': {'gossip': {'overlay': 'ring', 'protocol': {'dpsgd': {'overlap': False}}}}
    },
    'all_reduce': {'training': 'all_reduce'},
}


def expected_losses(mixing, rounds):
    """Return the loss of the average model after each round. Peer i has sample i."""
    models = np.zeros_like(INPUTS)
    losses = []
    for _ in range(rounds):
        errors = (models * INPUTS).sum(axis=1) - TARGETS
        models = mixing @ (models - LR * errors[:, None] * INPUTS)
        losses.append(np.mean((INPUTS @ models.mean(axis=0) - TARGETS) ** 2) / 2)
    return np.array(losses)


def in_order(rng, labels, workers):
    return np.array_split(np.arange(len(labels)), workers)


def run(out, **sections):
    learning = {
        'data': (INPUTS, TARGETS, INPUTS, TARGETS),
        'partition': in_order,
        'model': {'linear': {'bias': False, 'init': 'zeros'}},
        'optimizer': {'sgd': {'lr': LR}},
        'batch_size': 1,
    }
    cluster = {'topology': {'star': {'workers': PEERS}}}
    scenario = {'cluster': cluster, 'learning': learning, 'variants': VARIANTS, **sections}
    return bosphorus.run(scenario, out=out, progress=False)


@pytest.mark.parametrize('stops', [True, False])
def test_the_loss_of_the_average_model_can_be_a_target(tmp_path, stops):
    target = {'average_model_loss': TARGET}
    if stops:
        results = run(tmp_path, stop={'rounds': 40, 'metric': target})
    else:
        results = run(tmp_path, stop={'rounds': 40}, evaluate={'target': target})
    assert len(results.runs) == len(MIXINGS)
    for stored in results.runs:
        losses = expected_losses(MIXINGS[stored.variant], 40)
        reached = 1 + np.argmax(losses <= TARGET)
        assert stored.summary['rounds_to_target'] == reached
        assert stored.summary['rounds'] == (reached if stops else 40)
        final = losses[stored.summary['rounds'] - 1]
        assert stored.summary['average_model_loss'] == pytest.approx(final, rel=1e-3, abs=1e-9)


def test_a_single_model_is_compared_by_its_test_loss(tmp_path):
    groups = group(run(tmp_path, stop={'rounds': 5}).runs)
    criterion = Criterion(groups, 'average_model_loss')
    scores = {variant.label: criterion.score(variant) for variant in groups}
    expected = {name: expected_losses(mixing, 5)[-1] for name, mixing in MIXINGS.items()}
    assert scores == pytest.approx(expected, rel=1e-4)
