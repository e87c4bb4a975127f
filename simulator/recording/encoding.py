"""Encode nested values as JSON and raw numbers, and decode them without running stored code."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator
from math import prod
from typing import Any

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray, DeviceMemory

_SCALARS = frozenset({type(None), bool, int, float, str})
_NUMBER_KINDS = 'biufc'
STORABLE = 'numbers, strings and arrays, in lists, tuples, deques and plain dictionaries'


def encode(value: Any) -> tuple[str, bytes]:
    """Return the structure of *value* as JSON, and the contents of its arrays.

    A tuple whose class defines ``for_snapshot()`` is replaced by the result of that method.

    Raises
    ------
    TypeError
        If *value* holds anything but numbers, strings, numeric arrays, tuples, lists, deques and
        dictionaries.

    Examples
    --------
    >>> decode(*encode({'state': (np.arange(3, dtype=np.float32), 7)}))
    {'state': (array([0., 1., 2.], dtype=float32), 7)}
    """
    structure, arrays = split_arrays(value)
    return structure, b''.join(np.asarray(array).tobytes() for array in arrays)


def split_arrays(value: Any) -> tuple[str, list[np.ndarray]]:
    """Do the same as `encode`, but copy nothing. The contents are the arrays' bytes in C order."""
    arrays: list[np.ndarray] = []
    structure = _describe(value, arrays)
    return json.dumps(structure, separators=(',', ':')), arrays


def content_bytes(value: Any) -> int:
    """Return the size of the contents that `encode` gives, or 0 if it rejects *value*."""
    arrays: list[np.ndarray] = []
    try:
        _describe(value, arrays)
    except TypeError:
        return 0
    return sum(array.nbytes for array in arrays)


def decode(structure: str, contents: bytes | bytearray, memory: DeviceMemory | None = None) -> Any:
    """Rebuild a value from the result of `encode`. Without *memory*, all arrays are NumPy's.

    Raises
    ------
    ValueError
        If the input is not such a result, or names a tuple class that is not loaded.
    """
    try:
        return _Decoder(contents, memory).build(json.loads(structure))
    except (TypeError, IndexError, AttributeError, OverflowError, RecursionError) as error:
        raise ValueError(f'Not an encoded value: {error}') from error


def _describe(value: Any, contents: list[Any]) -> Any:
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind is list:
        return ['list', [_describe(item, contents) for item in value]]
    if kind is tuple:
        return ['tuple', [_describe(item, contents) for item in value]]
    if kind in (np.ndarray, DeviceArray) and value.dtype.kind in _NUMBER_KINDS:
        return _describe_array(value, contents)
    if isinstance(value, np.generic) and value.dtype.kind in _NUMBER_KINDS:
        contents.append(np.asarray(value))
        return ['scalar', value.dtype.str]
    if isinstance(value, tuple) and not getattr(value, '__dict__', None):
        items = value.for_snapshot() if hasattr(value, 'for_snapshot') else value
        return ['record', _class_name(kind), [_describe(item, contents) for item in items]]
    if kind is dict and all(type(key) is str for key in value):
        return ['dict', {key: _describe(item, contents) for key, item in value.items()}]
    if kind is dict:
        return ['pairs', [_describe(pair, contents) for pair in value.items()]]
    if kind is deque:
        return ['deque', [_describe(item, contents) for item in value], value.maxlen]
    name = f'an array of `{value.dtype}`' if kind is np.ndarray else f'a `{kind.__qualname__}`'
    raise TypeError(
        f'the state of an optimizer, a compressor or a metric holds {name}, which a snapshot '
        f'cannot store. Keep only {STORABLE}'
    )


def _describe_array(array: Any, contents: list[Any]) -> Any:
    if type(array) is DeviceArray:  # it is downloaded only when it is written
        contents.append(array)
        return ['device array', array.dtype.str, array.shape, 'C', False]
    order = 'F' if np.isfortran(array) else 'C'  # it can affect how BLAS rounds
    contents.append(array.T if order == 'F' else array)
    return ['array', array.dtype.str, array.shape, order, array.flags.writeable]


def _class_name(kind: type) -> str:
    return f'{kind.__module__}.{kind.__qualname__}({",".join(getattr(kind, "_fields", ()))})'


def _subclasses(kind: type) -> Iterator[type]:
    subclass: type
    for subclass in type.__subclasses__(kind):
        yield subclass
        yield from _subclasses(subclass)


class _Decoder:
    def __init__(self, contents: bytes | bytearray, memory: DeviceMemory | None):
        self._contents = contents
        self._memory = memory
        self._offset = 0
        self._classes: dict[str, type] = {}

    def build(self, structure: Any) -> Any:
        match structure:
            case ['list', items]:
                return [*map(self.build, items)]
            case ['tuple', items]:
                return tuple(map(self.build, items))
            case ['dict', items]:
                return {key: self.build(item) for key, item in items.items()}
            case ['pairs', pairs]:
                return dict(map(self.build, pairs))
            case ['deque', items, limit]:
                return deque(map(self.build, items), limit)
            case ['record', name, items]:  # the class's own constructor is not called
                return tuple.__new__(self._tuple_class(name), map(self.build, items))
            case ['scalar', dtype]:
                return self._numbers(dtype, 1)[0]
            case ['array' | 'device array' as kind, dtype, shape, order, is_writeable]:
                array = self._numbers(dtype, prod(shape)).reshape(shape, order=order).copy(order)
                array.flags.writeable = is_writeable
                memory = self._memory if kind == 'device array' else None
                return array if memory is None else DeviceArray.from_host(array, memory)
            case list() | dict():
                raise ValueError(f'Not an encoded value: {structure!r:.60}')
        return structure

    def _numbers(self, dtype: str, count: int) -> Any:
        if np.dtype(dtype).kind not in _NUMBER_KINDS or count < 0:
            raise ValueError(f'Expected an array of numbers, found {count} of type {dtype!r:.20}.')
        numbers = np.frombuffer(self._contents, dtype, count, self._offset)
        self._offset += numbers.nbytes
        return numbers

    def _tuple_class(self, name: str) -> Any:
        if name not in self._classes:
            module = name.partition('(')[0]
            for kind in _subclasses(tuple):  # the latest wins, as a plug-in may have been reloaded
                if module.endswith(kind.__qualname__) and _class_name(kind) == name:
                    self._classes[name] = kind
        if name not in self._classes:
            raise ValueError(f'The class {name:.100} is not loaded.')
        return self._classes[name]
