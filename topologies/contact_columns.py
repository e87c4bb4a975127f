"""Read the columns `start` and `end` of an edge list, which make it a contact plan."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from unicodedata import normalize

from bosphorus.simulator.diagnostics.errors import QuantityError, TopologyError
from bosphorus.simulator.diagnostics.notices import preview
from bosphorus.simulator.files import Table, column_key, is_missing
from bosphorus.simulator.files.header_units import UNIT_IN_HEADER, with_unit
from bosphorus.simulator.files.numbers import is_number
from bosphorus.simulator.units import Seconds, parse_quantity
from bosphorus.topologies.edge_headers import edge_heading
from bosphorus.topologies.pair_headers import parse_heading
from bosphorus.topologies.raw import Period

# Orbit tools name the two ends of a pass after the acquisition and the loss of the signal.
_WORDS = {'start': 'starts?|begins?|aos', 'end': 'ends?|stop|los'}
_PREFIX = '(t|time|contact|pass|window|link|access|visibility)?'
_SUFFIX = '(times?|date ?(time)?|time ?stamp|ts|at|iso|epoch|slot|step|round)?'
# A bare `s` must be a word of its own: `loss` is not `los` in seconds.
_UNIT = r'(in )?(?P<unit>\bs|[mun]s|sec(ond)?s?|min(ute)?s?|h(our|r)?s?|days?|utcg?)?'
_HEADINGS = {
    name: re.compile(f'{_PREFIX} ?({words}) ?{_SUFFIX} ?{_UNIT}') for name, words in _WORDS.items()
}
_RATE = re.compile(r'(data)?rate')
_MONTHS = ('jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec')
_GREGORIAN = re.compile(r'(\d\d?) ([a-z]{3}) (\d{4}) (.+)')  # as STK and GMAT write dates

Time = float | datetime


def take_periods(table: Table) -> tuple[list[str], list[Period | None]]:
    """Return the names of the time columns, and each row's period in seconds.

    A link that is always up has None. In a contact plan, `rate` is renamed to `bandwidth`.

    Raises
    ------
    TopologyError
        If a time is missing, ambiguous or out of order.
    """
    columns = {name: found for name in _WORDS if (found := _find_column(table, name))}
    # On its own, `LOS` is rather the line of sight of a radio link.
    if all(_title_words(table.header[index]) == 'los' for index, _ in columns.values()):
        return [], [None] * len(table.rows)
    if missing := _WORDS.keys() - columns.keys():
        [(index, _)] = columns.values()
        raise TopologyError(
            f'{table.path}:{table.header_line}: A contact plan needs the columns `start` and '
            f'`end`, found only {table.header[index]!r}. Add `{missing.pop()}`, or remove that '
            'column if the links are always up.'
        )
    _rename_rate(table)
    places = [f'{table.path}:{line}' for line in table.lines]
    times = [
        [_parse_time(place, table, name, cells[k], unit) for name, (k, unit) in columns.items()]
        for place, cells in zip(places, table.rows, strict=True)
    ]
    return [table.header[index] for index, _ in columns.values()], _periods(places, times)


def reject_unnamed_ends(place: str, header: list[str]) -> None:
    """Reject the *header* of a contact plan whose nodes are not in `source` and `target`."""
    times = [name for name in header if any(_match_heading(name, end) for end in _WORDS)]
    others = [name for name in header if name and not parse_heading(name).quantity]
    # With fewer other columns, `start` and `end` name the two nodes of a permanent link.
    if len(times) >= 2 and len({*others}.difference(times)) >= 2:
        raise TopologyError(
            f'{place}: The header must contain the columns source and target, found '
            f'{preview(header)}. Rename the two columns of the nodes.'
        )


def _find_column(table: Table, name: str) -> tuple[int, str] | None:
    """Return the position and the unit of the column `start` or `end`."""
    found = [
        (index, _split_unit(heading)[1].lower() or match['unit'] or '')
        for index, heading in enumerate(table.header)
        if (match := _match_heading(heading, name))
    ]
    if len(found) > 1:
        first, second, *_ = (table.header[index] for index, _ in found)
        raise TopologyError(
            f'{table.path}:{table.header_line}: Expected one column for the `{name}` of a contact, '
            f'found {first!r} and {second!r}. Keep only one of them.'
        )
    return next(iter(found), None)


def _match_heading(heading: str, name: str) -> re.Match[str] | None:
    return _HEADINGS[name].fullmatch(_title_words(heading))


def _title_words(heading: str) -> str:
    """Return the words before the unit in a *heading*, in lowercase and separated by spaces."""
    title = normalize('NFKC', _split_unit(heading)[0]).casefold()
    return ' '.join(re.findall(r'[^\W_]+', title))


def _split_unit(heading: str) -> tuple[str, str]:
    match = UNIT_IN_HEADER.fullmatch(heading)
    return (match['name'], match['unit'].strip()) if match else (heading, '')


def _rename_rate(table: Table) -> None:
    """Read `rate` as the bandwidth. Tools differ in whether a bare rate is in bits or bytes."""
    for index, heading in enumerate(table.header):
        title, unit = _split_unit(heading)
        if not _RATE.fullmatch(column_key(title)):
            continue
        if not unit and any(is_number(table.plain(cells[index])) for cells in table.rows):
            raise TopologyError(
                f'{table.path}:{table.header_line}: The column {heading!r} has no unit. Name it '
                f'`{heading} (Mb/s)`, with the unit of your plan.'
            )
        if any((edge_heading(other) or [''])[0] == 'bandwidth' for other in table.header):
            raise TopologyError(
                f'{table.path}:{table.header_line}: Expected one column for the bandwidth, found '
                f'{heading!r} too. Keep only one of them.'
            )
        table.header[index] = f'bandwidth ({unit})' if unit else 'bandwidth'


def _parse_time(place: str, table: Table, name: str, cell: str, unit: str) -> Time | None:
    """Return the seconds or the date in a *cell*, or None if it is empty."""
    if is_missing(cell):
        return None
    if name == 'end' and cell.lower() == 'inf':
        return math.inf
    text = table.plain(cell)
    if is_number(text) and (not unit or unit.startswith('utc')):
        raise TopologyError(
            f'{place}: The `{name}` {cell} has no unit. Name the column `{name} (s)`, with the '
            'unit of your plan.'
        )
    if not is_number(text) and (date := _parse_date(cell)):
        return date
    try:
        return float(parse_quantity(with_unit(text, unit), Seconds))
    except QuantityError as error:
        if is_number(text):
            raise TopologyError(
                f'{place}: {name}: {error} Times count from the start of the run. If they are '
                'timestamps, subtract the first one, or write them as dates.'
            ) from None
        raise TopologyError(
            f'{place}: Expected `{name}` as a time such as `90 s`, or as a date such as '
            f'`2025-03-01 14:30:00`, found {with_unit(text, unit)!r:.60}.'
        ) from None


def _parse_date(cell: str) -> datetime | None:
    """Read only dates whose day and month cannot be confused."""
    match = _GREGORIAN.fullmatch(cell.lower())
    if match and match[2] in _MONTHS:
        cell = f'{match[3]}-{_MONTHS.index(match[2]) + 1:02}-{int(match[1]):02} {match[4]}'
    with suppress(ValueError):
        return datetime.fromisoformat(cell.replace('/', '-'))
    return None


def _kind_of(time: Time) -> str:
    if not isinstance(time, datetime):
        return 'a number'
    return 'a date with a time zone' if time.tzinfo else 'a date without a time zone'


def _periods(places: Sequence[str], rows: Sequence[Sequence[Time | None]]) -> list[Period | None]:
    """Return the periods in seconds. With dates, the run starts with the first contact."""
    given = [
        (place, time)
        for place, times in zip(places, rows, strict=True)
        for time in times
        if time is not None and time != math.inf
    ]
    for place, time in given:
        if _kind_of(time) != _kind_of(given[0][1]):
            raise TopologyError(
                f'{place}: Expected {_kind_of(given[0][1])}, as in the lines above, found '
                f'{_kind_of(time)}. Write all times in the same way.'
            )
    origin = min((time for _, time in given if isinstance(time, datetime)), default=datetime.min)  # noqa: DTZ901
    periods: list[Period | None] = []
    for place, times in zip(places, rows, strict=True):
        start, end = (
            (time - origin).total_seconds() if isinstance(time, datetime) else time
            for time in times
        )
        periods.append(_period(place, start, end))
    return periods


def _period(place: str, start: float | None, end: float | None) -> Period | None:
    if start is None and end is None:
        return None
    if start is None or end is None:
        raise TopologyError(
            f'{place}: The `{"start" if start is None else "end"}` cell is empty. Fill it in, or '
            'leave both times empty for a link that is always up.'
        )
    if end < start:
        raise TopologyError(
            f'{place}: The contact ends {start - end:g} s before it starts. Swap or correct its '
            '`start` and `end`.'
        )
    return Period(start, end)
