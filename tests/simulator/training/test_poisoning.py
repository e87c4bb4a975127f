"""Attacks on data in training: false samples, true draws, and how often they get what they want."""

from dataclasses import replace

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data import Samples
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.data.synthetic import blobs
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.registry import ATTACKS, AttackProperties
from bosphorus.simulator.robust.attacks.measured_sets import build_test_set
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Catalogue
from bosphorus.simulator.training.basics.adversary import (
    Adversary,
    Attackers,
    AttackPeriod,
    AttackTime,
)
from bosphorus.simulator.training.basics.attack_training import as_shard
from tests.computed import next_gradient


def learning(data=blobs):
    return Learning.draw(data, iid, linear, workers=4, seeds=Seeds(7))


def poisoned(attack='label_flip', period=AttackPeriod()):
    fresh = learning()
    mind = Adversary([Attackers('workers', (1, 3), (ATTACKS.read(attack),), period)], Seeds(7))
    mind.poison(fresh, [0, 1, 2, 3])
    return fresh, mind


def test_only_byzantine_nodes_compute_gradients_on_poisoned_samples():
    true, (false, _) = learning(), poisoned()
    gradients = (own.gradients(range(4), own.initial) for own in (true, false))
    same = [bool((one == other).all()) for one, other in zip(*gradients, strict=True)]
    assert same == [True, False, True, False]


def test_poisoning_does_not_change_the_sampled_mini_batches():
    true, (false, _) = learning(), poisoned()
    one, other = (learning.next_batches(1, 3)[0] for learning in (true, false))
    inputs = false.pool.samples.inputs
    assert (inputs[one] == inputs[other]).all()
    flipped = true.data.task.outputs - 1 - true.data.train.targets[one]
    assert (false.pool.samples.targets[other] == flipped).all()


def test_poisoning_leaves_the_dataset_unchanged():
    true, (false, _) = learning(), poisoned()
    assert false.data is not None
    assert false.samples_per_epoch == true.samples_per_epoch
    assert false.training_loss(true.initial) == true.training_loss(true.initial)


def test_a_label_past_the_last_class_is_rejected():
    @AttackProperties(acts_on='data', knows='own')
    def next_class(samples, rng):
        """Label every sample as the next class, without wrapping around."""
        return replace(samples, targets=samples.targets + 1)

    attack = Catalogue('attack', {'next_class': next_class}).read('next_class')
    adversary = Adversary([Attackers('workers', (1,), (attack,), AttackPeriod())], Seeds(7))
    with pytest.raises(PluginError, match=r'next_class \(attack\): .* from 0 to 9, found 10'):
        adversary.poison(learning(digits), [0, 1, 2, 3])


def test_poisoning_acts_only_in_its_period():
    true, (false, mind) = learning(), poisoned(period=AttackPeriod(AttackTime(1), AttackTime(2)))
    same = []
    for done in range(3):
        false.use_poisoned_samples(1, on=bool(mind.by_device[1].acting('data', done, now=0.0)))
        batches = [learning.next_batches(1, 1)[0] for learning in (true, false)]
        same.append(bool((batches[0] == batches[1]).all()))
    assert same == [True, False, True]


def attack_test_samples(fresh, attack):
    """Return the test samples with the labels that the attacker wants, or None if untargeted."""
    targeted = build_test_set(ATTACKS.read(attack), as_shard(fresh.data, fresh.data.test), None)
    return None if targeted is None else Samples(targeted.inputs, targeted.targets)


@pytest.mark.parametrize(
    ('attack', 'labels'),
    [('backdoor', {0}), ({'label_flip': {'source': 1, 'target': 7}}, {7}), ('label_flip', None)],
    ids=str,
)
def test_attack_test_samples_carry_the_target_label(attack, labels):
    samples = attack_test_samples(learning(digits), attack)
    assert (None if samples is None else set(samples.targets)) == labels


def test_a_backdoor_attack_succeeds():
    doors = {'backdoor': {'target': 3, 'fraction': 1.0, 'value': 5.0}}
    fresh = learning(digits)
    mind = Adversary([Attackers('workers', (0, 1, 2, 3), (ATTACKS.read(doors),))], Seeds(7))
    mind.poison(fresh, [0, 1, 2, 3])
    model = fresh.initial
    for _ in range(60):
        model = model - 0.1 * np.mean([next_gradient(fresh, k, model) for k in range(4)], axis=0)
    samples = attack_test_samples(fresh, doors)
    assert fresh.evaluate_on(samples, model).accuracy > 0.95
    assert fresh.evaluate_on(samples, fresh.initial).accuracy < 0.5
