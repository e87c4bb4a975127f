"""Save, compare and restore the state that a user's module and functions hold.

That state is in tensors, attributes, containers, closures and global variables. The search enters
modules and the user's own objects, but not other objects of libraries, such as a logger.
"""

from __future__ import annotations

import pickle
import random
from argparse import Namespace
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import count, islice
from types import CellType, FunctionType, MethodType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.host.torch_internals import replace_values, storage_id
from bosphorus.simulator.identity.bytecode import names_in
from bosphorus.simulator.identity.functions import cells_of, read_cell, write_cell
from bosphorus.simulator.identity.libraries import is_user_module, is_user_namespace
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import ROLE, are_equal, copy_values

MAX_ITEMS = 2_000
"""The number of items per container that are searched. A longer one usually holds samples."""

MAX_VALUES = 2**22
"""The size up to which an array or tensor that is not a parameter or buffer is copied."""

_NUMPY_GENERATORS = np.random.RandomState, np.random.BitGenerator
_SCALARS = (type(None), bool, int, float, str, bytes)

Items = dict[Any, Any]


class Attributes:
    """The base of our own objects inside a module, whose attributes a snapshot holds."""


class Variables(NamedTuple):
    """Something that holds objects by key: a dictionary, a list, a closure cell or a class."""

    read: Callable[[], Items]
    write: Callable[[Items], object]


class _SavedTensor(NamedTuple):
    name: str
    tensor: Tensor
    memory: Tensor
    values: Tensor | None
    gradient: Tensor | None
    requires_grad: bool


class Snapshot:
    """The current state of everything that *roots* hold, without the objects in *excluded*."""

    def __init__(self, roots: Iterable[Any], excluded: Iterable[Any] = ()):
        import torch

        self._torch = torch
        self._variables: dict[Any, tuple[str, Variables, Items]] = {}
        self._tensors: dict[int, _SavedTensor] = {}
        self._arrays: dict[int, tuple[str, Any, Any]] = {}
        self._counters: list[tuple[str, Any, str]] = []
        self._buffers = set[int]()
        pending = [('', root) for root in roots]
        visited = {id(value): value for value in excluded}  # holding them keeps their ids valid
        while pending:
            name, value = pending.pop()
            if type(value) not in _SCALARS and id(value) not in visited:
                visited[id(value)] = value
                pending += self._save(name, value)

    def restore(self) -> None:
        """Undo all changes since the snapshot was taken."""
        for _, variables, items in self._variables.values():
            if _changed_keys(items, variables.read()):
                variables.write(items)
        for _, tensor, memory, values, gradient, requires_grad in self._tensors.values():
            tensor.grad = None
            if (storage_id(tensor), tensor.shape) != (storage_id(memory), memory.shape):
                replace_values(tensor, memory)
            if values is not None and not are_equal(memory, values):
                memory.copy_(values)
            tensor.grad = gradient
            if tensor.is_leaf:
                tensor.requires_grad = requires_grad
        for _, array, values in self._arrays.values():
            array[...] = values

    def name_of(self, tensor: Tensor) -> str:
        """Return the name of the variable that holds a tensor, or '' if none was found."""
        return self._tensors[id(tensor)].name if id(tensor) in self._tensors else ''

    def changes(self) -> Iterator[str]:
        """Yield the names of the variables that `restore` would change."""
        for name, variables, items in self._variables.values():
            for key in _changed_keys(items, variables.read()):
                yield key if isinstance(key, str) else name
        for name, tensor, _, values, *_ in self._tensors.values():
            if values is not None and not are_equal(tensor, values):
                yield name
        for name, array, values in self._arrays.values():
            if not np.array_equal(array, values, equal_nan=True):
                yield name

    def advanced_counters(self) -> list[str]:
        """Name each `itertools.count` that has advanced, which cannot be undone."""
        return [name for name, counter, before in self._counters if repr(counter) != before]

    def _save(self, name: str, value: Any) -> Iterable[tuple[str, Any]]:
        """Save one object, and return the objects that it holds, with their names."""
        if isinstance(value, self._torch.Tensor):
            self._save_tensor(name, value)
        elif isinstance(value, np.ndarray):
            if value.flags.writeable and value.size <= MAX_VALUES and value.dtype.kind in 'biuf':
                self._arrays[id(value)] = name, value, value.copy()
        elif isinstance(value, count):
            self._counters.append((name, value, repr(value)))
        elif isinstance(value, FunctionType):
            return self._save_function(value)
        elif variables := _variables_of(value) or _random_state(value):
            return self._save_variables(id(value), name, variables)
        elif self._is_searched(value):
            if isinstance(value, self._torch.nn.Module):
                self._buffers.update(map(id, value.buffers(recurse=False)))
                self._save_variables(id(value), name, _class_of(value))
            return [(name, part) for part in (vars(value), type(value), *_fixed_parts(value))]
        return [(name, part) for part in _fixed_parts(value)]

    def _is_searched(self, value: Any) -> bool:
        if isinstance(value, self._torch.nn.modules.lazy.LazyModuleMixin):
            return False  # its first pass cannot be undone
        is_plain = isinstance(
            value, self._torch.nn.Module | SimpleNamespace | Namespace | Attributes
        )
        is_object = not isinstance(value, type | ModuleType) and hasattr(value, '__dict__')
        return is_plain or (is_object and is_user_module(type(value).__module__))

    def _save_variables(self, key: Any, name: str, variables: Variables) -> list[tuple[str, Any]]:
        items = variables.read()
        self._variables[key] = name, variables, items
        searched = islice(items.items(), MAX_ITEMS)
        return [(item if isinstance(item, str) else name, value) for item, value in searched]

    def _save_function(self, function: FunctionType) -> Iterator[tuple[str, Any]]:
        code, namespace = function.__code__, function.__globals__
        yield from cells_of(function).items()
        if not is_user_namespace(namespace):
            return
        for held in (function.__defaults__, function.__kwdefaults__, vars(function)):
            yield function.__name__, held
        names = names_in(code, 'LOAD_GLOBAL', 'STORE_GLOBAL')
        for name in names:
            yield from self._save_global(namespace, name)
            module = namespace.get(name)
            if isinstance(module, ModuleType) and is_user_namespace(vars(module)):
                for attribute in names_in(code, 'LOAD_ATTR', 'STORE_ATTR'):
                    yield from self._save_global(vars(module), attribute)

    def _save_global(self, namespace: Items, name: str) -> list[tuple[str, Any]]:
        if name not in namespace:
            return []
        variables = Variables(lambda: {name: namespace.get(name)}, namespace.update)
        return self._save_variables((id(namespace), name), name, variables)

    def _save_tensor(self, name: str, tensor: Tensor) -> None:
        torch = self._torch
        if not tensor.is_leaf or torch.nn.parameter.is_lazy(tensor) or tensor.is_inference():
            return
        is_parameter = isinstance(tensor, torch.nn.Parameter)
        is_state = id(tensor) in self._buffers or tensor.numel() <= MAX_VALUES
        is_copied = (tensor.requires_grad or ROLE in vars(tensor)) if is_parameter else is_state
        if tensor.layout == torch.strided and not tensor.is_meta and not tensor.is_quantized:
            values = copy_values(tensor) if is_copied else None
            self._tensors[id(tensor)] = _SavedTensor(
                name, tensor, tensor.data, values, tensor.grad, tensor.requires_grad
            )


