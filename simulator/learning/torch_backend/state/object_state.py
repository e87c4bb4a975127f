"""Save all mutable state of a module or an optimizer as a value that another copy can load.

`state_dict` lacks attributes, modes, wrapped optimizers, and the variables of hooks. This module
follows the references from a newly constructed object instead. It numbers the objects that it
finds, and later saves their contents and restores them in place. Another construction, in any
thread or process, gives the same numbers. Objects that appear later are pickled.

A saved state may come from a snapshot that someone sent, so it must be a plain pickle, unless its
references prove that this process made it.
"""

from __future__ import annotations

import gc
import io
import pickle
import sys
import weakref
from argparse import Namespace
from collections import deque
from collections.abc import Callable, Container, Iterable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from inspect import Signature
from itertools import compress
from operator import is_
from pathlib import PurePath
from random import Random
from re import Pattern
from types import CellType, FunctionType, GeneratorType, MethodType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.host.torch_internals import replace_values, storage_id
from bosphorus.simulator.identity.functions import (
    cells_of,
    copy_function,
    parts_of,
    read_cell,
    write_cell,
)
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import are_equal, copy_values
from bosphorus.simulator.learning.torch_backend.state.plain_pickles import (
    array_from_bytes,
    is_plain,
    load_plain,
)

_SCALARS = frozenset({type(None), bool, int, float, complex, str, bytes})
_MAX_PICKLED_ITEMS = 256  # of a list; pickling a growing log in every step takes quadratic time
_PICKLED_BY_PART = (tuple, list, dict, deque, partial, FunctionType, CellType)
_IMMUTABLE = (
    Signature,
    PurePath,
    Pattern,
    np.dtype,
)  # numbered, because their pickles are not plain
_PLAIN_DATA = (tuple, frozenset, partial, Random, SimpleNamespace, Namespace)


class Saved(NamedTuple):
    """The state of some objects.

    Attributes
    ----------
    values : array
        Their float32 tensors, concatenated.
    layout : array of uint8
        All other values and the shapes of the tensors, pickled.
    references : array of object
        The objects that are not pickled, such as a lambda, and `_load_own` if the layout is not
        plain. A snapshot of the run cannot hold them.
    """

    values: Floats
    layout: NDArray[np.uint8]
    references: NDArray[Any]

    def count_elements(self) -> int:
        """Count the elements of all tensors except scalars, such as step counters."""
        tensors, _ = load_plain(self.layout.tobytes())
        return sum(size for shape, size, *_ in tensors if shape)

    def uncopied_objects(self) -> list[Any]:
        """Return the references that another copy uses unchanged, except logs."""
        values = (item.value if type(item) is _Reference else item for item in self.references)
        return [
            value for value in values if not (isinstance(value, FunctionType) or _is_log(value))
        ]


class _Container(NamedTuple):
    """An object whose contents can be read as a list, and replaced in place."""

    read: Callable[[], list[Any]]
    write: Callable[[list[Any]], None]


class _Reference(NamedTuple):
    """Marks an object that every copy loads as it is."""

    value: Any


class _Pickler(pickle.Pickler):
    """Also pickles local functions, so that their variables follow the copy that loads *record*."""

    def __init__(
        self, file: io.BytesIO, key_of: Callable[[Any], Any], record: Any, numbered: Container[int]
    ):
        super().__init__(file)
        self.persistent_id = key_of  # type: ignore[method-assign]
        self._record, self._numbered = record, numbered

    def reducer_override(self, value: Any) -> Any:
        if _is_array_of_numbers(value):
            order: Any = 'F' if value.flags.fnc else 'C'
            arguments = value.tobytes(order), value.dtype.str, value.shape
            return array_from_bytes, (*arguments, order if type(value) is np.ndarray else None)
        if isinstance(value, CellType):  # filled afterwards, because a function may hold itself
            return _new_cell, (), read_cell(value), None, None, write_cell
        if not isinstance(value, FunctionType) or _is_importable(value):
            return NotImplemented
        cells = tuple(map(self._variable, cells_of(value).values()))
        keywords = (value.__kwdefaults__ or {}).items()
        attributes = {
            '__defaults__': tuple(map(self._variable, value.__defaults__ or ())),
            '__kwdefaults__': {name: self._variable(item) for name, item in keywords},
            '__dict__': self._variable(vars(value)),
        }
        return copy_function, (_Reference(value), cells), (None, attributes)

    def _variable(self, value: Any) -> Any:
        """Mark a variable that holds no part of the state, such as a log that all workers share."""
        held = _objects_in(value, self._numbered, type | ModuleType)
        is_state = any(key in self._numbered or key in self._recorded for key in held)
        return value if is_state else _Reference(value)

    @cached_property
    def _recorded(self) -> dict[int, Any]:
        return _objects_in(self._record, self._numbered, FunctionType)


