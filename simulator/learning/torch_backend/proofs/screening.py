"""The checks of a module and its code that precede a confined call.

A confined call sees only `forward` and the methods that it calls. `check_module` ensures that
copying and training the module run no other code of the user's. `check_function` ensures that a
method can neither recognize a stand-in nor get past one.
"""

from __future__ import annotations

import dis
import re
import sys
from collections.abc import Iterator, Mapping
from types import BuiltinFunctionType, CodeType, FunctionType
from typing import Any

from bosphorus.simulator.host.torch_internals import MODULE_HOOKS, NEWEST_TRIED, global_hooks
from bosphorus.simulator.learning.torch_backend.preparation.copying import gradient_hooks

NEWEST_PYTHON = 3, 15
"""The newest version whose bytecode `_INSTRUCTIONS` was checked against."""

_INSTRUCTIONS = re.compile(
    r"""
    RESUME | NOP | NOT_TAKEN | EXTENDED_ARG | COPY | SWAP | POP_TOP | PUSH_NULL
    | (LOAD|STORE|DELETE)_FAST\w* | LOAD_(CONST|SMALL_INT|GLOBAL|ATTR|METHOD)
    | STORE_ATTR  # a stand-in rejects it, but only if the call gets there
    | BINARY_(OP|SUBSCR|SLICE) | UNARY_\w+ | COMPARE_OP | CONTAINS_OP | TO_BOOL
    | BUILD_(TUPLE|LIST|SLICE) | LIST_(APPEND|EXTEND|TO_TUPLE) | UNPACK_(SEQUENCE|EX)
    | (POP_)?JUMP_\w+ | GET_ITER | FOR_ITER | END_FOR | POP_ITER
    | PRECALL | KW_NAMES | CALL | CALL_(KW|FUNCTION_EX|INTRINSIC_1) | RETURN_(VALUE|CONST)
    | LOAD_ASSERTION_ERROR | LOAD_COMMON_CONSTANT | RAISE_VARARGS
    | FORMAT_\w+ | CONVERT_VALUE | BUILD_STRING  # a stand-in rejects them, but messages have them
    # Comprehensions, generators and nested functions, whose code is checked too
    | MAKE_(FUNCTION|CELL) | SET_FUNCTION_ATTRIBUTE | COPY_FREE_VARS | LOAD_CLOSURE
    | (LOAD|STORE)_DEREF | RETURN_GENERATOR | YIELD_VALUE | RERAISE
    """,
    re.VERBOSE,
)
"""The allowed bytecode. These are missing on purpose:

- `is` and `match` would tell a stand-in from a tensor. (`is None` is a jump, and cannot.)
- `try` and `with` would catch the exception of a stand-in.
- `import` and `global` reach real objects.
"""

_HARMLESS_OVERRIDES = (
    '__init__',
    '__repr__',
    '__str__',
    'extra_repr',
    'forward',
    '__annotate_func__',
)


class NotProvenError(Exception):
    """A proof has failed. The message completes a sentence after "because"."""


def require(condition: object, reason: str) -> None:
    """Raise a `NotProvenError` with this *reason* unless *condition* holds."""
    if not condition:
        raise NotProvenError(reason)


def check_environment() -> None:
    """Require known versions of Python and PyTorch, and no code that runs for every module."""
    import torch

    is_known = sys.implementation.name == 'cpython' and sys.version_info[:2] <= NEWEST_PYTHON
    require(is_known, 'Bosphorus cannot analyze the code of this version of Python')
    is_known = _minor_version(torch.__version__) <= _minor_version(NEWEST_TRIED)
    require(is_known, 'Bosphorus cannot analyze the layers of this version of PyTorch')
    require(not any(global_hooks()), 'a global hook is registered')
    for name in ('batch_norm', 'cross_entropy', 'nll_loss'):  # no confined code calls these
        original_function(torch.nn.functional, name)


def _minor_version(version: str) -> list[int]:
    return [int(number) for number in version.split('.')[:2]]


def original_function(owner: Any, name: str) -> Any:
    """Return a function of a PyTorch module or class, and require that it was not patched."""
    function = getattr(owner, name)
    is_python = type(function) is FunctionType
    # `functools.wraps` copies `__module__`, but not the globals.
    is_original = is_python and function.__globals__.get('__name__', '').startswith('torch.')
    require(is_original or type(function) is BuiltinFunctionType, f"PyTorch's `{name}` is patched")
    return function


def check_module(module: Any) -> None:
    """Require that no part of *module* has a hook, or replaces a method that PyTorch calls."""
    from torch import nn

    for part in module.modules():
        require(not any(map(vars(part).get, MODULE_HOOKS)), 'it has a hook')
        for name in [*vars(part), *_user_methods(type(part))]:
            # `Sequential` has the methods of `Module` and those of a container.
            is_special = name.startswith('__') or hasattr(nn.Sequential, name)
            require(not is_special, f'it overrides `{name}`')
        for name in ('__call__', 'train'):
            original_function(type(part), name)
    for parameter in module.parameters():
        require(type(parameter) is nn.Parameter, 'a parameter has a custom class')
        require(not any(gradient_hooks(parameter)), 'a parameter has a hook')


def _user_methods(module_class: type) -> list[str]:
    """Name the methods and properties that a class does not inherit from `torch.nn`."""
    return [
        name
        for base in module_class.__mro__[:-1]  # the last is `object`
        if not base.__module__.startswith('torch.nn.modules.')
        for name, member in vars(base).items()
        if callable(member) or hasattr(member, '__get__')
        if name not in (*_HARMLESS_OVERRIDES, '__dict__', '__weakref__')
    ]


def check_function(function: FunctionType) -> None:
    """Require that a function reaches objects only through its arguments and its globals."""
    name = f'`{function.__qualname__.rpartition("<locals>.")[2]}`'
    require(not function.__closure__, f'{name} uses `super()`, a decorator or a closure')
    defaults = function.__defaults__, *(function.__kwdefaults__ or {}).values()
    require(is_constant(defaults), f'{name} has a default argument that is not a constant')
    for code in nested_code(function.__code__):
        for instruction in dis.get_instructions(code):
            line = (instruction.positions and instruction.positions.lineno) or code.co_firstlineno
            is_allowed = _INSTRUCTIONS.fullmatch(instruction.opname)
            require(is_allowed, f'{name} has a statement in line {line} that cannot be analyzed')
        for used in code.co_names:
            # Special attributes lead from a constant to any object, and `str.format` can read them.
            # A generator's frame leads to the frames of its callers.
            is_special = used.startswith(('__', 'gi_')) or used in ('format', 'format_map')
            require(not is_special, f'{name} uses `{used}`')


def nested_code(code: CodeType) -> Iterator[CodeType]:
    """Yield *code*, and that of the comprehensions and functions inside it."""
    yield code
    for constant in code.co_consts:
        if type(constant) is CodeType:
            yield from nested_code(constant)


def is_default_loss(loss: Any, allowed: Mapping[type, Any]) -> bool:
    """Return whether *loss* is None, or one of the *allowed* classes or functions as it comes."""
    if type(loss) in allowed:
        original_function(type(loss), 'forward')
        return loss.weight is None and vars(loss) == vars(type(loss)())
    return loss is None or any(loss is function for function in allowed.values())


def is_constant(value: Any) -> bool:
    """Return whether *value* is immutable, and has no methods of the user's."""
    if type(value) is tuple:
        return all(map(is_constant, value))
    return value is None or type(value) in (bool, int, float, str)
