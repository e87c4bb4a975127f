"""Checksum what skippable work gets besides its operands, to replay it on another cluster.

A run that resumes on the same cluster binds the same values by construction. On another cluster,
timing can reach a function through its closure: as a weight, a list of senders, a learning rate or
the order of a sum. The checksum therefore follows closures, partials and plain data. It stops at
the classes in `trusted`, which do not depend on the cluster. Any other class of the simulator must
return what skippable work reads of it from a method `__bound_values__`, or the run trains.
"""

from __future__ import annotations

import marshal
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partial
from types import BuiltinFunctionType, FunctionType, MethodType
from typing import Any, TypeAlias
from zlib import crc32

import numpy as np

from bosphorus.simulator.collectives.schedule import Schedule
from bosphorus.simulator.compression import Compressor
from bosphorus.simulator.learning.optimizers.optimizer import Optimizer, rule_of
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.journal.trusted import TRUSTED

_PACKAGE = 'bosphorus.'
_PLAIN = frozenset({type(None), bool, int, float, str, bytes, tuple, list, dict})
_CONSTANT = Optimizer, Choice, Schedule, Compressor, BuiltinFunctionType
_MAX_CONSTANTS = 256  # a program may create an optimizer in every round
_FORMAT = 2  # of `marshal`; later ones encode equal values differently if they are shared
_MAX_DEPTH = 100  # reached only by a cycle

Parts: TypeAlias = Callable[[Any], Any]


class Bindings:
    """A running checksum of bound values.

    Parameters
    ----------
    array_checksum : callable
        Continues a checksum with an array.
    name_of : callable
        Identifies an evaluated vector.

    Attributes
    ----------
    checksum : int or None
        None once skippable work has used something that the checksum cannot cover.
    has_custom_programs : bool
        Whether user code can read the clock, and then pass functions or objects to the graph.
    trusted : list
        The user's objects that come from the scenario, and not from a program.
    has_changed_variables : callable
        Returns whether the run has changed a variable of the plug-in with the given name.
    """

    def __init__(self, array_checksum: Callable[[Any, int], int], name_of: Callable[[Any], int]):
        self.checksum: int | None = 0
        self.has_custom_programs = False
        self.trusted: list[Any] = []
        self.has_changed_variables: Callable[[str], bool] = lambda _: False
        self._array_checksum = array_checksum
        self._name_of = name_of
        self._constants: dict[int, tuple[bytes, Any]] = {}  # by id, which the value keeps taken
        self._found: list[int] = []  # the serials of the vectors in the latest value
        self._observable: set[int] = set()

    def add(self, value: Any) -> None:
        """Add a value, with everything that it binds."""
        if self.checksum is not None:
            self._found = []
            try:
                self.checksum = self._continued(self.checksum, value, 0)
            except _UncheckableError:
                self.give_up()

    def add_observed(self, value: Any) -> None:
        """Add a value whose vectors `Journal.observe` may read until the end of the round."""
        self.add(value)
        self._observable.update(self._found)

    def note_read(self, tracked: Any) -> None:
        """Give up if a measurement reads a vector that is not in the checksum."""
        kind: type = type(tracked)  # a byproduct follows from the order of the steps
        if _is_vector(kind) and tracked.serial not in self._observable:
            self.give_up()

    def note_plugin(self, name: str) -> None:
        """Give up if a plug-in that is about to be skipped reads a variable that has changed.

        A check after the run would miss a metric that resets what a program has left for it.
        """
        if self.checksum is not None and self.has_changed_variables(name):
            self.give_up()

    def round_done(self) -> None:
        """Forget the vectors of this round's measurements."""
        self._observable.clear()

    def give_up(self) -> None:
        """Record that skippable work may depend on the cluster in a way that goes unchecked."""
        self.checksum = None

    def _continued(self, checksum: int, value: Any, depth: int) -> int:
        kind: type = type(value)
        if kind in _PLAIN:
            try:
                return crc32(marshal.dumps(value, _FORMAT), checksum)
            except ValueError:  # it holds more than numbers, strings and arrays
                return self._of_items(checksum, [*value.items()] if kind is dict else value, depth)
        if known := self._constants.get(id(value)):
            return crc32(known[0], checksum)
        if _is_vector(kind):
            self._found.append(value.serial)
            place = self._name_of(value), value.start, value.length, value.is_gradient
            return crc32(b'vector %d %d %d %d' % place, checksum)
        if isinstance(value, np.ndarray | np.generic) and not value.dtype.hasobject:
            return self._array_checksum(value, checksum)
        if (parts := _parts_function(kind)) is None or _is_foreign_function(value):
            self._check_opaque(value)
            return crc32(kind.__qualname__.encode(), checksum)
        if not _is_constant(value):
            return self._continued(checksum, parts(value), depth + 1)
        if len(self._constants) >= _MAX_CONSTANTS:
            self._constants.clear()
        digest = b'constant %d' % self._continued(0, parts(value), depth + 1)
        self._constants[id(value)] = digest, value
        return crc32(digest, checksum)

    def _of_items(self, checksum: int, items: Any, depth: int) -> int:
        if depth > _MAX_DEPTH:
            raise _UncheckableError
        checksum = crc32(b'%d items' % len(items), checksum)
        for item in items:
            checksum = self._continued(checksum, item, depth + 1)
        return checksum

    def _check_opaque(self, value: Any) -> None:
        """Accept a trusted class, and user code that no program can have built from the clock."""
        kind = type(value)
        is_ours = kind.__module__.startswith(_PACKAGE)
        if is_ours and f'{kind.__module__}.{kind.__qualname__}' not in TRUSTED:
            raise _UncheckableError
        may_hold_time = not is_ours or callable(value)
        is_from_scenario = any(value is item for item in self.trusted)
        if self.has_custom_programs and may_hold_time and not is_from_scenario:
            raise _UncheckableError


