"""Print tables, using rich on a terminal and aligned plain text otherwise."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from itertools import zip_longest
from textwrap import wrap

import click


def show_table(
    heads: Sequence[str], rows: Sequence[Sequence[str]], title: str = '', width: int | None = None
) -> None:
    """Print a table to stdout, with *heads* as its column headers.

    On a terminal, cells wrap to fit it. Elsewhere they wrap to fit *width* columns, if it is given.
    """
    if sys.stdout.isatty():
        _show_rich(heads, rows, title)
        return
    if title:
        click.echo(title)
    table = [heads, *rows]
    for line in align_columns(table if width is None else _wrap_cells(table, width)):
        click.echo(line)


def _wrap_cells(rows: Sequence[Sequence[str]], width: int) -> list[Sequence[str]]:
    """Split each row into as many as it needs for the aligned table to fit *width* columns."""
    columns = list(zip(*rows, strict=True))
    widths = [max(map(len, column)) for column in columns]
    longest_words = [max(map(len, ' '.join(column).split()), default=0) for column in columns]
    while sum(widths) + 2 * (len(widths) - 1) > width:
        # Narrow the widest column, and break words only if nothing else helps.
        widest = max(range(len(widths)), key=lambda k: (widths[k] > longest_words[k], widths[k]))
        widths[widest] -= 1
    lines: list[Sequence[str]] = []
    for row in rows:
        cells = zip(row, widths, strict=True)
        wrapped = [wrap(cell, size, break_on_hyphens=False) for cell, size in cells]
        lines.extend(zip_longest(*wrapped, fillvalue=''))
    return lines


def _show_rich(heads: Sequence[str], rows: Sequence[Sequence[str]], title: str) -> None:
    from rich.console import Console
    from rich.markup import escape
    from rich.table import Table

    # names may contain text that rich would read as markup
    table = Table(*map(escape, heads), title=escape(title) or None, title_justify='left')
    for row in rows:
        table.add_row(*map(escape, row))
    Console().print(table)


def align_columns(rows: Sequence[Sequence[str]]) -> list[str]:
    """Format rows as lines of text, with aligned columns two spaces apart.

    Examples
    --------
    >>> align_columns([('name', 'hops'), ('ring', '4')])
    ['name  hops', 'ring  4']
    """
    widths = [max(map(len, column)) for column in zip_longest(*rows, fillvalue='')]
    return [
        '  '.join(cell.ljust(width) for cell, width in zip(row, widths, strict=False)).rstrip()
        for row in rows
    ]
