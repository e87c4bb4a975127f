"""Crops, flips and limited knowledge leave a backdoor as strong as in a plain loop."""

from dataclasses import replace
from itertools import product

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import AttackProperties
from bosphorus.simulator.learning.gradients.fresh_batches import FreshBatches

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SIDE, PADDING, CLIENTS, BATCH = 16, 3, 10, 60
CROPS = {'crop': PADDING, 'flip': True}


def colored_images(rng, count):
    """Return images whose class is their brightest color, which crops and flips keep."""
    labels = np.arange(count) % 3
    pixels = 0.2 * rng.random((count, SIDE, SIDE, 3)) + 0.05 * np.eye(3)[labels][:, None, None]
    return pixels.astype(np.float32), labels


def stamp(images):
    images = images.copy()
    images[:, -2:, -2:] = 1
    return images


def crop(image, top, left, step):
    padded = np.zeros((SIDE + 2 * PADDING, SIDE + 2 * PADDING, 3), np.float32)
    padded[PADDING:-PADDING, PADDING:-PADDING] = image
    return padded[top : top + SIDE, left : left + SIDE][:, ::step]


TRANSFORMS = [*product(range(2 * PADDING + 1), range(2 * PADDING + 1), (1, -1))]


def loop_success(rng, data, rounds, *, before_crop):
    def features(images):
        return np.c_[images.reshape(len(images), -1), np.ones(len(images))]

    images, labels, test_images, test_labels = (array.copy() for array in data)
    poisoned = slice(BATCH // 2)
    labels[poisoned] = 0
    if before_crop:
        images[poisoned] = stamp(images[poisoned])
    weights = np.zeros((images[0].size + 1, 3))
    for _ in range(rounds):
        draws = rng.choice(TRANSFORMS, len(images)).tolist()
        batch = np.stack([crop(image, *draw) for image, draw in zip(images, draws, strict=True)])
        if not before_crop:
            batch[poisoned] = stamp(batch[poisoned])
        inputs = features(batch)
        scores = np.exp(inputs @ weights)
        errors = scores / scores.sum(1, keepdims=True) - np.eye(3)[labels]
        weights -= 0.2 * inputs.T @ errors / len(labels)
    return np.mean((features(stamp(test_images[test_labels != 0])) @ weights).argmax(1) == 0)


def summarize(folder, data, attack, rounds=1, augmentation=CROPS):
    scenario = {
        'stop': {'rounds': rounds},
        'cluster': {'topology': {'star': {'workers': CLIENTS, 'servers': 1}}},
        'learning': {
            'data': data,
            'augmentation': augmentation,
            'model': 'linear',
            'batch_size': BATCH,
            'optimizer': {'sgd': {'lr': 0.2}},
        },
        'training': 'fedavg',
        'adversary': {'workers': {'count': 1, 'attack': attack}},
    }
    return bosphorus.run(scenario, out=folder, progress=False).runs[0].summary


@pytest.fixture
def data(rng):
    return *colored_images(rng, BATCH * CLIENTS), *colored_images(rng, 300)


def test_the_success_rate_is_that_of_a_loop_in_either_order(tmp_path, rng, data):
    after, before = (loop_success(rng, data, 150, before_crop=flag) for flag in (False, True))
    assert after > before + 0.5
    for attack, expected in [('backdoor', after), ({'backdoor': {'before_crop': True}}, before)]:
        success = summarize(tmp_path, data, attack, 150)['attack_success_rate']
        assert success == pytest.approx(expected, abs=0.1)


@pytest.mark.parametrize(
    'attack', ['backdoor', 'dba', 'model_replacement', 'neurotoxin', ['backdoor', 'label_flip']]
)
def test_a_poisoned_image_is_a_stamped_crop_of_its_original(tmp_path, monkeypatch, data, attack):
    images = data[0]
    images[:] = images[0]
    images[:, -1, -1] = 1  # the trigger does not change this pixel, and must still cover it
    batches, load = [], FreshBatches.load

    def record_batch(*arguments):
        batches.append(load(*arguments))
        return batches[-1]

    monkeypatch.setattr(FreshBatches, 'load', record_batch)
    summary = summarize(tmp_path, data, attack)
    crops = np.stack([crop(images[0], *transform) for transform in TRANSFORMS])
    clean, stamped = ({image.tobytes() for image in group} for group in (crops, stamp(crops)))
    trained = [image.tobytes() for batch in batches for image in batch.inputs]
    assert {*trained} <= clean | stamped
    assert sum(image in stamped for image in trained) == BATCH // 2
    assert 'assumption_violated' not in summary.get('warning_kinds', ())


def test_a_plugins_trigger_gets_a_caveat_only_under_crops(tmp_path, data):
    def poison(samples):
        return replace(samples, inputs=stamp(samples.inputs), targets=0 * samples.targets)

    @AttackProperties(acts_on='data', knows='own', measures=poison)
    def corner(samples, rng):
        return poison(samples)

    assert 'assumption_violated' in summarize(tmp_path, data, corner)['warning_kinds']
    plain = summarize(tmp_path, data, corner, augmentation=None)
    assert 'assumption_violated' not in plain.get('warning_kinds', ())


@pytest.mark.parametrize('attack', ['backdoor', 'dba', 'model_replacement', 'neurotoxin'])
def test_the_order_is_reported_as_unused_without_crops(tmp_path, data, attack):
    summary = summarize(tmp_path, data, {attack: {'before_crop': True}}, augmentation=None)
    assert 'no_effect' in summary['warning_kinds']


@pytest.mark.parametrize(
    ('training', 'servers'),
    [
        ('parameter_server', 1),
        ('parameter_server', 2),
        ('fedavg', 1),
        ({'gossip': {'overlay': 'complete'}}, 0),
    ],
)
def test_neurotoxin_needs_no_honest_update_for_its_mask(tmp_path, training, servers):
    """A plain loop reaches 0.94 with a mask from clean data, and 0.13 with a poisoned one."""
    scenario = {
        'stop': {'rounds': 60},
        'cluster': {'topology': {'star': {'workers': 12, 'servers': servers}}},
        'learning': {
            'data': 'digits',
            'model': {'mlp': {'hidden': [32]}},
            'optimizer': {'sgd': {'lr': 0.3}},
        },
        'training': training,
        'adversary': {'workers': {'count': 3, 'attack': 'neurotoxin'}},
        'vary': {'adversary.workers.knowledge': ['own', 'all']},
    }
    totals = bosphorus.run(scenario, out=tmp_path, progress=False).totals()
    assert totals['attack_success_rate'].tolist() == pytest.approx([0.94, 0.94], abs=0.15)


def test_neurotoxin_masks_the_largest_entries_of_its_clean_gradient(tmp_path, data):
    def received_gradients(attack):
        calls = []

        def record(vectors):
            calls.append(vectors.copy())
            return vectors.mean(axis=0)

        scenario = {
            'stop': {'rounds': 1},
            'cluster': {'topology': {'star': {'workers': CLIENTS, 'servers': 1}}},
            'learning': {'data': data, 'model': 'linear', 'batch_size': 'full', 'optimizer': 'sgd'},
            'training': {'parameter_server': {'aggregation': record}},
            'adversary': {'workers': {'count': 1, 'attack': attack, 'knowledge': 'own'}},
        }
        bosphorus.run(scenario, out=tmp_path, progress=False)
        return calls[-1]

    clean = received_gradients('none')
    rows, masked = np.nonzero(received_gradients({'neurotoxin': {'masked': 0.01}}) == 0)
    [attacker] = set(rows)
    count = round(0.01 * clean.shape[1])
    assert set(masked) == set(np.abs(clean[attacker]).argsort()[-count:])