def _load_own(pickled: bytes, resolve: Callable[[Any], Any]) -> Any:
    """Load a pickle that this process has made, without restrictions."""
    unpickler = pickle.Unpickler(io.BytesIO(pickled))  # noqa: S301 - no snapshot can select this
    unpickler.persistent_load = resolve  # type: ignore[method-assign]
    return unpickler.load()


def common_objects(first: Any, second: Any) -> dict[int, Any]:
    """Return the objects, by id, that two constructions share, such as a global list."""
    common, visited, pending = dict[int, Any](), dict[int, Any](), [(first, second)]
    while pending:
        one, other = pending.pop()
        if type(one) in _SCALARS or id(one) in visited:
            continue
        visited[id(one)] = one
        if one is other:
            common[id(one)] = one
        elif type(one) is type(other):
            pending += zip(_children(one), _children(other), strict=False)
    return common


class ObjectState:
    """The state of everything that *root* refers to.

    Parameters
    ----------
    root : object
    tensors : sequence of Tensor
        The tensors whose values someone else saves.
    is_foreign : callable
        Returns whether an object is not part of the state.
    device : Device
    is_repeatable : bool
        Whether every construction starts with the same values, which then need not be saved.

    Attributes
    ----------
    objects : list
        The objects that were found, which keep their identity.
    owned, reached : set of int
        The ids of those that are part of the state, and of all that *root* refers to.
    unsaved : str
        Describes a part of the state that cannot be saved, if there is one.
    """

    def __init__(
        self,
        root: Any,
        tensors: Sequence[Tensor],
        is_foreign: Callable[[Any], bool],
        device: Device,
        *,
        is_repeatable: bool = True,
    ):
        self._device, self._is_repeatable = device, is_repeatable
        self.objects: list[Any] = [*tensors]
        self.owned, self.reached = set[int](), set[int]()
        self._numbers = {id(value): number for number, value in enumerate(tensors)}
        self._tensor_numbers = dict(self._numbers)
        self._storages = {0, *map(storage_id, tensors)}
        self._containers: dict[int, _Container] = {}
        self.unsaved = ''
        self._find(root, is_foreign)
        # Most containers never change, such as the lists of hooks. They are saved once they do.
        self._initial = {
            number: contents
            for number, container in self._containers.items()
            if self._is_known(self.objects[number], contents := container.read())
        }
        self._empty = {
            number: self.objects[number]
            for number, contents in self._initial.items()
            if not contents and isinstance(self.objects[number], dict | set)
        }
        self._filled = [number for number in self._containers if number not in self._empty]
        self._unchanged = self._pickled({})

    def changes(self) -> dict[int, list[Any]]:
        """Return the contents of the containers that may differ from their initial ones."""
        record = {}
        for number in (*self._filled, *compress(self._empty, self._empty.values())):
            contents = self._containers[number].read()
            if not _are_same(contents, self._initial.get(number)):
                record[number] = contents
        return record

    def has_changed(self, tensor: Tensor) -> bool:
        """Return whether a tensor is new, or is part of the state and has new values."""
        if (number := self._numbers.get(id(tensor))) is None:
            return True
        return number in self._containers and bool(self._containers[number].read())

    def save(self) -> Saved:
        """Return the current state."""
        if not (record := self.changes()):
            return self._unchanged
        for number, contents in record.items():
            if isinstance(self.objects[number], dict):  # which is no log, however long it is
                record[number] = tuple(contents)  # type: ignore[assignment]
        try:
            return self._pickled(record)
        except Exception:  # noqa: BLE001 - pickling a third-party object can raise anything
            return self._pickled(record, tests_objects=True)

    def restore(self, saved: Saved) -> None:
        """Replace the current state."""
        table, pickled = load_plain(saved.layout.tobytes())
        tensors = self._tensors(table, saved.values)

        def resolve(key: Any) -> Any:
            if type(key) is int:
                return self.objects[key] if key >= 0 else tensors[~key]
            kind, index = key
            if kind == 'id':
                return id(self.objects[index])
            return references[index].value if kind == 'variable' else references[index]

        references = [*map(_copy_if_list, saved.references)]
        load = _load_own if any(item is _load_own for item in references) else load_plain
        record = load(pickled, resolve)
        for number in self.changes().keys() - record.keys():
            self._containers[number].write(self._initial[number])
        for number, contents in record.items():
            self._containers[number].write(contents)

    def _find(self, root: Any, is_foreign: Callable[[Any], bool]) -> None:
        pending, copied = [root], dict[int, Any]()
        while pending:
            value = pending.pop()
            if type(value) in _SCALARS:
                continue
            self.reached.add(id(value))
            if id(value) in self._numbers or id(value) in copied:
                continue
            is_own = not is_foreign(value)
            if is_own:
                pending += _children(value)
            if type(value) is tuple or (is_own and _is_copied(value)):
                copied[id(value)] = value
                continue
            self._numbers[id(value)] = number = len(self.objects)
            self.objects.append(value)
            if is_own:
                self.owned.add(id(value))
            if isinstance(value, GeneratorType):
                self.unsaved = f'the generator `{value.__name__}`'
            elif is_own and (container := self._container(value)):
                self._containers[number] = container

    def _container(self, value: Any) -> _Container | None:
        torch = self._device.torch
        if isinstance(value, dict):
            return _Container(lambda: [*value, *value.values()], partial(_write_dict, value))
        if isinstance(value, list | deque | set):
            return _Container(partial(list, value), partial(_write_items, value))
        if isinstance(value, CellType):
            return _Container(partial(read_cell, value), partial(write_cell, value))
        if isinstance(value, FunctionType) and value.__defaults__:
            return _Container(
                lambda: [*(value.__defaults__ or ())], partial(_write_defaults, value)
            )
        if isinstance(value, torch.nn.Module):  # a parametrization changes its class
            return _Container(lambda: [type(value)], partial(_write_class, value))
        if isinstance(value, torch.Tensor) and storage_id(value) not in self._storages:
            return self._values(value, copy_values, are_equal, _write_tensor)
        if _is_numeric_array(value) and value.flags.writeable:
            return self._values(value, np.copy, np.array_equal, np.copyto)
        return None

    def _values(self, array: Any, copy: Any, is_equal: Any, write: Any) -> _Container:
        """Return the container of an array or a tensor, which is empty until its values change."""
        initial = copy(array) if self._is_repeatable else None

        def read() -> list[Any]:
            if initial is not None and is_equal(array, initial):
                return []
            return [array.view() if isinstance(array, np.ndarray) else array.detach()]

        return _Container(read, lambda contents: write(array, contents[0] if contents else initial))

    def _is_known(self, container: Any, contents: list[Any]) -> bool:
        """Return whether every construction gives a container these immutable or numbered items."""
        items = container.values() if isinstance(container, dict) else contents
        return all(
            id(item) in self._numbers or (self._is_repeatable and _is_constant(item))
            for item in items
        )

    def _can_pickle(self, value: Any) -> bool:
        with suppress(Exception):  # as in `save`
            return type(value) in _PICKLED_BY_PART or bool(self._pickled(value))
        return False

    def _pickled(self, record: Any, *, tests_objects: bool = False) -> Saved:
        """Pickle *record*. With *tests_objects*, those that fail become references."""
        torch, numbers, tensor_numbers = self._device.torch, self._numbers, self._tensor_numbers
        keys, tensors, references = dict[int, Any](), list[Tensor](), list[Any]()

        def key_of(value: Any) -> Any:
            kind = type(value)
            if kind in _SCALARS:  # a dictionary may be keyed by the ids of the parameters
                is_id = kind is int and value in tensor_numbers
                return ('id', tensor_numbers[value]) if is_id else None
            if (key := numbers.get(id(value), keys.get(id(value)))) is not None:
                return key
            if kind is _Reference:
                references.append(value)
                return 'variable', len(references) - 1
            is_log = _is_log(value) and id(value[-1]) not in numbers
            if kind is torch.Tensor and value.layout == torch.strided:
                keys[id(value)] = ~len(tensors)
                tensors.append(value)
            elif is_log or (tests_objects and not self._can_pickle(value)):
                keys[id(value)] = 'reference', len(references)
                references.append(value)
            return keys.get(id(value))

        file = io.BytesIO()
        _Pickler(file, key_of, record, numbers).dump(record)
        table, parts = [], [torch.empty(0, dtype=torch.float32, device=self._device.place)]
        for tensor in tensors:
            flat, raw = tensor.detach().reshape(-1), None
            if tensor.dtype == torch.float32:
                parts.append(flat.to(self._device.place))
            else:
                data = self._device.array(flat.contiguous().view(torch.uint8))
                raw = tensor.dtype, data.tobytes()
            table.append((tuple(tensor.shape), flat.numel(), raw, tensor.device.type == 'cpu'))
        if not is_plain(pickled := file.getvalue()):
            references.append(_load_own)
        layout = np.frombuffer(pickle.dumps((table, pickled)), np.uint8)
        kept = np.fromiter(map(_copy_if_list, references), object if references else float)
        values = torch.cat(parts)
        like = self._device.empty_array if len(values) else None
        return Saved(self._device.result(values, like), layout, kept)

    def _tensors(self, table: list[Any], values: Floats) -> list[Tensor]:
        sizes = [0 if raw else size for _, size, raw, _ in table]
        parts = self._device.tensor(values).split(sizes) if sizes else ()
        tensors = []
        for (shape, _, raw, is_on_cpu), part in zip(table, parts, strict=True):
            flat = part.data  # autograd must not take the parts for views of one tensor
            if raw:
                dtype, data = raw
                flat = self._device.tensor(np.frombuffer(data, np.uint8)).view(dtype)
            tensors.append((flat.cpu() if is_on_cpu else flat).view(shape))  # as a step counter is
        return tensors


