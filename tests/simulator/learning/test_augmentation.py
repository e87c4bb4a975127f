import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.data.synthetic import blobs
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.learning.samples.augmentation import (
    Augmentation,
    augment_shards,
    warp_images,
)
from bosphorus.simulator.seeds import Seeds

ONE = np.ones(1)


def draw_image(shape=(1, 7, 5), seed=0):
    return np.random.default_rng(seed).random(shape, np.float32)


@given(down=st.integers(-6, 6), across=st.integers(-4, 4))
def test_integer_shifts_preserve_pixel_values(down, across):
    image = draw_image()
    moved = warp_images(image, 0 * ONE, ONE, np.array([[down, across]]))[0]
    room = np.zeros((19, 13), np.float32)
    room[6 + down : 13 + down, 4 + across : 9 + across] = image[0]
    assert (moved == room[6:13, 4:9]).all()


@pytest.mark.parametrize(('quarters', 'shape'), [(1, (1, 6, 6)), (2, (1, 7, 5)), (3, (1, 5, 5, 2))])
def test_a_right_angle_rotation_matches_the_rotated_array(quarters, shape):
    image = draw_image(shape)
    turned = warp_images(image, quarters * np.pi / 2 * ONE, ONE, np.zeros((1, 2)))
    assert turned[0] == pytest.approx(np.rot90(image[0], quarters), abs=1e-5)


@given(st.floats(0.8, 2))
@settings(max_examples=20)
def test_resizing_preserves_uniform_brightness_and_the_center(scale):
    image = np.zeros((1, 41, 41), np.float32)
    image[0, 15:26, 15:26] = 1
    mass = warp_images(image, 0 * ONE, scale * ONE, np.zeros((1, 2)))[0]
    assert mass.sum() == pytest.approx(121 * scale**2, rel=0.12)
    rows = np.arange(41)
    assert (mass.sum(axis=1) * rows).sum() / mass.sum() == pytest.approx(20, abs=1e-3)


def test_augmented_copies_go_to_the_worker_with_the_originals():
    how = Augmentation(copies=2, shift=1, rotate=10, resize=0.1)
    data, parts = digits(), [np.arange(0, 1442, 2), np.arange(1, 1442, 2)]
    more, shards = augment_shards(data, parts, how, np.random.default_rng(1))
    for part, shard in zip(parts, shards, strict=True):
        assert (np.sort(shard % 1442) == np.repeat(part, 3)).all()
        assert (more.train.targets[shard] == data.train.targets[shard % 1442]).all()
    assert (more.train.inputs[:1442] == data.train.inputs).all()
    assert (more.train.inputs[1442:2884] != more.train.inputs[2884:]).any()
    assert more.test is data.test
    assert np.abs(more.train.inputs[1442:] - np.tile(data.train.inputs, (2, 1, 1))).mean() < 0.2


def test_non_image_inputs_are_rejected():
    with pytest.raises(DataError, match='augmentation: Expected images'):
        Learning.draw(
            blobs, iid, linear, workers=2, seeds=Seeds(1), augmentation=Augmentation(shift=1)
        )


def test_validation_samples_are_neither_augmented_nor_trained_on():
    learning = Learning.draw(
        digits,
        iid,
        linear,
        workers=2,
        seeds=Seeds(1),
        validation=0.2,
        augmentation=Augmentation(copies=1, shift=1),
    )
    data, kept = learning.data, len(learning.data.validation.inputs)
    assert kept + len(data.train.inputs) // 2 == 1442
    assert learning.samples_per_epoch == 2 * (1442 - kept)
    seen = {sample.tobytes() for sample in data.train.inputs}
    assert not seen & {sample.tobytes() for sample in data.validation.inputs}
