"""Extract from a code object its hash and the names, imports and constants that it uses."""

from __future__ import annotations

import dis
from collections.abc import Iterator
from functools import lru_cache
from hashlib import sha256
from itertools import takewhile
from types import CodeType
from typing import NamedTuple

__all__ = ['Bytecode', 'Import', 'Reference', 'nested_code', 'read_bytecode']

_GLOBAL_LOADS = ('LOAD_GLOBAL', 'LOAD_NAME', 'LOAD_FROM_DICT_OR_GLOBALS')
_ATTRIBUTE_LOADS = ('LOAD_ATTR', 'LOAD_METHOD')
_LOCAL_LOADS = ('LOAD_FAST', 'LOAD_DEREF', 'STORE_FAST_LOAD_FAST')


class Reference(NamedTuple):
    """A variable and the attributes that are read from it, as in ``np.linalg.norm``."""

    variable: str
    attributes: tuple[str, ...]
    is_global: bool


class Import(NamedTuple):
    """A name that an import statement inside a function binds.

    For ``from .a import b as c``, *module* is ``'.a'``, *target* ``'.a.b'`` and *variable* ``'c'``.
    """

    module: str
    target: str
    variable: str


class Bytecode(NamedTuple):
    """The contents of a code object and of the functions, classes and comprehensions in it.

    Attributes
    ----------
    digest : bytes
        A hash of the instructions, which ignores file names, line numbers and docstrings.
    references : tuple of Reference
    imports : tuple of Import
    names : frozenset of str
        All global names and attribute names.
    strings : frozenset of str
        All string literals.
    """

    digest: bytes
    references: tuple[Reference, ...]
    imports: tuple[Import, ...]
    names: frozenset[str]
    strings: frozenset[str]


@lru_cache(maxsize=4096)
def read_bytecode(code: CodeType) -> Bytecode:
    """Analyze *code* and the code that is nested in it.

    Examples
    --------
    >>> read_bytecode((lambda: dis.opname.count).__code__).references
    (Reference(variable='dis', attributes=('opname', 'count'), is_global=True),)
    """
    digest = sha256()
    references: list[Reference] = []
    imports: list[Import] = []
    names: set[str] = set()
    strings: set[str] = set()
    for block in nested_code(code):
        steps = [step for step in dis.get_instructions(block) if step.opname != 'EXTENDED_ARG']
        signature = (block.co_argcount, block.co_posonlyargcount, block.co_kwonlyargcount)
        layout = (signature, block.co_flags, block.co_varnames, block.co_exceptiontable)
        digest.update(repr(layout).encode())
        for step in steps:
            is_constant = step.opcode in dis.hasconst
            operand = block.co_consts[step.arg or 0] if is_constant else (step.arg, step.argrepr)
            digest.update(f'{step.opname} {_format_constant(operand)}\n'.encode())
            if is_constant:
                items = operand if isinstance(operand, tuple | frozenset) else [operand]
                strings.update(item for item in items if isinstance(item, str))
        references += _find_references(steps)
        imports += _find_imports(steps)
        names.update(block.co_names)
    return Bytecode(
        digest.digest(), tuple(references), tuple(imports), frozenset(names), frozenset(strings)
    )


def nested_code(code: CodeType) -> Iterator[CodeType]:
    """Yield *code* and all code objects that are defined inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested_code(constant)


def _format_constant(constant: object) -> str:
    """Format a constant in the same way in every process."""
    if isinstance(constant, CodeType):
        return constant.co_name
    if isinstance(constant, frozenset):
        return f'{{{", ".join(sorted(map(_format_constant, constant)))}}}'
    if isinstance(constant, tuple):
        return f'({", ".join(map(_format_constant, constant))})'
    return hex(constant) if type(constant) is int else ascii(constant)


def _find_references(steps: list[dis.Instruction]) -> Iterator[Reference]:
    for index, step in enumerate(steps):
        is_global = step.opname in _GLOBAL_LOADS
        if is_global or step.opname.startswith(_LOCAL_LOADS):
            following = (steps[k] for k in range(index + 1, len(steps)))
            loads = takewhile(lambda load: load.opname in _ATTRIBUTE_LOADS, following)
            # Since Python 3.13, one instruction can name two variables.
            variable = step.argval[-1] if isinstance(step.argval, tuple) else step.argval
            yield Reference(variable, tuple(load.argval for load in loads), is_global)


def _find_imports(steps: list[dis.Instruction]) -> Iterator[Import]:
    module = target = ''
    has_from_list = False
    for index, step in enumerate(steps):
        if step.opname == 'IMPORT_NAME':
            module = '.' * steps[index - 2].argval + step.argval
            has_from_list = steps[index - 1].argval is not None
            target = module.partition('.')[0]
        elif step.opname == 'IMPORT_FROM':
            member = f'{module}{"" if module.endswith(".") else "."}{step.argval}'
            target = member if has_from_list else module  # the latter is `import a.b as c`
        elif target and step.opname.startswith('STORE_'):
            variable = step.argval[0] if isinstance(step.argval, tuple) else step.argval
            yield Import(module, target, variable)
            target = ''
