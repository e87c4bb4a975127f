"""The fast watch on the global generators misses no sample."""

import random

import numpy as np
import pytest

from bosphorus.simulator.host.seeding import GeneratorWatch, seeded


@pytest.mark.parametrize('sample', [np.random.rand, np.random.randn, random.random])
def test_each_sample_is_detected(sample):
    """The first one renews all words, and later ones move the position or use a cached normal."""
    with seeded(0):
        for _ in range(4):
            watch = GeneratorWatch()
            assert not watch.has_changed()
            sample()
            assert watch.has_changed()
