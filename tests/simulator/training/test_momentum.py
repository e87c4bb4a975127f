"""Momentum of workers: the same running mean in every kind, whatever else is in use."""

import numpy as np
import pytest

from bosphorus.simulator.registry import ATTACKS, FAULTS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.computed import next_gradient


@pytest.mark.slow
@pytest.mark.parametrize('keep', [0.0, 0.9])
@pytest.mark.parametrize('options', [{}, {'local_steps': 3}, {'aggregation': 'median'}])
def test_worker_momentum_gives_the_same_model_with_a_server_and_an_all_reduce(
    make_experiment, train, keep, options
):
    options = {'worker_momentum': keep, **options}
    algorithm = 'all_to_all' if 'aggregation' in options else 'ring'
    served = train(make_experiment(sigma=0.5, stop={'rounds': 12}), 'parameter_server', **options)
    reduced = train(
        make_experiment(sigma=0.5, stop={'rounds': 12}),
        'all_reduce',
        algorithm=algorithm,
        **options,
    )
    np.testing.assert_allclose(served.model, reduced.model, rtol=1e-5, atol=1e-6)
    assert served.summary['train_loss'] == pytest.approx(reduced.summary['train_loss'], rel=1e-5)


@pytest.mark.slow
@pytest.mark.parametrize(
    'options',
    [
        {'buckets': 3},
        {'compression': ['float16'], 'exchange': 'merge'},
        {'algorithm': 'all_to_all', 'wait_for': 4},
    ],
)
def test_worker_momentum_is_independent_of_the_exchange(make_experiment, train, options):
    plain, other = (
        train(make_experiment(stop={'rounds': 8}), 'all_reduce', worker_momentum=0.9, **settings)
        for settings in ({}, options)
    )
    np.testing.assert_allclose(
        plain.model, other.model, atol=2e-3 if 'exchange' in options else 1e-6
    )


def test_a_restarted_round_counts_once_in_the_momentum(make_experiment, train):
    """Rank 1 crashes, and is back: the others' momenta are as if nothing had happened."""
    whole, broken = make_experiment(stop={'rounds': 1}), make_experiment(stop={'rounds': 1})
    seconds = broken.learning.gradient_flops(0) / broken.cluster.devices.speed[0]
    crash = {'devices': 1, 'at': f'{seconds * 0.9} s', 'until': '1 s'}
    FAULTS.read({'churn': crash})(broken.cluster, Seeds(7))
    expected = train(whole, 'all_reduce', worker_momentum=0.9)
    found = train(broken, 'all_reduce', worker_momentum=0.9)
    start, second = whole.learning.initial, make_experiment().learning
    for number in range(4):
        second.next_batches(number, 1)
    again = [next_gradient(second, number, start) for number in range(4)]  # other batches
    np.testing.assert_allclose(found.model, start - 0.1 * 0.1 * np.mean(again, axis=0), atol=1e-7)
    assert not np.array_equal(found.model, expected.model)


@pytest.mark.slow
@pytest.mark.parametrize('attack', ['sign_flip', {'little_is_enough': {'z': 1.5}}])
def test_attacks_on_momentum_agree_between_a_server_and_an_all_reduce(
    make_experiment, train, attack
):
    models = []
    for kind, role in (('parameter_server', 'workers'), ('all_reduce', 'ranks')):
        experiment = make_experiment(workers=7, stop={'rounds': 10})
        party = [Attackers(role, (1, 4), (ATTACKS.read(attack),))]
        experiment.adversary = Adversary(party, Seeds(7))
        options = {'worker_momentum': 0.9, 'aggregation': {'multi_krum': {'f': 2}}}
        if kind == 'all_reduce':
            options['algorithm'] = 'all_to_all'
        models.append(train(experiment, kind, **options).model)
    np.testing.assert_allclose(*models, rtol=1e-5, atol=1e-6)
