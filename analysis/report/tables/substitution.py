"""Substitute numeric values into the formulas shown in a report."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from bosphorus.analysis.text import number, quantity

_SIGN = re.compile(r'log₂|[⌈⌉()+−/]|\d+|[A-Za-zα-ω]')
_OPENS = re.compile(r'log₂|⌈|\(|\d|[A-Za-zα-ω]')


def put_in(formula: Mapping[str, Any]) -> str:
    """Return a formula, followed by the same formula with its values substituted.

    Parameters
    ----------
    formula : mapping
        `formula`, its text, and `values` by symbol, as recorded in `summary.json`.

    Examples
    --------
    >>> put_in({'formula': '2 (m − 1) N', 'values': {'m': 32, 'N': 1e6}})
    '2 (m − 1) N = 2 · (32 − 1) · 1 MB'
    >>> put_in(
    ...     {'formula': '2 α + log₂(m) N β', 'values': {'m': 8, 'N': 1e6, 'α': 1e-4, 'β': 8e-10}}
    ... )
    '2 α + log₂(m) N β = 2 · 100 µs + log₂(8) · 1 MB · 0.8 ns/B'
    """
    values: Mapping[str, float] = formula['values']
    parts: list[str] = []
    last = ''
    for sign in _SIGN.findall(formula['formula']):
        if (last[-1:].isalnum() or last in (')', '⌉')) and last != 'log₂' and _OPENS.match(sign):
            parts.append(' · ')
        spaced = f' {sign} ' if sign in '+−/' else sign
        parts.append(_format_value(sign, values[sign]) if sign in values else spaced)
        last = sign
    return f'{formula["formula"]} = {"".join(parts)}'


def _format_value(symbol: str, value: float) -> str:
    if symbol == 'N':
        return quantity(value, 'bytes')
    if symbol == 'α':
        return quantity(value, 'seconds')
    return f'{number(1e9 * value)} ns/B' if symbol == 'β' else number(value)
