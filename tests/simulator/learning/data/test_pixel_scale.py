"""Normalization with a stated mean and deviation, and the padding that goes with it."""

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning.gradients.fresh_batches import CropAndFlip, FreshBatches
from bosphorus.simulator.learning.samples.augmentation import Augmentation, augment_shards
from bosphorus.simulator.registry import DATA, PARTITIONS
from tests.simulator.learning.data.standard_files import PUBLISHED, write

STATED = {
    'cifar10': {'mean': [0.5, 0.4, 0.3], 'std': [0.2, 0.25, 0.3]},
    'mnist': {'mean': 0.1307, 'std': 0.3081},
}
ROWS = np.arange(20)


def load(folder, name, normalize):
    options = {'root': write(folder, PUBLISHED[name]), 'normalize': normalize}
    with collect_warnings(propagate=False):
        return DATA.read({name: options})(None)


def cropped(data, _rng=None):
    return FreshBatches(data, CropAndFlip(4, True)).load(data.train, ROWS, np.zeros((20, 3))).inputs


def copied(data, rng):
    return augment_shards(data, [ROWS], Augmentation(shift=3, rotate=20), rng)[0].train.inputs


def skewed(data, rng):
    shards = PARTITIONS['feature_skew'](rng, data.train.targets, 2, rotation=45)
    return shards.apply(data, rng).test.inputs


@pytest.mark.parametrize('transform', [cropped, copied, skewed])
@pytest.mark.parametrize('name', STATED)
def test_transforms_act_as_if_they_came_before_the_normalization(tmp_path, name, transform):
    stated = STATED[name]
    raw, normalized = (
        transform(load(tmp_path, name, how), np.random.default_rng(0)) for how in (False, stated)
    )
    np.testing.assert_allclose(normalized, (raw - stated['mean']) / stated['std'], atol=1e-5)


def test_measured_statistics_pad_with_the_mean_color(tmp_path):
    data = load(tmp_path, 'cifar10', True)
    assert not cropped(data)[:, :4].any()
    assert data.pixel_scale.normalize(1) == pytest.approx(data.train.inputs.max((0, 1, 2)))


def test_the_values_must_match_the_channels(tmp_path):
    with pytest.raises(DataError, match=r'one value per channel \(1\) in `normalize.mean`'):
        load(tmp_path, 'mnist', STATED['cifar10'])