@contextmanager
def restoring(roots: Iterable[Any], excluded: Iterable[Any] = ()) -> Iterator[Snapshot]:
    """Undo the changes that a `with` block makes to the state of *roots*."""
    snapshot = Snapshot(roots, excluded)
    try:
        yield snapshot
    finally:
        snapshot.restore()


def _fixed_parts(value: Any) -> tuple[Any, ...]:
    """Return the objects that an immutable one holds."""
    if isinstance(value, MethodType):
        return value.__func__, value.__self__
    if isinstance(value, partial):
        return value.func, value.args, value.keywords
    return value[:MAX_ITEMS] if isinstance(value, tuple) else ()


def _variables_of(value: Any) -> Variables | None:
    if isinstance(value, dict):
        return Variables(partial(dict, value), partial(_write_dictionary, value))
    if isinstance(value, list | deque | set):
        return Variables(lambda: dict(enumerate(value)), partial(_write_collection, value))
    if isinstance(value, CellType):
        return Variables(
            lambda: dict(enumerate(read_cell(value))),
            lambda items: write_cell(value, [*items.values()]),
        )
    if isinstance(value, type) and is_user_module(value.__module__):
        return Variables(partial(_read_class, value), partial(_write_class, value))
    return None


def _class_of(module: Any) -> Variables:
    """Return the class of a module as a variable, because a parametrization replaces it."""
    return Variables(
        lambda: {0: type(module)}, lambda items: setattr(module, '__class__', items[0])
    )


def _random_state(value: Any) -> Variables | None:
    import torch

    if isinstance(value, torch.Generator):
        return Variables(
            lambda: {0: value.get_state().numpy().tobytes()},
            lambda items: value.set_state(torch.ByteTensor([*items[0]])),
        )
    rng: Any = value.bit_generator if isinstance(value, np.random.Generator) else value
    if type(rng) is random.Random or issubclass(type(rng), _NUMPY_GENERATORS):
        return Variables(
            lambda: {0: pickle.dumps(rng.__getstate__())},
            lambda items: rng.__setstate__(pickle.loads(items[0])),  # noqa: S301 - our own
        )
    return None


def _changed_keys(old: Items, new: Items) -> list[Any]:
    def is_same(first: Any, second: Any) -> bool:
        return first is second or (type(first) is type(second) is bytes and first == second)

    return [key for key in old | new if not is_same(old.get(key, old), new.get(key, new))]


def _write_dictionary(dictionary: Items, items: Items) -> None:
    dictionary.clear()
    for key, value in items.items():  # `Counter.update` would add
        dictionary[key] = value


def _write_collection(collection: Any, items: Items) -> None:
    collection.clear()
    (collection.update if isinstance(collection, set) else collection.extend)(items.values())


def _read_class(kind: type) -> Items:
    """Return the attributes of a class, and its bases under numbers."""
    members = {name: value for name, value in vars(kind).items() if name != '__slotnames__'}
    return {**members, **dict(enumerate(kind.__bases__))}


def _write_class(kind: type, items: Items) -> None:
    for name, value in items.items():
        if isinstance(name, str) and vars(kind).get(name) is not value:
            setattr(kind, name, value)
