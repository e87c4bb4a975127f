"""BTARD bans only attackers, within the time expected for random validators."""

import numpy as np
import pytest
from scipy.optimize import minimize
from scipy.special import huber

from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.algorithms.btard import centered_clip, checks
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers


def expected_steps(honest, byzantine, validators=1):
    """Return after how many steps on average all are banned that attack in each of them.

    An attacker is found if it is checked, and its validator is honest. Of n peers m validate, and m
    others are checked: with one, the chance is l/n (n - l)/(n - 1). It grows as the pool shrinks.
    """
    steps = 0.0
    for left in range(byzantine, 0, -1):
        peers = honest + left
        steps += peers * (peers - 1) / (left * honest) / validators
    return steps


@pytest.fixture
def bans(make_experiment, train):
    """Return in which round each peer was banned."""

    def run(attack, *, byzantine=(1, 4), about='part', seed=7, rounds=20, **options):
        experiment = make_experiment(workers=8, servers=0, seed=seed, stop={'rounds': rounds})
        attacks = (ATTACKS.read(attack),)
        experiment.adversary = Adversary(
            [Attackers('workers', byzantine, attacks, vectors=frozenset({about}))], Seeds(seed)
        )
        banned = {}
        record = experiment.recorder.metric

        def note(time, step, epoch, device, name, value):
            if name == 'ban':
                banned[device] = value
            record(time, step, epoch, device, name, value)

        experiment.recorder.metric = note
        train(experiment, 'btard', **options)
        return banned

    return run


@pytest.mark.slow
@pytest.mark.parametrize('attack', ['sign_flip', 'label_flip', 'zero', 'nan'])
def test_exactly_the_byzantine_nodes_are_banned(bans, attack):
    assert bans(attack, rounds=60).keys() == {1, 4}


@pytest.mark.slow
@pytest.mark.parametrize('attack', ['sign_flip', 'infinite'])
def test_a_forging_aggregator_is_banned_at_once(bans, attack):
    assert bans(attack, about='centre', validators=0) == {1: 1, 4: 1}


def test_no_gradient_attacker_is_banned_without_validators(bans):
    assert not bans('sign_flip', validators=0)


@pytest.mark.slow
@pytest.mark.parametrize('validators', [1, 3])
def test_all_byzantine_nodes_are_banned_in_the_expected_number_of_steps(validators):
    honest, rng, steps = set(range(9)), np.random.default_rng(0), []
    for _ in range(300):
        peers, step = set(range(16)), 0
        while peers != honest:
            found = checks(sorted(peers), validators, rng)
            peers -= {peer for validator, peer in found.items() if validator in honest} - honest
            step += 1
        steps.append(step)
    assert np.mean(steps) == pytest.approx(expected_steps(9, 7, validators), rel=0.1)


def test_btard_without_clipping_is_an_all_reduce(make_experiment, train):
    one = train(make_experiment(servers=0), 'btard', radius=1e3, validators=0)
    other = train(make_experiment(servers=0), 'all_reduce')
    np.testing.assert_allclose(one.model, other.model, rtol=1e-4, atol=1e-5)


def test_the_fixed_point_is_the_mean_where_nothing_is_clipped():
    parts = np.random.default_rng(0).standard_normal((5, 20)).astype(np.float32)
    np.testing.assert_allclose(centered_clip(100.0, *parts), parts.mean(axis=0), atol=1e-5)
    far = centered_clip(1.0, *parts[:4], np.float32(1e6) * parts[4])
    assert np.linalg.norm(far - parts.mean(axis=0)) < 10


@pytest.mark.parametrize('radius', [1.0, 1e-2, 1e-5])
def test_the_aggregate_minimizes_the_huber_loss_for_any_radius(radius):
    parts = np.random.default_rng(0).standard_normal((8, 20)).astype(np.float32)

    def loss(center):
        return huber(radius, np.linalg.norm(parts - center, axis=1)).sum() / radius

    expected = minimize(loss, np.zeros(20), tol=1e-9).x
    np.testing.assert_allclose(centered_clip(radius, *parts), expected, atol=1e-4)


@pytest.mark.parametrize('radius', [1e-4, 1e-8])
def test_a_small_radius_bans_no_honest_peer(bans, radius):
    assert bans('sign_flip', byzantine=(), radius=radius, rounds=3) == {}
