"""Run `forward` where it can reach nothing that could differ in a later call.

A trace shows what one call did. A confined call shows what every call does, for three reasons:

1. The code reads only constants and stand-ins. Its input has no values and no batch size, and its
   only globals are PyTorch and `_BUILTINS`.
2. It changes nothing, because stand-ins are read-only. The next call reads the same constants.
3. Any other access raises an exception, which `screening` leaves the code no means to catch.

The `forward` of a stock layer, such as `nn.Linear`, is confined like the user's own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from inspect import getattr_static
from types import FunctionType
from typing import Any, NoReturn

from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    NotProvenError,
    check_function,
    check_module,
    is_constant,
    nested_code,
    require,
)

_BUILTINS = len, range, enumerate, zip


class StandIn:
    """An object that rejects every use apart from those that it is given a function for.

    Parameters
    ----------
    label : str
        What it stands for, in the reason for a rejection.
    **uses : callable
        ``read(name)`` returns an attribute, ``call(...)`` the result of a call, and ``items()``
        a list. ``unwrap()`` returns the real object, and confined code cannot reach it.
    """

    def __init__(self, label: str, **uses: Callable[..., Any]):
        object.__setattr__(self, 'label', label)
        object.__setattr__(self, 'uses', uses)

    def __getattribute__(self, name: str) -> Any:
        return _allowed(self, 'read')(name)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        """Return the result of `call`."""
        return _allowed(self, 'call')(*arguments, **options)

    def __iter__(self) -> Iterator[Any]:
        return iter(_allowed(self, 'items')())

    def __len__(self) -> int:
        return len(_allowed(self, 'items')())

    def __getitem__(self, key: Any) -> Any:
        selected = _allowed(self, 'items')()[key]
        return StandIn('a slice', items=lambda: selected) if type(key) is slice else selected

    def __setattr__(self, name: str, _: Any) -> NoReturn:
        raise NotProvenError(f'it changes its attribute `{name}`')

    def _reject(self, *_: Any) -> NoReturn:
        label = object.__getattribute__(self, 'label')
        raise NotProvenError(f'it uses {label} outside a supported layer')

    # Python would answer these for any object, and perhaps not as the real one does.
    __bool__ = __eq__ = __hash__ = __repr__ = _reject
    # These would fail anyway, but with a `TypeError` that gives the user no reason.
    __add__ = __sub__ = __mul__ = __rmul__ = __truediv__ = __matmul__ = __lt__ = __gt__ = _reject


def _allowed(stand_in: StandIn, use: str) -> Any:
    uses = object.__getattribute__(stand_in, 'uses')
    return uses.get(use) or StandIn._reject(stand_in)  # noqa: SLF001 - an instance hides it


def unwrap(stand_in: StandIn) -> Any:
    """Return the parameter, or the other attribute of a module, that a stand-in represents."""
    return _allowed(stand_in, 'unwrap')()


class Confinement:
    """Calls a module on stand-ins.

    Parameters
    ----------
    module : torch.nn.Module
    handlers : mapping
        The replacement of each PyTorch function that the code may call. A key may also be a class
        of layers, whose handler gets the layer first.
    """

    def __init__(self, module: Any, handlers: Mapping[Any, Callable[..., Any]]):
        import torch

        check_module(module)
        self._module = module
        self._handlers = {id(key): handler for key, handler in handlers.items()}
        self._nn = torch.nn
        self._libraries = {id(torch), id(torch.nn), id(torch.nn.functional)}
        self._checked = {*map(id, module.modules())}

    def call(self, inputs: StandIn) -> Any:
        """Return the result of `forward`, or raise an exception if it leaves the confinement."""
        try:
            return self._call_module(self._module, inputs)
        except NameError as error:
            raise NotProvenError(f'it uses `{error.name}`') from error

    def _confine(self, name: str, value: Any) -> Any:
        """Return a stand-in for *value*, or *value* itself if it is a constant."""
        nn, label = self._nn, f'`{name}`'
        if is_constant(value):
            return value
        if id(value) in self._libraries:
            return StandIn(label, read=partial(self._read_library, value))
        if id(value) in self._handlers and not isinstance(value, type):
            return StandIn(label, call=self._handlers[id(value)])
        uses: dict[str, Callable[..., Any]] = {'unwrap': lambda: value}
        sequences = list, tuple, nn.ModuleList, nn.ParameterList
        if type(value) in sequences or isinstance(value, nn.Sequential):
            uses['items'] = lambda: [self._confine(name, item) for item in value]
        elif isinstance(value, nn.ModuleDict):
            uses['items'] = lambda: {key: self._confine(key, value[key]) for key in value}
        if isinstance(value, nn.Module):
            require(id(value) in self._checked, f'{label} is not a registered submodule')
            uses['read'] = partial(self._read_attribute, value)
            uses['call'] = partial(self._call_module, value)
        return StandIn(label, **uses)

    def _read_library(self, library: Any, name: str) -> Any:
        value = getattr(library, name)
        require(self._is_admitted(value), f'it uses `{library.__name__}.{name}`')
        return self._confine(name, value)

    def _is_admitted(self, value: Any) -> bool:
        """Return whether the code may read *value* from a library."""
        return id(value) in self._libraries or id(value) in self._handlers

    def _read_attribute(self, module: Any, name: str) -> Any:
        """Return an attribute that each copy of the module has for itself, or a method."""
        if not any(name in vars(base) for base in type(module).__mro__):
            return self._confine(name, getattr(module, name))
        method = getattr_static(module, name)
        if name in ('keys', 'values', 'items') and method is getattr(self._nn.ModuleDict, name):
            children = {key: self._confine(key, module[key]) for key in module}
            return StandIn(f'`{name}`', call=lambda: [*getattr(children, name)()])
        # Other code may change a class attribute during the run, and a property runs unconfined.
        is_method = type(method) is FunctionType and name not in vars(module)
        require(is_method, f'it reads the class attribute or property `{name}`')
        return StandIn(
            f'`{name}`', call=partial(self._call_function, method, self._confine('self', module))
        )

    def _call_module(self, module: Any, /, *arguments: Any, **options: Any) -> Any:
        if handler := self._handlers.get(id(type(module))):
            return handler(module, *arguments, **options)
        return self._read_attribute(module, 'forward')(*arguments, **options)

    def _call_function(self, function: Any, /, *arguments: Any, **options: Any) -> Any:
        """Call a copy of a function that has only the globals from `_globals_of`."""
        check_function(function)
        namespace = self._globals_of(function)
        confined = FunctionType(function.__code__, namespace, argdefs=function.__defaults__)
        confined.__kwdefaults__ = function.__kwdefaults__
        return confined(*arguments, **options)

    def _globals_of(self, function: FunctionType) -> dict[str, Any]:
        """Return those globals of a function that are PyTorch or `_BUILTINS`."""
        namespace: dict[str, Any] = {'__builtins__': {}}
        for name, value in self._named_by(function):
            if id(value) in self._libraries:
                namespace[name] = self._confine(name, value)
            elif any(value is builtin for builtin in _BUILTINS):
                namespace[name] = value
        return namespace

    @staticmethod
    def _named_by(function: FunctionType) -> Iterator[tuple[str, Any]]:
        """Yield each name in a function, with its global or built-in value, or None."""
        builtins: dict[str, Any] = getattr(function, '__builtins__')  # noqa: B009 - for mypy
        for code in nested_code(function.__code__):
            for name in code.co_names:
                yield name, function.__globals__.get(name, builtins.get(name))