def _children(value: Any) -> Iterable[Any]:
    """Return the objects in which *value* may keep state."""
    torch = sys.modules['torch']
    if isinstance(value, torch.Tensor | type | ModuleType | torch.utils.hooks.RemovableHandle):
        return ()
    if isinstance(value, dict):
        return [*value, *value.values(), getattr(value, '__dict__', None)]
    if isinstance(value, list | tuple | deque):
        return [*value]
    if isinstance(value, set | frozenset):  # their order varies
        return ()
    if isinstance(value, FunctionType):
        return parts_of(value)
    if isinstance(value, MethodType):
        return value.__self__, value.__func__
    if isinstance(value, CellType):
        return read_cell(value)
    if isinstance(value, weakref.ref):
        return (value(),)
    if _is_copied(value):
        return gc.get_referents(value)
    is_resource = type(value).__module__.partition('.')[0] in sys.stdlib_module_names  # a thread
    return () if is_resource else (getattr(value, '__dict__', None), type(value))


def _objects_in(root: Any, ends: Container[int], ignored: Any) -> dict[int, Any]:
    """Return the objects in *root* by id, except *ignored* types and the contents of *ends*."""
    objects, pending = dict[int, Any](), [root]
    while pending:
        value = pending.pop()
        if id(value) in objects or _is_constant(value) or isinstance(value, ignored):
            continue
        objects[id(value)] = value
        if id(value) not in ends and not _is_log(value):
            pending += _children(value)
    return objects


