"""Mark the cells of a sweep that were skipped because they exceed the tolerance of their rule."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.groups import Group, setting
from bosphorus.analysis.ranking.default_metric import latest_comparisons
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.tables.results import Cell, Row, Table, shown_conditions
from bosphorus.analysis.report.tables.versus import Place

MARK: Final = 'too many attackers'
MAX_NAMED: Final = 4  # cells that the caption names because the table has no place for them

Settings = Mapping[str, Any]


def mark_skipped(study: Study, table: Table) -> Table:
    """Mark the skipped cells in a table with a row per variant and a column per condition."""
    rows = [*table.rows]
    for variant, condition in filter(None, (_place(study.design, cell) for cell in _cells(study))):
        heading = grammar.heading(study.design, condition)
        if heading in table.head:
            cells = [*rows[variant].cells]
            cells[table.head.index(heading)] = Cell(MARK)
            rows[variant] = rows[variant]._replace(cells=cells)
    return table._replace(rows=rows)


def explain_skipped(study: Study, table: Table) -> Table:
    """Give the reason for the marks. Cells without a place get a row, a column or a note."""
    cells = _cells(study)
    if not cells:
        return table
    unplaced = [cell for cell in cells if _place(study.design, cell) is None]
    reason = cells[0]['reason'].replace('`', '')
    note = f'Cells with {MARK} were not run{". For example," if cells[1:] else ":"} {reason}'
    if table.is_sweep:
        columns = _empty_columns(study, table, unplaced)
        for index, heading in enumerate(columns, len(shown_conditions(study.design))):
            table = table.with_column(index, heading, Cell(MARK))
        shown = {group.first.variant for group in study.groups}
        absent = dict.fromkeys(cell['variant'] for cell in unplaced if cell['variant'] not in shown)
        rows = [Row(None, name, [Cell(MARK)] * len(table.head)) for name in absent]
        omitted = [cell for cell in unplaced if _condition(cell) not in columns]
        if labels := [_label(cell) for cell in omitted if cell['variant'] in shown]:
            more = f' and {len(labels) - MAX_NAMED} more' if len(labels) > MAX_NAMED else ''
            note += f' Omitted for that reason: {"; ".join(labels[:MAX_NAMED])}{more}.'
    else:
        marks = [Cell(MARK), *[Cell('–')] * (len(table.head) - 1)]
        rows = [Row(None, _label(cell), marks) for cell in unplaced]
    return table._replace(rows=[*table.rows, *rows], note=f'{table.note} {note}'.strip())


def _empty_columns(study: Study, table: Table, cells: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the first few conditions under which the variants of all rows were skipped."""
    if study.design.grid:
        return []
    skipped: dict[str, set[str]] = {}
    for cell in cells:
        skipped.setdefault(_condition(cell), set()).add(cell['variant'])
    names = {row.name for row in table.rows}
    return [condition for condition in skipped if names <= skipped[condition]][:MAX_NAMED]


def _cells(study: Study) -> list[Mapping[str, Any]]:
    """Return the skipped cells, except those for which an earlier request left results."""
    finished = [_settings_of(group) for group in study.groups]
    requested = [*finished, *({'variant': run.variant, **run.vary} for run in study.aside)]
    return [
        cell
        for compare in latest_comparisons(study.groups)
        for cell in compare.get('skipped', ())
        if _settings(cell) not in finished
        and _is_selected(_settings(cell), requested, compare.get('value_counts', {}))
    ]


def _is_selected(cell: Settings, shown: Sequence[Settings], counts: Mapping[str, int]) -> bool:
    """Return whether a cell has a *shown* value for each key of which values were left out."""
    for key, value in cell.items():
        values = {repr(settings[key]) for settings in shown if key in settings}
        if len(values) < counts.get(key, 0) and repr(value) not in values:
            return False
    return True


def _settings(cell: Mapping[str, Any]) -> Settings:
    return {'variant': cell['variant'], **cell['vary']}


def _settings_of(group: Group) -> Settings:
    return {'variant': group.first.variant, **group.vary}


def _label(cell: Mapping[str, Any]) -> str:
    variant = cell['variant'] if cell['variant'] != 'base' else ''
    return ', '.join(filter(None, [variant, _condition(cell)]))


def _condition(cell: Mapping[str, Any]) -> str:
    return ', '.join(setting(key, value) for key, value in cell['vary'].items())


def _place(design: Design, cell: Mapping[str, Any]) -> Place | None:
    """Return the empty (variant, condition) that a skipped cell would have filled, if any."""
    settings = _settings(cell)
    rows = [[group for _, group in design.along(row)] for row in range(len(design.variants))]
    columns = [design.under(column) for column in range(len(design.conditions))]
    row_keys, column_keys = _constant_keys(settings, rows), _constant_keys(settings, columns)
    if {*row_keys, *column_keys} != {*settings}:
        return None
    places = [
        (row, column)
        for row in _matching(settings, row_keys, rows)
        for column in _matching(settings, column_keys, columns)
    ]
    return places[0] if len(places) == 1 and places[0] not in design.cells else None


def _constant_keys(keys: Iterable[str], lines: Sequence[Sequence[Group]]) -> list[str]:
    """Return the *keys* that have one value within each row or column, and so identify it."""
    settings = [[*map(_settings_of, groups)] for groups in lines]
    return [
        key
        for key in keys
        if all(len({repr(own[key]) for own in line if key in own}) <= 1 for line in settings)
    ]


def _matching(
    settings: Settings, keys: Sequence[str], lines: Sequence[Sequence[Group]]
) -> list[int]:
    """Return the indices of the rows or columns that agree with *settings* in all *keys*."""
    return [
        index
        for index, groups in enumerate(lines)
        if any(
            all(own.get(key) == settings[key] for key in keys) for own in map(_settings_of, groups)
        )
    ]
