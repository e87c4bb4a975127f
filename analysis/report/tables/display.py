"""Arrange a table for readers. The data files keep all of its columns."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from analysis.report.tables.results import Cell, Row, Table

_EMPTY: Final = ('', '–')
_PAGE_WIDTH: Final = 150  # small characters that fit beside the names on a wide page
_GAP: Final = 2  # small characters between neighbors, which would otherwise read as one phrase


def fold_equal_columns(table: Table) -> Table:
    """Replace the columns and the measurements that are equal in all rows by a `common` line."""
    if len(table.rows) < 2:
        return table
    columns = [[row.cells[k] for row in table.rows] for k in range(len(table.head))]
    equal = _equal_texts([[cell.text + cell.suffix for cell in cells] for cells in columns])
    equal = {k: text for k, text in equal.items() if k >= table.result_columns}
    if len(equal) == len(columns):
        equal.pop(0, None)
    lines = _equal_texts([*zip(*(cell.below for cell in _measured_cells(table)), strict=True)])
    values = [(table.head[k], text) for k, text in equal.items()]
    values += [(table.below[k], text) for k, text in lines.items()]
    common = '; '.join(f'{label}: {text}' for label, text in values if text not in _EMPTY)

    def without_lines(texts: Sequence[str]) -> list[str]:
        return [text for k, text in enumerate(texts) if k not in lines]

    def shorten(row: Row) -> Row:
        cells = [cell for k, cell in enumerate(row.cells) if k not in equal]
        return row._replace(cells=[c._replace(below=without_lines(c.below)) for c in cells])

    return table._replace(
        head=[heading for k, heading in enumerate(table.head) if k not in equal],
        rows=[*map(shorten, table.rows)],
        below=without_lines(table.below),
        common=common and f'In all rows, {common}.',
    )


def _equal_texts(columns: Sequence[Sequence[str]]) -> dict[int, str]:
    return {k: texts[0] for k, texts in enumerate(columns) if len({*texts}) == 1}


def _measured_cells(table: Table) -> list[Cell]:
    return [cell for row in table.rows for cell in row.cells if cell.below]


def with_measurement_rows(table: Table) -> Table:
    """Give each measurement of a grid its own row, for formats whose cells have one line."""
    rows = []
    for row in table.rows:
        rows.append(row)
        for k, label in enumerate(table.below):
            cells = [Cell(cell.below[k] if cell.below else '') for cell in row.cells]
            if any(cell.text not in _EMPTY for cell in cells):
                rows.append(Row(row.variant, label, cells, is_indented=True))
    return table._replace(rows=rows, below=())


def measurement_widths(table: Table) -> list[int]:
    """Return the characters of a grid's value and measurements, or [] if a line is too short."""
    if not (cells := _measured_cells(table)):
        return []
    # The value has a larger font, and a label may wrap between its words.
    widths = [round(1.3 * max(len(cell.text) for cell in cells))]
    for k, label in enumerate(table.below):
        widths.append(max(map(len, [*label.split(), *(cell.below[k] for cell in cells)])))
    widths[0] = max(widths[0], *(len(word) + 2 for name in table.head for word in name.split()))
    column_width = sum(widths) + _GAP * len(widths)
    return widths if column_width * len(table.head) <= _PAGE_WIDTH else []