class _UncheckableError(Exception):
    """A value may hold something that depends on the cluster, and cannot be taken apart."""


@cache
def _is_vector(kind: type) -> bool:
    """Return whether *kind* is the class of lazy vectors, whose module imports this one."""
    return hasattr(kind, 'serial') and hasattr(kind, 'operands')


def _is_constant(value: Any) -> bool:
    if type(value) is FunctionType:
        return value.__closure__ is None or rule_of(value) is not None
    return isinstance(value, _CONSTANT)


def _is_foreign_function(value: Any) -> bool:
    if type(value) is not FunctionType:
        return False
    module = value.__globals__.get('__name__', '')  # `functools.wraps` changes `__module__`
    return not module.startswith(_PACKAGE)


@cache
def _parts_function(kind: type) -> Parts | None:
    """Return a function that takes a value of this *kind* apart, or None if it is opaque."""
    is_ours = kind.__module__.startswith(_PACKAGE)
    if is_ours and (declared := getattr(kind, '__bound_values__', None)):
        return lambda value: (kind.__name__, *declared(value))
    for base, parts in _PARTS:
        if issubclass(kind, base):
            return parts
    if is_ours and is_dataclass(kind) and kind.__dataclass_params__.frozen:  # type: ignore[attr-defined]
        names = [field.name for field in fields(kind)]
        return lambda value: [kind.__name__, *[getattr(value, name) for name in names]]
    return None


def _closure(function: FunctionType) -> Iterator[Any]:
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the variable is not assigned
            if cell.cell_contents is not function:
                yield cell.cell_contents


def _function_parts(function: FunctionType) -> Any:
    code = function.__code__
    return code.co_qualname, code.co_firstlineno, function.__defaults__, *_closure(function)


_PARTS: tuple[tuple[Any, Parts], ...] = (
    (FunctionType, _function_parts),
    (MethodType, lambda method: (method.__func__, method.__self__)),
    (partial, lambda call: (call.func, call.args, call.keywords)),
    ((BuiltinFunctionType, np.ufunc, type(np.copy), type), lambda function: function.__name__),
    (Choice, lambda choice: (choice.name, *choice.options.values())),
    (np.random.Generator, lambda rng: rng.bit_generator.state),
    ((slice, range, Enum, int, float, str, np.dtype), repr),
    ((tuple, list, deque), list),
    (Mapping, dict),
    ((set, frozenset), lambda items: sorted(items, key=repr)),
)
