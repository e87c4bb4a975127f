"""Parse `learning.batch_size` into one batch size per worker."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any, TypeAlias

from pydantic import BeforeValidator, WithJsonSchema

from bosphorus.simulator.cluster.selectors import nodes_named
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.signatures.describe import TypeLabel

MAX_BATCH_SIZE = 1_000_000
DEFAULT_BATCH_SIZE = 32
FULL = 'full'


def written_sizes(batch: Any) -> list[Any]:
    """Return the sizes that a value of `learning.batch_size` contains."""
    if isinstance(batch, dict):
        return list(batch.values())
    return batch if isinstance(batch, list) else [batch]


def _check_sizes(data: object) -> object:
    sizes = written_sizes(data)
    if not sizes or not all(_is_size(size) for size in sizes):
        raise ValueError(
            f'Expected an integer from 1 to {MAX_BATCH_SIZE} or `full`, a list with one value per '
            f'worker, or a mapping such as {{0..3: 16, 4: full}}, found {data!r:.60}.'
        )
    return data


def _is_size(size: object) -> bool:
    return size == FULL or (type(size) is int and 0 < size <= MAX_BATCH_SIZE)


_SIZE = {'anyOf': [{'type': 'integer', 'minimum': 1, 'maximum': MAX_BATCH_SIZE}, {'const': FULL}]}

BatchSizes: TypeAlias = Annotated[
    Any,
    BeforeValidator(_check_sizes),
    TypeLabel('integer, full, list or mapping'),
    WithJsonSchema(
        {
            'anyOf': [
                *_SIZE['anyOf'],
                {'type': 'array', 'items': _SIZE, 'minItems': 1},
                {'type': 'object', 'additionalProperties': _SIZE, 'minProperties': 1},
            ]
        }
    ),
]
"""One batch size, a list of them, or a mapping by worker. `full` means the worker's whole shard."""


def batch_sizes(batch: Any, workers: int, gpus: Sequence[int] = ()) -> list[int | None]:
    """Return a list with each worker's batch size, where None means the whole shard.

    Parameters
    ----------
    batch : int, 'full', list of these, or mapping from worker indices to these
        Workers missing from a mapping use 32. Later entries override earlier ones.
    workers : int
    gpus : sequence of int
        The number of GPUs of each worker, each of which takes a batch. By default, one.

    Raises
    ------
    ScenarioError
        If a list does not have one size per worker, or a mapping names an unknown worker.

    Examples
    --------
    >>> batch_sizes({'0..1': 8, '2': 'full'}, 4)
    [8, 8, None, 32]
    >>> batch_sizes(32, 2, gpus=[8, 3])
    [256, 96]
    """
    if gpus:
        per_gpu = batch_sizes(batch, workers)
        return [size and size * count for size, count in zip(per_gpu, gpus, strict=True)]
    if isinstance(batch, list):
        if len(batch) != workers:
            raise ScenarioError(
                f'Expected one batch size per worker or replica ({workers}), found {len(batch)}.'
            )
        return [_size(item) for item in batch]
    if not isinstance(batch, dict):
        return [_size(batch)] * workers
    sizes: list[int | None] = [DEFAULT_BATCH_SIZE] * workers
    for name, size in batch.items():
        for number in nodes_named(str(name), workers, 'worker'):
            sizes[number] = _size(size)
    return sizes


def _size(size: int | str) -> int | None:
    return None if isinstance(size, str) else size
