"""Handle the clients of a natural partition whose samples are all in the test set."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import plural, preview
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.default_split import TEST_EVERY
from bosphorus.simulator.learning.samples.client_validation import NO_OWNER


def with_all_clients_training(data: Dataset, column: str | None, workers: int) -> Dataset:
    """Give samples back to the clients that the default test split has emptied.

    *column* names the clients. The split stays as it is if every worker has data without them.
    """
    if column is None or not data.held_out.has_default_test:
        return data
    missing = _missing_clients(data, column, workers)
    if not len(missing):
        return data
    clients = data.test_columns[column]
    is_moved = np.isin(clients, missing)
    if is_moved.all():  # no other client would be tested, as when the rows cycle through them
        return data
    if not data.task.tokens:  # the windows of one text must stay together
        for client in missing:
            is_moved[np.flatnonzero(clients == client)[1::TEST_EVERY]] = False

    def extended(train: NDArray[Any], test: NDArray[Any]) -> NDArray[Any]:
        parts = [part for copy in np.split(train, data.copies) for part in (copy, test[is_moved])]
        return freeze_array(np.concatenate(parts))

    moved = plural(int(is_moved.sum()), 'test sample')
    return data._replace(
        train=Samples(*map(extended, data.train, data.test)),
        test=Samples(*(freeze_array(array[~is_moved]) for array in data.test)),
        columns={
            name: extended(data.columns[name], values) for name, values in data.test_columns.items()
        },
        test_columns={name: values[~is_moved] for name, values in data.test_columns.items()},
        test_sha256='',
        notes=(*data.notes, f'Moved {moved} to the training set, so that every client has data.'),
    )


@contextmanager
def naming_untrained_clients(data: Dataset, column: str | None, workers: int) -> Iterator[None]:
    """Explain a failed partition by *column* if the missing clients have only test samples."""
    try:
        yield
    except DataError:
        if not len(missing := _missing_clients(data, column, workers)):
            raise
        raise DataError(
            f'column: Expected training samples for {workers} workers, but all samples whose '
            f'{column!r} is {preview([*map(str, missing)])} are in the test set. Provide another '
            'test set, or use fewer workers. If the test set was split off from rows that cycle '
            'through the clients, sort them by that column instead.'
        ) from None


def _missing_clients(data: Dataset, column: str | None, workers: int) -> NDArray[Any]:
    """Return the clients that have only test samples, if the workers need them."""
    if not (isinstance(column, str) and column in data.columns and column in data.test_columns):
        return np.empty(0)
    trained = np.unique(data.columns[column])
    untrained = np.setdiff1d(data.test_columns[column], trained)
    untrained = untrained[untrained != NO_OWNER]  # test files that belong to no site
    return untrained if len(trained) < workers <= len(trained) + len(untrained) else np.empty(0)
