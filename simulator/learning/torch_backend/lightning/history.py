"""Keep what one validation epoch leaves for the next, such as the best score so far.

Each evaluation starts from a worker's module, which has never been validated.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.host.torch_internals import BUFFERS, TENSOR_TABLES
from bosphorus.simulator.identity.reach import hash_objects
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import is_metric_object
from bosphorus.simulator.learning.torch_backend.lightning.trainer import Trainer

History = dict[tuple[str, str], tuple[str | None, Any]]
"""By owner and attribute: the hash of its value in a worker's module, and its value as data."""

MAX_VALUES = 10_000  # per attribute; a larger one holds outputs or weights


class _Tensor(NamedTuple):
    """A tensor in a form that a snapshot can hold."""

    values: Any
    dtype: str
    device: str


@contextmanager
def continuing(trainer: Trainer, history: History) -> Iterator[None]:
    """Load *history* into a module, and replace it with the changes after a `with` block."""
    module = trainer.lightning_module
    owners = {name: vars(part) for name, part in module.named_modules() if is_metric_object(part)}
    owners |= {'': vars(module), '.buffers': vars(module)[BUFFERS]}
    owners |= {f'.{index}': vars(callback) for index, callback in enumerate(trainer.callbacks)}
    initial = _hashes(owners)
    for (owner, name), (digest, value) in history.items():
        if owner in owners and initial.get((owner, name)) == digest:  # else training changes it
            owners[owner][name] = _from_data(value)
    yield
    history.clear()
    for (owner, name), digest in _hashes(owners).items():
        if digest != initial.get((owner, name)):
            history[owner, name] = initial.get((owner, name)), _as_data(owners[owner][name])


def _as_data(value: Any) -> Any:
    if isinstance(value, sys.modules['torch'].Tensor):
        return _Tensor(value.tolist(), str(value.dtype).removeprefix('torch.'), str(value.device))
    return _map_items(_as_data, value)


def _from_data(value: Any) -> Any:
    if isinstance(value, _Tensor):
        torch = sys.modules['torch']
        return torch.tensor(value.values, dtype=vars(torch)[value.dtype], device=value.device)
    return _map_items(_from_data, value)


def _map_items(convert: Callable[[Any], Any], value: Any) -> Any:
    """Convert the items of a built-in container, and copy anything else."""
    if type(value) is dict:
        return {key: convert(item) for key, item in value.items()}
    return type(value)(map(convert, value)) if type(value) in (list, tuple) else deepcopy(value)


def _hashes(owners: dict[str, dict[str, Any]]) -> dict[tuple[str, str], str]:
    return {
        (owner, name): hash_objects(value)
        for owner, attributes in owners.items()
        for name, value in attributes.items()
        if name not in TENSOR_TABLES and 0 < _count_numbers(value) <= MAX_VALUES
    }


def _count_numbers(value: Any) -> float:
    """Return how many numbers a value consists of, or infinity if it holds anything else."""
    if isinstance(value, dict):
        value = [*value.values()]
    if isinstance(value, list | tuple) and len(value) <= MAX_VALUES:
        return sum(map(_count_numbers, value))
    if isinstance(value, sys.modules['torch'].Tensor):
        return int(value.numel())
    return np.size(value) if isinstance(value, int | float | np.number | np.ndarray) else np.inf
