"""A Byzantine server of a plain parameter server: nothing is learned."""

import numpy as np
import pytest

from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.robust.attacks.attack import attack
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)


@pytest.fixture
def served(make_experiment, train):
    def run(*attacks, byzantine=(4,), period=AttackPeriod(), stop=None, servers=1, **options):
        experiment = make_experiment(stop=stop or {'rounds': 20}, servers=servers)
        choices = tuple(ATTACKS.read(attack) for attack in attacks)
        party = [Attackers('servers', tuple(byzantine), choices, period)] if attacks else []
        experiment.adversary = Adversary(party, Seeds(7))
        return train(experiment, 'parameter_server', **options)

    return run


def test_a_sign_flipping_server_prevents_learning(served):
    long = {'rounds': 200}
    honest, attacked = served(stop=long), served('sign_flip', stop=long)
    assert honest.summary['test_accuracy'] > attacked.summary['test_accuracy'] + 0.3
    assert honest.summary['simulated_seconds'] == attacked.summary['simulated_seconds']


def test_the_final_model_is_the_one_that_the_server_sends(served):
    assert (served('zero').model == 0).all()


def test_an_attacked_shard_leaves_the_other_shards_intact(served):
    honest = served(servers=2, stop={'rounds': 1})
    attacked = served('zero', servers=2, stop={'rounds': 1}, period=AttackPeriod(AttackTime(1)))
    half = -(-len(honest.model) // 2)
    assert (attacked.model[:half] == 0).all()
    assert (attacked.model[half:] == honest.model[half:]).all()


def test_byzantine_servers_attack_only_from_their_start_time(served):
    late = served('zero', period=AttackPeriod(AttackTime(99)))
    assert (late.model == served().model).all()


def test_a_server_may_send_each_worker_a_different_model(served):
    @attack(per_receiver=True)
    def to_each_its_own(view):
        """Send the number of the receiver."""
        return -1.0 if view.target is None else view.target

    told = set()

    @attack(per_receiver=True)
    def spy(view):
        """Note what is sent to whom."""
        told.add((view.target, float(view.own[0, 0])))
        return view.own

    ATTACKS.add({'to_each_its_own': to_each_its_own, 'spy': spy}, 'test')
    try:
        found = served('to_each_its_own', 'spy', stop={'rounds': 2})
    finally:
        ATTACKS.remove('test')
    assert told == {(None, -1.0), (0, 0.0), (1, 1.0), (2, 2.0), (3, 3.0)}
    assert np.all(found.model == -1.0)


def test_a_server_may_withhold_its_model(served):
    honest, late = served(), served({'delay': {'by': '50 ms'}})
    assert (late.model == honest.model).all()
    took = late.summary['simulated_seconds'] - honest.summary['simulated_seconds']
    assert took == pytest.approx(20 * 0.05)
