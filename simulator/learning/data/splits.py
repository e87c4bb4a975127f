"""The validation split for early stopping."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data import token_files
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import select_rows
from bosphorus.simulator.learning.data.window_split import split_blocks


def with_validation(
    data: Dataset,
    share: float,
    rng: np.random.Generator,
    *,
    column: str | None = None,
    workers: int = 1,
) -> Dataset:
    """Return *data* with a stratified fraction of its training set moved to validation.

    All copies of a sample go to the same split.

    Parameters
    ----------
    data : Dataset
    share : float
        The fraction, between 0 and 1.
    rng : Generator
        Selects the samples.
    column : str, optional
        The column that names the clients of a natural partition.
    workers : int
        If fewer clients than this would have training samples, each emptied client keeps one.

    Raises
    ------
    DataError
        If the validation set would be empty.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> data = with_validation(digits(), 0.1, np.random.default_rng(0))
    >>> len(data.train.inputs), len(data.validation.inputs), len(data.test.inputs)
    (1302, 140, 355)
    """
    targets = data.train.targets
    if data.overlap:
        return _with_blocks_as_validation(data, share, column)
    originals = targets[: len(targets) // data.copies]
    labels = originals if originals.ndim == 1 else np.zeros(len(originals))
    is_validation = np.zeros(len(originals), bool)
    for label in np.unique(labels):
        members = rng.permutation(np.flatnonzero(labels == label))
        is_validation[members[: int(share * len(members))]] = True
    if isinstance(column, str) and column in data.columns:
        _, first_rows, clients = np.unique(
            data.columns[column][: len(originals)], return_index=True, return_inverse=True
        )
        trained = np.unique(clients[~is_validation])
        if len(trained) < workers <= len(first_rows):
            is_validation[np.delete(first_rows, trained)] = False
    if not is_validation.any():
        raise DataError(
            f'validation: With `fraction: {share:g}`, the validation set would be empty. '
            'Increase `fraction`.'
        )
    is_validation = np.tile(is_validation, data.copies)
    inputs = data.train.inputs
    train = Samples(select_rows(inputs, ~is_validation), freeze_array(targets[~is_validation]))
    validation = Samples(freeze_array(inputs[is_validation]), freeze_array(targets[is_validation]))
    return data._replace(
        train=train,
        validation=validation,
        columns={name: values[~is_validation] for name, values in data.columns.items()},
        validation_columns={name: values[is_validation] for name, values in data.columns.items()},
    )


def dataset_sizes(data: Dataset, column: str | None) -> list[int]:
    """Return the size of the training set, or of each client's that *column* names."""
    if data.is_split_by_client and column is not None and column in data.columns:
        return [*np.bincount(data.columns[column]).tolist()]  # a client's samples are consecutive
    return [len(data.train.targets)]


def _with_blocks_as_validation(data: Dataset, share: float, column: str | None) -> Dataset:
    """Hold out windows of tokens from the whole dataset, or from each client's."""
    limit = None
    if token_files.is_unread(data.train):
        limit = token_files.HELD_OUT_TOKENS // data.task.steps if data.task.steps else 0
        limit = limit or len(data.test.targets)
    kept, held = split_blocks(dataset_sizes(data, column), share, data.overlap, limit)
    return data._replace(
        train=token_files.select_samples(data.train, kept),
        validation=token_files.read_samples(data.train, held),
        columns={name: values[kept] for name, values in data.columns.items()},
        validation_columns={name: values[held] for name, values in data.columns.items()},
    )
