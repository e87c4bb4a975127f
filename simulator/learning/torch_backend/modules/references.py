"""Find out whether a user's loss reads the module that it was written for."""

from __future__ import annotations

import dis
import gc
from collections.abc import Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any

from simulator.catalogue.code.libraries import is_user_module, is_user_namespace

__all__ = ['refers_to']


def refers_to(loss: Any, module: Any) -> bool:
    """Return whether *loss* holds *module*, one of its submodules or a trainable parameter.

    The search follows closures, attributes, containers and the global variables in user code.
    """
    trainable = [parameter for parameter in module.parameters() if parameter.requires_grad]
    wanted = {*map(id, module.modules()), *map(id, trainable)}
    pending, visited = [loss], dict[int, Any]()  # holding the objects keeps their ids valid
    while pending:
        value = pending.pop()
        if id(value) in wanted:
            return True
        if id(value) not in visited:
            visited[id(value)] = value
            pending += _held_by(value)
    return False


def _held_by(value: Any) -> list[Any]:
    if isinstance(value, ModuleType):
        return []
    if isinstance(value, type):
        return [*vars(value).values(), *value.__bases__] if is_user_module(value.__module__) else []
    if not isinstance(value, FunctionType):
        return gc.get_referents(value)
    namespace = value.__globals__
    names = _global_names(value.__code__) if is_user_namespace(namespace) else ()
    return [value.__closure__, value.__defaults__, value.__kwdefaults__, *map(namespace.get, names)]


def _global_names(code: CodeType) -> Iterator[str]:
    for instruction in dis.get_instructions(code):
        if instruction.opname == 'LOAD_GLOBAL':
            yield instruction.argval
        elif isinstance(instruction.argval, CodeType):
            yield from _global_names(instruction.argval)
