"""Parse and format intervals in rounds, steps, epochs or seconds."""

from __future__ import annotations

from typing import Annotated, TypeAlias

from bosphorus.simulator.diagnostics.errors import QuantityError
from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.signatures import PlainText
from bosphorus.simulator.training import Every
from bosphorus.simulator.units import TRAINING_LENGTH, Seconds, format_quantity, parse_quantity

AUTO = Every(checks_target=True)
_EXAMPLES = "'1 epoch', '10 rounds', '100 steps' or '5 s'"


def parse_interval(text: object) -> Every:
    """Parse an interval in rounds, steps, epochs or seconds.

    Raises
    ------
    QuantityError
        If *text* is not a valid interval.

    Examples
    --------
    >>> parse_interval('5 rounds'), parse_interval('10 ms')
    (Every(count=5.0, unit='rounds'), Every(count=0.01, unit='seconds'))
    """
    if not isinstance(text, str):
        raise QuantityError(mismatch(f'an interval such as {_EXAMPLES}', f'{text!r}.'))
    if match := TRAINING_LENGTH.fullmatch(text.strip()):
        count = float(match[1])
        if match[2] == 'step':
            return _check_interval(Every(count, 'steps'), text, whole=True)
        if match[2] == 'round':
            return _check_interval(Every(count, 'rounds'), text, whole=True)
        return _check_interval(Every(count, 'epochs'), text)
    try:
        seconds = parse_quantity(text, Seconds)
    except QuantityError:
        raise QuantityError(mismatch(f'an interval such as {_EXAMPLES}', f'{text!r}.')) from None
    return _check_interval(Every(seconds, 'seconds'), text)


def format_interval(every: Every) -> str:
    """Format *every* as a string that `parse_interval` accepts.

    Examples
    --------
    >>> format_interval(Every(1.0, 'epochs')), format_interval(Every(0.01, 'seconds'))
    ('1 epoch', '10 ms')
    """
    if every.unit == 'seconds':
        return format_quantity(every.count, Seconds)
    count = int(every.count) if every.count == int(every.count) else every.count
    return f'{count} {every.unit[:-1] if count == 1 else every.unit}'


def _check_interval(every: Every, text: str, *, whole: bool = False) -> Every:
    if every.count <= 0:
        raise QuantityError(mismatch('an interval greater than 0', f'{text!r}.'))
    if whole and every.count != int(every.count):
        raise QuantityError(mismatch(f'an integer number of {every.unit}', f'{text!r}.'))
    return every


def _parse_or_auto(text: object) -> Every:
    return AUTO if text == 'auto' else parse_interval(text)


def _format_or_auto(every: Every) -> str:
    return 'auto' if every.checks_target else format_interval(every)


Interval: TypeAlias = Annotated[
    Every,
    PlainText(_parse_or_auto, _format_or_auto, 'auto', '1 epoch', '10 rounds', '100 steps', '5 s'),
]
