"""How a user's dataset returns its (input, target) pairs, so that stored arrays can be restored."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from copy import deepcopy
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data.library_types import is_tensor


class ValueForm(NamedTuple):
    """The form of a dataset's inputs or targets.

    Attributes
    ----------
    container : {'tensor', 'array', 'python'}
    dtype : str
        The type of the values, with float32 for all floating-point types.
    shape : tuple of int
    example : number, list or tuple, optional
        The first sample's value, if the container is 'python'.
    """

    container: Literal['tensor', 'array', 'python']
    dtype: str
    shape: tuple[int, ...]
    example: Any = None

    @classmethod
    def of(cls, value: Any, array: NDArray[Any]) -> ValueForm:
        """Return the form of *value*, which has been converted to *array*."""
        if isinstance(value, list | tuple | int | float) and not isinstance(value, np.generic):
            return cls('python', array.dtype.name, array.shape, deepcopy(value))
        return cls('tensor' if is_tensor(value) else 'array', array.dtype.name, array.shape)

    @property
    def is_list(self) -> bool:
        """Whether the values are lists of numbers, of which a `DataLoader` makes lists."""
        return self.container == 'python' and bool(self.shape)

    def split(self, values: NDArray[Any]) -> list[Any]:
        """Split the stacked *values* of a batch into new objects of this form."""
        values = np.array(values, order='C').reshape(len(values), *self.shape)
        if self.container == 'python':
            return [_with_types_of(self.example, row) for row in values.tolist()]
        if self.container == 'array':
            return [*values]
        import torch

        return [*torch.from_numpy(values)]


class PairForm(NamedTuple):
    """The forms of both parts of a sample, and the type of the list or tuple that holds them."""

    inputs: ValueForm
    targets: ValueForm
    container: type = tuple

    @property
    def has_lists(self) -> bool:
        """Whether a part is a list of numbers."""
        return self.inputs.is_list or self.targets.is_list

    def samples(self, inputs: NDArray[Any], targets: NDArray[Any]) -> list[Any]:
        """Return the samples of a batch as the dataset does."""
        pairs = zip(self.inputs.split(inputs), self.targets.split(targets), strict=True)
        return [build_sequence(self.container, pair) for pair in pairs]

    def batch(self, inputs: Any, targets: Any) -> Any:
        """Join two stacked parts like a `DataLoader`, which keeps only named tuples."""
        is_named = hasattr(self.container, '_fields')
        return self.container(inputs, targets) if is_named else [inputs, targets]


def build_sequence(kind: type, items: Iterable[Any]) -> Any:
    """Return a list, a tuple or a named tuple of this *kind*."""
    return kind(*items) if hasattr(kind, '_fields') else kind(items)


def holds_only_numbers(value: list[Any] | tuple[Any, ...]) -> bool:
    """Return whether nested lists or tuples hold plain numbers, and no arrays or tensors.

    Examples
    --------
    >>> holds_only_numbers([(1, 2.5), (3, 4)]), holds_only_numbers([np.zeros(2), np.zeros(2)])
    (True, False)
    """
    kinds = {*map(type, value)}
    if all(issubclass(kind, list | tuple) for kind in kinds):
        return all(map(holds_only_numbers, value))
    return all(issubclass(kind, int | float | np.number | np.bool_) for kind in kinds)


def rounded_integers(value: Any) -> Iterator[int]:
    """Yield the integers in nested lists that float32 cannot represent, such as large ids."""
    if isinstance(value, list | tuple):
        for item in value:
            yield from rounded_integers(item)
    elif isinstance(value, int | np.integer) and float(np.float32(value)) != int(value):
        yield int(value)


def _with_types_of(example: Any, value: Any) -> Any:
    if isinstance(example, list | tuple):
        return build_sequence(type(example), map(_with_types_of, example, value))
    converted = type(example)(value)
    # The example may have the integer 0 where another sample has 0.5.
    return converted if converted == value else value
