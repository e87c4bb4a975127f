"""Training samples for Byzantine workers that are excluded from the partition."""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from simulator.learning.data.dataset import Dataset
from simulator.learning.partitions import Shards
from simulator.seeds import Seeds

__all__ = ['with_borrowers']


def with_borrowers(
    data: Dataset, shards: Shards, borrowers: Collection[int], seeds: Seeds
) -> tuple[Dataset, Shards]:
    """Assign training data to the workers that were excluded from the partition.

    Each worker index in *borrowers* gets a shard of average size, sampled uniformly from the union
    of *shards*. The other workers keep the given shards, in order.

    Examples
    --------
    >>> from simulator.learning.data.shipped import digits
    >>> _, shards = with_borrowers(digits(), [np.arange(2), np.arange(2, 8)], [1], Seeds(0))
    >>> [len(shard) for shard in shards]
    [2, 4, 6]
    """
    if not borrowers:
        return data, shards
    pool = np.unique(np.concatenate(shards))
    size = min(len(pool), round(sum(map(len, shards)) / len(shards)))
    all_shards = list(shards)
    owner_tests = data.held_out.client_tests
    tests = list(owner_tests)
    for index, worker in enumerate(sorted(borrowers)):
        rng = seeds.stream('borrowed samples', worker=index)
        all_shards.insert(worker, np.sort(rng.choice(pool, size, replace=False)))
        if owner_tests:
            tests.insert(worker, owner_tests[index % len(owner_tests)])
    return data._replace(held_out=data.held_out._replace(client_tests=tuple(tests))), all_shards
