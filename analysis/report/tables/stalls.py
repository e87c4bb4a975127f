"""Show the variants that stalled in the main table, which is built from finished runs."""

from __future__ import annotations

from typing import Final

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.report.study import Study, has_stalled
from bosphorus.analysis.report.tables.results import Cell, Row, Table

_STALLED: Final = Cell('stalled')
_MISSING: Final = Cell('–')


def with_stalls(study: Study, table: Table) -> Table:
    """Add a row, or fill the empty cell of a sweep, for each group whose runs all stalled."""
    design = study.design_with_stalls
    if table.is_sweep and not study.design.grid:
        table = _with_stalled_columns(design, table)
    rows = [*table.rows]
    empty = [_MISSING] * len(table.head)
    for (variant, place), group in sorted(design.cells.items()):
        if not all(map(has_stalled, group.runs)):
            continue
        name, heading = design.variants[variant], grammar.heading(design, place)
        if not table.is_sweep:
            rows.append(Row(None, group.label, [_STALLED, *empty[1:]]))
            continue
        if study.design.grid or heading not in table.head:  # no column has this condition
            continue
        if name not in [row.name for row in rows]:
            rows.append(Row(None, name, empty))
        index = [row.name for row in rows].index(name)
        cells = [*rows[index].cells]
        cells[table.head.index(heading)] = _STALLED
        rows[index] = rows[index]._replace(cells=cells)
    return table._replace(rows=rows)


def _with_stalled_columns(design: Design, table: Table) -> Table:
    """Add an empty column, in its place, for each condition under which all runs stalled."""
    headings = [grammar.heading(design, place) for place in range(len(design.conditions))]
    for place, heading in enumerate(headings):
        runs = [run for group in design.under(place) for run in group.runs]
        if heading not in table.head and all(map(has_stalled, runs)):
            index = sum(earlier in table.head for earlier in headings[:place])
            table = table.with_column(index, heading, _MISSING)
    return table
