"""Different data is recognized, and random parts of one dataset are not."""

import tracemalloc

import numpy as np
import pytest
from scipy.special import chdtri

from bosphorus.simulator.learning.data.dataset import dataset
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.learning import deal
from bosphorus.simulator.learning.samples.augmentation import Augmentation
from bosphorus.simulator.learning.samples.heterogeneity import _chi_squared_tail, is_heterogeneous
from bosphorus.simulator.registry import PARTITIONS
from bosphorus.simulator.seeds import Seeds


def partitioned(partition, workers, seed=0, **options):
    return deal(digits(), PARTITIONS.read(partition), workers=workers, seeds=Seeds(seed), **options)


@pytest.mark.slow
@pytest.mark.parametrize('workers', [2, 10, 500])
def test_iid_partitions_show_no_heterogeneity(workers):
    assert not any(is_heterogeneous(*partitioned('iid', workers, seed)) for seed in range(5))


def test_augmented_copies_do_not_count_as_heterogeneity():
    assert not is_heterogeneous(*partitioned('iid', 10, augmentation=Augmentation(copies=5)))


@pytest.mark.parametrize(
    'partition',
    [
        {'dirichlet': {'alpha': 1.0}},
        {'feature_skew': {'noise': 0.05}},
        {'feature_skew': {'rotation': 20}},
    ],
)
def test_the_last_workers_of_a_skewed_partition_differ(partition):
    data, shards = partitioned(partition, 10)
    assert is_heterogeneous(data, [np.concatenate(shards[:8]), np.concatenate(shards[8:])])


def test_samples_in_memory_are_not_copied_whole():
    inputs = np.random.default_rng(0).random((60, 100, 100, 3), np.float32)
    data = dataset('images', inputs, np.arange(60) % 2)
    groups = np.array_split(np.arange(48), 2)
    assert not is_heterogeneous(data, groups)  # this also imports SciPy
    tracemalloc.start()
    is_heterogeneous(data, groups)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < inputs.nbytes / 10


@pytest.mark.parametrize('degrees', [1, 2, 7, 63, 9_999, 10_000, 10_001])
def test_the_chi_squared_tail_inverts_scipys_quantiles(degrees):
    for tail in (1.0, 0.5, 1e-3, 1e-12):
        statistic = chdtri(degrees, tail)
        assert _chi_squared_tail(degrees, statistic) == pytest.approx(tail, rel=1e-8, abs=0)
