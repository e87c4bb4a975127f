"""Separate the arrays in a function's arguments and results from the containers that hold them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.arrays import Floats


class TensorSlot(NamedTuple):
    """Stands for the flat array at *position*, as a tensor of this *shape*."""

    position: int
    shape: tuple[int, ...]


class ModelSlot(NamedTuple):
    """Stands for the parameters at *position*, and for the running statistics after them."""

    position: int


class UserFunction(NamedTuple):
    """A function of an algorithm, with its keyword arguments.

    Attributes
    ----------
    function : callable
        ``function(module, batch, **given)``
    given : dict
        The keyword arguments, with a slot in place of each vector.
    seed : int
        The seed of the global random number generators.
    arrays : tuple
        The values that the slots refer to.
    """

    function: Callable[..., Any]
    given: dict[str, Any]
    seed: int
    arrays: tuple[Any, ...] = ()


def map_leaves(function: Callable[[Any], Any], value: Any) -> Any:
    """Apply *function* to everything in nested lists, tuples and dictionaries.

    Examples
    --------
    >>> map_leaves(abs, {'a': [-1, (-2,)]})
    {'a': [1, (2,)]}
    """
    if isinstance(value, dict):
        return {key: map_leaves(function, item) for key, item in value.items()}
    if isinstance(value, list):
        return [map_leaves(function, item) for item in value]
    if not isinstance(value, tuple) or isinstance(value, TensorSlot | ModelSlot):
        return function(value)
    items = [map_leaves(function, item) for item in value]
    return type(value)(*items) if hasattr(value, '_fields') else tuple(items)


def download(result: Any, name: str) -> tuple[Any, list[Floats]]:
    """Return the result of the function *name* with slots for its floats, and their flat arrays.

    Scalars become numbers, and other tensors become read-only arrays.
    """
    import torch

    arrays: list[Floats] = []

    def convert(value: Any) -> Any:
        if isinstance(value, Mapping):  # a key may be a tensor, as those of `labels.unique()` are
            return {convert(key): convert(item) for key, item in value.items()}
        if isinstance(value, list | tuple):
            items = [*map(convert, value)]
            return items if isinstance(value, list) else tuple(items)
        if isinstance(value, torch.Tensor) and not value.is_complex():
            dense = value.detach().to_dense().cpu()
            value = (dense.float() if dense.is_floating_point() else dense).numpy()
        if isinstance(value, np.ndarray | np.generic) and value.dtype.kind in 'biuf':
            if not value.ndim:
                return value.item()
            is_float = value.dtype.kind == 'f'
            array = np.array(value, np.float32 if is_float else None, order='C')
            array.flags.writeable = False
            if not is_float:
                return array
            arrays.append(array.reshape(-1))
            return TensorSlot(len(arrays) - 1, array.shape)
        if value is None or isinstance(value, int | float | str):
            return value
        raise AlgorithmError(
            f'node.call: Expected `{name}` to return real tensors or numbers, also in lists and '
            f'dictionaries, found a `{type(value).__name__}`. To return the weights of a module, '
            'use `torch.nn.utils.parameters_to_vector`.'
        )

    return convert(result), arrays
