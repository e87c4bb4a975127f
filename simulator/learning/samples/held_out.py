"""Training samples that are set aside for servers, per-client tests and Byzantine workers."""

from __future__ import annotations

from collections.abc import Collection

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import select_rows
from bosphorus.simulator.learning.data.splits import dataset_sizes
from bosphorus.simulator.learning.data.user_datasets import CLIENT
from bosphorus.simulator.learning.data.window_split import split_blocks
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.learning.samples.client_validation import NO_OWNER
from bosphorus.simulator.seeds import Seeds

NEEDS_CLIENT_TESTS = (
    "Personal models must be tested on their own clients' data, because the clients may differ in "
    'more than their labels. Add `client_test_fraction: 0.2` to `learning`.'
)


def hold_out(
    data: Dataset, shards: Shards, seeds: Seeds, server_samples: int, client_test_fraction: float
) -> tuple[Dataset, Shards]:
    """Set aside some of the workers' samples for the server and for per-client testing.

    Both are sampled uniformly, so the server's data follows the overall distribution and each test
    split follows its client's. Server samples stay in the training set, and test samples are
    removed from it.

    Raises
    ------
    DataError
        If a worker would be left without training samples, or without test samples.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> data, shards = hold_out(digits(), [np.arange(1442)], Seeds(0), 42, 0.25)
    >>> len(data.held_out.server), len(data.held_out.client_tests[0].inputs), len(shards[0])
    (42, 350, 1050)
    """
    if server_samples:
        server = _sample_for_server(shards, server_samples, seeds.stream('server samples'))
        is_kept = np.ones(len(data.train.inputs), bool)
        is_kept[server] = False
        shards = [shard[is_kept[shard]] for shard in shards]
        data = data._replace(held_out=data.held_out._replace(server=server))
    if client_test_fraction:
        return _split_off_tests(data, shards, client_test_fraction, seeds)
    return data, shards


def with_client_tests(data: Dataset, shards: Shards, column: str | None) -> Dataset:
    """Give each worker the test samples of the users whose training samples it holds.

    *column* names the users. The dataset is returned unchanged if the test samples lack that
    column, if a user is split among workers, or if no user has both training and test samples.
    """
    if column is None or column not in data.test_columns:
        return data
    users = [np.unique(data.columns[column][shard]).tolist() for shard in shards]
    owners = {user: worker for worker, worker_users in enumerate(users) for user in worker_users}
    rows: list[list[int]] = [[] for _ in shards]
    for row, user in enumerate(data.test_columns[column].tolist()):
        if user in owners:
            rows[owners[user]].append(row)
    if not any(rows) and np.all(data.test_columns[column] == NO_OWNER):
        warn(
            'No test file is named like a training file, so no client is tested on its own data. '
            'Use names such as `east_train.csv` and `east_test.csv`, or set '
            '`learning.client_test_fraction`.',
            kind='no_client_tests',
        )
    if len(owners) < sum(map(len, users)) or not any(rows):
        return data
    inputs, targets = data.test
    tests = (
        Samples(freeze_array(inputs[worker_rows]), freeze_array(targets[worker_rows]))
        for worker_rows in rows
    )
    return data._replace(held_out=data.held_out._replace(client_tests=tuple(tests)))


def _sample_for_server(shards: Shards, count: int, rng: np.random.Generator) -> Indices:
    protected = [rng.choice(shard) for shard in shards]  # each worker keeps at least one sample
    candidates = np.setdiff1d(np.concatenate(shards), protected)
    if count > len(candidates):
        raise DataError(
            f'server_samples: Expected at most {len(candidates)}, found {count}. Every worker '
            'must keep at least one sample. Reduce `server_samples` or use more data.'
        )
    return np.sort(rng.choice(candidates, count, replace=False))


def _sample_for_test(shard: Indices, fraction: float, rng: np.random.Generator) -> Indices:
    count = min(max(1, round(fraction * len(shard))), max(1, len(shard) - 1))
    return rng.choice(shard, count, replace=False)


def _split_off_tests(
    data: Dataset, shards: Shards, fraction: float, seeds: Seeds
) -> tuple[Dataset, Shards]:
    inputs, targets = data.train
    originals = len(inputs) // data.copies
    if data.overlap:  # random windows would share tokens with their neighbors
        kept, held = split_blocks(dataset_sizes(data, CLIENT), fraction, data.overlap)
        test_rows = [np.intersect1d(shard[:], held) for shard in shards]
        is_removed = np.ones(originals, bool)
        is_removed[kept[:]] = False
    else:
        test_rows = [
            _sample_for_test(shard, fraction, seeds.stream('client tests', worker=worker))
            for worker, shard in enumerate(shards)
        ]
        is_removed = np.zeros(originals, bool)
        is_removed[np.concatenate(test_rows) % originals] = True
    tests = [Samples(freeze_array(inputs[rows]), freeze_array(targets[rows])) for rows in test_rows]
    is_kept = ~np.tile(is_removed, data.copies)  # also remove the copies of test samples
    new_index = np.cumsum(is_kept) - 1

    def remaining(rows: Indices) -> Indices:
        return np.asarray(new_index[rows[is_kept[rows]]])

    train_shards = [remaining(shard) for shard in shards]
    for worker, shard in enumerate(train_shards):
        if not len(shard):
            raise DataError(
                f'client_test_fraction: Worker {worker} has too few samples '
                f'({len(shards[worker])}) for a training and a test split. Use more data or '
                'fewer workers.'
            )
    return data._replace(
        train=Samples(select_rows(inputs, is_kept), freeze_array(targets[is_kept])),
        columns={name: values[is_kept] for name, values in data.columns.items()},
        held_out=data.held_out._replace(
            server=remaining(data.held_out.server), client_tests=tuple(tests)
        ),
    ), train_shards


def with_borrowers(
    data: Dataset, shards: Shards, borrowers: Collection[int], seeds: Seeds
) -> tuple[Dataset, Shards]:
    """Assign training data to the workers that were excluded from the partition.

    Each worker index in *borrowers* gets a shard of average size, sampled uniformly from the union
    of *shards*. The other workers keep the given shards, in order.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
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
    numbers = np.append(np.setdiff1d(np.arange(len(all_shards)), [*borrowers]), NO_OWNER)
    held_out = data.held_out._replace(
        client_tests=tuple(tests), validation_owners=numbers[data.held_out.validation_owners]
    )
    return data._replace(held_out=held_out), all_shards
