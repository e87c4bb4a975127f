"""Point to `Vector.value` if a program treats a vector as a NumPy array."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NoReturn

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.diagnostics.notices import warn

REMEDY = 'Use `vector.value`, which is a NumPy array, or pass a function to `node.compute`.'
NOT_PER_ENTRY = (
    '`==` and `!=` on a vector are not elementwise: a vector never equals a number or an array. '
    'For a mask, write `vector.value == 0`. To test for the first round, start with '
    '`momentum = None`, and write `momentum is None`.'
)
REFLECTED = {
    'add': '__radd__',
    'subtract': '__rsub__',
    'multiply': '__rmul__',
    'equal': '__eq__',
    'not_equal': '__ne__',
}
"""The methods that serve an operator whose left operand is an array or a NumPy number."""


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

    def __eq__(self, other: object) -> bool:
        is_array = hasattr(type(other), '__array__') and not isinstance(other, NotAnArray)
        if not (is_array or isinstance(other, int | float)):
            return NotImplemented  # Python then tests identity, as `vector in vectors` needs
        warn(NOT_PER_ENTRY, kind='assumption_violated')
        return False

    def __array_ufunc__(self, ufunc: np.ufunc, method: str, *inputs: Any, **options: Any) -> Any:
        name = ufunc.__name__
        is_operator = method == '__call__' and inputs[0] is not self and not options
        if is_operator and name in REFLECTED:
            return getattr(self, REFLECTED[name])(inputs[0])
        raise TypeError(f'A vector does not support `numpy.{name}`. {REMEDY}')

    def _explain_missing(self, name: str) -> None:
        if hasattr(np.ndarray, name):
            raise AlgorithmError(f'A vector has no attribute {name!r}. {REMEDY}')
