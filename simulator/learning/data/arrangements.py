"""Find the training sets, the test sets and the clients in what a user passes as the data."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.data.dataset import Dataset
from bosphorus.simulator.learning.data.library_types import (
    is_graph,
    is_huggingface_dataset,
    is_huggingface_stream,
    is_tensor,
)
from bosphorus.simulator.learning.data.raw_samples import read_labels
from bosphorus.simulator.learning.data.targets import are_hidden

_FORMS = (
    'Expected a dataset, a tuple (train, test), or a list with one dataset per client as `train`, '
    'as both `train` and `test`, or alone.'
)
SAMPLES_ADVICE = (
    'Wrap a list of samples in a `Dataset`, as in `torch.utils.data.ConcatDataset([samples])`. '
    'Pass arrays as a tuple `(inputs, targets)`, with one target per input.'
)


def is_user_data(value: Any) -> bool:
    """Return whether *value* holds dataset objects or a list of clients, and not only arrays."""
    if isinstance(value, list) or _contains_datasets(value):
        return True
    parts = value if isinstance(value, tuple) and not isinstance(value, Dataset) else ()
    has_targets = len(parts) > 1 and _is_targets(parts[1])  # then tuples are rows of the inputs
    return not has_targets and any(map(_lists_clients_or_samples, parts))


def _is_targets(value: Any) -> bool:
    is_list = isinstance(value, list) and bool(value) and np.isscalar(value[0])
    return is_list or hasattr(value, 'ndim')


def _lists_clients_or_samples(value: Any) -> bool:
    """Return whether nested lists start with a pair or a dictionary, and not with a number."""
    if not (isinstance(value, list) and value):
        return False
    first = value[0]
    is_entry = isinstance(first, tuple | Mapping) or _is_array_pair(first)
    return is_entry or _lists_clients_or_samples(first)


def list_datasets(value: Any) -> tuple[list[Any], list[Any], bool]:
    """Return the training sets, the test sets, and whether there is a training set per client."""
    value = _with_array_datasets(value)
    value = [*map(_select_splits, value)] if _is_client_list(value) else _select_splits(value)
    train: Any = value
    test: Any = []
    if isinstance(value, tuple):
        if len(value) != 2:
            raise DataError(f'{_FORMS} Found a tuple of {len(value)} items.')
        train, test = value
    elif isinstance(value, list) and value and all(map(_is_train_and_test, value)):
        train, test = map(list, zip(*value, strict=True))
    trains, tests = (part if _is_client_list(part) else [part] for part in (train, test))
    for item in (*trains, *tests):
        _check_map_style(item)
    if not trains or len(tests) not in (0, 1, len(trains)):
        raise DataError(f'{_FORMS} Found {len(trains)} training and {len(tests)} test sets.')
    for client, item in enumerate(trains):
        if isinstance(item, ArrayPairs):
            item.check(client)
    return trains, tests, _is_client_list(train)


class ArrayPairs:
    """A map-style dataset of the rows of two arrays, like a `TensorDataset`."""

    def __init__(self, inputs: Any, targets: Any):
        self._parts = [part if is_tensor(part) else np.asarray(part) for part in (inputs, targets)]

    def __len__(self) -> int:
        return len(self._parts[0])

    def __getitem__(self, row: int) -> tuple[Any, Any]:
        return self._parts[0][row], self._parts[1][row]

    @property
    def shapes(self) -> list[tuple[int, ...]]:
        """The shapes of the inputs and of the targets."""
        return [tuple(part.shape) for part in self._parts]

    def check(self, client: int) -> None:
        """Raise a `DataError` unless the arrays are numeric. Only a single pair is converted."""
        for role, part in zip(('inputs', 'targets'), self._parts, strict=True):
            if not is_tensor(part) and part.dtype.kind not in 'biuf':
                raise DataError(
                    f"Expected client {client}'s {role} to be numbers, found the type "
                    f'{part.dtype}. Convert features to floats, and classes to 0, 1, ..., with the '
                    'same numbers for all clients.'
                )


def may_be_samples(datasets: Sequence[Any]) -> bool:
    """Return whether the pairs of arrays in a list could as well be single samples."""
    shapes = [item.shapes if isinstance(item, ArrayPairs) else None for item in datasets]
    return shapes[0] is not None and shapes.count(shapes[0]) == len(shapes)


def _is_array_pair(value: Any) -> bool:
    if not isinstance(value, tuple | list) or len(value) != 2:
        return False
    inputs, targets = value
    has_rows = getattr(inputs, 'ndim', 0) and getattr(targets, 'ndim', isinstance(targets, list))
    return bool(has_rows) and len(inputs) == len(targets)


def _with_array_datasets(value: Any, *, is_outermost: bool = True) -> Any:
    """Replace the pairs of arrays in lists and tuples with datasets."""
    if not is_outermost and _is_array_pair(value):  # the outermost list has one entry per client
        return ArrayPairs(*value)
    if isinstance(value, tuple) and _is_array_pair(value[:2]) and _is_array_pair(value[2:]):
        return ArrayPairs(*value[:2]), ArrayPairs(*value[2:])
    if not (isinstance(value, tuple) or _is_client_list(value)):
        return value
    items = [_with_array_datasets(item, is_outermost=False) for item in value]
    return items if isinstance(value, list) else tuple(items)


def _is_train_and_test(item: Any) -> bool:
    return isinstance(item, tuple) and len(item) == 2 and _contains_datasets(item)


def _contains_datasets(value: Any, depth: int = 2) -> bool:
    """Return whether *value* is a dataset object or a loader, or a list or tuple that holds one."""
    if isinstance(value, Dataset):
        return False
    if _is_graph_list(value) or _is_huggingface(value) or _has_splits(value):
        return True
    if isinstance(value, tuple | list):
        return depth > 0 and any(_contains_datasets(item, depth - 1) for item in value[:2])
    data = sys.modules.get('torch.utils.data')
    if data and isinstance(value, data.Dataset | data.DataLoader):
        return True
    is_plain = isinstance(value, str | bytes | range | Mapping | type) or hasattr(value, 'shape')
    return not is_plain and _is_map_style(value)


def _is_map_style(value: Any) -> bool:
    return hasattr(type(value), '__getitem__') and hasattr(type(value), '__len__')


def _is_graph_list(value: Any) -> bool:
    return isinstance(value, list) and bool(value) and is_graph(value[0])


def _is_huggingface(value: Any) -> bool:
    return is_huggingface_dataset(value) or is_huggingface_stream(value)


def _has_splits(value: Any) -> bool:
    """Return whether *value* maps split names to Hugging Face datasets, like a `DatasetDict`."""
    return isinstance(value, Mapping) and any(map(_is_huggingface, value.values()))


def _is_client_list(value: Any) -> bool:
    return isinstance(value, list) and not _is_graph_list(value)


def _select_splits(value: Any) -> Any:
    """Convert a `DatasetDict` to (train, test). Return any other value as it is."""
    if not _has_splits(value):
        return value
    if {'train', 'test'} <= value.keys():
        labels = (read_labels([value[name]]) for name in ('train', 'test'))
        is_replaced = 'validation' in value and are_hidden(*labels)
        return value['train'], value['validation' if is_replaced else 'test']
    if value.keys() == {'train'}:
        return value['train']
    raise DataError(
        f"Expected the splits 'train' and 'test', found {list(value)}. Pass the two splits to use "
        'as a tuple (train, test).'
    )


def _check_map_style(item: Any) -> None:
    name = type(item).__name__
    if hasattr(item, 'batch_sampler'):
        raise DataError(f'Expected a dataset, found a {name}. Pass its `dataset` attribute.')
    if is_graph(item):
        raise DataError(f'Expected a dataset, found a single {name}. Pass a list of graphs.')
    if is_huggingface_stream(item):
        raise DataError(
            f'Expected a map-style dataset, found a streaming {name}, which cannot be partitioned. '
            'Load it without `streaming=True`.'
        )
    if not _contains_datasets(item, depth=0) or _has_splits(item):
        raise DataError(f'{_FORMS} Found an item of type {name}. {SAMPLES_ADVICE}')
    data = sys.modules.get('torch.utils.data')
    if not _is_map_style(item) or (data and isinstance(item, data.IterableDataset)):
        raise DataError(
            f'Expected a map-style dataset, but {name} cannot be indexed, so it cannot be '
            'partitioned. Define `__len__` and `__getitem__`.'
        )
