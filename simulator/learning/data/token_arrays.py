"""Recognize pairs of integer arrays in which each target is the next input, as token ids."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data.dataset import Columns, Dataset, HeldOut, Samples, held_out
from bosphorus.simulator.learning.data.default_split import TEST_EVERY
from bosphorus.simulator.learning.data.on_demand import IGNORE_INDEX, SampleSource, as_targets
from bosphorus.simulator.learning.data.sample_forms import PairForm, ValueForm
from bosphorus.simulator.learning.data.sequences import sequences
from bosphorus.simulator.learning.data.window_split import count_overlapping, split_blocks
from bosphorus.simulator.learning.task import NONE, Task
from bosphorus.simulator.learning.virtual_arrays import warn_of_growing_memory
from bosphorus.simulator.units import format_bytes

MAX_STORED_BYTES = 2**28
"""Above this size, tokens that are held in memory belong in a memory-mapped file."""


def warn_of_stored_tokens(size: int) -> None:
    """Report *size* bytes of tokens in memory, if those are many."""
    if size > MAX_STORED_BYTES:
        warn_of_growing_memory(f'{format_bytes(size)} of tokens')


def is_shifted(inputs: NDArray[Any], targets: NDArray[Any]) -> bool:
    """Return whether every target is the next input, apart from padding and ignored targets.

    Examples
    --------
    >>> is_shifted(np.array([[4, 2, 7]]), np.array([[2, 7, 1]]))
    True
    """
    following, expected = inputs[:, 1:], targets[:, :-1]
    is_compared = (expected >= 0) & (following >= 0)
    return bool(is_compared.any() and (following == expected)[is_compared].all())


def are_token_pairs(inputs: NDArray[Any], targets: NDArray[Any]) -> bool:
    """Return whether two arrays hold windows of token ids, and the next token of each."""
    are_integers = inputs.dtype.kind in 'iu' and targets.dtype.kind in 'iu'
    if not are_integers or inputs.ndim != 2 or inputs.shape != targets.shape or not inputs.size:
        return False
    has_valid_targets = np.isin(targets[targets < 0], (NONE, IGNORE_INDEX)).all()
    return bool(inputs.min() >= NONE and has_valid_targets) and is_shifted(inputs, targets)


def are_token_splits(arrays: Sequence[NDArray[Any]]) -> bool:
    """Return whether *arrays* are training pairs, and perhaps test pairs, of one window length."""
    is_one_length = len({array.shape[1:] for array in arrays}) == 1
    return is_one_length and all(map(are_token_pairs, arrays[::2], arrays[1::2]))


def token_dataset(
    name: str, arrays: Sequence[NDArray[Any]], sha256: str, columns: Columns, *, test_split: bool
) -> Dataset:
    """Build a next-token dataset from training pairs, which test pairs may follow in *arrays*."""
    warn_of_stored_tokens(sum(array.nbytes for array in arrays))
    shape = arrays[0].shape[1:]
    parts = [
        Samples(inputs, as_targets(targets, shape))
        for inputs, targets in zip(arrays[::2], arrays[1::2], strict=True)
    ]
    size = max(2, *(int(array.max()) + 1 for array in arrays))
    task = Task(shape, size, tokens=size, steps=shape[0], causal=True, is_native=True)
    if any((targets == IGNORE_INDEX).any() for targets in arrays[1::2]):
        task = task._replace(ignore_index=IGNORE_INDEX)
    overlap = count_overlapping(SampleSource({name: TokenPairs(*arrays[:2])}))
    test_columns = {}
    if has_default_test := test_split and len(parts) == 1:
        is_test = held_out(np.zeros(len(arrays[0])))
        kept, held = np.flatnonzero(~is_test), np.flatnonzero(is_test)
        if overlap:
            kept, held = split_blocks([len(is_test)], 1 / TEST_EVERY, overlap)
        parts = [Samples(*(array[rows] for array in parts[0])) for rows in (kept, held)]
        test_columns = {key: values[held] for key, values in columns.items()}
        columns = {key: values[kept] for key, values in columns.items()}
    form = ValueForm('tensor', 'int64', shape)
    return sequences(name, task, parts[0], parts[-1], sha256=sha256, columns=columns)._replace(
        forms=PairForm(form, form),
        held_out=HeldOut(has_default_test=has_default_test),
        test_columns=test_columns,
        tests_on_train=len(parts) == 1,
        overlap=overlap,
    )


class TokenPairs:
    """A map-style dataset of the rows of two arrays, which it does not copy."""

    def __init__(self, inputs: NDArray[Any], targets: NDArray[Any]):
        self._inputs = inputs
        self._targets = targets

    def __len__(self) -> int:
        return len(self._inputs)

    def __getitem__(self, row: int) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        return np.array(self._inputs[row], np.int64), np.array(self._targets[row], np.int64)
