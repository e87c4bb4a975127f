"""Parse and format the start and end of an attack, in rounds, simulated time or percent."""

from __future__ import annotations

import re
from typing import Annotated, TypeAlias

from bosphorus.simulator.diagnostics.errors import QuantityError
from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.signatures import PlainText
from bosphorus.simulator.training.basics.adversary import AttackTime
from bosphorus.simulator.units import Seconds, format_quantity, parse_quantity

_ROUNDS = re.compile(r'(\d+)\s*rounds?')
_PERCENT = re.compile(r'(\d{1,2}(?:\.\d{1,4})?|100)\s*%')
_EXAMPLES = "'10 rounds' or '5 s', or a percentage of the run from 0% to 100%"


def parse_attack_time(text: object) -> AttackTime:
    """Parse a number of rounds, a simulated time or a percentage of the run.

    Raises
    ------
    QuantityError
        If *text* is none of these.

    Examples
    --------
    >>> parse_attack_time('10 rounds'), parse_attack_time('5 ms')
    (AttackTime(count=10, unit='rounds'), AttackTime(count=0.005, unit='seconds'))
    """
    if not isinstance(text, str):
        raise QuantityError(
            mismatch(f'a number of rounds or a time, such as {_EXAMPLES}', f'{text!r}.')
        )
    if match := _ROUNDS.fullmatch(text.strip()):
        return AttackTime(int(match[1]), 'rounds')
    if match := _PERCENT.fullmatch(text.strip()):
        return AttackTime(float(match[1]), 'percent')
    try:
        seconds = parse_quantity(text, Seconds)
    except QuantityError:
        raise QuantityError(
            mismatch(f'a number of rounds or a time, such as {_EXAMPLES}', f'{text!r}.')
        ) from None
    if seconds < 0:
        raise QuantityError(mismatch('a non-negative time', f'{text!r}.'))
    return AttackTime(seconds, 'seconds')


def format_attack_time(time: AttackTime) -> str:
    """Format *time* as a string that `parse_attack_time` accepts.

    Examples
    --------
    >>> format_attack_time(AttackTime(1)), format_attack_time(AttackTime(0.005, 'seconds'))
    ('1 round', '5 ms')
    """
    if time.unit == 'percent':
        return f'{time.count:g}%'
    if time.unit == 'seconds':
        return format_quantity(time.count, Seconds)
    return f'{time.count} {"round" if time.count == 1 else "rounds"}'


PointInRun: TypeAlias = Annotated[
    AttackTime, PlainText(parse_attack_time, format_attack_time, '10 rounds', '5 s', '75%')
]
