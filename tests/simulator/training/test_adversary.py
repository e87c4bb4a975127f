"""The adversary: whom it controls, when its nodes attack, and what it lets attacks see."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)


def adversary(*attacks, devices=(1, 3), period=AttackPeriod(), knowledge='all'):
    choices = tuple(ATTACKS.read(attack) for attack in attacks)
    return Adversary([Attackers('workers', devices, choices, period, knowledge)], Seeds(7))


def test_an_empty_adversary_controls_no_node():
    empty = Adversary()
    assert not empty
    assert not empty.among(range(9))


def test_an_adversary_controls_the_given_nodes():
    mind = adversary('zero')
    assert mind.by_device.keys() == {1, 3}
    assert mind.among([3, 0, 1]) == [0, 2]


@given(start=st.integers(0, 9), length=st.integers(1, 9), done=st.integers(0, 20))
def test_byzantine_nodes_act_only_in_their_period(start, length, done):
    period = AttackPeriod(AttackTime(start), AttackTime(start + length))
    acts = adversary('zero', period=period).by_device[1].acting('values', done, now=99.0)
    assert bool(acts) == (start <= done < start + length)


def test_attack_periods_may_be_given_as_times():
    period = AttackPeriod(AttackTime(2.0, 'seconds'), AttackTime(5))
    times = [period.holds(done=3, now=now) for now in (1.9, 2.0, 9.0)]
    assert times == [False, True, True]
    assert not period.holds(done=5, now=9.0)


def test_attacks_are_classified_by_their_target():
    byzantine = adversary('label_flip', 'zero', {'gaussian': {'std': 1.0}}).by_device[3]
    on = {what: [attack.name for attack in byzantine.on(what)] for what in ('values', 'data')}
    assert on == {'values': ['zero', 'gaussian'], 'data': ['label_flip']}


def test_attacks_compose_in_the_order_listed():
    own, honest = np.array([[1.0, 2.0]]), lambda: np.ones((3, 2))
    there = adversary({'constant': {'value': 5.0}}, {'sign_flip': {'factor': 2.0}})
    back = adversary({'sign_flip': {'factor': 2.0}}, {'constant': {'value': 5.0}})
    assert there.attacked('workers', own, honest).tolist() == [[-10.0, -10.0]]
    assert back.attacked('workers', own, honest).tolist() == [[5.0, 5.0]]


def never():
    raise AssertionError('the honest vectors were looked at')


@pytest.mark.parametrize('attack', ['little_is_enough', 'sign_flip'])
def test_honest_vectors_are_read_only_if_allowed_and_needed(attack):
    knowledge = 'own' if attack == 'little_is_enough' else 'all'
    mind = adversary({attack: {'z': 1.0} if knowledge == 'own' else {}}, knowledge=knowledge)
    own = np.array([[1.0], [3.0]])
    sent = mind.attacked('workers', own, never, n=9)
    expected = [[3.0], [3.0]] if knowledge == 'own' else [[-1.0], [-3.0]]
    assert sent.tolist() == expected


def test_attack_randomness_depends_only_on_step_receiver_and_position():
    own = np.ones((2, 5))

    def draw(**where):
        return adversary('random').attacked('workers', own, never, n=9, **where).tolist()

    places = [{'step': 1}, {'step': 2}, {'step': 1, 'target': 0}, {'step': 1, 'place': 'x'}]
    first = [draw(**where) for where in places]
    assert first == [draw(**where) for where in places]
    assert len({str(value) for value in first}) == len(places)


def test_a_plug_in_is_a_plain_function(tmp_path):
    def shout(view, *, factor: float = 3.0):
        """Send the honest mean, but louder."""
        return factor * view.mean

    ATTACKS.add({'shout': shout}, 'test')
    try:
        sent = adversary('shout').attacked(
            'workers', np.zeros((2, 1)), lambda: np.full((4, 1), 2.0)
        )
    finally:
        ATTACKS.remove('test')
    assert sent.tolist() == [[6.0], [6.0]]
