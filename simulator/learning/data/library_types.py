"""Recognize the objects of optional libraries without importing them."""

from __future__ import annotations

import sys
from typing import Any


def is_tensor(value: object) -> bool:
    """Return whether *value* is a PyTorch tensor."""
    return _is_instance(value, 'torch', 'Tensor')


def is_graph(value: object) -> bool:
    """Return whether *value* is a graph of PyTorch Geometric, such as `Data` or a batch of them."""
    return _is_instance(value, 'torch_geometric.data.data', 'BaseData')


def is_huggingface_dataset(value: object) -> bool:
    """Return whether *value* is a `datasets.Dataset`."""
    return _is_instance(value, 'datasets', 'Dataset')


def is_huggingface_stream(value: object) -> bool:
    """Return whether *value* is a `datasets.IterableDataset`."""
    return _is_instance(value, 'datasets', 'IterableDataset')


def wrapped_datasets(dataset: Any) -> list[Any]:
    """Return the datasets from which a `Subset` or a `ConcatDataset` takes its samples."""
    if _is_instance(dataset, 'torch.utils.data', 'Subset'):
        return [dataset.dataset]
    return dataset.datasets if _is_instance(dataset, 'torch.utils.data', 'ConcatDataset') else []


def _is_instance(value: object, module: str, class_name: str) -> bool:
    # A class has no instances before its module is imported. A user's module may have its name.
    kind = getattr(sys.modules.get(module), class_name, None)
    return isinstance(kind, type) and isinstance(value, kind)
