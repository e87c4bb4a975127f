"""An array on a GPU, behind NumPy's protocols for other array types."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from itertools import accumulate, pairwise
from math import prod
from operator import itemgetter, methodcaller
from typing import Any, NamedTuple

import numpy as np
from numpy.lib.mixins import NDArrayOperatorsMixin
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays.memory import (
    DeviceMemory,
    Storage,
    Tensor,
    as_tensor,
    download,
    numpy_dtype,
    torch_dtype,
)

_FOLD_WORDS = 1021  # a prime, so that it does not line up with the rows of a layer

_UFUNCS = {
    np.add: 'add',
    np.subtract: 'sub',
    np.multiply: 'mul',
    np.divide: 'div',
    np.floor_divide: 'floor_divide',
    np.remainder: 'remainder',
    np.negative: 'neg',
    np.absolute: 'abs',
    np.sqrt: 'sqrt',
    np.square: 'square',
    np.sign: 'sign',
    np.minimum: 'minimum',
    np.maximum: 'maximum',
    np.isfinite: 'isfinite',
    np.invert: 'bitwise_not',
    np.equal: 'eq',
    np.not_equal: 'ne',
    np.less: 'lt',
    np.less_equal: 'le',
    np.greater: 'gt',
    np.greater_equal: 'ge',
}


class Flags(NamedTuple):
    """The part of `ndarray.flags` that shared code reads. No kernel may take the memory."""

    writeable: bool
    c_contiguous: bool = False


ArrayLike: Any = NDArrayOperatorsMixin
"""The operators of an array. With its open type, mypy accepts a subclass in place of an array."""


class DeviceArray(ArrayLike):  # type: ignore[misc]
    """An array whose arithmetic runs on a GPU, with NumPy's result types, views and NaN.

    A NumPy operand is uploaded, and a scalar result is downloaded. Create one with `of` or
    `from_host`.

    Attributes
    ----------
    storage : Storage
    shape : tuple of int
    dtype : numpy.dtype
    """

    __slots__ = ('__weakref__', '_host', '_view', 'dtype', 'shape', 'storage')

    def __init__(
        self,
        storage: Storage,
        shape: tuple[int, ...],
        dtype: np.dtype[Any],
        view: tuple[Callable[[Any], Any], ...] = (),
    ):
        self.storage = storage
        self.shape = shape
        self.dtype = dtype
        self._view = view  # steps that work on a tensor and on an array, wherever the values are
        self._host: NDArray[Any] | None = None  # the download of a frozen view

    @classmethod
    def of(cls, tensor: Tensor, memory: DeviceMemory) -> Any:
        """Take over a tensor that nothing else refers to. A scalar is downloaded."""
        if not tensor.ndim:
            return download(tensor)[()]
        return cls(Storage(memory, tensor, None), tuple(tensor.shape), numpy_dtype(tensor.dtype))

    @classmethod
    def from_host(cls, array: NDArray[Any], memory: DeviceMemory) -> Any:
        """Freeze and wrap a NumPy array, which is uploaded when it is first used."""
        array.setflags(write=False)
        return cls(Storage(memory, None, array), array.shape, array.dtype)

    ndim = property(lambda self: len(self.shape))
    size = property(lambda self: prod(self.shape))
    itemsize = property(lambda self: self.dtype.itemsize)
    nbytes = property(lambda self: self.size * self.itemsize)
    flags = property(lambda self: Flags(not self.storage.is_frozen))

    @property
    def memory(self) -> DeviceMemory:
        """The memory that accounts for the values."""
        return self.storage.memory

    def tensor(self) -> Tensor:
        """Return the values as a tensor, to read them in one operation."""
        storage = self.storage
        if storage.tensor is None and self._view:  # a block must not fetch its whole vector
            return self.memory.upload(self._viewed(storage.host))
        return self._viewed(storage.on_device())

    def copy_to(self, tensor: Tensor) -> None:
        """Write the values to *tensor*, without taking any other memory of the device."""
        if self.storage.tensor is None and self.memory.budget < self.nbytes:
            tensor.copy_(as_tensor(np.asarray(self)))
        else:
            tensor.copy_(self.tensor())

    def apply(self, function: Callable[..., Tensor], *others: Any) -> Any:
        """Return ``function(tensor, *others)``, which must be a new tensor, as an array."""
        return _compute(self.memory, function, self, *others)

    def checksum(self) -> int:
        """Return a number that depends on the bits of the values and on their places."""
        return int(self.apply(_checksum))

    def setflags(self, write: bool) -> None:
        """Freeze the array and its views for good, so *write* must be false."""
        assert not write  # noqa: S101 - only the simulator's own code gets this class
        self.storage.is_frozen = True

    def copy(self) -> Any:
        """Return a writable copy."""
        return self.astype(self.dtype)

    def astype(self, dtype: Any, *, copy: bool = True) -> Any:
        """Return the values in another type."""
        if dtype == self.dtype and not copy:
            return self
        converted = torch_dtype(np.dtype(dtype))
        return self.apply(
            lambda tensor: tensor.new_empty(self.shape, dtype=converted).copy_(tensor)
        )

    def reshape(self, *shape: Any) -> Any:
        """Return a view with another shape."""
        return self._with_view(methodcaller('reshape', *shape))

    def swapaxes(self, first: int, second: int) -> Any:
        """Return a view with two axes exchanged."""
        return self._with_view(methodcaller('swapaxes', first, second))

    def clip(self, low: float, high: float) -> Any:
        """Limit the values to an interval."""
        return np.minimum(np.maximum(self, low), high)

    def sum(self, axis: int | None = None, dtype: Any = None, *, keepdims: bool = False) -> Any:
        """Return the sum of all values, or along an axis."""
        total_type = dtype and torch_dtype(np.dtype(dtype))
        return self.apply(lambda tensor: tensor.sum(axis, keepdims, dtype=total_type))

    def any(self) -> Any:
        """Return whether any value is not 0."""
        return self.apply(methodcaller('any'))

    def all(self) -> Any:
        """Return whether no value is 0."""
        return self.apply(methodcaller('all'))

    def __len__(self) -> int:
        return self.shape[0]

    def __iter__(self) -> Iterator[Any]:
        return (self[row] for row in range(len(self))) if self.ndim > 1 else iter(np.asarray(self))

    def __bool__(self) -> bool:
        return bool(np.asarray(self))

    def __repr__(self) -> str:
        return f'<{self.dtype} array of shape {self.shape} on {self.memory.place}>'

    def __deepcopy__(self, _: Any) -> Any:
        return self if self.storage.is_frozen else self.copy()

    def __getitem__(self, index: Any) -> Any:
        if _is_array(index):
            return self.apply(lambda tensor, positions: tensor[positions], index)
        return self._with_view(itemgetter(index))

    def __setitem__(self, index: Any, value: Any) -> None:
        self.memory.retrying(self._assign, index, value)

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> NDArray[Any]:
        storage = self.storage
        if storage.host is not None or not self._view:
            return np.array(self._viewed(storage.on_host()), dtype, copy=copy or None)
        if not storage.is_frozen:
            return np.asarray(download(self.tensor()), dtype)
        if self._host is None:
            self._host = download(self.tensor())
            self._host.setflags(write=False)
        return np.array(self._host, dtype, copy=copy or None)

    def __array_ufunc__(self, ufunc: Any, method: str, *inputs: Any, **options: Any) -> Any:
        if any(map(_overrides_arrays, inputs)):
            return NotImplemented
        [out] = options.pop('out', [None])
        if method == '__call__' and ufunc in _UFUNCS and options.keys() <= {'where'}:
            result = self.memory.retrying(_call_ufunc, self.memory, ufunc, inputs)
        elif ufunc is np.matmul and _are_row_and_column(*inputs) and not options:
            left, right = inputs
            result = _dot(left, right) if left.ndim == 1 else _dot(left, right.swapaxes(-1, -2), -1)
        else:
            on_host = {name: to_host(value) for name, value in options.items() if name != 'where'}
            result = getattr(ufunc, method)(*to_host(inputs), **on_host)
        if out is None:
            return result
        out[...] = np.where(options['where'], result, out) if 'where' in options else result
        return out

    def __array_function__(self, function: Any, _: Any, arguments: Any, options: Any) -> Any:
        if any(map(_overrides_arrays, arguments)):
            return NotImplemented
        if function is np.zeros:  # with this array as `like`
            return _new_like('zeros', self, *arguments[1:], shape=arguments[0], **options)
        if function in _FUNCTIONS:
            return _FUNCTIONS[function](*arguments, **options)
        if function is np.copyto or 'out' in options:  # it would write to a copy on the host
            return NotImplemented
        listed = [to_host(tuple(item)) if type(item) is list else item for item in arguments]
        on_host = {name: to_host(value) for name, value in options.items()}
        return function(*map(to_host, listed), **on_host)

    def _viewed(self, values: Any) -> Any:
        for step in self._view:
            values = step(values)
        return values

    def _with_view(self, step: Callable[[Any], Any]) -> Any:
        shape = np.shape(step(_without_values(self.shape)))
        view = DeviceArray(self.storage, shape, self.dtype, (*self._view, step))
        return view if shape else np.asarray(view)[()]

    def _assign(self, index: Any, value: Any) -> None:
        storage = self.storage
        if storage.is_frozen:
            raise ValueError('assignment destination is read-only')
        values = _operand(self.memory, value, self.dtype)
        positions = _operand(self.memory, index) if _is_array(index) else index
        # It is fetched last, because fetching an operand may send it to the host.
        self._viewed(storage.on_device())[positions] = values
        storage.host = None


def to_host(value: Any) -> Any:
    """Return *value* with NumPy arrays in place of device arrays, also inside tuples.

    Examples
    --------
    >>> state = np.zeros(2), (1, None)
    >>> to_host(state) is state
    True
    """
    if type(value) is DeviceArray:
        return np.asarray(value)
    if not isinstance(value, tuple):
        return value
    items = [*map(to_host, value)]
    is_same = all(new is old for new, old in zip(items, value, strict=True))
    return value if is_same else tuple.__new__(type(value), items)


def _is_array(index: Any) -> bool:
    return type(index) in (np.ndarray, DeviceArray)


def _overrides_arrays(value: Any) -> bool:
    return getattr(value, 'wraps_device_arrays', False)


@lru_cache(maxsize=256)
def _without_values(shape: tuple[int, ...]) -> NDArray[Any]:
    """Return an array that takes no memory, on which to find the shape of a view."""
    return np.broadcast_to(False, shape)


def _memory_of(values: Sequence[Any]) -> DeviceMemory:
    return next(value.memory for value in values if type(value) is DeviceArray)


def _operand(memory: DeviceMemory, value: Any, dtype: np.dtype[Any] | None = None) -> Tensor:
    """Return *value* as a tensor. A number stays on the host, from where kernels take it."""
    if type(value) is DeviceArray:
        tensor = value.tensor()
        return tensor if dtype is None or dtype == value.dtype else tensor.to(torch_dtype(dtype))
    array = np.asarray(value, dtype)
    if array.ndim:
        return memory.upload(array)
    return memory.torch.scalar_tensor(array.item(), dtype=torch_dtype(array.dtype))


def _compute(
    memory: DeviceMemory, function: Callable[..., Tensor], *values: Any, dtype: Any = None
) -> Any:
    result = memory.retrying(lambda: function(*[_operand(memory, item, dtype) for item in values]))
    return DeviceArray.of(result, memory)


def _call_ufunc(memory: DeviceMemory, ufunc: Any, inputs: Sequence[Any]) -> Any:
    # As in NumPy, a Python number takes the type of the array.
    kinds = [getattr(value, 'dtype', None) or type(value) for value in inputs]
    *types, _ = ufunc.resolve_dtypes((*kinds, None))
    operands = [*map(partial(_operand, memory), inputs, types)]
    result = getattr(memory.torch, _UFUNCS[ufunc])(*operands)
    if ufunc is np.sign:  # PyTorch gives 0 for NaN
        result = result.where(~operands[0].isnan(), operands[0])
    return DeviceArray.of(result, memory)


def _checksum(tensor: Tensor) -> Tensor:
    import torch

    words = tensor.reshape(-1).contiguous().view(torch.int32 if tensor.itemsize > 2 else torch.int8)
    end = len(words) - len(words) % _FOLD_WORDS
    # Integers wrap around, so their sum does not depend on its order.
    folded = words[:end].view(-1, _FOLD_WORDS).sum(0, dtype=words.dtype)
    parts = torch.cat([folded, words[end:]]).long()
    return (parts * torch.arange(1, 2 * len(parts), 2, device=tensor.device)).sum()


def _are_row_and_column(left: Any, right: Any) -> bool:
    """Return whether a matrix product is one inner product, or a stack of them."""
    return bool(left.ndim == right.ndim == 1 or left.shape[-2:-1] == right.shape[-1:] == (1,))


def _dot(left: Any, right: Any, axis: int | None = None) -> Any:
    """Return an inner product. Unlike PyTorch's products, TF32 does not affect this one."""
    return (left * right).sum(axis, keepdims=axis is not None)


