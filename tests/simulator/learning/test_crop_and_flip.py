"""The random crop and flip of every batch."""

from collections import Counter

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.learning.data.dataset import dataset
from bosphorus.simulator.learning.gradients.fresh_batches import CropAndFlip, channel_axis
from bosphorus.simulator.robust.attacks.trigger import trigger_positions

IMAGE = np.arange(1.0, 1 + 8 * 9 * 3).reshape(8, 9, 3)
PIPELINE = {'pipeline': {'stages': 2, 'micro_batches': 2}}
LAYOUTS = {
    'channels last': lambda image: image,
    'channels first': lambda image: image.transpose(2, 0, 1),
    'gray': lambda image: image[..., 0],
}


@pytest.mark.parametrize('layout', LAYOUTS.values(), ids=LAYOUTS)
def test_all_crops_and_flips_are_equally_likely(layout):
    padded = np.pad(IMAGE, ((1, 1), (1, 1), (0, 0)))
    crops = [padded[top : top + 8, left : left + 9] for top in range(3) for left in range(3)]
    expected = {layout(crop[:, ::step]).tobytes() for crop in crops for step in (1, -1)}
    images, how = np.stack([layout(IMAGE)] * 3600), CropAndFlip(1, flip=True)
    axis = channel_axis(dataset('images', images[:10], np.arange(10) % 2), how)
    uniform = np.random.default_rng(0).random((3600, 3), np.float32)
    counts = Counter(image.tobytes() for image in how.apply(images, uniform, axis))
    assert counts.keys() == expected
    assert all(150 < count < 250 for count in counts.values())


def run(out, augmentation, data='digits', training='parameter_server', **learning):
    scenario = {
        'stop': {'rounds': 40},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': int(training != PIPELINE)}}},
        'learning': {'data': data, 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
        'training': training,
    }
    scenario['learning'] |= {'augmentation': augmentation, **learning}
    return bosphorus.run(scenario, out=out, progress=False).totals().iloc[0]


@pytest.mark.slow
@pytest.mark.parametrize('training', ['parameter_server', 'fedavg', PIPELINE])
def test_a_flip_hides_the_side_in_training_and_adds_no_samples(tmp_path, training):
    labels = np.arange(200) % 2
    images = np.stack([labels, 1 - labels], axis=1)[:, None].repeat(2, axis=1).astype(float)
    model = {'mlp': {'hidden': [8]}}
    plain, flipped = (
        run(tmp_path, how, (images, labels), training, model=model)
        for how in (None, {'flip': True})
    )
    assert plain['test_loss'] < 0.1
    assert flipped['test_loss'] == pytest.approx(np.log(2), abs=0.15)
    assert flipped['epochs'] == plain['epochs']


@pytest.mark.parametrize(
    ('augmentation', 'data', 'message'),
    [
        ({'flip': True}, 'iris', 'Expected images'),
        ({'crop': 8}, 'digits', r'less than the image size \(8\)'),
        ({'shift': 1, 'copies': 0}, 'digits', '`copies` is 0'),
    ],
)
def test_impossible_settings_are_rejected(tmp_path, augmentation, data, message):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, augmentation, data)


@pytest.mark.parametrize('shape', [(1, 8, 9), (3, 8, 9), (1, 6, 6), (3, 7, 7)])
def test_a_backdoor_patch_is_in_the_corner_of_a_channels_first_image(shape):
    stamped, expected = np.zeros((2, *shape))
    stamped.reshape(-1)[trigger_positions(stamped.shape, None, 3)] = 1
    expected[:, -3:, -3:] = 1
    assert np.array_equal(stamped, expected)
