"""Read `compare.reference`, a table of published or measured values, and match it to runs.

Each run stores its own values in its manifest, so a report does not need the file.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from math import isfinite
from typing import Any, Final

from bosphorus.simulator.assembly.inputs import SHAPE, resolve_paths
from bosphorus.simulator.diagnostics.errors import DataError, ScenarioError
from bosphorus.simulator.diagnostics.notices import collect_warnings, plural, warn
from bosphorus.simulator.files.header_units import UNIT_IN_HEADER, with_unit
from bosphorus.simulator.files.names import column_key
from bosphorus.simulator.files.numbers import is_missing
from bosphorus.simulator.files.table import Table, read_table
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.results.measures import is_measure, measure_of, standard_name
from bosphorus.simulator.scenario.reading.comparison import compared_metric, lacking, problem_at
from bosphorus.simulator.scenario.reading.references.selectors import Selector, find_selectors
from bosphorus.simulator.scenario.spec import RunSpec
from bosphorus.simulator.units import (
    Bytes,
    BytesPerSecond,
    Seconds,
    parse_percentage,
    parse_quantity,
)

_UNITS: Final = {
    'seconds': Seconds,
    'bytes': Bytes,
    'bytes_per_second': BytesPerSecond,
    'bus_bandwidth': BytesPerSecond,
}
_PLAIN_UNITS: Final = re.compile(r'(?i)-|1|mean|fraction|rounds|samples|(samples|1)/s(ec)?')
_TIME_SUFFIX: Final = re.compile(r'(?P<name>value|step_time|time_\w+)_(?P<unit>[nuµm]?s)')
_MAX_ROWS_NAMED: Final = 3
_OTHER_METRIC: Final = 'For another metric, set `compare.by` (step times are `time_per_round`).'
_WITHOUT: Final = 'To run without the file, set `compare.reference=null`.'


def with_reference(specs: Sequence[RunSpec], section: Node) -> list[RunSpec]:
    """Return the runs, each with the matching rows of the file that `compare` names.

    Raises
    ------
    ScenarioError
        If the file is invalid or matches no run.
    """
    node = section.value['reference']
    # Validation has turned 5% into 0.05, which a time must not take for seconds.
    margin = (section.plain().get('tolerance') or {}).get('absolute')
    path = resolve_paths(node, shape=SHAPE.at('compare').at('reference')).value
    try:
        with collect_warnings() as warnings:
            specs = _with_rows(specs, path, margin)
    except DataError as error:
        raise ScenarioError([problem_at(str(error), 'compare.reference', node)]) from None
    return [replace(spec, warnings=(*spec.warnings, *warnings)) for spec in specs]


def _with_rows(specs: Sequence[RunSpec], path: str, margin: float | str | None) -> list[RunSpec]:
    expected = ('variant', 'value', 'round', *specs[0].vary)
    table = read_table(path, DataError, header=True, expected=expected, prefer_point=True)
    units = _take_units(table)
    compare = dict(specs[0].compare)
    value_column, metric = _value_column(table, specs)
    if metric:
        compare['by'] = metric
    metric = metric or compared_metric(specs)
    kind = _kind(metric, specs)
    if tolerance := compare.get('tolerance'):
        absolute = _margin(margin or tolerance['absolute'], metric, kind)
        compare['tolerance'] = tolerance | {'absolute': absolute}
    round_column = table.find('round')
    selectors = find_selectors(table, (value_column, round_column), units, specs)
    rows = {
        index: {
            'line': table.lines[index],
            'round': _round(table, index, round_column),
            'value': _value(table, index, value_column, units.get(value_column), metric, kind),
        }
        for index, cells in enumerate(table.rows)
        if not is_missing(cells[value_column])
    }
    matches = [set(rows).intersection(*(s.rows(spec) for s in selectors)) for spec in specs]
    if not any(matches):
        example = ', '.join(selector.describe(specs[0]) for selector in selectors)
        hint = f'The first run has {example}.' if rows else 'The file has no values.'
        raise DataError(f'{path}: No row matches a run. {hint} {_WITHOUT}')
    stored: dict[str, Any] = {'file': table.name, 'row_count': len(rows)}
    if unmatched := sorted(set(rows).difference(*matches)):
        stored['unmatched'] = _describe_rows(table, unmatched, selectors)
        warn(
            f'{table.name}: No run matches {plural(len(unmatched), "row")}: {stored["unmatched"]}. '
            'Correct or remove them, or add their runs.',
            kind='skipped_input',
        )
    return [
        replace(
            spec,
            compare={**compare, 'reference': {**stored, 'rows': [rows[k] for k in sorted(own)]}},
        )
        for spec, own in zip(specs, matches, strict=True)
    ]


def _take_units(table: Table) -> dict[int, str]:
    """Remove the units from the headings, as in `value (ms)`, and return them by column."""
    units = {}
    for column, heading in enumerate(table.header):
        match = UNIT_IN_HEADER.fullmatch(heading) or _TIME_SUFFIX.fullmatch(heading)
        if not match or match['unit'].isdecimal():  # an index into a list
            continue
        if column_key(match['name']) not in map(column_key, table.header):  # as `value (std)` is
            table.header[column] = match['name']
            if not _PLAIN_UNITS.fullmatch(unit := match['unit'].strip()):
                units[column] = unit
    return units


def _describe_rows(table: Table, rows: Sequence[int], selectors: Sequence[Selector]) -> str:
    """Name the first rows by their lines and settings, without the repeats for other seeds."""
    lines: dict[str, int] = {}
    for row in rows:
        settings = ', '.join(filter(None, (selector.describe_row(row) for selector in selectors)))
        lines.setdefault(settings, table.lines[row])
    named = [f'line {line} ({settings})' for settings, line in lines.items()]
    return ', '.join(named[:_MAX_ROWS_NAMED]) + ' and others' * (len(named) > _MAX_ROWS_NAMED)


def _value_column(table: Table, specs: Sequence[RunSpec]) -> tuple[int, str]:
    """Return the column of the values, and their metric, or '' for the report's default."""
    by = specs[0].compare.get('by', '')
    if (column := table.find('value', by or 'value')) is not None:
        return column, by
    listed = {name for spec in specs for name in spec.scenario.evaluate.metrics}
    metrics = {k: name for k, name in enumerate(table.header) if is_measure(name) or name in listed}
    # A varied option, such as `max_staleness`, may have the name of a metric.
    options = {key.rpartition('.')[2] for spec in specs for key in spec.vary}
    metrics = {k: name for k, name in metrics.items() if name not in options - listed}
    if not metrics and (column := table.find('step_time')) is not None:
        metrics = {column: 'time_per_round'}
    if by or len(metrics) > 1:
        wanted = by or compared_metric(specs)
        metrics = {
            k: wanted for k, name in metrics.items() if standard_name(name) == standard_name(wanted)
        }
    if len(metrics) != 1:
        raise DataError(
            f'{table.path}:{table.header_line}: Expected one column named `value` or after the '
            f'compared metric `{by or compared_metric(specs)}`, found {", ".join(table.header)}. '
            f'{_OTHER_METRIC} {_WITHOUT}'
        )
    return metrics.popitem()


