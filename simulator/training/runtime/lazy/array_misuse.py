"""Point to `Vector.value` if a program treats a vector as a NumPy array."""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any, NoReturn

import numpy as np

from simulator.diagnostics.errors import AlgorithmError
from simulator.diagnostics.notices import warn

REMEDY = 'Use `vector.value`, which is a NumPy array, or pass a function to `node.compute`.'
NOT_PER_ENTRY = (
    '`==` and `!=` on a vector give one truth value, not one per entry. Compare `vector.value` to '
    'get a mask, or use `is` to test identity.'
)
REFLECTED = {
    'add': '__radd__',
    'subtract': '__rsub__',
    'multiply': '__rmul__',
    'equal': '__eq__',
    'not_equal': '__ne__',
}
"""The methods that serve an operator whose left operand is an array or a NumPy number."""


def _with_warning(function: Callable[..., Any]) -> Callable[..., Any]:
    def method(self: Comparison, *operands: Any, **_: Any) -> Any:
        warn(NOT_PER_ENTRY, kind='assumption_violated')
        return function(bool(self), *operands)

    return method


class Comparison:
    """The result of ``vector == other``, which tests identity.

    ``vector in vectors`` and ``if momentum == 0`` need its truth value. As a mask it is always a
    mistake. As a number it may count either vectors or their entries, so that only warns.
    """

    __slots__ = ('_is_read', '_is_true', '_misuse', '_operand')

    def __init__(self, vector: Any, other: object, *, is_true: bool):
        self._is_true = is_true
        self._is_read = False
        self._misuse = vector.graph.misuse
        self._operand = type(other)
        self._misuse.comparisons[self._operand] += 1
        self._misuse.unread_comparisons[self._operand] += 1

    def __bool__(self) -> bool:
        if not self._is_read:
            self._is_read = True
            self._misuse.unread_comparisons[self._operand] -= 1
        return self._is_true

    def __repr__(self) -> str:
        return repr(bool(self))

    def __format__(self, spec: str) -> str:
        return format(bool(self), spec)

    def __eq__(self, other: object) -> bool:
        return bool(self) == other

    def __hash__(self) -> int:
        return hash(bool(self))

    def _explain_missing(self, *_: Any, **__: Any) -> NoReturn:
        raise AlgorithmError(NOT_PER_ENTRY)

    def __array_function__(self, function: Any, _: Any, arguments: Any, options: Any) -> Any:
        if function not in (np.any, np.all):  # these may only tell a vector from an initial 0
            self._explain_missing()
        return function(np.asarray(self), *arguments[1:], **options)  # with a warning

    __array_ufunc__ = __invert__ = __iter__ = _explain_missing
    __array__ = _with_warning(np.array)
    __index__ = _with_warning(int)
    __add__ = __radd__ = _with_warning(operator.add)
    __mul__ = __rmul__ = _with_warning(operator.mul)
    __and__ = __rand__ = _with_warning(operator.and_)
    __or__ = __ror__ = _with_warning(operator.or_)
    __xor__ = __rxor__ = _with_warning(operator.xor)
    __lt__ = _with_warning(operator.lt)
    __le__ = _with_warning(operator.le)
    __gt__ = _with_warning(operator.gt)
    __ge__ = _with_warning(operator.ge)
    __neg__ = _with_warning(operator.neg)
    __sub__ = _with_warning(operator.sub)
    __rsub__ = _with_warning(lambda own, other: other - own)
    __truediv__ = _with_warning(operator.truediv)


def _unsupported(operation: str) -> Callable[..., NoReturn]:
    def method(*_: Any) -> NoReturn:
        raise TypeError(f'A vector does not support {operation}. {REMEDY}')

    return method


class NotAnArray:
    """The operations of an array that a vector does not have."""

    __slots__ = ()
    __hash__ = object.__hash__
    __matmul__ = __rmatmul__ = _unsupported('`@`')
    __abs__ = _unsupported('`abs`')
    __pow__ = __rpow__ = _unsupported('`**`')
    __rtruediv__ = _unsupported('dividing a number by it')
    __lt__ = __le__ = __gt__ = __ge__ = _unsupported('`<` and `>`')

    def __eq__(self, other: object) -> Any:
        if not isinstance(other, _OPERANDS):
            return NotImplemented
        return Comparison(self, other, is_true=self is other)

    def __ne__(self, other: object) -> Any:
        if not isinstance(other, _OPERANDS):
            return NotImplemented
        return Comparison(self, other, is_true=self is not other)

    def __array_ufunc__(self, ufunc: np.ufunc, method: str, *inputs: Any, **options: Any) -> Any:
        name = ufunc.__name__
        is_operator = method == '__call__' and inputs[0] is not self and not options
        if is_operator and name in REFLECTED:
            return getattr(self, REFLECTED[name])(inputs[0])
        raise TypeError(f'A vector does not support `numpy.{name}`. {REMEDY}')

    def _explain_missing(self, name: str) -> None:
        if hasattr(np.ndarray, name):
            raise AlgorithmError(f'A vector has no attribute {name!r}. {REMEDY}')


_OPERANDS = (NotAnArray, int, float, np.number, np.ndarray)
