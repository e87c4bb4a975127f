"""Validation scores the personal models, each on samples like those of its client."""

import numpy as np
import pytest

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.learning import Samples
from bosphorus.simulator.learning.data import with_validation
from bosphorus.simulator.learning.data.dataset import dataset
from bosphorus.simulator.learning.samples.client_validation import (
    assign_validation,
    client_validation_sets,
)
from bosphorus.simulator.learning.samples.held_out import with_borrowers
from bosphorus.simulator.seeds import Seeds
from tests.claims.harness import train
from tests.papers.test_federated import Federation
from tests.simulator.training.federated.conftest import CLIENTS, scenario

HELD_OUT = {'client_test_fraction': 0.25, 'validation': {'fraction': 0.3, 'keep': 'last'}}


def test_validation_loss_is_the_mean_over_the_personal_models(simulate):
    result = simulate({'ditto': {'lambda': 0, 'local_epochs': 2}}, learning=HELD_OUT, rounds=1)
    federation = Federation(result)
    data = result.setup.data
    losses = []
    for client in np.unique(data.held_out.validation_owners):
        federation.train(client, federation.initial)  # the global model's batches come first
        personal, _ = federation.train(client, federation.initial)
        rows = data.held_out.validation_owners == client
        losses.append(federation.loss(personal, Samples(*(part[rows] for part in data.validation))))
    assert result.summary['val_loss'] == pytest.approx(np.mean(losses), abs=1e-5)
    assert result.summary['scopes']['val_loss']['data'] == 'client_validation'


@pytest.mark.slow
def test_early_stopping_keeps_trained_personal_layers():
    learning = {
        'partition': {'shards': {'per_worker': 2}},
        'client_test_fraction': 0.25,
        'validation': {'fraction': 0.15, 'patience': 3},
        'model': {'mlp': {'hidden': [16]}},
        'batch_size': 20,
    }
    fedper = {'fedavg': {'local_layers': ['head']}}
    summary = train(fedper, rounds=20, every=1, workers=10, servers=1, learning=learning).summary
    assert summary['best_round'] > 15
    assert min(summary['val_accuracy'], summary['test_accuracy']) > 0.9


def test_each_client_gets_its_proportion_of_each_label():
    data, shards, *_ = build_setup(
        scenario('ditto', learning={'validation': {'fraction': 0.3}})
    ).learning
    held = np.array([np.bincount(data.train.targets[shard], minlength=3) for shard in shards])
    splits = client_validation_sets(data, CLIENTS)
    given = np.array([np.bincount(split.targets, minlength=3) for split in splits])
    expected = held / held.sum(axis=0) * np.bincount(data.validation.targets)
    assert np.abs(given - expected).max() < 1


def test_validation_samples_follow_their_user_or_their_regression_target():
    rng = np.random.default_rng(0)
    values = np.arange(100.0)[:, None]
    users = np.array(['a', 'b'] * 50)
    data = dataset('users', values, values, Samples(values, values), columns={'user': users})
    data = with_validation(data, 0.2, rng)
    targets = data.validation.targets[:, 0]

    by_user = [np.flatnonzero(data.columns['user'] == user) for user in 'ab']
    np.testing.assert_array_equal(assign_validation(data, by_user, 'user', rng), targets % 2)
    by_target = np.split(np.arange(80), 2)
    owners = assign_validation(data, by_target, None, rng)
    np.testing.assert_array_equal(owners, targets > data.train.targets[39, 0])

    data = data._replace(held_out=data.held_out._replace(validation_owners=owners))
    data, _ = with_borrowers(data, by_target, [1], Seeds(0))
    np.testing.assert_array_equal(data.held_out.validation_owners, 2 * owners)


def test_validation_samples_have_the_feature_skew_of_their_client():
    learning = HELD_OUT | {'partition': {'feature_skew': {'noise': 1000}}}
    data = build_setup(scenario('ditto', clients=2, learning=learning)).learning.data
    clean, noisy = client_validation_sets(data, 2)
    assert clean.inputs.std() < 100 < noisy.inputs.std()
