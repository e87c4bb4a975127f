"""The lengths of learning-rate schedules, in rounds, steps or epochs."""

from __future__ import annotations

from math import inf, nan
from numbers import Real
from typing import Annotated, Any, NamedTuple, TypeAlias

from bosphorus.simulator.diagnostics.errors import QuantityError
from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.signatures.custom_types import Plain
from bosphorus.simulator.units import TRAINING_LENGTH


class Length(NamedTuple):
    """An amount of training. The unit is `rounds`, `steps` or `epochs`."""

    amount: float
    unit: str = 'rounds'

    def __str__(self) -> str:
        return f'{self.amount:.15g} {self.unit[:-1] if self.amount == 1 else self.unit}'


def parse_length(value: object) -> Length:
    """Parse a number of rounds, or a string with a unit.

    Raises
    ------
    QuantityError
        If *value* is neither, or is negative.

    Examples
    --------
    >>> parse_length(5), parse_length('1 epoch')
    (Length(amount=5.0, unit='rounds'), Length(amount=1.0, unit='epochs'))
    """
    length = Length(nan)
    if isinstance(value, str) and (match := TRAINING_LENGTH.fullmatch(value.strip())):
        length = Length(float(match[1]), f'{match[2]}s')
    elif not isinstance(value, bool) and isinstance(value, Real):
        length = Length(float(value))
    if not 0 <= length.amount < inf:
        expected = "a positive number of rounds, or a length such as '500 steps' or '30 epochs'"
        raise QuantityError(mismatch(expected, f'{value!r}.'))
    return length


class _LengthOption(Plain):
    """Stores rounds as a number, and other lengths as a string."""

    def __init__(self, *, allows_zero: bool):
        self._allows_zero = allows_zero

    def read(self, data: object) -> float | str:
        length = parse_length(data)
        if not length.amount and not self._allows_zero:
            raise QuantityError(mismatch('a length greater than 0', f'{data!r}.'))
        return length.amount if length.unit == 'rounds' else str(length)

    def write(self, value: float | str) -> float | str:
        return value

    def for_editors(self) -> dict[str, Any]:
        bound = 'minimum' if self._allows_zero else 'exclusiveMinimum'
        text = {'type': 'string', 'examples': ['500 steps', '30 epochs']}
        return {'anyOf': [{'type': 'number', bound: 0}, text]}


ScheduleLength: TypeAlias = Annotated[float | str, _LengthOption(allows_zero=False)]
# Not a `float`, for which `10%` would be read as a tenth of one round.
WarmupLength: TypeAlias = Annotated[int | str, _LengthOption(allows_zero=True)]
