"""Read units from the column names of a table, such as ``latency (ms)`` or ``from [h]``."""

from __future__ import annotations

import re
from collections.abc import Iterable

from bosphorus.simulator.files.names import column_key
from bosphorus.simulator.files.numbers import is_number
from bosphorus.simulator.files.table import Table

# East Asian keyboards type the brackets in full width.
UNIT_IN_HEADER = re.compile(r'(?P<name>.+?)\s*[(\[\uff08](?P<unit>[^()\[\]]+)[)\]\uff09]')


def take_header_units(table: Table, names: Iterable[str]) -> dict[str, str]:
    """Remove the units from the given columns' names in the header, and return them by name.

    Call this before looking up any column of *table*.
    """
    known = {column_key(name): name for name in names}
    units = {}
    for index, written in enumerate(table.header):
        match = UNIT_IN_HEADER.fullmatch(written)
        if match and (name := known.get(column_key(match['name']))):
            table.header[index] = name
            units[name] = match['unit'].strip()
    return units


def with_unit(cell: str, unit: str | None) -> str:
    """Append the unit of its column to a cell that is a bare number.

    Examples
    --------
    >>> with_unit('1.5', 'h'), with_unit('20 min', 'h'), with_unit('3', None)
    ('1.5 h', '20 min', '3')
    """
    return f'{cell} {unit}' if unit and is_number(cell) else cell