def _norm(array: DeviceArray) -> Any:
    return np.sqrt(_dot(array, array))


def _new_like(
    method: str, array: DeviceArray, dtype: Any = None, *, shape: Any = None, **_layout: Any
) -> Any:
    memory, size = array.memory, array.shape if shape is None else shape
    options = {'dtype': torch_dtype(np.dtype(dtype or array.dtype)), 'device': memory.place}
    return _compute(memory, partial(getattr(memory.torch, method), size, **options))


def _join(method: str, arrays: Sequence[Any]) -> Any:
    memory = _memory_of(arrays)
    return _compute(memory, lambda *tensors: getattr(memory.torch, method)(tensors), *arrays)


def _where(condition: Any, *choices: Any) -> Any:
    memory = _memory_of((condition, *choices))
    dtype = np.result_type(*[getattr(choice, 'dtype', choice) for choice in choices])
    choose = lambda *tensors: memory.torch.where(_operand(memory, condition), *tensors)
    return _compute(memory, choose, *choices, dtype=dtype)


def _array_equal(left: Any, right: Any) -> bool:
    return np.shape(left) == np.shape(right) and bool((left == right).all())


def _array_split(array: DeviceArray, count: int) -> list[Any]:
    lengths = map(len, np.array_split(_without_values(array.shape), count))
    return [array[start:stop] for start, stop in pairwise(accumulate(lengths, initial=0))]


def _clip(array: DeviceArray, low: float, high: float, out: Any = None) -> Any:
    if out is None:
        return array.clip(low, high)
    out[...] = array.clip(low, high)
    return out


_FUNCTIONS: dict[Any, Callable[..., Any]] = {
    np.shape: lambda array: array.shape,
    np.ndim: lambda array: array.ndim,
    np.size: lambda array: array.size,
    np.copy: DeviceArray.copy,
    np.zeros_like: partial(_new_like, 'zeros'),
    np.empty_like: partial(_new_like, 'empty'),
    np.broadcast_to: lambda array, shape: array.apply(lambda tensor: tensor.expand(shape).clone()),
    np.stack: partial(_join, 'stack'),
    np.concatenate: partial(_join, 'cat'),
    np.array_split: _array_split,
    np.sort: lambda array: array.apply(lambda tensor: tensor.sort().values),
    np.where: _where,
    np.clip: _clip,
    np.array_equal: _array_equal,
    np.vdot: _dot,
    np.linalg.norm: _norm,
}