def _kind(metric: str, specs: Sequence[RunSpec]) -> str:
    """Return the kind of quantity that the study compares, such as 'seconds'."""
    metric = standard_name(metric)
    if all(lacking(metric, spec.scenario) for spec in specs):  # the accuracy of a regression
        return 'number'
    return measure_of(metric).kind


def _parse(text: str, kind: str) -> float | None:
    """Return a finite number in the base unit of a kind of metric, or None if *text* is none."""
    value = parse_percentage(text.replace(',', '.')) if kind == 'share' else None
    with suppress(ValueError):
        value = float(text)
    if value is None and kind in _UNITS:
        with suppress(ValueError):
            value = parse_quantity(text, _UNITS[kind])
    return value if value is not None and isfinite(value) else None


def _margin(written: float | str, metric: str, kind: str) -> float:
    """Return `compare.tolerance.absolute` in the base unit of the metric."""
    margin = _parse(str(written), kind if kind in _UNITS else 'share')
    if margin is None or margin < 0:
        raise DataError(
            f'Expected `compare.tolerance.absolute` to be at least 0, in a unit of `{metric}`, '
            f'found {written!r:.40}. For a fraction of the reference value, set `relative`.'
        )
    if kind == 'share' and margin >= 1:
        raise DataError(
            f'The metric is a fraction, but `compare.tolerance.absolute` is {margin:g}. '
            f'Write {margin / 100:g} for that many percentage points.'
        )
    return margin


def _value(table: Table, row: int, column: int, unit: str | None, metric: str, kind: str) -> float:
    place = f'{table.path}:{table.lines[row]}'
    written = with_unit(table.rows[row][column], unit)
    value = _parse(with_unit(table.plain(table.rows[row][column]), unit), kind)
    if value is None:
        raise DataError(
            f'{place}: Expected a finite value of `{metric}`, found {written!r}. {_OTHER_METRIC}'
        )
    if kind == 'share' and not 0 <= value <= 1:
        raise DataError(
            f'{place}: Expected a fraction from 0 to 1, found {written!r}. Write 0.91 or 91%.'
        )
    return value


def _round(table: Table, row: int, column: int | None) -> int | None:
    if column is None or not (text := table.rows[row][column]):
        return None
    with suppress(ValueError):
        if (number := float(table.plain(text))).is_integer() and number >= 0:
            return int(number)
    raise DataError(f'{table.path}:{table.lines[row]}: Expected a round number, found {text!r}.')
