"""Lay out paragraphs and a table for a terminal.

The blocks are JSON values, so the command line can lay out a stored answer without loading pandas.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import product, zip_longest
from textwrap import fill, wrap
from typing import Final, NotRequired, TypedDict

WIDTH: Final = 100
"""Maximum width of a paragraph, and the width of the table if that of the terminal is unknown."""

NO_BREAK: Final = '\N{NO-BREAK SPACE}'
"""A space at which a paragraph is not wrapped. It is printed as an ordinary space."""

INDENT: Final = '  '
"""The start of a row that holds further measurements for the row above it."""

_MAX_HEADING_LINES: Final = 3
_MAX_DETAILED_ROWS: Final = 40
_DEVIATION: Final = re.compile(r' ± \S+')

Rows = Sequence[Sequence[str]]


class TextTable(TypedDict):
    """A table whose first row holds the headings, and whose first column holds the names.

    If it `is_sweep`, all columns are equally important. Otherwise the first ones matter most. The
    indented rows named in `essential` are never omitted.
    """

    rows: Rows
    note: str
    is_sweep: bool
    essential: NotRequired[Sequence[str]]


Block = str | TextTable


def lay_out(blocks: Sequence[Block], width: int = WIDTH) -> str:
    """Return *blocks* as text with at most *width* characters per line."""
    parts = []
    for block in blocks:
        if isinstance(block, str):
            parts.append(_wrap(block, width))
        else:
            table, omission = _fit(block, width)
            parts += [table, _wrap(f'{block["note"]} {omission}'.strip(), width)]
    return '\n\n'.join(filter(None, parts))


def _wrap(text: str, width: int) -> str:
    return '\n'.join(
        fill(line, min(width, WIDTH), break_on_hyphens=False, break_long_words=False)
        for line in text.splitlines()
    ).replace(NO_BREAK, ' ')


def _fit(table: TextTable, width: int) -> tuple[str, str]:
    """Return the most complete form of a table that fits, and a sentence on what it omits."""
    limits = width, max(12, width // 4), max(12, width // 5)  # at which cells are wrapped
    for rows, omission in _forms(table):
        names, *columns = zip(*rows, strict=True)
        for limit, lines in product(limits, range(1, _MAX_HEADING_LINES + 1)):
            widths = [_column_width(names, lines, width)]
            widths += [_column_width(column, lines, limit) for column in columns]
            if sum(widths) + 2 * len(columns) <= width:
                return _align(rows, widths), omission
    # Even the names and one column are too wide, so their cells are wrapped.
    values = min(widths[-1], max(1, width // 2))
    return _align(rows, [max(1, width - values - 2), values][: len(widths)]), omission


def _forms(table: TextTable) -> Iterator[tuple[Rows, str]]:
    """Yield ever narrower forms of a table, each with a sentence on what it omits."""
    rows = table['rows']
    if len(rows) <= _MAX_DETAILED_ROWS or not table['is_sweep']:
        yield rows, ''
    if table['is_sweep']:
        essential = table.get('essential', ())
        values = [row for row in rows if not row[0].startswith(INDENT) or row[0] in essential]
        omission = 'The report has more in each cell.' if len(values) < len(rows) else ''
        rows, means = values, _without_deviations(values, 1)
        yield from ((form, omission) for form in (rows, _transpose(rows)))
        yield from ((form, 'Only the means are shown here.') for form in (means, _transpose(means)))
    else:
        rows = _without_deviations(rows, 2)
        yield rows, ''
    count = len(rows[0]) - 1
    for shown in range(count - 1, 0, -1):
        omission = f'The report has all {count} columns.'
        yield [row[: shown + 1] for row in rows], omission


def _without_deviations(rows: Rows, start: int) -> Rows:
    """Keep only the means from the column *start* on."""
    means = [[*row[:start], *(_DEVIATION.sub('', cell) for cell in row[start:])] for row in rows]
    return [rows[0], *means[1:]]


def _transpose(rows: Rows) -> Rows:
    return [*zip(['', *rows[0][1:]], *rows[1:], strict=True)]


def _split_cell(cell: str, width: int) -> list[str]:
    """Wrap a cell, preferably before a parenthesis."""
    if len(cell) <= width:
        return [cell]
    parts = re.split(r' (?=\()', cell, maxsplit=1)
    return [line for part in parts for line in wrap(part, width, break_on_hyphens=False)]


def _column_width(column: Sequence[str], heading_lines: int, limit: int) -> int:
    heading, *cells = column
    lines = [line for cell in cells for line in _split_cell(cell, limit)]
    width = max(map(len, [' ', *lines, *' '.join(column).split()]))
    while len(_split_cell(heading, width)) > heading_lines:
        width += 1
    return width


def _align(rows: Rows, widths: Sequence[int]) -> str:
    lines = []
    for index, row in enumerate(rows):
        cells = [_split_cell(cell, width) for cell, width in zip(row, widths, strict=True)]
        if index == 0:  # headings end on the same line
            height = max(map(len, cells))
            cells = [[''] * (height - len(cell)) + cell for cell in cells]
        for name, *values in zip_longest(*cells, fillvalue=''):
            padded = [name.ljust(widths[0]), *map(str.rjust, values, widths[1:])]
            lines.append('  '.join(padded).rstrip())
    return '\n'.join(lines)