def _is_log(value: Any) -> bool:
    return type(value) is list and len(value) > _MAX_PICKLED_ITEMS and not callable(value[-1])


def _is_importable(function: FunctionType) -> bool:
    with suppress(pickle.PicklingError, AttributeError):
        return bool(pickle.dumps(function))
    return False


def _is_copied(value: Any) -> bool:
    """Return whether an object is saved by value, like an iterator or a random stream."""
    if isinstance(value, _PLAIN_DATA):
        return True
    if callable(value) or _is_numeric_array(value) or isinstance(value, _IMMUTABLE):
        return False
    if hasattr(value, '__dict__') or isinstance(value, dict | list | deque | set):
        return False
    try:
        value.__reduce_ex__(pickle.DEFAULT_PROTOCOL)
    except Exception:  # noqa: BLE001 - third-party objects can raise anything
        return False
    return True


def _is_numeric_array(value: Any) -> bool:
    return type(value) is np.ndarray and not value.dtype.hasobject


def _is_array_of_numbers(value: Any) -> bool:
    is_array = type(value) is np.ndarray or isinstance(value, np.generic)
    return is_array and value.dtype.kind in 'biufc'


def _copy_if_list(value: Any) -> Any:
    return value.copy() if type(value) is list else value


def _is_constant(value: Any) -> bool:
    if isinstance(value, tuple):
        return all(map(_is_constant, value))
    torch = sys.modules['torch']
    return type(value) in _SCALARS or type(value) in (torch.dtype, torch.device)


def _are_same(first: list[Any], second: list[Any] | None) -> bool:
    if second is None or len(first) != len(second):
        return False
    return all(map(is_, first, second)) or all(map(_is_same, first, second))


def _is_same(first: Any, second: Any) -> bool:
    """Compare constants by value, because a restored one is a copy. `==` would equate 1 and 1.0."""
    if first is second:
        return True
    return _is_constant(first) and _is_constant(second) and repr(first) == repr(second)


def _write_dict(mapping: dict[Any, Any], contents: list[Any]) -> None:
    count = len(contents) // 2
    mapping.clear()
    mapping.update(dict(zip(contents[:count], contents[count:], strict=True)))


def _write_items(items: list[Any] | deque[Any] | set[Any], contents: list[Any]) -> None:
    items.clear()
    (items.update if isinstance(items, set) else items.extend)(contents)


def _new_cell() -> CellType:
    return CellType()  # `pickle` cannot import this type


def _write_class(module: Any, contents: list[Any]) -> None:
    [module.__class__] = contents


def _write_defaults(function: FunctionType, contents: list[Any]) -> None:
    function.__defaults__ = tuple(contents)


def _write_tensor(tensor: Tensor, value: Tensor) -> None:
    if (value.shape, value.dtype) == (tensor.shape, tensor.dtype):
        tensor.detach().copy_(value)  # it may be a view
    else:
        replace_values(tensor, value.clone())
