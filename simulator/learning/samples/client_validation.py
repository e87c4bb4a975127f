"""Divide the validation set among the workers, so that each part follows its worker's data."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.token_files import is_unread
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.learning.samples.batches import Indices

NO_OWNER = -1


def assign_validation(
    data: Dataset, shards: Shards, column: str | None, rng: np.random.Generator
) -> Indices:
    """Return the worker that each validation sample belongs to, or `NO_OWNER`.

    A sample goes where the partition has put the training samples like it: those with the same
    value in *column*, or else with the same label or the next regression target.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data import with_validation
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> rng = np.random.default_rng(0)
    >>> data = with_validation(digits(), 0.1, rng)
    >>> shards = [np.flatnonzero(data.train.targets % 2 == parity) for parity in (0, 1)]
    >>> bool((assign_validation(data, shards, None, rng) == data.validation.targets % 2).all())
    True
    """
    assert data.validation is not None  # noqa: S101 - only then is it called
    is_by_column = column is not None and column in data.validation_columns
    if is_unread(data.train) and not is_by_column:  # the labels cannot have shaped the partition
        sizes = np.array([len(shard) for shard in shards])
        return rng.choice(len(shards), len(data.validation.targets), p=sizes / sizes.sum())
    if column is not None and is_by_column:
        train_keys, keys = data.columns[column], data.validation_columns[column]
    else:
        train_keys, keys = _first_target(data.train), _first_target(data.validation)
    owners = np.repeat(np.arange(len(shards)), [len(shard) for shard in shards])
    train_keys = train_keys[np.concatenate(shards)]
    order = np.argsort(train_keys, kind='stable')
    owners, train_keys = owners[order], train_keys[order]

    distinct, groups, sizes = np.unique(keys, return_inverse=True, return_counts=True)
    starts = np.searchsorted(train_keys, distinct, 'left')
    matches = np.searchsorted(train_keys, distinct, 'right') - starts
    # Systematic sampling gives each worker its proportion of a label, up to rounding.
    shuffled = np.lexsort((rng.random(len(keys)), groups))
    ranks = np.empty(len(keys), np.intp)
    ranks[shuffled] = np.arange(len(keys)) - np.repeat(sizes.cumsum() - sizes, sizes)
    fractions = (ranks + rng.random(len(distinct))[groups]) / sizes[groups]
    positions = starts[groups] + (fractions * matches[groups]).astype(np.intp)
    assigned = owners[np.minimum(positions, len(owners) - 1)]
    if is_by_column or (data.task.labels and not data.task.steps):
        assigned[matches[groups] == 0] = NO_OWNER
    return assigned


def _first_target(samples: Samples) -> NDArray[Any]:
    return samples.targets.reshape(len(samples.targets), -1)[:, 0]


def client_validation_sets(data: Dataset, workers: int) -> tuple[Samples, ...]:
    """Return the validation samples of each worker. Some workers may have none."""
    assert data.validation is not None  # noqa: S101 - only then is it called
    inputs, targets = data.validation
    owners = data.held_out.validation_owners
    order = np.argsort(owners, kind='stable')
    _, *parts = np.split(order, np.searchsorted(owners[order], np.arange(workers)))
    return tuple(Samples(inputs[rows], targets[rows]) for rows in parts)


def with_validation_as_test(data: Dataset, shards: Shards) -> Dataset:
    """Replace the test set, and the workers' test splits if any, with the validation samples.

    If there are none, the training samples take their place.
    """
    if data.validation is None:
        data = _with_training_as_validation(data, shards)
    assert data.validation is not None  # noqa: S101 - it has just been set
    held_out = data.held_out
    if held_out.client_tests:
        held_out = held_out._replace(client_tests=client_validation_sets(data, len(shards)))
    return data._replace(
        test=data.validation,
        test_columns=data.validation_columns,
        test_sha256='',
        tests_on_train=False,
        held_out=held_out,
    )


def _with_training_as_validation(data: Dataset, shards: Shards) -> Dataset:
    owners = np.full(len(data.train.targets), NO_OWNER)
    for worker, shard in enumerate(shards):
        owners[shard] = worker
    return data._replace(
        validation=Samples(*data.train),
        validation_columns=data.columns,
        held_out=data.held_out._replace(validation_owners=owners),
    )
